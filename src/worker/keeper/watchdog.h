/* Supervises a job while its keeper waits for the disk.
 *
 * A call to a hung file system cannot be interrupted, but the job must still be killed in time.
 * The owner therefore brackets such calls with watchdog_enter() and watchdog_leave(). If a call
 * takes long, a thread runs a callback periodically until the call returns.
 * Thread: the owner's. The callback never runs outside a bracket, so it may use any data that the
 * bracketed call does not. */
#pragma once

#include "base/defs.h"

#include <pthread.h>

struct watchdog {
    void (*supervise)(void *arg);
    void *arg;
    bool has_thread; /* the fields below are valid */
    pthread_t thread;
    int timer_fd;         /* owned; wakes the thread */
    pthread_mutex_t lock; /* held during the callback; protects the fields below */
    bool is_entered, is_stopping;
};

/* Starts the thread, unless it is running. Returns 0 or -errno. After an error, the calls are not
 * supervised. */
int watchdog_start(struct watchdog *w, void (*supervise)(void *arg), void *arg) _must_check_;
/* Joins the thread, if there is one. @w may be zeroed. */
void watchdog_stop(struct watchdog *w);
/* These two do nothing without a thread. watchdog_leave() waits for a running callback. */
void watchdog_enter(struct watchdog *w);
void watchdog_leave(struct watchdog *w);
