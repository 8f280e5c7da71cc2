/* Throttles addresses that fail authentication. After GUESSES_FREE failures, the wait doubles with
 * each further failure.
 *
 * A valid token is always accepted, so one client cannot lock out others at the same address. The
 * table has a fixed size. If a row is full, the address that has been idle the longest is evicted.
 *
 * Pure. Thread: any. */
#pragma once

#include "base/defs.h"
#include "base/time.h"

/* Throttling starts at this many failures. The count resets after a minute without a failure or a
 * wait. */
#define GUESSES_FREE 10
#define GUESSES_ROWS 256
#define GUESSES_PLACES 4

struct guess {
    uint64_t origin; /* 0 if the entry is unused */
    uint32_t count;
    struct mono until; /* when throttling ends; if not throttled, the last failure */
};

struct guesses {
    struct guess table[GUESSES_ROWS][GUESSES_PLACES];
};

/* Returns how long @origin must still wait, or 0 if it is not throttled. */
uint64_t guesses_wait_ms(const struct guesses *g, uint64_t origin, struct mono now);
/* Records a failed authentication. Returns the number of recent failures of @origin. */
uint32_t guesses_note(struct guesses *g, uint64_t origin, struct mono now);
