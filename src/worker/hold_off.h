/* Backoff for a worker that cannot start jobs because of a local problem, such as a missing data
 * directory, a full disk or a process limit.
 *
 * The worker stops accepting jobs and reports the reason. The pause doubles with each failure, up
 * to HOLD_OFF_MS_MAX, and resets when a job starts. After the pause, the worker resumes only if a
 * probe succeeds. Running attempts are not affected. Thread: the loop. */
#pragma once

#include "base/defs.h"

#include <uv.h>

#define HOLD_OFF_MS_MIN 1000
#define HOLD_OFF_MS_MAX 60000
#define HOLD_OFF_WHY_BYTES 256

struct hold_off {
    char why[HOLD_OFF_WHY_BYTES]; /* "" while the worker accepts jobs */
    unsigned times;               /* consecutive failures */
    uv_timer_t timer;
    /* The probe. Returns true if a job could start now, or false with the reason in @why. */
    bool (*able)(void *arg, char *why, size_t bytes);
    /* Called when a pause starts or ends. */
    void (*changed)(void *arg);
    void *arg;
};

void hold_off_init(struct hold_off *h, uv_loop_t *loop, bool (*able)(void *, char *, size_t),
                   void (*changed)(void *), void *arg);
void hold_off_close(struct hold_off *h, uv_close_cb closed, void *arg);
/* Starts a pause after a job failed to start because of a local problem. */
void hold_off_begin(struct hold_off *h, const char *why);
/* Resets the backoff after a job has started. */
void hold_off_started(struct hold_off *h);
bool hold_off_holds(const struct hold_off *h);
/* Returns the length of the pause after @times consecutive failures. @times must be at least 1. */
uint64_t hold_off_ms(unsigned times);
