/* The leader's scheduler loop, for the other duties and the tests. Thread: the loop's. */
#pragma once

#include "core/node/replica.h"
#include "core/scheduler/sched.h"

struct scheduler {
    struct sched *sched;
    bool dirty; /* something changed that may change the next plan */
    size_t plans_in_flight;
    struct mono wake_at;      /* when time alone may change it */
    uint64_t seen_index;      /* the log was searched for submits up to here */
    uint64_t unoffered_index; /* a submit up to here has no offer */
};

struct scheduler *scheduler_of(const struct replica *r);
/* A worker takes work that did not before: plan at the end of this turn. */
void scheduler_wake(struct replica *r);
