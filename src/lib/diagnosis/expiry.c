/* See expiry.h. */
#include "lib/diagnosis/expiry.h"

#include "base/defs.h"

#define DAY_MS (24LL * 3600 * 1000)

/* An alarm starts `days` before the expiry. A CA needs more time than a certificate, because its
 * copies must reach every client. A short-lived object is normally replaced shortly before its
 * expiry, so if `parts` is set, its alarm waits for the last of that many parts of its life. */
static const struct {
    int days, parts;
} rules[] = {
    [EXPIRY_TOKEN] = {.days = 7, .parts = 4}, [EXPIRY_CERTIFICATE] = {.days = 7, .parts = 10},
    [EXPIRY_NODE_CERTIFICATE] = {.days = 7},  [EXPIRY_CA] = {.days = 30, .parts = 10},
    [EXPIRY_CALENDAR] = {.days = 30},
};

int64_t expiry_warning_ms(enum expiry_kind kind, int64_t lifetime_ms) {
    const int64_t longest_ms = rules[kind].days * DAY_MS;

    return rules[kind].parts > 0 ? MIN(longest_ms, lifetime_ms / rules[kind].parts) : longest_ms;
}

bool expiry_is_near(enum expiry_kind kind, struct wall begins, struct wall ends, struct wall now) {
    return ends.ms != 0 && ends.ms - now.ms <= expiry_warning_ms(kind, ends.ms - begins.ms);
}
