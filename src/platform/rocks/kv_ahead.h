/* Detects reads of consecutive keys, so that the store can read ahead.
 *
 * A backlog is assigned, and finished jobs are removed, in the order of their numbers. One step of
 * an iterator costs a tenth of a lookup. Only keys of one byte and a big-endian 64-bit number are
 * considered. Thread: one. */
#pragma once

#include "base/bytes.h"

#define KV_AHEAD_KEY_BYTES 9

/* A zeroed struct has seen no read. */
struct kv_ahead {
    struct kv_ahead_run {
        uint64_t last;   /* the number of the last key that was read, or read ahead */
        uint64_t length; /* the keys from the first to the last */
        uint8_t kind;    /* their first byte */
    } runs[4];
    unsigned replaced;
};

/* Notes that the record @key had to be looked up. If the following records should be read now,
 * returns true and writes the key at which to stop. */
bool kv_ahead_note(struct kv_ahead *a, struct slice key, uint8_t ret_end[KV_AHEAD_KEY_BYTES]);
