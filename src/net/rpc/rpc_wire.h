/* The gRPC wire format over HTTP/2: message framing, timeouts, status messages and metadata.
 *
 * The specification is doc/PROTOCOL-HTTP2.md in github.com/grpc/grpc. All input is untrusted. The
 * functions are pure. Thread: any. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "net/rpc/rpc_code.h"

/* Each message is preceded by a one-byte compression flag and a four-byte length. */
#define RPC_WIRE_PREFIX_BYTES 5
#define RPC_WIRE_TIMEOUT_CHARS_MAX 10 /* eight digits, a unit, the NUL */

/* Positive results of rpc_wire_message(). */
enum {
    RPC_WIRE_MORE = 1,       /* the message is incomplete */
    RPC_WIRE_COMPRESSED = 2, /* *ret is a complete, compressed message */
    RPC_WIRE_TOO_LARGE = 3,
    RPC_WIRE_DAMAGED = 4, /* rpc_pack_read(): decompression failed */
    RPC_WIRE_LATER = 5,   /* rpc_pack_read(): call again in the next loop iteration */
};

void rpc_wire_put_prefix(uint8_t out[RPC_WIRE_PREFIX_BYTES], size_t message_bytes);
/* Parses the message at the start of @in, which may have at most @bytes_max bytes. Returns 0 or one
 * of the results above. With 0 and RPC_WIRE_COMPRESSED, *ret points into @in. Except with
 * RPC_WIRE_MORE, *ret_claimed is the length in the prefix. */
int rpc_wire_message(struct slice in, size_t bytes_max, struct slice *ret,
                     size_t *ret_claimed) _must_check_;

/* Parses a grpc-timeout value. Returns 0 or ERR_PROTO. */
int rpc_wire_parse_timeout(struct slice text, uint64_t *ret_ns) _must_check_;
/* Formats @ms as a grpc-timeout value, rounding up. */
void rpc_wire_print_timeout(uint64_t ms, char out[RPC_WIRE_TIMEOUT_CHARS_MAX]);

/* Percent-encodes @text for the grpc-message header. Returns 0, -ENOMEM or ERR_LIMIT. */
int rpc_wire_encode_message(struct buf *out, const char *text) _must_check_;
/* Decodes a grpc-message header into @out, which must hold text.len + 1 bytes. Invalid escapes are
 * copied unchanged. */
void rpc_wire_decode_message(struct slice text, char *out);

/* Return true if the key (lower case) or the value (printable ASCII) is valid in gRPC metadata. */
bool rpc_wire_key_ok(const char *key);
bool rpc_wire_value_ok(const char *value);

/* Appends "key\0value\0" to @pairs. Returns 0, -ENOMEM, ERR_LIMIT, or ERR_PROTO if the key or value
 * contains a NUL. */
int rpc_wire_add_pair(struct buf *pairs, struct slice key, struct slice value) _must_check_;
/* Reads the pair at *@pos, which starts at 0. Returns false at the end. *ret points into @pairs. */
bool rpc_wire_next_pair(const struct buf *pairs, size_t *pos, struct rpc_metadata *ret);
/* Returns the value of the first @key, or NULL. */
const char *rpc_wire_find_pair(const struct buf *pairs, const char *key);
