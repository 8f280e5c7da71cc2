/* Placement: which pending job goes to which worker. Leader only; pure.
 *
 * Least-loaded live worker first (fewest running per slot, then fewest running, then fewest recent
 * assignments, then id), never above a worker's slots or a schedule's slot limit
 * (core/fsm/workers/slot_limit.h), nothing for a worker that an operator drains, nothing at all
 * while all work is paused. Which job is next the lines of core/fsm/queues/queues.h say. A job that
 * a worker could not start goes to one that has not tried (core/fsm/jobs/attempts.c), one that
 * names a user or limits to one whose host has them (core/fsm/workers/host_requirements.c). It
 * proposes; the state machine decides again when the entry is applied. What is proposed and not yet
 * applied is in flight: out of its line, so that it is not proposed twice, and its slots are taken.
 * Losing leadership ends that (sched_reset). Thread: the loop. */
#pragma once

#include "base/arena.h"
#include "core/fsm/fsm.h"

#define SCHED_PLANS_MAX 1024

struct sched;

int sched_new(struct sched **ret) _must_check_;
struct sched *sched_free(struct sched *s);
DEFINE_CLEANUP(struct sched *, sched_free);

/* Forgets the workers and what is in flight. Call it on winning and on losing leadership, and when
 * the state machine is replaced. */
void sched_reset(struct sched *s);

/* A worker counts as live for placement until told otherwise: the leader knows its heartbeats. */
struct sched_liveness {
    bool (*alive)(void *ctx, const struct fsm_worker *w);
    void *ctx;
    uint64_t jobs_above; /* jobs up to this number may run somewhere: they wait; 0 = none */
    int64_t now_ms;      /* no later than what the plan's entry is stamped with */
    int64_t lease_ms;    /* the unit of the waits for lost tasks (separation.c); 0 = no waits */
};

/* Plan up to @items_max assignments from the current state. Writes *ret_count items into @items
 * (worker_id borrowed from the fsm until its next apply) and, when there are any, *ret_plan: the id
 * under which they are in flight. 0 or -ENOMEM (nothing in flight then).
 * Cost: O(busy and suitable workers + planned * log(waiting)), plus a bounded amount of work on
 * requirements that have no free worker (core/fsm/queues/requirements.h). If SCHED_PLANS_MAX plans
 * are in flight, *ret_count is 0 until one of them is done. */
int sched_plan(struct sched *s, struct fsm *f, const struct sched_liveness *live,
               Chronos__Internal__V1__AssignJobItem *items, size_t items_max, size_t *ret_count,
               uint64_t *ret_plan) _must_check_;

/* Offer free slots to the @jobs newest jobs, whose submits are in the log and not applied yet
 * (core/fsm/jobs/apply_assign_job.c). @specs are their encoded specifications, oldest first. @jobs
 * <= FSM_OFFERS_MAX. Results and errors are those of sched_plan().
 */
int sched_offer(struct sched *s, struct fsm *f, const struct sched_liveness *live,
                const struct slice *specs, Chronos__Internal__V1__AssignJobItem *items, size_t jobs,
                size_t *ret_count, uint64_t *ret_plan) _must_check_;

/* Notes that the log entry @index, which is not applied yet, reports an attempt as completed. Later
 * plans may fill its slot, so that one commit covers the report and the next assignment. Returns 1
 * if they may, 0 if not, or -ENOMEM. */
int sched_expect_completion(struct sched *s, const struct fsm *f, uint64_t index, uint64_t job_seq,
                            uint64_t fencing_token) _must_check_;
/* Notes that the log is applied up to @index. */
void sched_applied(struct sched *s, uint64_t index);

/* The last plan ended before it had seen all: make another one. */
bool sched_has_more(const struct sched *s);
/* When time alone could change the last plan; INT64_MAX: never. */
int64_t sched_wake_ms(const struct sched *s);

/* What became of the plan's entry; before sched_plan_done(). */
void sched_plan_applied(struct sched *s, uint64_t plan, const struct fsm_output *out);
/* The plan's entry was applied, or will never be. */
void sched_plan_done(struct sched *s, uint64_t plan);

size_t sched_in_flight(const struct sched *s);
