#include "net/rpc/rpc_pack.h"

#include "net/rpc/gzip.h"
#include "net/rpc/rpc_wire.h"

#include <errno.h>
#include <string.h>

/* Of a small one little would be saved, and a large one would take the loop's time from others:
 * this much takes half a millisecond. */
#define PACK_BYTES_MIN 512
#define PACK_BYTES_MAX (64 * 1024)
#define UNPACKED_KEPT_BYTES 4096

/* --- in --- */

static int unpack(struct rpc_call *c, struct slice *message, size_t *ret_claimed) {
    struct buf *out = &c->calls->unpacked;
    int r = 0;

    if (!c->packed)
        return RPC_WIRE_COMPRESSED;
    buf_clear(out);
    out->max = c->calls->message_bytes_max;
    r = gzip_unpack(*message, out);
    c->calls->hub->unpacked_bytes += out->len;
    *message = slice_of(out->data, out->len);
    *ret_claimed = out->len;
    if (r == ERR_LIMIT)
        return RPC_WIRE_TOO_LARGE;
    if (r == -ENOMEM)
        c->stream.in_lost = true;
    return r == 0 ? 0 : r == -ENOMEM ? RPC_WIRE_MORE : RPC_WIRE_DAMAGED;
}

int rpc_pack_read(struct rpc_call *c, struct slice *ret, size_t *ret_claimed) {
    int r = h2_stream_read(&c->stream, c->calls->message_bytes_max, ret, ret_claimed);

    return r == RPC_WIRE_COMPRESSED ? unpack(c, ret, ret_claimed) : r;
}

void rpc_pack_tidy(struct rpc_calls *s) {
    if (s->unpacked.cap > UNPACKED_KEPT_BYTES)
        buf_done(&s->unpacked);
}

/* --- out --- */

/* Whether "identity, deflate, gzip" has it. */
static bool takes_gzip(const char *accepted) {
    static const char between[] = ", \t";

    for (const char *p = accepted; p && *p; p += strcspn(p, between)) {
        p += strspn(p, between);
        if (strcspn(p, between) == 4 && memcmp(p, "gzip", 4) == 0)
            return true;
    }
    return false;
}

void rpc_pack_choose(struct rpc_call *c) {
    /* The prefix of each message says whether that one is packed. */
    c->stream.raw = c->packed && takes_gzip(rpc_wire_find_pair(&c->head, "grpc-accept-encoding"));
}

int rpc_pack_write(struct rpc_call *c, struct bytes *b) {
    _cleanup_(bytes_unrefp) struct bytes *out = NULL;
    size_t len = 0;

    if (!c->stream.raw)
        return h2_stream_write(&c->stream, b);
    out = bytes_new(RPC_WIRE_PREFIX_BYTES + (size_t) b->len);
    if (!out)
        return -ENOMEM;
    if (b->len >= PACK_BYTES_MIN && b->len <= PACK_BYTES_MAX)
        len = gzip_pack(bytes_slice(b), out->data + RPC_WIRE_PREFIX_BYTES);
    rpc_wire_put_prefix(out->data, len > 0 ? len : b->len);
    out->data[0] = len > 0;
    if (len == 0 && b->len > 0)
        memcpy(out->data + RPC_WIRE_PREFIX_BYTES, b->data, b->len);
    out->len = (uint32_t) (RPC_WIRE_PREFIX_BYTES + (len > 0 ? len : b->len));
    return h2_stream_write(&c->stream, out);
}
