/* Finds the time on which a majority of clocks agree. Pure. */
#pragma once

#include "base/time.h"

/* The maximum difference between clocks that agree. It includes the network delay between nodes. */
#define CLOCKS_APART_MS 1000

struct clock_agreement {
    bool agreed; /* a majority of clocks are within CLOCKS_APART_MS of each other */
    bool own;    /* if agreed: the local clock is in that majority */
    int64_t ms;  /* if agreed: the local clock if `own` is set, otherwise the majority's median */
};

/* Returns the largest group of agreeing clocks, if it has at least @majority members.
 *
 * @clocks holds offsets in milliseconds from any common base, and is sorted in place. @own_ms is
 * the value of the local clock among them, and is ignored unless @has_own is true. @majority must
 * be positive. */
struct clock_agreement clocks_agree(int64_t *clocks, size_t count, bool has_own, int64_t own_ms,
                                    size_t majority);

/* Returns the median of @clocks, which is sorted in place. @count must be positive. */
int64_t clocks_middle(int64_t *clocks, size_t count);

/* Chooses a clock when no majority agrees and there is no previous cluster time. Returns the
 * earliest clock that is not before @last_ms, the timestamp of the cluster's last log entry. If all
 * clocks are before @last_ms, returns the latest, which is the least wrong. @count must be
 * positive. */
int64_t clocks_choose(const int64_t *clocks, size_t count, int64_t last_ms);
