/* What gRPC puts into HTTP/2: the frame around a message, timeouts, status messages, metadata.
 *
 * Source: github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md. Everything read here comes from strangers.
 * Pure. Thread: any. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "net/rpc/rpc_code.h"

/* Before each message: one byte that says whether it is compressed, four of its length. */
#define RPC_WIRE_PREFIX_BYTES 5
#define RPC_WIRE_TIMEOUT_CHARS_MAX 10 /* eight digits, a unit, the NUL */

/* Positive results of rpc_wire_message(). */
enum {
    RPC_WIRE_MORE = 1,       /* it is not complete yet */
    RPC_WIRE_COMPRESSED = 2, /* it is complete, and *ret what is to be unpacked */
    RPC_WIRE_TOO_LARGE = 3,
    RPC_WIRE_DAMAGED = 4, /* rpc_pack_read(): it cannot be unpacked */
    RPC_WIRE_LATER = 5,   /* rpc_pack_read(): call again in the next turn */
};

void rpc_wire_put_prefix(uint8_t out[RPC_WIRE_PREFIX_BYTES], size_t message_bytes);
/* The message at the beginning of @in.
 *
 * @bytes_max    the largest that is taken
 * @ret          a view into @in; set only with 0 and RPC_WIRE_COMPRESSED
 * @ret_claimed  the message's length as its sender says; set except with RPC_WIRE_MORE
 *
 * Returns 0 or one of the above. */
int rpc_wire_message(struct slice in, size_t bytes_max, struct slice *ret,
                     size_t *ret_claimed) _must_check_;

/* The value of grpc-timeout. 0, or ERR_PROTO. */
int rpc_wire_parse_timeout(struct slice text, uint64_t *ret_ns) _must_check_;
/* The other way round: never shorter than @ms. */
void rpc_wire_print_timeout(uint64_t ms, char out[RPC_WIRE_TIMEOUT_CHARS_MAX]);

/* A status message as grpc-message carries it, percent-encoded. 0, -ENOMEM or ERR_LIMIT. */
int rpc_wire_encode_message(struct buf *out, const char *text) _must_check_;
/* And back. @out has room for text.len + 1; what is no good code stays as it is. */
void rpc_wire_decode_message(struct slice text, char *out);

/* Whether HTTP/2 lets such a header through: lower-case names, printable values. */
bool rpc_wire_key_ok(const char *key);
bool rpc_wire_value_ok(const char *value);

/* Metadata as one run of bytes, "key\0value\0" for each. 0, -ENOMEM, ERR_LIMIT, or
 * ERR_PROTO when one of them has a NUL inside. */
int rpc_wire_add_pair(struct buf *pairs, struct slice key, struct slice value) _must_check_;
/* The next one after *@pos (0 at first); the strings live in @pairs. */
bool rpc_wire_next_pair(const struct buf *pairs, size_t *pos, struct rpc_metadata *ret);
/* The value of the first @key, or NULL. */
const char *rpc_wire_find_pair(const struct buf *pairs, const char *key);
