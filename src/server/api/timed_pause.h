/* The steps that the timed pauses of schedules, queues and tasks share: the choice between keeping
 * and shortening a longer pause, and the report of the outcome. Thread: the event loop. */
#pragma once

#include "server/api/api_call.h"

#include "chronos/v1/pause.pb-c.h"

enum timed_pause_plan {
    TIMED_PAUSE_RETURN,  /* the call has failed, or will be restarted */
    TIMED_PAUSE_REPLACE, /* propose the pause without keep_longer */
    TIMED_PAUSE_KEEP,    /* propose it with keep_longer */
    /* The feature level lacks keep_longer. The local state includes all earlier writes, and the
     * handler must look for a longer pause there. If another pause is committed between that check
     * and the proposal, the response reports that it was shortened. */
    TIMED_PAUSE_CHECK,
};

/* Validates the end @until_ms of a pause, and applies the request's @rule. */
enum timed_pause_plan timed_pause_plan(struct api_call *call, int64_t until_ms,
                                       Chronos__V1__LongerPauseRule rule) _must_check_;

struct timed_pause_report {
    Chronos__V1__LongerPause message;
    struct errtext warning;
};

/* Describes @longer, which a pause of @name until @until_ms has met. Returns the message in @ret,
 * which borrows the reason, or NULL if there was no longer pause. */
Chronos__V1__LongerPause *timed_pause_report(const char *name, int64_t until_ms,
                                             const struct fsm_longer_pause *longer,
                                             struct timed_pause_report *ret);
