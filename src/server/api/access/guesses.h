/* Addresses that show tokens which are none: after a few they wait longer each time.
 *
 * A good token is taken whatever its address did before, so nobody can lock out others. What it
 * costs is bounded: with too many addresses at once the one that has been quiet longest is
 * forgotten. Pure. Thread: any. */
#pragma once

#include "base/defs.h"
#include "base/time.h"

#define GUESSES_FREE 10 /* within a minute of each other */
#define GUESSES_ROWS 256
#define GUESSES_PLACES 4

struct guess {
    uint64_t origin; /* 0: none */
    uint32_t count;
    struct mono until; /* nothing is looked at before; at least when it showed the last one */
};

struct guesses {
    struct guess table[GUESSES_ROWS][GUESSES_PLACES];
};

/* How long @origin has to wait. */
uint64_t guesses_wait_ms(const struct guesses *g, uint64_t origin, struct mono now);
/* It showed a token that is none. Returns how many it has shown lately. */
uint32_t guesses_note(struct guesses *g, uint64_t origin, struct mono now);
