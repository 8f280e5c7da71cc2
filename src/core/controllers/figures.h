/* What metrics tell of schedules. Thread: the loop's. */
#pragma once

#include "base/buckets.h"
#include "core/node/replica.h"

#define FIGURES_REASONS 32 /* room for Chronos__V1__TickReason */

/* What happened while this node led: each event counts on one node, so that the sum over all is
 * right. Begins anew with the process. */
struct tick_figures {
    uint64_t fired[FIGURES_REASONS], not_run[FIGURES_REASONS]; /* ticks, by TickReason */
    struct buckets late; /* of those fired by themselves, behind nobody; buckets_late */
};

const struct tick_figures *figures_of_ticks(const struct replica *r);
