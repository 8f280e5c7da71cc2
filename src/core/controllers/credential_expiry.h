/* Raises an alarm for each token or certificate that clients of this node present, and that expires
 * soon or has expired, and for each worker that is rejected for its release. The leader also
 * reports the long-lived tokens that no client presents. Thread: the loop. */
#pragma once

#include "core/node/replica.h"
#include "lib/diagnosis/alarm.h"

/* An alarm ends this long after the last use, or after half of the warning period if that is
 * shorter. */
#define CREDENTIAL_EXPIRY_UNUSED_MS_MAX (3600LL * 1000)

struct fsm_token;

/* Records that a client has just presented the secret of @t, which may have expired. */
void credential_expiry_note_token(struct replica *r, const struct fsm_token *t);
/* Records that a client has just presented a certificate that has the alarm @x. The alarm starts
 * @warn_ms before the expiry. */
void credential_expiry_note_certificate(struct replica *r, const struct alarm *x, int64_t warn_ms);
/* Records that the worker @id has just been rejected, because its release @version is too old. */
void credential_expiry_note_old_worker(struct replica *r, const char *id, const char *version);
