/* The queue of unsent messages of one stream. It is not thread-safe. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

struct rpc_writeq {
    struct bytes **ring; /* owned references */
    size_t cap;          /* power of two, or 0 */
    size_t head;
    size_t count;
    size_t bytes;
    size_t bytes_max; /* soft limit: above it, the writer must wait */
    bool blocked;     /* the writer is waiting for on_writable */
};

/* Writes fail at this multiple of the soft limit. */
#define RPC_WRITEQ_HARD_FACTOR 16

/* Queues a reference to @b. Returns 0, or 1 if the queue is now above the soft limit. Returns
 * -ENOMEM or ERR_LIMIT if @b was not queued. */
int rpc_writeq_push(struct rpc_writeq *q, struct bytes *b) _must_check_;
/* Returns the oldest message, which is valid until it is popped, or NULL if the queue is empty. */
struct bytes *rpc_writeq_first(const struct rpc_writeq *q);
/* Removes the oldest message and passes its reference to the caller. Returns NULL if empty. */
struct bytes *rpc_writeq_pop(struct rpc_writeq *q);
/* Returns true, once, when a blocked queue has drained to half of its soft limit. */
bool rpc_writeq_unblocked(struct rpc_writeq *q);
/* Drops the messages and keeps the ring for reuse. */
void rpc_writeq_clear(struct rpc_writeq *q);
void rpc_writeq_done(struct rpc_writeq *q);
