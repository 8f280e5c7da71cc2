/* The interface of the leader's scheduler loop, for other controllers and tests. Thread: the
 * loop. */
#pragma once

#include "core/node/replica.h"
#include "core/scheduler/sched.h"

struct scheduler {
    struct sched *sched;
    bool dirty; /* an event may have made a new assignment possible */
    size_t plans_in_flight;
    struct mono wake_at; /* when a time-based limit may allow one */
    uint64_t seen_index; /* the log has been searched for new jobs up to this index */
    /* A job that was submitted at or before this log index got no speculative assignment. */
    uint64_t unoffered_index;
};

struct scheduler *scheduler_of(const struct replica *r);
/* Requests a scheduling pass at the end of this event-loop iteration, for example because a worker
 * accepts work again. */
void scheduler_wake(struct replica *r);
