/* What several clocks agree on. Pure. */
#pragma once

#include "base/time.h"

/* Clocks that agree are no further apart. The way of a message between two nodes is in it. */
#define CLOCKS_APART_MS 1000

struct clock_agreement {
    bool agreed; /* a majority is within CLOCKS_APART_MS of each other */
    bool own;    /* with agreed: the node's own clock is one of them */
    int64_t ms;  /* with agreed: what to follow: the own clock if it agrees, else the middle one */
};

/* @clocks   offsets to any common base, in ms; sorted by this call
 * @own_ms   which of them is the node's own; ignored when !@has_own
 * @majority how many must agree; > 0 */
struct clock_agreement clocks_agree(int64_t *clocks, size_t count, bool has_own, int64_t own_ms,
                                    size_t majority);

/* The middle one; of an even number the middle between two. Sorts @clocks; @count > 0. */
int64_t clocks_middle(int64_t *clocks, size_t count);

/* No majority agrees and nothing is known of the time before: the earliest clock that is not before
 * @last_ms, when the cluster last acted; else the latest, which is the least wrong. @count > 0. */
int64_t clocks_choose(const int64_t *clocks, size_t count, int64_t last_ms);
