/* Masks the text that a job has produced, for readers who may not see its values (ADR-0144).
 *
 * Only copies for display are masked. The stored record, and the inputs of dependent jobs, stay
 * exact. Apply must not use this, because the heuristics may differ between releases. The functions
 * return 0 or a negative error, and allocate their results in @arena. Thread: the loop. */
#pragma once

#include "core/fsm/fsm.h"
#include "core/fsm/record.h"
#include "lib/secrets/text_mask.h"

#include "chronos/internal/v1/notify.pb-c.h"

/* This replaces output that cannot be masked. */
#define JOB_MASK_WITHHELD "(hidden: this output may contain a secret that cannot be masked)\n"

/* Adds to @m the passwords that the text of the job @seq can contain: its own, and those of the
 * failed members and upstream jobs whose errors it can quote. */
int job_mask_load(struct fsm *f, uint64_t seq, const struct record_job *rec,
                  struct text_mask *m) _must_check_;

/* Masks the passwords in declared parameters, and all values of undeclared ones. */
int job_mask_params(Chronos__Internal__V1__RunParams *p, struct arena *arena) _must_check_;
/* Masks the output, errors, result, item and parameters of a job. A JSON value is never changed in
 * part: if it contains a password, the string "(hidden)" replaces it. */
int job_mask_record(struct fsm *f, uint64_t seq, struct record_job *rec,
                    struct arena *arena) _must_check_;
/* Like fsm_job_result(), but masks the result. */
int job_mask_result(struct fsm *f, uint64_t seq, const struct record_job *rec, struct arena *arena,
                    struct slice *ret, struct errtext *ret_why) _must_check_;
/* Masks the encoded Checkpoint of the job @seq. */
int job_mask_checkpoint(struct fsm *f, uint64_t seq, const struct record_job *rec,
                        struct slice *checkpoint, struct arena *arena) _must_check_;
/* Masks the output and the errors in @n and its members. If a job has been removed, its passwords
 * are unknown, and the output of a command or an HTTP job is withheld. If @f is NULL, it masks only
 * the passwords that @n itself reveals, so the result does not change with the state. */
int job_mask_notice(struct fsm *f, Chronos__Internal__V1__NoticeRecord *n,
                    struct arena *arena) _must_check_;
