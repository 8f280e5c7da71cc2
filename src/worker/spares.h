/* Keepers whose attempt is over and that wait for another (worker/keeper/life.c).
 *
 * A spare ends when its channel is closed. That happens after one to two seconds without work,
 * so an idle worker has none. Thread: the loop. */
#pragma once

#include "base/defs.h"

#include <sys/types.h>
#include <uv.h>

#define SPARES_MAX 64

struct spare {
    pid_t pid;
    int channel; /* owned */
};

struct spares {
    struct spare all[SPARES_MAX]; /* the oldest first */
    size_t count;
    size_t unused; /* so many of the oldest were there when the timer last came */
    uv_timer_t timer;
};

void spares_init(struct spares *s, uv_loop_t *loop);
/* The struct's memory must live until @closed has been called with a handle whose data is @arg. */
void spares_close(struct spares *s, uv_close_cb closed, void *arg);

/* Ask @keeper, whose end is recorded, to stay. False: the channel is still the caller's. */
bool spares_add(struct spares *s, struct spare keeper);
/* Give the plan in @plan_fd to one that waits. False when none does. */
bool spares_hand(struct spares *s, int plan_fd, struct spare *ret);
