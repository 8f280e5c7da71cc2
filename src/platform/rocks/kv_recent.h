/* The small records that were written last, in front of RocksDB.
 *
 * A job's record is read soon after it was written: by its next transition, and by the client that
 * waits for it. A look-up in RocksDB's memtable takes several microseconds.
 * Records lie in a ring, and a table with one slot for each hash points into it. Every write of a
 * key replaces or empties its slot, so an old value is never found. Thread: one. */
#pragma once

#include "base/kv.h"

#define KV_RECENT_BYTES ((size_t) 4 * 1024 * 1024)
#define KV_RECENT_RECORD_BYTES_MAX ((size_t) 4096)

struct kv_recent;

/* NULL without memory. Its pages are touched as the ring fills. Release it with free(). */
struct kv_recent *kv_recent_new(void) _must_check_;
void kv_recent_clear(struct kv_recent *r);
/* @op has been written to the store. */
void kv_recent_note(struct kv_recent *r, const struct kv_op *op);
/* False: ask the store. *ret is borrowed until the next note. */
bool kv_recent_find(const struct kv_recent *r, struct slice key, struct slice *ret);
