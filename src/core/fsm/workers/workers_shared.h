/* The functions of workers/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* The place of a job in a workflow, which an older worker may not support. */
enum job_role { JOB_ROLE_PLAIN, JOB_ROLE_STEP, JOB_ROLE_ITEM, JOB_ROLE_PARAMS };

/* ---- workers.c -------------------- */

struct fsm_worker *workers_find(const struct fsm *f, struct slice id);
uint64_t workers_id_hash(struct slice id);
/* Returns true if a worker with these @abilities can start crontab entries itself. */
bool workers_start_entries(struct slice abilities);
/* Returns true if the record of @w must be removed at the end of the command: @w has no jobs, and
 * is superseded, or is a lost application worker or ephemeral worker. */
bool workers_is_disposable(const struct fsm_worker *w);
/* Returns the node whose drain applies to @w, or NULL. */
const struct fsm_node *workers_home_node(const struct fsm *f, const struct fsm_worker *w);
/* Recomputes w->http_slots from the worker's capabilities and the feature level. */
void workers_refresh_http_slots(const struct fsm *f, struct fsm_worker *w);
/* Recomputes the drain state of @w from its own drain and its node's drain. */
void workers_refresh_drain(const struct fsm *f, struct fsm_worker *w);
/* Does the same, and notes the end of a drain. @w must have a record. Returns 0 or a negative
 * error. */
int workers_review_drain(struct fsm *f, struct apply *a, struct fsm_worker *w) _must_check_;
/* Does the same for the workers of @n, whose drain or membership has changed. */
int workers_review_node(struct fsm *f, struct apply *a, const struct fsm_node *n) _must_check_;
/* Stores that a stop of the crontab entries of @w ends now. Returns 0 or a negative error. */
int workers_note_resume(struct fsm *f, struct apply *a, struct fsm_worker *w) _must_check_;
/* Rewrites the record of @w from its current state in memory. */
int workers_put_again(struct fsm *f, struct apply *a, const struct fsm_worker *w) _must_check_;

/* ---- host_requirements.c -------------------- */

/* Sets the requirements of @j from its spec. They are stored in @text. Returns 0 or -ENOMEM. */
int host_requirements_load(struct fsm_job *j, struct slice spec, enum job_role role,
                           struct buf *text) _must_check_;

/* ---- eligibility.c -------------------- */

#define ELIGIBILITY_BYTES_MAX 464

/* Writes the needs of a job as a string of words that are separated by spaces. Returns its
 * length. */
size_t eligibility_of(const struct record_job_spec *spec, struct slice encoded, enum job_role role,
                      char out[ELIGIBILITY_BYTES_MAX]);

/* ---- task_options.c -------------------- */

/* Gives the task @j, which is being assigned for the first time, the options that @w declares and
 * that its spec lacks. Returns 0 or a negative error. */
int task_options_inherit(struct fsm *f, const struct fsm_worker *w, const struct fsm_job *j,
                         struct record_job *rec) _must_check_;

/* ---- lost_timeout.c -------------------- */

/* Returns the steady time at which the cluster ends the running attempt of the task @rec, or 0 if
 * there is none. Call this when the attempt is asked to stop, or starts again. */
int64_t task_deadline(const struct fsm *f, const struct apply *a, const struct record_job *rec);
/* Sets the lost-worker timeouts and a task's deadline in @rec, which @s is assigning to @w. */
void lost_timeout_set(const struct fsm *f, const struct apply *a, const struct item_assign *s,
                      const struct fsm_worker *w, struct record_job *rec);
/* Recomputes the earliest time at which the attempt can be lost, because it starts only now. */
void lost_timeout_renew(const struct fsm *f, const struct apply *a, struct record_job *rec);
