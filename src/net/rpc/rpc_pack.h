/* Compressed messages of the server's calls (github.com/grpc/grpc, doc/compression.md).
 *
 * What it is: a client that sends `grpc-encoding: gzip` may pack its messages, and gets packed
 * answers if it takes them.
 * Invariants: a message never unpacks to more than the size limit. One turn of the loop does about
 * RPC_PACK_TURN_WORK of decompression, so a large message takes several turns. Only one message is
 * decompressed at a time, which bounds the memory; other compressed messages wait.
 * Private to net/rpc. Thread: the loop's. */
#pragma once

#include "net/rpc/rpc_call.h"

#define RPC_PACK_TURN_WORK ((size_t) 2 * 1024 * 1024) /* in the units of gzip_read() */

/* As h2_stream_read(), but decompresses the message. *ret is valid until the next call of this
 * function or of rpc_pack_tidy(). Also returns RPC_WIRE_COMPRESSED, RPC_WIRE_DAMAGED and
 * RPC_WIRE_LATER. */
int rpc_pack_read(struct rpc_call *c, struct slice *ret, size_t *ret_claimed) _must_check_;
/* Stops decompressing the message of @c, if there is one, so that other calls can proceed. */
void rpc_pack_release(struct rpc_call *c);
/* Forget what was unpacked. */
void rpc_pack_tidy(struct rpc_calls *s);

/* The request's headers are complete: is the answer packed? */
void rpc_pack_choose(struct rpc_call *c);
/* Queue @b as one message, packed if the call's answers are and that makes it shorter. As
 * rpc_writeq_push(). */
int rpc_pack_write(struct rpc_call *c, struct bytes *b) _must_check_;
