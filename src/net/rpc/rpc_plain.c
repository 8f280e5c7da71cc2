/* Plain requests: HTTP/1.1 and HTTP/2 requests that are not gRPC. They share the life cycle in
 * rpc_call.c, but their bodies have no message framing and their responses have an HTTP status and
 * headers. Thread: the event loop. */
#include "net/rpc/rpc_call.h"

#include "net/rpc/rpc_wire.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HEAD_BYTES_MAX ((size_t) 16 * 1024)
#define CHUNK_EXTRA_BYTES 16

static const char *find(const struct rpc_call *c, const char *key) {
    const char *value = rpc_wire_find_pair(&c->head, key);

    return value ? value : "";
}

struct http_request rpc_call_http(struct rpc_call *c) {
    const char *method = c->is_post ? "POST" : c->is_head ? "GET" : find(c, ":method");

    ASSERT(c->method->kind == RPC_PLAIN);
    return (struct http_request){.method = method,
                                 .path = find(c, ":path"),
                                 .query = find(c, ":query"),
                                 .headers = &c->head,
                                 .call = c,
                                 .is_head = c->is_head};
}

/* ---- responses ------------------------------------------------------------------------------- */

static int submit_h1(struct rpc_call *c, const struct http_answer *a, bool whole) {
    _cleanup_(buf_done) struct buf text = {.max = HEAD_BYTES_MAX};
    _cleanup_(bytes_unrefp) struct bytes *head = NULL;
    const struct h2_conn *conn = c->stream.conn;
    enum http_framing framing = whole                       ? HTTP_LENGTH
                                : h1_knows_chunks(conn->h1) ? HTTP_CHUNKS
                                                            : HTTP_UNTIL_CLOSE;
    int r = http_print_head(a, framing, h1_conn_ends(conn), &text);

    if (r < 0)
        return r;
    head = bytes_copy(text.data, text.len);
    c->in_chunks = framing == HTTP_CHUNKS;
    return head ? h2_stream_write(&c->stream, head) : -ENOMEM;
}

static int submit_h2(struct rpc_call *c, const struct http_answer *a, bool whole, bool has_body) {
    static const uint8_t is_static = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE;
    nghttp2_data_provider source = h2_stream_source();
    nghttp2_nv nv[3 + HTTP_ANSWER_HEADERS_MAX];
    struct rpc_metadata md;
    char status[8], length[16];
    size_t n = 0, pos = 0;

    (void) snprintf(status, sizeof(status), "%u", a->status);
    (void) snprintf(length, sizeof(length), "%u", a->body ? a->body->len : 0);
    nv[n++] = h2_field(":status", status, NGHTTP2_NV_FLAG_NO_COPY_NAME);
    if (http_answer_has_content(a))
        nv[n++] = h2_field("content-type", a->type, is_static);
    if (http_answer_has_content(a) && whole)
        nv[n++] = h2_field("content-length", length, NGHTTP2_NV_FLAG_NO_COPY_NAME);
    while (rpc_wire_next_pair(&a->headers, &pos, &md))
        nv[n++] = h2_field(md.key, md.value, NGHTTP2_NV_FLAG_NONE);
    return nghttp2_submit_response(c->stream.conn->session, c->stream.id, nv, n,
                                   has_body ? &source : NULL);
}

/* Submits the headers, and the body too if @whole is true. Returns false if the call was
 * aborted. */
static bool submit(struct rpc_call *c, struct http_answer *a, bool whole) {
    bool has_body = !c->is_head && http_answer_has_content(a) && (!whole || a->body);
    int r = 0;

    http_answer_seal(a);
    if (whole) /* a complete body may have any size */
        c->stream.out.bytes_max = SIZE_MAX / RPC_WRITEQ_HARD_FACTOR;
    else if (c->stream.conn->session)
        rpc_call_take_turns(c);
    c->started = c->stream.raw = c->stream.bare = true;
    r = a->error;
    if (r == 0)
        r = c->stream.conn->session ? submit_h2(c, a, whole, has_body) : submit_h1(c, a, whole);
    if (r >= 0 && whole && has_body)
        r = h2_stream_write(&c->stream, a->body);
    if (r < 0)
        rpc_call_break(c, NGHTTP2_INTERNAL_ERROR);
    else
        h2_conn_wake(c->stream.conn);
    return r >= 0;
}

void rpc_call_answer(struct rpc_call *c, struct http_answer *a) {
    ASSERT(c->state == RPC_CALL_OPEN);
    ASSERT(!c->started);
    rpc_call_leave_open(c, RPC_CALL_FINISHING);
    /* If the connection is gone or submit() fails, the stream is already closing. */
    if (c->stream.conn && submit(c, a, /* whole= */ true))
        h2_stream_end(&c->stream);
}

void rpc_call_begin(struct rpc_call *c, struct http_answer *a) {
    ASSERT(c->state == RPC_CALL_OPEN);
    ASSERT(!c->started && !c->is_stream);
    c->is_stream = true;
    c->calls->unfinished_count++;
    /* A response to HEAD ends with its headers. The handler then gets on_gone. */
    if (c->stream.conn && submit(c, a, /* whole= */ false) && c->is_head)
        h2_stream_end(&c->stream);
}

