/* Decides when the alarm for an expiring object starts. Pure. Thread: any. */
#pragma once

#include "base/time.h"

enum expiry_kind {
    EXPIRY_TOKEN,
    EXPIRY_CERTIFICATE, /* of a client or a worker */
    EXPIRY_NODE_CERTIFICATE,
    EXPIRY_CA,
    EXPIRY_CALENDAR,
};

/* Returns how long before its expiry an object with this lifetime has an alarm. */
int64_t expiry_warning_ms(enum expiry_kind kind, int64_t lifetime_ms);
/* Returns true if an object that is valid from @begins to @ends has an alarm at @now. Returns false
 * if @ends is 0, which means never. */
bool expiry_is_near(enum expiry_kind kind, struct wall begins, struct wall ends, struct wall now);
