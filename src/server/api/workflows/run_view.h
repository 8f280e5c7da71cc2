/* Reads a run of a workflow from the records of its jobs. Private to api/. Thread: the event loop.
 */
#pragma once

#include "core/fsm/record.h"
#include "server/api/api_impl.h"

#include "chronos/v1/schedule.pb-c.h"

enum {
    RUN_VIEW_NOT_A_STEP = FSM_READ_NOT_FOUND + 1,
    RUN_VIEW_OUT_OF_SCOPE, /* the caller may not see one of the run's steps */
};

/* The stored part of a run. Its pointers are into the scratch arena. */
struct run_record {
    uint64_t first;                               /* the run's first job, which is also its id */
    struct record_job job;                        /* the record of that job */
    Chronos__Internal__V1__RunStepRecord **steps; /* in dependency order, with valid positions */
    size_t count;
};

/* Reads the run that created the job @seq. Returns 0, FSM_READ_NOT_FOUND, RUN_VIEW_NOT_A_STEP or a
 * negative error. */
int run_view_read(struct api *a, uint64_t seq, struct run_record *ret) _must_check_;

/* Builds the message for @run in the scratch arena. @with_results includes the warnings of its open
 * approval steps. Returns 0, RUN_VIEW_OUT_OF_SCOPE or a negative
 * error. */
int run_view_build(struct api_call *call, const struct run_record *run, bool with_results,
                   Chronos__V1__Run **ret) _must_check_;

/* Reads the job @seq, and returns the result of fsm_read_job_flat(). An approval step gets the
 * current name of its workflow, unless that was deleted, because the right to decide follows it. */
int run_view_read_step(struct fsm *f, uint64_t seq, struct arena *arena,
                       struct record_job *ret) _must_check_;
/* Builds the message for the approval step @seq in the scratch arena. Returns NULL if out of
 * memory. */
Chronos__V1__ApprovalStatus *run_view_approval(struct api_call *call, uint64_t seq,
                                               const struct record_job *job);
/* Returns true if a read reports the warnings of the step @status. */
bool run_view_has_warnings(const Chronos__V1__ApprovalStatus *status);

/* Stores the job that @id names in call->seq. Returns false if the call has failed. */
bool run_view_take_id(struct api_call *call, const char *id) _must_check_;

/* Fails @call with the nonzero result @r of these functions. @seq is the job in the request. */
void run_view_fail(struct api_call *call, uint64_t seq, int r);
/* Returns true if the cluster can enforce the approvals of the valid definition @spec: it has no
 * mixed step, and second_person only with authentication. Otherwise the call has failed. */
bool run_view_check_approvals(struct api_call *call,
                              const Chronos__V1__ScheduleSpec *spec) _must_check_;
