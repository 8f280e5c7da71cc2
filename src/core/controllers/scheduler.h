/* The interface of the leader's scheduler loop, for other controllers and tests. Thread: the
 * loop. */
#pragma once

#include "core/node/replica.h"
#include "core/scheduler/sched.h"

struct scheduler {
    struct sched *sched;
    bool dirty; /* an event may have changed the next plan */
    size_t plans_in_flight;
    struct mono wake_at;      /* when a time-based limit may change it */
    uint64_t seen_index;      /* the log has been searched for submits up to this index */
    uint64_t unoffered_index; /* a submit at or before this index has no offer */
};

struct scheduler *scheduler_of(const struct replica *r);
/* Requests a scheduling pass at the end of this event-loop iteration, for example because a worker
 * accepts work again. */
void scheduler_wake(struct replica *r);
