/* Write-behind for the state store: a background thread writes one batch at a time.
 *
 * RocksDB takes tens of milliseconds to insert a batch into its memtable, which would delay every
 * call on the loop. The batch is copied, and reads find it here until the next batch replaces it. A
 * failed batch is never dropped, because the caller was told that it is written.
 *
 * Thread: call all functions from one thread. `write` runs on that thread or on the writer thread,
 * never on both at once. */
#pragma once

#include "base/kv.h"

/* The maximum size of a copied batch. A larger batch is written synchronously. */
#define KV_BEHIND_BYTES_MAX ((size_t) 16 * 1024 * 1024)

struct kv_behind;
typedef int kv_behind_write_fn(void *ctx, const struct kv_op *ops, size_t n);

/* Returns NULL if out of memory. */
struct kv_behind *kv_behind_new(kv_behind_write_fn *write, void *ctx) _must_check_;
struct kv_behind *kv_behind_free(struct kv_behind *b); /* waits for the writer; NULL allowed */

/* Completes the previous batch with kv_behind_settle(), then starts writing a copy of @ops. If
 * memory or a thread is unavailable, writes synchronously. Returns 0, or an error from `write`, in
 * which case none of @ops was accepted. */
int kv_behind_write(struct kv_behind *b, const struct kv_op *ops, size_t n) _must_check_;
/* Waits for the batch, and retries it if it failed. Returns 0 once the store has it, or an error
 * from `write`. */
int kv_behind_settle(struct kv_behind *b) _must_check_;
/* Returns true while kv_behind_settle() would wait. */
bool kv_behind_is_busy(const struct kv_behind *b);
/* Waits for the batch and discards it even if it failed. Use it before replacing the store. */
void kv_behind_drop(struct kv_behind *b);
/* Returns the batch's last operation on @key, or NULL. The pointer is valid until the next call to
 * any other function of this file. */
const struct kv_op *kv_behind_find(const struct kv_behind *b, struct slice key);
