/* Compressed messages of the server's calls (github.com/grpc/grpc, doc/compression.md).
 *
 * What it is: a client that sends `grpc-encoding: gzip` may pack its messages, and gets packed
 * answers if it takes them.
 * Invariants: a message never unpacks to more than the largest that is taken; a turn of the loop
 * unpacks about RPC_PACK_TURN_BYTES, and what is left waits for the next one, so that a client who
 * packs gigabytes into kilobytes holds up nobody.
 * Private to net/rpc. Thread: the loop's. */
#pragma once

#include "net/rpc/rpc_call.h"

#define RPC_PACK_TURN_BYTES ((size_t) 4 * 1024 * 1024)

/* Whether @c may read its next message only in the next turn. */
static inline bool rpc_pack_must_wait(const struct rpc_call *c) {
    return c->packed && c->stream.conn &&
           c->stream.conn->hub->unpacked_bytes >= RPC_PACK_TURN_BYTES;
}

/* As h2_stream_read(), and what was packed is unpacked: *ret is valid until the next call of this
 * function or of rpc_pack_tidy(). Also returns RPC_WIRE_COMPRESSED and RPC_WIRE_DAMAGED. */
int rpc_pack_read(struct rpc_call *c, struct slice *ret, size_t *ret_claimed) _must_check_;
/* Forget what was unpacked. */
void rpc_pack_tidy(struct rpc_calls *s);

/* The request's headers are complete: is the answer packed? */
void rpc_pack_choose(struct rpc_call *c);
/* Queue @b as one message, packed if the call's answers are and that makes it shorter. As
 * rpc_writeq_push(). */
int rpc_pack_write(struct rpc_call *c, struct bytes *b) _must_check_;
