/* Finding jobs by what they are: state, queue, schedule, worker, labels.
 *
 * What it is: an index of jobs that this node keeps for itself, in its state store. It is in no
 * digest and in no snapshot. For each term - a state, a queue, a label ... - it has the set of jobs
 * that have it, in pieces of FIND_SET_JOBS, so that any combination of terms is an intersection of
 * sets: what is looked at grows with the number of pieces, not with the number of jobs.
 * What it is not: exact. Terms are hashes, so a search may show a job that does not match, and
 * never misses one that does: the caller looks at each record.
 * Invariant: the index is written in the same batch as the records, so it cannot differ from them
 * after a crash. A store that has none - of an older release, or from a snapshot - gets it by
 * fsm_index_step(), newest jobs first; what it does not cover yet is scanned.
 * Thread: the loop. */
#pragma once

#include "core/fsm/fsm.h"
#include "core/fsm/record.h"

#define FIND_SET_JOBS 4096  /* jobs in one piece of a set */
#define FIND_LABELS_MAX 8   /* in one search */
#define FIND_MOVES_MAX 2000 /* steps within the index in one call: a few milliseconds */

struct fsm_label {
    const char *key;
    const char *value;
};

/* All that is given must hold. */
struct fsm_query {
    unsigned states;       /* a bit per state, any of them; 0 = all */
    const char *worker_id; /* NULL or "": any, here and below */
    const char *queue;
    const char *schedule;
    const struct fsm_label *labels;
    size_t labels_count; /* at most FIND_LABELS_MAX */
};

enum fsm_find {
    FSM_FIND_END = 0, /* there are no more */
    FSM_FIND_STOPPED, /* @each said so */
    FSM_FIND_MORE,    /* the work of one call is done: go on at *@io_seq */
};

/* Visit the jobs that may match @q, by number, from *@io_seq (inclusive) upwards or downwards,
 * until @each returns non-zero (a negative result is returned). The arena is cleared before each
 * record. Does a write-back first. An enum fsm_find, or negative as fsm_scan_jobs(). */
int fsm_find_jobs(struct fsm *f, const struct fsm_query *q, uint64_t *io_seq, bool ascending,
                  struct arena *arena, fsm_job_visitor *each, void *arg) _must_check_;

enum { FSM_TIMES_UNSURE = 1 };
/* The first job that was created at @ms or later; the next one's number when there is none. 0;
 * FSM_TIMES_UNSURE: the cluster's time was set, so creation times may run backwards along the
 * numbers; negative as fsm_scan_jobs(). */
int fsm_first_created(struct fsm *f, int64_t ms, uint64_t *ret) _must_check_;

/* Whether the index covers all jobs. */
bool fsm_index_complete(const struct fsm *f);
/* Take a hundred older jobs into it, as one batch: about a millisecond. 0; -ENOSPC, -EDQUOT: the
 * disk is full, nothing has changed: later; other errors as fsm_write_back(). */
int fsm_index_step(struct fsm *f) _must_check_;
