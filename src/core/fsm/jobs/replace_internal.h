/* Replacing the waiting holder of a unique key. See replace.c. Functions that return int return 0
 * or a negative error. Thread: the loop. */
#pragma once

#include "core/fsm/jobs/jobs_shared.h"

/* Calls admission_create() for a submit. If the job has UNIQUE_CONFLICT_REPLACE, it replaces or
 * waits for the holder of its key. */
int replace_admit(struct fsm *f, struct apply *a, struct admission *x,
                  struct fsm_result *res) _must_check_;
/* Returns wait_until_ms of the new job @rec, limited by max_delay_ms. 0 means that it need not
 * wait. */
int64_t replace_limit_delay(const struct fsm *f, const struct apply *a,
                            const struct record_job_spec *spec, const struct record_job *rec);
/* If the job *@seq was replaced after the leader had planned it for @w, sets *@seq to the waiting
 * holder of its key, provided that this job is ready and suits @w. Otherwise a key that always has
 * a submit in flight would never run. */
int replace_redirect(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                     uint64_t *seq) _must_check_;
/* Returns true if the finished job @rec was replaced or has UNIQUE_CONFLICT_REPLACE. No job may
 * depend on it. */
bool replace_forbids_dependents(const struct fsm *f, const struct record_job *rec);

/* ---- last_input.c -------------------- */

#define LAST_INPUT_KEY 'h'
#define LAST_INPUT_BYTES 16 /* of the value: two job numbers */

/* Records that the job @seq, which is still in memory, has finished. The caller writes @rec. */
int last_input_ended(struct fsm *f, struct apply *a, uint64_t seq,
                     struct record_job *rec) _must_check_;
/* Sets a refusal in @res if a retry of the finished job @seq would run an outdated input. */
int last_input_check_retry(struct fsm *f, uint64_t seq, const struct record_job *rec,
                           struct fsm_result *res) _must_check_;
/* Forgets the finished job @seq, which is about to be removed. */
int last_input_drop(struct fsm *f, uint64_t seq, const struct record_job *rec) _must_check_;

/* ---- unique.c -------------------- */

/* Returns the unique key in @spec, which must have one. */
struct slice unique_key_of(struct slice spec);
