/* Where the numbers of a cluster begin that is made from an older state.
 *
 * Log indexes (they are fencing tokens and versions of schedules), jobs and schedules are numbered,
 * and a number that somebody has seen must never be given again. A state that is restored knows
 * only what was given before it was written. So its cluster goes on at a number that follows from
 * the time: no cluster gives numbers faster than NUMBERS_PER_MS, hence a later beginning lies above
 * all that any cluster of the same origin has given by then, whichever backup it came from and
 * however often one backup is used. Pure: the time is an argument. */
#pragma once

#include "base/defs.h"
#include "base/time.h"

#define NUMBERS_PER_MS 1024 /* 1,024,000 a second; the most that was measured is 200,000 */
#define NUMBERS_FIRST_MS 1577836800000LL /* 2020-01-01: before any cluster */
/* JSON readers hold integers exactly up to here. It is reached in 2298. */
#define NUMBERS_MAX (1ULL << 53)
/* Stamps come from other machines' clocks: so much later than here is no wonder. */
#define NUMBERS_SKEW_MS 60000

/* What a state tells of the past. */
struct numbers_known {
    uint64_t greatest; /* of any kind that it has given */
    int64_t stamp_ms;  /* the newest that it carries */
};

enum {
    NUMBERS_CLOCK_BEHIND = 1, /* @now is before what the state has seen: numbers could repeat */
    NUMBERS_CLOCK_BEYOND,     /* @now is no time at which this can run: before 2020, after 2298 */
};

/* The first of the new numbers, of every kind. @sure: a person says that @now is right although the
 * state has seen a later time. 0, NUMBERS_CLOCK_BEHIND, NUMBERS_CLOCK_BEYOND. */
int numbers_begin(const struct numbers_known *known, struct wall now, bool sure,
                  uint64_t *ret) _must_check_;
/* The latest time that the state has seen: by its stamps, or by its numbers, when it was itself
 * made from an older one. */
int64_t numbers_seen_ms(const struct numbers_known *known);
