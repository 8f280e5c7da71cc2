/* Processes request headers as they are decoded. Those that the transport needs are parsed, and the
 * others are kept for the handler. See rpc_call.h.
 *
 * These functions can run inside nghttp2, so they only record state. Thread: the event loop. */
#include "net/rpc/rpc_call.h"

#include "net/outbound/sender_guard.h"
#include "net/rpc/rpc_accept.h"
#include "net/rpc/rpc_wire.h"

#include <arpa/inet.h>
#include <stdio.h>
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

/* Parses one element of X-Forwarded-For. Some proxies append a port, as in "192.0.2.1:5012" or
 * "[2001:db8::1]:5012". Returns false if @text is not an IP address. */
static bool parse_hop(const char *text, size_t len, struct sockaddr_storage *ret) {
    char copy[64], *host = copy, *colon;

    (void) snprintf(copy, sizeof(copy), "%.*s", (int) len, text);
    colon = strchr(copy, ':');
    if (copy[0] == '[')
        host++;
    else if (colon && !strchr(colon + 1, ':'))
        *colon = '\0';
    host[strcspn(host, "]")] = '\0';
    *ret = (struct sockaddr_storage){.ss_family = strchr(host, ':') ? AF_INET6 : AF_INET};
    if (ret->ss_family == AF_INET)
        return inet_pton(AF_INET, host, &((struct sockaddr_in *) ret)->sin_addr) == 1;
    return inet_pton(AF_INET6, host, &((struct sockaddr_in6 *) ret)->sin6_addr) == 1;
}

/* Each proxy appends the address that it received the request from. The client is therefore the
 * last address that is not a trusted proxy; the client can forge everything before it. */
void rpc_call_find_client(struct rpc_call *c) {
    struct sockaddr_storage client = {0}, hop;
    char host[INET6_ADDRSTRLEN];
    struct rpc_metadata md;
    size_t pos = 0;

    c->client[0] = '\0';
    if (!c->stream.conn || !c->stream.conn->is_proxy)
        return;
    while (rpc_wire_next_pair(&c->head, &pos, &md)) {
        const char *p = strcmp(md.key, "x-forwarded-for") == 0 ? md.value : "";

        for (size_t len; *(p += strspn(p, ", \t")) != '\0'; p += len) {
            len = strcspn(p, ", \t");
            if (!parse_hop(p, len, &hop))
                client.ss_family = AF_UNSPEC;
            else if (client.ss_family == AF_UNSPEC ||
                     !sender_guard_lists(c->calls->proxies, (struct sockaddr *) &hop))
                client = hop;
        }
    }
    if (client.ss_family == AF_UNSPEC ||
        uv_ip_name((struct sockaddr *) &client, host, sizeof(host)) < 0)
        return;
    (void) snprintf(c->client, sizeof(c->client),
                    client.ss_family == AF_INET ? "ipv4:%s" : "ipv6:[%s]", host);
    c->client_origin = rpc_accept_origin(&client);
}
