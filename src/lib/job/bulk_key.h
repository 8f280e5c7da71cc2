/* The forms of idempotency keys that have a special meaning (ADR-0076). Pure.
 *
 * A key that starts with "~auto:" is automatic: a client has generated it for its own retries. The
 * keys "~auto:NAME/N" and "batch-HASH-N" belong to job N of a bulk submit, and share one record. */
#pragma once

#include "base/bytes.h"

#define KEY_AUTOMATIC_PREFIX "~auto:"
#define BULK_KEY_JOBS_MAX 1000
#define BULK_KEY_BYTES 64

bool key_is_automatic(struct slice key);

/* Writes the part that the keys of all jobs of the bulk submit with the key @key have in common. A
 * job's position completes it. Returns its length. */
size_t bulk_key_prefix(struct slice key, char out[BULK_KEY_BYTES]);
/* If @key belongs to a job of a bulk submit, returns the length of the common part and sets
 * *ret_position. Otherwise returns 0. */
size_t bulk_key_split(struct slice key, uint16_t *ret_position);
/* Below feature level 5, the key of a bulk submit gave its jobs the keys "batch-HASH-N" even if it
 * was automatic. If @key has the form "~auto:HASH/N", or is its common part, writes that older form
 * and returns it. Otherwise returns an empty slice. */
struct slice bulk_key_before_level_5(struct slice key, char out[BULK_KEY_BYTES]);
