/* Finds jobs by state, queue, task, schedule, worker and labels.
 *
 * Each node keeps its own job index in its state store. The index is not part of the digest or of
 * snapshots. For each term (a state, a queue, a label and so on) it stores the set of matching
 * jobs, in pieces of FIND_SET_JOBS job numbers. A query intersects these sets, so its cost grows
 * with the number of pieces and not with the number of jobs.
 *
 * Terms are hashes, so a search can return false positives, but it never misses a match. The caller
 * must check each record.
 *
 * Invariant: the index is written in the same batch as the records, so the two agree after a crash.
 * If a store has no index, because it comes from an older release or a snapshot, fsm_index_step()
 * builds one, newest jobs first. Jobs that are not covered yet are scanned. Thread: the loop. */
#pragma once

#include "core/fsm/fsm.h"
#include "core/fsm/record.h"

#define FIND_SET_JOBS 4096  /* consecutive job numbers covered by one piece of a set */
#define FIND_LABELS_MAX 8   /* maximum number of labels in a query */
#define FIND_MOVES_MAX 2000 /* limit on cursor moves per call; takes a few milliseconds */

struct fsm_label {
    const char *key;
    const char *value;
};

/* A job must match all of the conditions that are set. */
struct fsm_query {
    unsigned states;       /* bit mask of acceptable states; 0 accepts all */
    unsigned waiting;      /* likewise, for the WaitReason of a pending job */
    const char *worker_id; /* for these four strings, NULL or "" matches any */
    const char *queue;
    const char *task;
    const char *schedule;
    const char *queue_patterns; /* space-separated; NULL or "" matches any queue */
    const struct fsm_label *labels;
    size_t labels_count; /* at most FIND_LABELS_MAX */
    bool open_failures;
    uint64_t cause; /* if nonzero, the job is an open failure with this error_cause() */
    /* If host_run is nonzero, the job has these values in the fields of the same names. */
    uint64_t host_entry;
    int64_t host_run;
    uint64_t parent;  /* if nonzero, the job is a child of this job */
    uint64_t end_seq; /* if nonzero, an ascending search may omit the jobs from this number on */
};

enum fsm_find {
    FSM_FIND_END = 0, /* no more jobs */
    FSM_FIND_STOPPED, /* @each stopped the search */
    FSM_FIND_MORE,    /* the work limit was reached; resume at *@io_seq */
};

/* Calls @each for the jobs that may match @q, in ascending or descending order of job number,
 * starting at *@io_seq (inclusive). Stops when @each returns nonzero. @arena is cleared before each
 * record. First writes pending changes to the store with fsm_write_back(). Returns an enum
 * fsm_find, a negative result of @each, or a negative error as for fsm_scan_jobs(). */
int fsm_find_jobs(struct fsm *f, const struct fsm_query *q, uint64_t *io_seq, bool ascending,
                  struct arena *arena, fsm_job_visitor *each, void *arg) _must_check_;

struct fsm_creation {
    uint64_t seq;
    int64_t ms;
};

/* Finds the first job from number @seq on. If there is none, *ret has the next job number and
 * INT64_MAX. Returns 0 or a negative error as for fsm_scan_jobs(). */
int fsm_next_job(struct fsm *f, uint64_t seq, struct fsm_creation *ret) _must_check_;

enum { FSM_TIMES_UNSURE = 1 };
/* Finds the first job that was created at or after @ms. If there is none, *ret is the next job
 * number. Returns 0 or a negative error as for fsm_scan_jobs(). Returns FSM_TIMES_UNSURE if the
 * cluster's clock has been stepped, because creation times may then be out of order. */
int fsm_first_created(struct fsm *f, int64_t ms, uint64_t *ret) _must_check_;

/* Returns true if the index covers all jobs. */
bool fsm_index_complete(const struct fsm *f);
/* Adds about 100 older jobs to the index in one batch, which takes about a millisecond. Returns 0
 * on success. Returns -ENOSPC or -EDQUOT if the disk is full; nothing has changed, and the caller
 * can retry later. Other errors are as for fsm_write_back(). Does nothing while a write-back is
 * paused. */
int fsm_index_step(struct fsm *f) _must_check_;
