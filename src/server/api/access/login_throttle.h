/* Throttles addresses that fail authentication. After LOGIN_THROTTLE_FREE failures, the wait
 * doubles with each further failure.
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
#define LOGIN_THROTTLE_FREE 10
#define LOGIN_THROTTLE_ROWS 256
#define LOGIN_THROTTLE_PLACES 4

struct guess {
    uint64_t origin; /* 0 if the entry is unused */
    uint32_t count;
    struct mono until; /* when throttling ends; if not throttled, the last failure */
};

struct login_throttle {
    struct guess table[LOGIN_THROTTLE_ROWS][LOGIN_THROTTLE_PLACES];
};

/* Returns how long @origin must still wait, or 0 if it is not throttled. */
uint64_t login_throttle_wait_ms(const struct login_throttle *g, uint64_t origin, struct mono now);
/* Records a failed authentication. Returns the number of recent failures of @origin. */
uint32_t login_throttle_note(struct login_throttle *g, uint64_t origin, struct mono now);
