/* Retention of finished jobs. Part of core/fsm/fsm.h; include that instead.
 *
 * The rules are replicated state: they come from the SetRetention command and from the settings of
 * each schedule and queue. The RemoveJobs command enforces them as of its own timestamp. The node
 * that proposes RemoveJobs uses these functions to find the jobs to remove. Thread: the loop. */
#pragma once

#include "base/bytes.h"

#include "chronos/generated/schema_limits.h"

#include <stdbool.h>
#include <stdint.h>

struct fsm;

#define FSM_RETENTION_ENDED_MS_DEFAULT SCHEMA_RETENTION_ENDED_MS_INITIAL
#define FSM_RETENTION_FAILED_MS_DEFAULT SCHEMA_RETENTION_FAILED_MS_INITIAL
#define FSM_RETENTION_RUNS_MS_DEFAULT SCHEMA_RETENTION_RUNS_MS_INITIAL
#define FSM_RETENTION_LAST_RUNS_DEFAULT SCHEMA_RETENTION_LAST_RUNS_INITIAL
/* How long removal by age is suspended after a clock step or a long gap in the log. */
#define FSM_RETENTION_UNSURE_MS (24LL * 3600 * 1000)
/* The fixed size charged for each finished job, in addition to its strings and output. It covers
 * the record and its index entries. */
#define FSM_RETENTION_JOB_BYTES 256

/* The cluster-wide rules and totals. A rule of 0 or -1 means no limit. */
struct fsm_retention {
    int64_t ended_ms;
    int64_t failed_ms;
    int64_t runs_ms;
    int64_t last_runs;
    int64_t max_jobs;
    int64_t max_bytes;
    uint64_t bytes;   /* total size of the finished jobs */
    uint64_t removed; /* total number of jobs removed */
};
void fsm_retention(const struct fsm *f, struct fsm_retention *ret);
/* Returns true if any rule can remove jobs. */
bool fsm_retention_is_on(const struct fsm *f);
/* Returns true if the finished jobs exceed the count or size limit. The oldest are then removed
 * regardless of age. */
bool fsm_retention_is_over(const struct fsm *f);
/* Given a job number @seq that has no record, returns true if the job once existed and was removed.
 * A restore skips some numbers, so the result can also be true for a number that was never used. */
bool fsm_was_removed(const struct fsm *f, uint64_t seq);

#define FSM_OLD_JOBS_MAX 128

/* The result of examining a range of jobs. */
struct fsm_old_jobs {
    uint64_t seqs[FSM_OLD_JOBS_MAX]; /* jobs that may be removed now */
    size_t count;
    size_t looked_at;
    /* The earliest time, by the current clock, at which an examined job that is not in `seqs`
     * becomes removable. It is INT64_MAX if no current rule removes any of those jobs. */
    int64_t due_ms;
    /* The job number at which to continue the scan. It is 0 if the scan is complete, because all
     * later jobs are too young to remove; due_ms then accounts for those jobs too. */
    uint64_t next_seq;
};

/* Examines a limited number of jobs in the range [@from_seq, @end_seq). Returns 0 or a store
 * error. */
int fsm_look_for_old(struct fsm *f, uint64_t from_seq, uint64_t end_seq, int64_t now_ms,
                     struct fsm_old_jobs *ret) _must_check_;
