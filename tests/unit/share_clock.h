/* A share meter for tests, on which each slice of one kind takes a millisecond and all other work
 * takes no time. */
#pragma once

#include "lib/loop/share.h"

#define SLICES_PER_SHARE (SHARE_NS / NS_PER_MS)

struct share_clock {
    struct share_meter meter;
    enum share slow;
    struct mono now;
};

static inline struct mono share_clock_read(void *ctx) {
    struct share_clock *c = ctx;

    c->now = mono_add_ms(c->now, c->meter.current == c->slow);
    return c->now;
}

static inline void share_clock_init(struct share_clock *c, enum share slow) {
    *c = (struct share_clock){
        .meter = {.clock = {.mono = share_clock_read, .ctx = c}, .limit_ns = SHARE_NS},
        .slow = slow};
}
