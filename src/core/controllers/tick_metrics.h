/* Metrics for schedules. Thread: the loop. */
#pragma once

#include "base/buckets.h"
#include "core/node/replica.h"

#define METRICS_REASONS 32 /* size of the arrays indexed by TickReason */

/* The events that occurred while this node was the leader. Each event is counted on one node, so
 * the sum over all nodes is correct. The counters reset when the process restarts. */
struct tick_metrics {
    uint64_t fired[METRICS_REASONS], not_run[METRICS_REASONS]; /* ticks, by TickReason */
    /* A histogram of how late ticks fired, with the scale buckets_late. It covers only ticks that
     * fired because their time had come, and not manual, buffered or dependent ones. */
    struct buckets late;
};

const struct tick_metrics *tick_metrics_of(const struct replica *r);
