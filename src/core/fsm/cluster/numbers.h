/* Chooses the first sequence number for a cluster that is restored from an older state.
 *
 * Log indexes (which serve as fencing tokens and schedule versions), jobs and schedules are
 * numbered, and a number must never be reused. A restored state knows only the numbers that were
 * issued before it was written, so the new cluster starts at a number derived from the current
 * time. No cluster issues more than NUMBERS_PER_MS numbers per millisecond. The starting number is
 * therefore above every number that any related cluster has issued so far, regardless of which
 * backup is restored or how often. Pure: the time is an argument. */
#pragma once

#include "base/defs.h"
#include "base/time.h"

#define NUMBERS_PER_MS 1024 /* 1,024,000 per second; the highest measured rate is 200,000 */
#define NUMBERS_FIRST_MS 1577836800000LL /* 2020-01-01, before any cluster existed */
/* The limit up to which JSON parsers represent integers exactly. Numbers derived from the time
 * reach it in the year 2298. */
#define NUMBERS_MAX (1ULL << 53)
/* Timestamps come from other machines' clocks, and may be this far ahead of the local clock. */
#define NUMBERS_SKEW_MS 60000

/* The highest sequence number and the latest time in a stored state, such as a backup. */
struct numbers_known {
    uint64_t greatest; /* the highest number of any kind that it has issued */
    int64_t stamp_ms;  /* its newest timestamp */
};

enum {
    NUMBERS_CLOCK_BEHIND = 1, /* @now is earlier than the state, so numbers could repeat */
    NUMBERS_CLOCK_BEYOND,     /* @now is outside the supported range, 2020 to 2298 */
};

/* Computes the number at which the new cluster starts its log indexes, job numbers and schedule
 * numbers. @sure means that the operator has confirmed @now even though the state contains a later
 * time. Returns 0, NUMBERS_CLOCK_BEHIND or NUMBERS_CLOCK_BEYOND. */
int numbers_begin(const struct numbers_known *known, struct wall now, bool sure,
                  uint64_t *ret) _must_check_;
/* Returns the latest time that the state has seen. This is its newest timestamp or, if the state
 * was itself restored, the time implied by its numbers, whichever is later. */
int64_t numbers_seen_ms(const struct numbers_known *known);
