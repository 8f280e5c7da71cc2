/* What happens to jobs, counted by queue, for metrics. Part of core/fsm/fsm.h; include that.
 *
 * What it is: memory only, kept up to date by each transition, so that looking costs the same
 * however many jobs there are. Two kinds of figures: what is (on every node), and what has happened
 * in entries of the one term that fsm_tally_term() named. A node names the term in which it leads:
 * so each event is counted on one node only, and the sum over all nodes is right.
 * What it is not: state. Nodes differ in it, it begins anew with the process, and nothing that is
 * replicated follows from it.
 * Bound: so many queues have figures of their own; those that come later share one row until one
 * with figures has had no job for an hour. Thread: the loop. */
#pragma once

#include "base/buckets.h"
#include "core/fsm/queues/queues.h"

#include "chronos/v1/job.pb-c.h"

#define FSM_TALLY_QUEUES_MAX 100
#define FSM_TALLY_REASONS 16 /* room for Chronos__V1__FailureReason */

struct fsm;
struct fsm_job;

enum fsm_tally_again { FSM_AGAIN_FAILED, FSM_AGAIN_LOST, FSM_AGAIN_GIVEN_BACK, FSM_AGAIN_COUNT };

struct fsm_tally {
    char name[FSM_QUEUE_BYTES_MAX + 1];
    bool is_rest; /* of all queues that have no row */
    /* What is. */
    uint64_t pending, running; /* jobs */
    uint64_t ready;            /* of the pending: nothing holds them */
    /* Those, in the order in which they became ready; next: worker_next. */
    struct fsm_job *first, *last;
    /* What has happened. */
    uint64_t submitted, completed, cancelled;
    uint64_t failed[FSM_TALLY_REASONS]; /* by FailureReason */
    uint64_t again[FSM_AGAIN_COUNT];    /* attempts that did not end their job */
    struct buckets wait;                /* from being ready to a start; buckets_long */
    struct buckets run;                 /* of attempts whose end a worker has told; buckets_long */
    /* For tally.c. */
    bool in_use;     /* the queue is in memory */
    int64_t idle_ms; /* since when it is not, less the sum of clock steps */
};

/* Count what happens in entries of @term from now on; 0: nothing. */
void fsm_tally_term(struct fsm *f, uint64_t term);
/* The row @i, from 0 on, then that of all other queues; NULL behind it. Valid until the next apply.
 */
const struct fsm_tally *fsm_tally_at(const struct fsm *f, size_t i);
/* Since when the job that has been ready the longest is so; 0: none is. */
int64_t fsm_tally_oldest_ms(const struct fsm *f, const struct fsm_tally *t);
