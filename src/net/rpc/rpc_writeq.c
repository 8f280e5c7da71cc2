#include "net/rpc/rpc_writeq.h"

#include <errno.h>
#include <stdlib.h>

#define WRITEQ_CAP_MIN 4
#define WRITEQ_CAP_MAX ((size_t) 1 << 20)

static int writeq_grow(struct rpc_writeq *q) {
    size_t cap = q->cap ? q->cap * 2 : WRITEQ_CAP_MIN;
    struct bytes **ring = NULL;

    if (cap > WRITEQ_CAP_MAX)
        return ERR_LIMIT;
    ring = (struct bytes **) calloc(cap, sizeof(*ring));
    if (!ring)
        return -ENOMEM;
    for (size_t i = 0; i < q->count; i++)
        ring[i] = q->ring[(q->head + i) & (q->cap - 1)];
    free(q->ring);
    q->ring = ring;
    q->cap = cap;
    q->head = 0;
    return 0;
}

int rpc_writeq_push(struct rpc_writeq *q, struct bytes *b) {
    ASSERT(b);
    if (q->count > 0 && q->bytes + b->len > q->bytes_max * RPC_WRITEQ_HARD_FACTOR)
        return ERR_LIMIT;
    if (q->count == q->cap) {
        int r = writeq_grow(q);
        if (r < 0)
            return r;
    }
    q->ring[(q->head + q->count) & (q->cap - 1)] = bytes_ref(b);
    q->count++;
    q->bytes += b->len;
    if (q->bytes <= q->bytes_max)
        return 0;
    q->blocked = true;
    return 1;
}

struct bytes *rpc_writeq_first(const struct rpc_writeq *q) {
    return q->count > 0 ? q->ring[q->head] : NULL;
}

struct bytes *rpc_writeq_pop(struct rpc_writeq *q) {
    struct bytes *b = NULL;

    if (q->count == 0)
        return NULL;
    b = q->ring[q->head];
    q->ring[q->head] = NULL;
    q->head = (q->head + 1) & (q->cap - 1);
    q->count--;
    ASSERT(q->bytes >= b->len);
    q->bytes -= b->len;
    return b;
}

bool rpc_writeq_unblocked(struct rpc_writeq *q) {
    if (!q->blocked || q->bytes > q->bytes_max / 2)
        return false;
    q->blocked = false;
    return true;
}

void rpc_writeq_clear(struct rpc_writeq *q) {
    struct bytes *b = NULL;

    while ((b = rpc_writeq_pop(q)))
        (void) bytes_unref(b);
    ASSERT(q->bytes == 0);
    q->blocked = false;
}

void rpc_writeq_done(struct rpc_writeq *q) {
    rpc_writeq_clear(q);
    free(q->ring);
    *q = (struct rpc_writeq){0};
}
