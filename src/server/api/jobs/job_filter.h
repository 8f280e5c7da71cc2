/* The filters of ListJobs, owned and ready to be applied to records.
 * Pure. Thread: any. */
#pragma once

#include "base/defs.h"
#include "core/fsm/record.h"

#include "chronos/v1/job_service.pb-c.h"

struct errtext;
struct fsm_label;
struct fsm_query;

struct job_filter {
    unsigned states; /* bit per state; 0 = all */
    char *worker_id; /* owned; NULL = any, here and below */
    char *queue;
    char *schedule;
    char *command_contains;
    struct fsm_label *labels; /* owned, with their texts */
    size_t labels_count;
    int64_t created_after_ms;  /* inclusive */
    int64_t created_before_ms; /* exclusive; INT64_MAX = no bound */
    bool ascending;
};

enum { JOB_FILTER_BAD = 1 };

/* 0; JOB_FILTER_BAD with "field: limit" (INVALID_ARGUMENT); -ENOMEM. job_filter_done in any case.
 */
int job_filter_init(struct job_filter *f, const Chronos__V1__ListJobsRequest *req,
                    struct errtext *reterr) _must_check_;
void job_filter_done(struct job_filter *f);

/* What of it the index of jobs can answer; borrowed from @f. */
void job_filter_query(const struct job_filter *f, struct fsm_query *ret);

/* Tells listings apart in page tokens. */
uint64_t job_filter_hash(const struct job_filter *f);

enum job_filter_verdict {
    JOB_FILTER_SKIP,
    JOB_FILTER_TAKE,
    /* This one does not match, nor will any that follow in this direction: creation times do not
     * run backwards along sequence numbers. */
    JOB_FILTER_STOP,
};

enum job_filter_verdict job_filter_apply(const struct job_filter *f, const struct record_job *rec);
