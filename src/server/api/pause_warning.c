/* The warning for a pause that replaces a longer one. */
#include "server/api/pause_warning.h"

#include "lib/cron/civil.h"

void pause_warning(const char *name, int64_t until_ms, int64_t was_until_ms, const char *reason,
                   struct errtext *ret) {
    char was[CIVIL_TEXT_BYTES], now[CIVIL_TEXT_BYTES];

    if (until_ms == 0 || (was_until_ms != 0 && was_until_ms <= until_ms))
        return;
    errtext_set(ret,
                "%s was already paused until %s, and that pause now ends at %s; pause again to "
                "restore the longer pause%s%s",
                name, was_until_ms ? civil_print_utc(was_until_ms / 1000, was) : "further notice",
                civil_print_utc(until_ms / 1000, now), reason[0] ? ", whose reason was: " : "",
                reason);
}
