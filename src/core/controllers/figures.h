/* Metrics for schedules. Thread: the loop. */
#pragma once

#include "base/buckets.h"
#include "core/node/replica.h"

#define FIGURES_REASONS 32 /* array size for TickReason */

/* The events that occurred while this node was the leader. Each event is counted on one node, so
 * the sum over all nodes is correct. The counters reset when the process restarts. */
struct tick_figures {
    uint64_t fired[FIGURES_REASONS], not_run[FIGURES_REASONS]; /* ticks, by TickReason */
    /* Lateness of clock-driven ticks that fired without buffering; uses buckets_late. */
    struct buckets late;
};

const struct tick_figures *figures_of_ticks(const struct replica *r);
