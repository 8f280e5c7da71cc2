/* Processes request headers as they are decoded. Those that the transport needs are parsed, and the
 * others are kept for the handler. See rpc_call.h.
 *
 * These functions run inside nghttp2, so they only record state. Thread: the event loop. */
#include "net/rpc/rpc_call.h"

#include "net/rpc/rpc_wire.h"

#include <string.h>

/* Returns true for "application/grpc", with or without a suffix such as "+proto" or parameters. */
static bool is_grpc(struct slice type) {
    static const char want[] = "application/grpc";
    const size_t len = sizeof(want) - 1;

    return type.len >= len && memcmp(type.data, want, len) == 0 &&
           (type.len == len || type.data[len] == '+' || type.data[len] == ';');
}

/* Stores a header. If that fails, the request is rejected as if its headers were too large. */
static void keep_pair(struct rpc_call *c, struct slice name, struct slice value) {
    if (rpc_wire_add_pair(&c->head, name, value) < 0)
        c->header_bytes = c->calls->hub->role->header_bytes_max + 1;
}

static void take_timeout(struct rpc_call *c, struct slice value) {
    if (rpc_wire_parse_timeout(value, &c->timeout_ns) < 0)
        c->timeout_ns = 0;
}

static void keep(struct rpc_call *c, const char *name, struct slice value) {
    keep_pair(c, slice_of(name, strlen(name)), value);
}

static void take_method(struct rpc_call *c, struct slice method) {
    c->is_post = slice_is(method, "POST");
    c->is_head = slice_is(method, "HEAD");
    if (!c->is_post)
        keep(c, ":method", method);
}

/* Looks up the gRPC method for @path. If there is none, stores the path and the query
 * separately. */
static void take_path(struct rpc_call *c, struct slice path) {
    const uint8_t *end = NULL;
    size_t len = path.len;

    c->method = bytesmap_get(&c->calls->paths, path);
    if (c->method)
        return;
    end = path.len > 0 ? memchr(path.data, '?', path.len) : NULL;
    if (end) {
        len = (size_t) (end - path.data);
        keep(c, ":query", slice_of(end + 1, path.len - len - 1));
    }
    keep(c, ":path", slice_of(path.data, len));
}

static void take_type(struct rpc_call *c, struct slice type) {
    c->is_grpc = is_grpc(type);
    c->is_other = !c->is_grpc;
    if (c->is_other)
        keep(c, "content-type", type);
}

void rpc_call_on_header(struct h2_stream *st, struct slice name, struct slice value) {
    struct rpc_call *c = CONTAINER_OF(st, struct rpc_call, stream);

    if (st->headers)
        return; /* ignore trailers; gRPC requests have none */
    c->header_bytes += name.len + value.len + 32;
    if (c->header_bytes > c->calls->hub->role->header_bytes_max)
        return;
    if (slice_is(name, ":path"))
        take_path(c, value);
    else if (slice_is(name, ":method"))
        take_method(c, value);
    else if (slice_is(name, "content-type"))
        take_type(c, value);
    else if (slice_is(name, "grpc-timeout"))
        take_timeout(c, value);
    else if (name.len > 0 && name.data[0] != ':' && !slice_is(name, "te"))
        keep_pair(c, name, value);
    else if (!c->method && slice_is(name, ":authority"))
        keep(c, "host", value);
    if (slice_is(name, "grpc-encoding"))
        c->packed = slice_is(value, "gzip");
}
