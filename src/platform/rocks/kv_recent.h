/* A cache of recently written small records, in front of RocksDB.
 *
 * A job's record is read soon after it is written, by its next transition and by the client that
 * waits for it. A lookup in RocksDB's memtable takes several microseconds.
 *
 * Records are stored in a ring buffer, indexed by a direct-mapped hash table. Every write of a key
 * replaces or clears its slot, so a stale value is never returned. Thread: one. */
#pragma once

#include "base/kv.h"

#define KV_RECENT_BYTES ((size_t) 4 * 1024 * 1024)
#define KV_RECENT_RECORD_BYTES_MAX ((size_t) 4096)

struct kv_recent;

/* Returns a new cache, or NULL if out of memory. Its pages are touched only as the ring fills.
 * Release it with free(). */
struct kv_recent *kv_recent_new(void) _must_check_;
void kv_recent_clear(struct kv_recent *r);
/* Records that @op was written to the store. */
void kv_recent_note(struct kv_recent *r, const struct kv_op *op);
/* Returns false if @key is not cached. *ret is valid until the next kv_recent_note(). */
bool kv_recent_find(const struct kv_recent *r, struct slice key, struct slice *ret);
