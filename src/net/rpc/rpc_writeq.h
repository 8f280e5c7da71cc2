/* Messages of one stream that wait for their receiver.
 *
 * Not thread-safe: the loop's. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

struct rpc_writeq {
    struct bytes **ring; /* owned references */
    size_t cap;          /* power of two, or 0 */
    size_t head;
    size_t count;
    size_t bytes;
    size_t bytes_max; /* soft bound: above it the writer is told to wait */
    bool blocked;     /* the writer was told to wait and expects on_writable */
};

/* A writer that ignores the soft bound is cut off at this multiple of it. */
#define RPC_WRITEQ_HARD_FACTOR 16

/* Queue a reference of @b. 0; 1 = above the soft bound; -ENOMEM or ERR_LIMIT (not queued). */
int rpc_writeq_push(struct rpc_writeq *q, struct bytes *b) _must_check_;
/* The oldest message, borrowed until it is popped. NULL when empty. */
struct bytes *rpc_writeq_first(const struct rpc_writeq *q);
/* The same; its reference moves to the caller. */
struct bytes *rpc_writeq_pop(struct rpc_writeq *q);
/* True once after the queue has fallen to half its bound with a waiting writer. */
bool rpc_writeq_unblocked(struct rpc_writeq *q);
/* Drop the messages; the ring stays for the next user of the object. */
void rpc_writeq_clear(struct rpc_writeq *q);
void rpc_writeq_done(struct rpc_writeq *q);
