/* Parent and child jobs. See children.c and child_wait.c. */
#pragma once

#include "core/fsm/jobs/family_view.h"
#include "core/fsm/jobs/jobs_internal.h"

#define CHILD_KEY 'G'

/* ---- children.c -------------------- */

/* Encodes @family in the arena, and sets it in @rec. Returns 0 or -ENOMEM. */
_must_check_ static inline int family_set(struct fsm *f, struct record_job *rec,
                                          const struct record_family *family) {
    return fsm_family_encode(family, &f->arena, &rec->family);
}
/* Makes the job @seq, which must exist, a child of @parent. */
int children_move(struct fsm *f, struct apply *a, uint64_t seq, uint64_t parent,
                  bool is_returned) _must_check_;
/* Like jobs_note_key(), for the child @seq, which may have finished. */
int children_note_key(struct fsm *f, struct apply *a, uint64_t seq) _must_check_;
/* Like batch_admit(), for the submit @s, which has a parent. @res gets FSM_EXISTING if an earlier
 * attempt has submitted the child. */
int children_admit(struct fsm *f, struct apply *a, const struct item_submit *s, struct admission *x,
                   struct fsm_result *res) _must_check_;
/* Gives the new job @seq the relations of the job that it repeats. If it takes over a
 * returned child, this clears rec->resumes. */
int children_inherit(struct fsm *f, struct apply *a, uint64_t seq,
                     struct record_job *rec) _must_check_;
/* Records in @rec that the report @s, which causes @event, is a failure or snooze of a handler. */
int children_note_attempt(struct fsm *f, const struct apply *a, const struct item_update *s,
                          enum job_event event, struct record_job *rec) _must_check_;
/* Returns true if the parent of the finished job @rec, or its schedule, reports its end. */
bool children_is_reported(const struct fsm *f, const struct record_job *rec);
/* Passes the end of the job @seq, whose record is @rec, to its parent or to that job's schedule. */
int children_ended(struct fsm *f, struct apply *a, uint64_t seq,
                   const struct record_job *rec) _must_check_;
/* Checks whether a finished child with @family and the steady creation time @created_ms must be
 * kept for its parent. Returns 0 if so, STORE_NOT_FOUND or a negative error. */
int children_find_user(struct fsm *f, const struct record_family *family,
                       int64_t created_ms) _must_check_;
/* Deletes the ChildRecord of the job @seq, which is being removed, if it has one. */
int children_drop(struct fsm *f, uint64_t seq, const struct record_job *rec) _must_check_;

/* ---- child_wait.c -------------------- */

/* Handles the report @s, in which the handler of @j returns a child. Sets *ret_event to
 * JOB_EVENT_RETURN_CHILD, or to JOB_EVENT_FAIL if the job cannot wait for that child. */
int child_wait_begin(struct fsm *f, struct apply *a, const struct fsm_job *j,
                     const struct item_update *s, struct record_job *rec,
                     enum job_event *ret_event) _must_check_;
/* Returns true if the pending job @rec has started to wait for its children. */
static inline bool child_wait_has_begun(const struct record_job *rec) {
    return rec->awaits_child && rec->started_at_ms != 0;
}
/* Writes @rec, and lets DueJobs advance the waiting job @j. */
int child_wait_wake(struct fsm *f, struct apply *a, struct fsm_job *j, struct record_job *rec,
                    struct overlay_entry *e) _must_check_;
/* Does the next piece of work of the waiting job @j, whose timer has expired. */
int child_wait_advance(struct fsm *f, struct apply *a, struct fsm_job *j) _must_check_;
/* Retries the jobs that have failed with the job that @seq retries, so that they wait for @seq. */
int child_wait_retry_parents(struct fsm *f, struct apply *a, uint64_t seq,
                             bool skip_dependents) _must_check_;
