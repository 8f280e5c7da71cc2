/* The functions of queues/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- queues.c -------------------- */

/* Attaches a newly created or loaded job to its queue, lane and group. Returns 0 or -ENOMEM. */
int queues_enter(struct fsm *f, struct fsm_job *j, const struct record_job *rec) _must_check_;
void queues_leave(struct fsm *f, struct fsm_job *j);
/* Updates the queue's counters for a state change of @j. */
void queues_count(struct fsm *f, struct fsm_job *j, Chronos__V1__JobState from,
                  Chronos__V1__JobState to);

/* ---- circuits.c -------------------- */

/* Passes the result of the running attempt of @j to the breaker of its queue, if there is one.
 * @failed is true for a failure that a retry could fix, and false for a success or a final failure.
 * May change @rec. Returns 0 or a negative error. */
int circuits_note(struct fsm *f, struct apply *a, struct fsm_job *j,
                  const struct item_update *report, struct record_job *rec,
                  bool failed) _must_check_;

/* ---- key_rates.c -------------------- */

/* Counts the start of an attempt of @j against the rate limit of its key. @late_start_ms is NULL
 * unless the attempt is prefetched. If the key has a limit, it then receives the time by which the
 * attempt must start. Returns 0 or a negative error. */
int key_rates_started(struct fsm *f, const struct apply *a, const struct fsm_job *j,
                      int64_t *late_start_ms) _must_check_;
/* Records the end of an attempt of @l that has received @late_start_ms. Returns 0 or a negative
 * error. */
int key_rates_ended(struct fsm *f, const struct apply *a, struct fsm_lane *l, int64_t late_start_ms,
                    bool has_started) _must_check_;

/* ---- queue_record.c -------------------- */

/* Reads the record of @q. If there is none, *ret is all zero. */
int queue_record_open(struct fsm *f, struct apply *a, const struct fsm_queue *q,
                      struct record_queue *ret, struct overlay_entry **ret_entry) _must_check_;
/* Counts the start of an attempt against the rate limit of @q. */
int queues_started(struct fsm *f, struct apply *a, struct fsm_queue *q) _must_check_;
/* Counts @job as finished in @q and stores its position in @job, if the queue counts finished
 * jobs. */
int queues_ended(struct fsm *f, struct apply *a, struct fsm_queue *q,
                 struct record_job *job) _must_check_;

/* ---- ready_queues.c -------------------- */

/* Adds the pending job @j to the ready tree. */
void ready_queues_add(struct fsm *f, struct fsm_job *j);
/* Removes @j from its current place, if it has one. */
void ready_queues_remove(struct fsm *f, struct fsm_job *j);
/* Returns true if the queue @name has a setting other than a pause. */
bool queues_has_settings(const struct fsm *f, struct slice name);
/* Reevaluates @q and its lanes after its limits have changed or the clock was stepped. */
void ready_queues_refresh_queue(struct fsm *f, struct fsm_queue *q);

/* ---- requirements.c -------------------- */

/* Moves the running job @j to another group, because its refusals have changed. */
int requirements_change(struct fsm *f, struct fsm_job *j) _must_check_;
/* Invalidates the matches of all requirements. */
void requirements_workers_changed(struct fsm *f);

/* ---- turns.c -------------------- */

/* Must be called after a step of the clock, which can leave turns in the future. */
void turns_step(struct fsm *f);

/* ---- task_pauses.c -------------------- */

/* Returns the timestamp at which the next pause of a task expires, or INT64_MAX. */
int64_t task_pauses_due_ms(const struct fsm *f);
int task_pauses_expire(struct fsm *f, const struct apply *a) _must_check_;

/* ---- backlogs.c -------------------- */

void backlogs_add_ready(struct fsm *f, struct fsm_job *j);
void backlogs_remove_ready(struct fsm *f, struct fsm_job *j);
/* Sorts the ready jobs by the time at which they became ready. Call this after loading all jobs. */
void backlogs_loaded(struct fsm *f);
/* Asserts that the backlogs of @q are consistent, and returns the number of their ready jobs. */
uint64_t backlogs_check(const struct fsm_queue *q);
