/* One batch that a thread writes to a store while its owner goes on.
 *
 * RocksDB takes 4 ms to insert a write-back into its memtable. On the loop, every call would wait
 * for that. The batch is copied, and reads find it here until the next one replaces it. A batch
 * that failed is never dropped: its owner was told that it is written. Thread: all functions on one
 * thread; `write` on that one or the writer, never on both at once. */
#pragma once

#include "base/kv.h"

/* Of the copy. A larger batch is written at once. */
#define KV_BEHIND_BYTES_MAX ((size_t) 2 * 1024 * 1024)

struct kv_behind;
typedef int kv_behind_write_fn(void *ctx, const struct kv_op *ops, size_t n);

struct kv_behind *kv_behind_new(kv_behind_write_fn *write, void *ctx) _must_check_; /* or NULL */
struct kv_behind *kv_behind_free(struct kv_behind *b); /* waits for the writer; NULL allowed */

/* Settle, then begin to write @ops, which are borrowed for the call. Without memory or a thread
 * they are written at once. 0, or an error of `write`: then nothing of @ops is taken. */
int kv_behind_write(struct kv_behind *b, const struct kv_op *ops, size_t n) _must_check_;
/* Wait for the batch, and try again if it has failed. 0: the store has it, and it is forgotten. */
int kv_behind_settle(struct kv_behind *b) _must_check_;
/* Wait for the batch and forget it, written or not: for a store that is about to be replaced. */
void kv_behind_drop(struct kv_behind *b);
/* What the batch last does to @key, or NULL. Borrowed until another function here is called. */
const struct kv_op *kv_behind_find(const struct kv_behind *b, struct slice key);