/* Returns @piece as an HTTP/1.1 chunk, or NULL if out of memory. */
static struct bytes *chunk_of(const struct bytes *piece) {
    char length[CHUNK_EXTRA_BYTES];
    size_t n = (size_t) snprintf(length, sizeof(length), "%x\r\n", piece->len);
    struct bytes *b = bytes_new(n + piece->len + 2);

    if (!b)
        return NULL;
    memcpy(b->data, length, n);
    memcpy(b->data + n, piece->data, piece->len);
    memcpy(b->data + n + piece->len, "\r\n", 2);
    return b;
}

int rpc_call_put(struct rpc_call *c, struct bytes *piece) {
    _cleanup_(bytes_unrefp) struct bytes *b = NULL;
    int r = 0;

    ASSERT(c->state == RPC_CALL_OPEN);
    ASSERT(c->is_stream);
    if (c->is_head)
        return 1; /* stops the handler from producing more */
    if (!c->stream.conn || piece->len == 0)
        return 0;
    b = c->in_chunks ? chunk_of(piece) : bytes_ref(piece);
    r = b ? h2_stream_write(&c->stream, b) : -ENOMEM;
    if (r < 0) {
        /* Abort, because the client would not notice a gap in the body. */
        rpc_call_break(c, NGHTTP2_ENHANCE_YOUR_CALM);
        return 0;
    }
    return r;
}

void rpc_call_end(struct rpc_call *c) {
    _cleanup_(bytes_unrefp) struct bytes *last = c->in_chunks ? bytes_copy("0\r\n\r\n", 5) : NULL;

    ASSERT(c->state == RPC_CALL_OPEN);
    ASSERT(c->is_stream);
    rpc_call_leave_open(c, RPC_CALL_FINISHING);
    if (!c->stream.conn || c->is_head)
        return;
    if (c->in_chunks && (!last || h2_stream_write(&c->stream, last) < 0))
        rpc_call_break(c, NGHTTP2_INTERNAL_ERROR);
    else
        h2_stream_end(&c->stream);
}

void rpc_call_wake(struct rpc_call *c) {
    c->stream.room = true;
    h2_stream_post(&c->stream, c->calls->hub);
}

/* ---- requests -------------------------------------------------------------------------------- */

bool rpc_plain_is(const struct rpc_call *c) {
    if (!c->stream.conn->session || !c->is_post)
        return true;
    return c->method ? c->is_other : !c->is_grpc;
}

/* Rejects a request that has not yet reached a handler. */
static void refuse(struct rpc_call *c, unsigned status, const char *text) {
    _cleanup_(http_answer_done) struct http_answer a = {0};

    c->calls->open_count++;
    rpc_call_set_state(c, RPC_CALL_FINISHING);
    c->stream.deaf = true;
    http_answer_init(&a);
    http_answer_refusal(&a, status, text);
    if (submit(c, &a, /* whole= */ true))
        h2_stream_end(&c->stream);
}

void rpc_plain_look(struct rpc_call *c) {
    bool is_method = c->method != NULL;

    c->packed = false;
    c->deadline = MONO_NEVER;
    c->method = c->calls->plain;
    if (c->header_bytes > c->calls->hub->role->header_bytes_max)
        refuse(c, 431, "the headers are larger than 16 KiB\n");
    else if (is_method && !c->is_post)
        refuse(c, 405, "gRPC methods require POST\n");
    else if (is_method || (c->is_grpc && c->is_post))
        refuse(c, 415, "gRPC methods require HTTP/2 and the content type application/grpc\n");
    else if (!c->method)
        refuse(c, 404, "page not found\n");
}

static void open_whole(struct rpc_call *c, struct h2_stream *s) {
    rpc_call_open(c, slice_of(s->in.data, s->in.len));
    s->in_at = s->in.len; /* the body is no longer needed */
}

void rpc_plain_arrive(struct rpc_call *c) {
    struct h2_stream *s = &c->stream;

    if (s->in.len > c->calls->message_bytes_max)
        refuse(c, 413, "the request body is too large\n");
    else if (s->in_lost)
        refuse(c, 503, "not enough memory for the request\n");
    else if (s->in_end)
        open_whole(c, s);
}

void rpc_plain_expire(struct rpc_call *c) {
    c->stream.expired = false;
    if (c->state == RPC_CALL_ARRIVING)
        refuse(c, 408, "timed out reading the request\n");
}

bool rpc_call_make_lifeline(struct rpc_call *c, unsigned client_port, const char *tag) {
    struct h2_conn *conn = c->stream.conn;
    const char *port = conn ? strrchr(h2_conn_peer(conn), ':') : NULL;

    if (!port || !conn->h1 || conn->is_proxy || conn->early.len > 0 || h1_conn_ends(conn) ||
        (client_port != 0 && strtoul(port + 1, NULL, 10) != client_port))
        return false;
    free(conn->lifeline);
    conn->lifeline = strdup(tag);
    return conn->lifeline != NULL;
}
