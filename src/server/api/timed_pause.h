/* The steps that the timed pauses of schedules, queues and tasks share: the choice between keeping
 * and shortening a longer pause, and the report of the outcome. Thread: the event loop. */
#pragma once

#include "server/api/api_call.h"

#include "chronos/v1/pause.pb-c.h"

/* Fails the call and returns false unless @until_ms is 0 or in the future. */
bool timed_pause_check(struct api_call *call, int64_t until_ms) _must_check_;
/* Returns true if a pause until @until_ms must leave a longer pause in force. */
bool timed_pause_keeps_longer(int64_t until_ms, Chronos__V1__LongerPauseRule rule);

struct timed_pause_report {
    Chronos__V1__LongerPause message;
    struct errtext warning;
};

/* Describes @longer, which a pause of @name until @until_ms has met. Returns the message in @ret,
 * which borrows the reason, or NULL if there was no longer pause. */
Chronos__V1__LongerPause *timed_pause_report(const char *name, int64_t until_ms,
                                             const struct fsm_longer_pause *longer,
                                             struct timed_pause_report *ret);
