/* Serves HTTP/1.1 on a connection and presents each request as a stream. See h2.h.
 *
 * This file takes the place of nghttp2, so requests have the same life cycle in both protocols.
 * Pipelined requests are buffered, unparsed, until the previous response has been sent. Invariants:
 * a connection has at most one stream, and the server receives events only through
 * h2_hub_deliver(). Thread: the event loop. */
#include "net/rpc/h2.h"
#include "net/rpc/http.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

/* The limit on buffered pipelined requests. */
#define EARLY_BYTES_MAX ((size_t) 256 * 1024)
#define TEXT_BYTES_MAX ((size_t) 1024)
/* TCP keepalive detects a vanished client within this time. */
#define SILENCE_MS 90000
#define ASK_S 30

static struct h2_stream *asked(const struct h2_conn *c) {
    struct list *l = list_first(&c->streams);

    return l ? CONTAINER_OF(l, struct h2_stream, of_conn) : NULL;
}

/* --- input: the sink of h1.h --- */

static bool on_begin(void *arg) {
    struct h2_conn *c = arg;
    struct h2_stream *s = c->hub->role->on_begin(c);

    if (s)
        h2_stream_enter(s, c, 0);
    return s != NULL;
}

static void on_header(void *arg, struct slice name, struct slice value) {
    struct h2_conn *c = arg;

    c->hub->role->on_header(asked(c), name, value);
}

static void on_body_begins(void *arg, bool waits) {
    static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";
    struct h2_conn *c = arg;
    struct h2_stream *s = asked(c);

    s->headers = true;
    h2_stream_post(s, c->hub);
    if (waits && buf_append(&c->said, go_on, sizeof(go_on) - 1) < 0)
        return; /* without "100 Continue", the client sends the body after a timeout */
}

static void on_body(void *arg, struct slice piece) {
    struct h2_conn *c = arg;
    struct h2_stream *s = asked(c);

    if (s)
        h2_stream_take_in(s, c->hub, piece);
}

static const struct h1_sink sink = {
    .begin = on_begin, .header = on_header, .body_begins = on_body_begins, .body = on_body};

/* Responds to an invalid request and stops reading, because the following input cannot be parsed
 * either. */
static void refuse(struct h2_conn *c) {
    _cleanup_(http_answer_done) struct http_answer a = {0};
    const struct h1_refusal *why = h1_why(c->h1);
    struct h2_stream *s = asked(c);

    if (s) { /* a stream exists only if the error is in the body */
        h2_stream_unhook(s);
        s->closed = true;
        h2_stream_post(s, c->hub);
    }
    c->last = true;
    http_answer_init(&a);
    http_answer_refusal(&a, why->status, why->text);
    http_answer_seal(&a);
    if (a.error < 0 || !a.body || http_print_head(&a, HTTP_LENGTH, true, &c->said) < 0 ||
        buf_append(&c->said, a.body->data, a.body->len) < 0)
        buf_clear(&c->said); /* out of memory: close without a response */
}

/* Parses @in up to the end of the next request. Returns the number of bytes consumed. */
static size_t parse(struct h2_conn *c, struct slice in) {
    size_t taken = 0;
    struct h2_stream *s = NULL;

    switch (h1_take(c->h1, in, &taken)) {
    case H1_MORE:
        break;
    case H1_REQUEST:
        s = asked(c);
        c->busy = true;
        /* The stream is gone if the response was sent before the request was complete. The
         * connection is then closing. */
        if (s) {
            s->in_end = true;
            h2_stream_post(s, c->hub);
        }
        break;
    case H1_REFUSED:
        refuse(c);
        break;
    }
    c->greeted = c->greeted || asked(c) != NULL || c->last;
    if (!h1_is_in_head(c->h1))
        c->headers_ms = 0;
    else if (c->headers_ms == 0)
        c->headers_ms = MAX(uv_now(c->hub->loop), 1U);
    return taken;
}

