/* How long ended jobs stay. Part of core/fsm/fsm.h; include that.
 *
 * The rules are replicated (SetRetention, and what a schedule says for itself), and RemoveJobs
 * decides by them and by its own stamp. Who proposes it asks here which jobs it should name.
 * Thread: the loop. */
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
/* So long no age counts after the clock was set, or after a time without any entry. */
#define FSM_RETENTION_UNSURE_MS (24LL * 3600 * 1000)
/* What each ended job counts for beside its texts and output: its record, and what leads to it. */
#define FSM_RETENTION_JOB_BYTES 256

/* The cluster's rules: 0 or -1 = no bound. */
struct fsm_retention {
    int64_t ended_ms;
    int64_t failed_ms;
    int64_t runs_ms;
    int64_t last_runs;
    int64_t max_jobs;
    int64_t max_bytes;
    uint64_t bytes;   /* that the ended jobs count for */
    uint64_t removed; /* jobs, ever */
};
void fsm_retention(const struct fsm *f, struct fsm_retention *ret);
/* Whether there is any rule by which a job goes. */
bool fsm_retention_is_on(const struct fsm *f);
/* There are more ended jobs than may be, or they take more: the oldest go, whatever their age. */
bool fsm_retention_is_over(const struct fsm *f);
/* Job @seq, which cannot be read, was there once. Of a number that a cluster restored from an older
 * state never gave it may be said wrongly. */
bool fsm_was_removed(const struct fsm *f, uint64_t seq);

#define FSM_OLD_JOBS_MAX 128

/* What a look at some jobs found. */
struct fsm_old_jobs {
    uint64_t seqs[FSM_OLD_JOBS_MAX]; /* these may go now */
    size_t count;
    size_t looked_at;
    /* When another one of those that were looked at may go, at the earliest, by the present clock;
     * INT64_MAX: none ever by itself. */
    int64_t due_ms;
    uint64_t next_seq; /* where to go on; 0: whatever follows is younger, and counted in due_ms */
};

/* Look at jobs from @from_seq on and before @end_seq, a few each time. 0 or an error of the store.
 */
int fsm_look_for_old(struct fsm *f, uint64_t from_seq, uint64_t end_seq, int64_t now_ms,
                     struct fsm_old_jobs *ret) _must_check_;
