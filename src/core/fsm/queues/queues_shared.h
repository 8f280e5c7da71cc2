/* The functions of queues/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- queues.c -------------------- */

/* A job that is new in memory: its queue and line, as its record says. 0 or -ENOMEM. */
int queues_enter(struct fsm *f, struct fsm_job *j, const struct record_job *rec) _must_check_;
void queues_leave(struct fsm *f, struct fsm_job *j);
/* The state of @j is another one. */
void queues_count(struct fsm *f, struct fsm_job *j, Chronos__V1__JobState from,
                  Chronos__V1__JobState to);

/* ---- queue_record.c -------------------- */

/* The record of @q, all zero when there is none. */
int queue_record_open(struct fsm *f, struct apply *a, const struct fsm_queue *q,
                      struct record_queue *ret, struct overlay_entry **ret_entry) _must_check_;
/* An attempt of @q starts: its rate remembers. */
int queues_started(struct fsm *f, struct apply *a, struct fsm_queue *q) _must_check_;
/* @job of @q has ended: it gets its number among those that have, when they are counted. */
int queues_ended(struct fsm *f, struct apply *a, struct fsm_queue *q,
                 struct record_job *job) _must_check_;

/* ---- lines.c -------------------- */

/* The pending @j is ready. */
void lines_add(struct fsm *f, struct fsm_job *j);
/* Wherever it is. */
void lines_remove(struct fsm *f, struct fsm_job *j);
/* Its limits are others, or the clock was set. */
void lines_refresh_queue(struct fsm *f, struct fsm_queue *q);

/* ---- requirements.c -------------------- */

/* Moves the running job @j to another group, because its refusals have changed. */
int requirements_change(struct fsm *f, struct fsm_job *j) _must_check_;
/* Invalidates the matches of all requirements. */
void requirements_workers_changed(struct fsm *f);
