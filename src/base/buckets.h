/* A coarse histogram of durations with fixed buckets, for metrics.
 *
 * It needs only a few counters and a sum. For precise percentiles use histogram.h, which needs 58
 * KiB per histogram. A zeroed struct is empty. Thread: one writer. */
#pragma once

#include "base/defs.h"

#define BUCKETS_MAX 14

/* The upper limits of the buckets, in ascending order. One more bucket counts larger values. */
struct buckets_scale {
    /* The unit of the limits and values, as a count per second: 1000 for milliseconds. */
    uint32_t per_second;
    uint32_t count;
    uint64_t limits[BUCKETS_MAX];
};

extern const struct buckets_scale buckets_short; /* in us, 100 us to 5 s: disks and networks */
extern const struct buckets_scale buckets_late;  /* in ms, 5 ms to 1 h: start delays */
extern const struct buckets_scale buckets_long;  /* in ms, 0.1 s to 1 day: job durations */

struct buckets {
    uint64_t counts[BUCKETS_MAX + 1]; /* one count per bucket; not cumulative */
    uint64_t sum;
};

/* Counts @value in the first bucket whose limit it does not exceed. */
void buckets_add(struct buckets *b, const struct buckets_scale *s, uint64_t value);
uint64_t buckets_count(const struct buckets *b);
