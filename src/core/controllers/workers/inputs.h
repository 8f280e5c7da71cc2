/* Builds a job's inputs from the results and the failures of its upstream jobs.
 *
 * The inputs are not stored. They are derived from the records each time an attempt is sent, and
 * are the same on every node and at every time: a result never changes, retention keeps the
 * upstream jobs of an unfinished job, and a job that finished after the attempt was assigned is
 * left out. Thread: the loop. */
#pragma once

#include "core/controllers/workers/upstream_failures.h"

#define INPUTS_BYTES_MAX ((size_t) 1024 * 1024)

/* All strings are empty if the job has no upstream jobs. Otherwise either `json` or `error` is set.
 */
struct inputs {
    char *json;
    char *failures; /* Assignment.upstream_failures */
    char *error;    /* why the attempt must fail */
    struct omitted_inputs omitted;
};

/* Builds the inputs for the current attempt of the running job @rec in @arena. Returns 0 or a
 * negative error. */
int inputs_build(struct fsm *f, const struct record_job *rec, struct arena *arena,
                 struct inputs *ret) _must_check_;
/* Like inputs_build(), for the review of an approval by a caller who may not see values. */
int inputs_build_masked(struct fsm *f, const struct record_job *rec, struct arena *arena,
                        struct inputs *ret) _must_check_;
/* Finds the results that the last attempt of @rec did not receive. Returns 0 or a negative error.
 */
int inputs_find_omitted(struct fsm *f, const struct record_job *rec,
                        struct omitted_inputs *ret) _must_check_;
/* Returns 1 if a dependent of the unfinished job @seq needs its result, 0 if none does, or a
 * negative error. */
int inputs_are_awaited(struct fsm *f, uint64_t seq) _must_check_;
