/* Metrics for schedules. Thread: the loop. */
#pragma once

#include "base/buckets.h"
#include "core/node/replica.h"

#define FIGURES_REASONS 32 /* size of the arrays indexed by TickReason */

/* The events that occurred while this node was the leader. Each event is counted on one node, so
 * the sum over all nodes is correct. The counters reset when the process restarts. */
struct tick_figures {
    uint64_t fired[FIGURES_REASONS], not_run[FIGURES_REASONS]; /* ticks, by TickReason */
    /* A histogram of how late ticks fired, with the scale buckets_late. It covers only ticks that
     * fired because their time had come, and not manual, buffered or dependent ones. */
    struct buckets late;
};

const struct tick_figures *figures_of_ticks(const struct replica *r);