static int begin(struct h2_conn *c) {
    const unsigned silence_ms = SILENCE_MS;
    const int one = 1, ask_s = ASK_S;

    c->h1 = h1_new(&sink, c, c->hub->body_bytes_max);
    buf_init(&c->said, 4 * TEXT_BYTES_MAX);
    buf_init(&c->early, EARLY_BYTES_MAX);
    /* HTTP/1.1 has no ping, so use TCP keepalive. */
    (void) setsockopt(c->fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof(one));
    (void) setsockopt(c->fd, IPPROTO_TCP, TCP_KEEPIDLE, &ask_s, sizeof(ask_s));
    (void) setsockopt(c->fd, IPPROTO_TCP, TCP_KEEPINTVL, &ask_s, sizeof(ask_s));
    (void) setsockopt(c->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &silence_ms, sizeof(silence_ms));
    return c->h1 ? 0 : -1;
}

/* Buffers pipelined input. Returns false if that exceeds the buffer limit of this connection or the
 * total limit for all connections. */
static bool keep_early(struct h2_conn *c, struct slice in) {
    struct h2_hub *h = c->hub;
    size_t cap = c->early.cap;
    bool kept =
        h->held_bytes <= h->role->held_bytes_max && buf_append(&c->early, in.data, in.len) == 0;

    h->held_bytes += c->early.cap - cap;
    return kept;
}

static void drop_early(struct h2_conn *c) {
    c->hub->held_bytes -= c->early.cap;
    buf_done(&c->early);
}

void h1_conn_done(struct h2_conn *c) {
    (void) h1_free(c->h1);
    free(c->lifeline);
    buf_done(&c->said);
    drop_early(c);
}

void h1_conn_take(struct h2_conn *c, struct slice in) {
    size_t taken = 0;

    if (!c->h1 && begin(c) < 0) {
        h2_conn_close(c, "out of memory");
        return;
    }
    free(TAKE_PTR(c->lifeline)); /* a lifeline must not be used */
    if (c->last)
        return;
    if (!c->busy)
        taken = parse(c, in);
    if (!c->last && taken < in.len && !keep_early(c, slice_of(in.data + taken, in.len - taken))) {
        h2_conn_close(c, "too many pipelined requests");
        return;
    }
    h2_conn_wake(c);
}

/* --- output --- */

/* Closes the stream whose response has been sent, and parses the next pipelined request, if any. */
static void next(struct h2_conn *c, struct h2_stream *s) {
    size_t taken = 0;

    h2_stream_unhook(s);
    s->closed = true;
    h2_stream_post(s, c->hub);
    c->last = c->last || h1_conn_ends(c);
    c->busy = false;
    c->heard_ms = uv_now(c->hub->loop);
    if (c->last || c->early.len == 0)
        return;
    taken = parse(c, slice_of(c->early.data, c->early.len));
    buf_consume(&c->early, taken);
    if (c->early.len == 0)
        drop_early(c);
}

bool h1_conn_ends(const struct h2_conn *c) {
    return c->leaving || !c->busy || !h1_goes_on(c->h1);
}

void h1_conn_collect(struct h2_conn *c) {
    struct h2_hub *h = c->hub;
    struct h2_stream *s = asked(c);
    size_t said = MIN(c->said.len, H2_OUT_BYTES_FULL);

    if (said > 0) {
        memcpy(h->out, c->said.data, said);
        buf_consume(&c->said, said);
        h->out_len = said;
    }
    if (!s)
        return;
    h->out_len += h2_stream_take_out(s, h->out + h->out_len, H2_OUT_BYTES_FULL - h->out_len);
    h->out_full = s->out.count > 0;
    if (s->out_end && s->out.count == 0)
        next(c, s);
    h->out_full = h->out_full || c->said.len > 0;
}

bool h1_conn_is_done(const struct h2_conn *c) {
    return c->last && list_is_empty(&c->streams) && c->said.len == 0;
}
