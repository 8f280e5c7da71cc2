/* See timed_pause.h. */
#include "server/api/timed_pause.h"

#include "lib/cron/civil.h"
#include "server/api/api_impl.h"

bool timed_pause_check(struct api_call *call, int64_t until_ms) {
    return until_ms == 0 || until_ms > replica_wall(call->api->replica).ms ||
           api_fail(call, RPC_INVALID_ARGUMENT,
                    "until_ms: must be in the future, or 0 to pause until resumed");
}

bool timed_pause_keeps_longer(int64_t until_ms, Chronos__V1__LongerPauseRule rule) {
    return until_ms != 0 && rule != CHRONOS__V1__LONGER_PAUSE_RULE__LONGER_PAUSE_RULE_SHORTEN;
}

Chronos__V1__LongerPause *timed_pause_report(const char *name, int64_t until_ms,
                                             const struct fsm_longer_pause *longer,
                                             struct timed_pause_report *ret) {
    char longer_text[CIVIL_TEXT_BYTES], requested[CIVIL_TEXT_BYTES];
    const char *end;

    if (!longer->reason)
        return NULL;
    end =
        longer->until_ms ? civil_print_utc(longer->until_ms / 1000, longer_text) : "further notice";
    (void) civil_print_utc(until_ms / 1000, requested);
    if (longer->kept)
        errtext_set(&ret->warning,
                    "%s was already paused until %s, so it stays paused beyond %s%s%s", name, end,
                    requested, longer->reason[0] ? "; the reason of that pause is: " : "",
                    longer->reason);
    else
        errtext_set(&ret->warning,
                    "%s was already paused until %s, and that pause now ends at %s; pause again to "
                    "restore the longer pause%s%s",
                    name, end, requested, longer->reason[0] ? ", whose reason was: " : "",
                    longer->reason);
    chronos__v1__longer_pause__init(&ret->message);
    ret->message.kept = longer->kept;
    ret->message.until_ms = longer->until_ms;
    ret->message.reason = (char *) (uintptr_t) longer->reason; /* packing does not modify it */
    return &ret->message;
}
