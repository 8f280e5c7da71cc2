/* The gRPC client: calls from their beginning to their answer. See rpc_client.h; connections are
 * rpc_channel.c.
 *
 * Invariants: each call is in one list of its channel until it has been answered, and is answered
 * exactly once, never from inside the function that began it. A callback may free its channel or
 * the client: the call's object stays until the callback has returned (`busy`). Thread: the loop's.
 */
#include "net/rpc/rpc_channel.h"

#include "lib/codec/release.h"

#include "net/rpc/rpc_wire.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CLIENT_POOL_MAX 1024
#define CLIENT_PATH_BYTES_MAX 1024
#define CLIENT_TAIL_BYTES_MAX (32 * 1024)
#define CLIENT_TEXT_KEPT_BYTES 512
#define CLIENT_QUEUE_BYTES_MAX (1024 * 1024)
#define CLIENT_FIELDS_MAX 24
#define CLIENT_TRAILING_MAX 32

/* --- objects --- */

static void buf_recycle(struct buf *b) {
    buf_clear(b);
    if (b->cap > CLIENT_TEXT_KEPT_BYTES)
        buf_done(b);
}

static void call_free(struct rpc_stream *s, struct h2_hub *h) {
    h2_stream_done(&s->stream, h);
    buf_done(&s->text);
    buf_done(&s->tail);
    free(s);
}

/* @c  NULL when the client has been freed */
static void call_release(struct rpc_stream *s, struct h2_hub *h, struct rpc_client *c) {
    if (s->busy)
        return;
    h2_stream_reset(&s->stream, h);
    if (!c || c->idle_count >= CLIENT_POOL_MAX) {
        call_free(s, h);
        return;
    }
    buf_recycle(&s->text);
    buf_recycle(&s->tail);
    s->http_status = 0;
    s->wait_ready = s->cancelled = s->blocks = s->has_reply = false;
    list_append(&c->idle, &s->of_channel);
    c->idle_count++;
}

static struct rpc_stream *call_take(struct rpc_client *c) {
    struct list *l = list_first(&c->idle);
    struct rpc_stream *s = NULL;

    if (l) {
        list_remove(l);
        c->idle_count--;
        return CONTAINER_OF(l, struct rpc_stream, of_channel);
    }
    s = calloc(1, sizeof(*s));
    if (!s)
        return NULL;
    h2_stream_init(&s->stream, 0);
    list_init(&s->of_channel);
    buf_init(&s->text, CLIENT_PATH_BYTES_MAX);
    buf_init(&s->tail, CLIENT_TAIL_BYTES_MAX);
    return s;
}

/* --- the answer --- */

/* What a reset says (github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md, "HTTP2 Transport Mapping"). */
static enum rpc_code code_of_reset(const struct rpc_stream *s) {
    switch (s->stream.error) {
    case NGHTTP2_REFUSED_STREAM:
        return RPC_UNAVAILABLE;
    case NGHTTP2_CANCEL:
        return mono_reached((struct mono){.ns = uv_hrtime()}, s->deadline) ? RPC_DEADLINE_EXCEEDED
                                                                           : RPC_CANCELLED;
    case NGHTTP2_ENHANCE_YOUR_CALM:
        return RPC_RESOURCE_EXHAUSTED;
    case NGHTTP2_INADEQUATE_SECURITY:
        return RPC_PERMISSION_DENIED;
    default:
        return RPC_INTERNAL;
    }
}

/* Something between us and the node has answered (doc/http-grpc-status-mapping.md). */
static enum rpc_code code_of_http(unsigned status) {
    static const struct {
        unsigned status;
        enum rpc_code code;
    } rows[] = {{400, RPC_INTERNAL},      {401, RPC_UNAUTHENTICATED}, {403, RPC_PERMISSION_DENIED},
                {404, RPC_UNIMPLEMENTED}, {429, RPC_UNAVAILABLE},     {502, RPC_UNAVAILABLE},
                {503, RPC_UNAVAILABLE},   {504, RPC_UNAVAILABLE}};

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        if (rows[i].status == status)
            return rows[i].code;
    }
    return RPC_UNKNOWN;
}

/* What the answer is made of while the callback runs. */
struct answer {
    struct rpc_result res;
    struct errtext text;
    struct rpc_metadata trailing[CLIENT_TRAILING_MAX];
};

static void answer_set(struct answer *a, enum rpc_code code, const char *message) {
    a->res.code = code;
    errtext_set(&a->text, "%s", message);
}

/* The server's own words. Decoding makes a text shorter, never longer: it is done in place. */
static void answer_from_status(struct rpc_stream *s, struct answer *a, const char *status) {
    const char *message = rpc_wire_find_pair(&s->tail, "grpc-message");
    unsigned long code = strtoul(status, NULL, 10);
    struct rpc_metadata md;
    size_t pos = 0;

    a->res.code = code <= RPC_UNAUTHENTICATED ? (enum rpc_code) code : RPC_UNKNOWN;
    while (a->res.trailing_count < CLIENT_TRAILING_MAX && rpc_wire_next_pair(&s->tail, &pos, &md)) {
        if (strncmp(md.key, "grpc-", 5) != 0 && strcmp(md.key, "content-type") != 0)
            a->trailing[a->res.trailing_count++] = md;
    }
    if (message) {
        char *out = (char *) (uintptr_t) message;

        rpc_wire_decode_message(slice_of(message, strlen(message)), out);
        a->res.message = out;
    }
}

static void answer_from_end(struct rpc_stream *s, struct answer *a) {
    const char *status = rpc_wire_find_pair(&s->tail, "grpc-status");

    a->res = (struct rpc_result){0}; /* the rest is a kilobyte, and is read only where it is set */
    a->text.s[0] = '\0';
    if (status) {
        answer_from_status(s, a, status);
    } else if (s->stream.closed && s->stream.error == H2_LOST) {
        answer_set(a, RPC_UNAVAILABLE, s->channel->why);
        a->res.unsent = !s->stream.sent;
        a->res.turned_away = a->res.unsent && s->channel->turned_away;
    } else if (s->http_status != 0 && s->http_status != 200) {
        a->res.code = code_of_http(s->http_status);
        errtext_set(&a->text, "the server returned HTTP status %u", s->http_status);
    } else if (s->stream.closed && s->stream.error == NGHTTP2_INADEQUATE_SECURITY) {
        answer_set(a, code_of_reset(s),
                   "authentication was enabled, or the token was revoked, has expired or can no "
                   "longer be verified by this node; retry, log in or use another token");
    } else if (s->stream.closed && s->stream.error != NGHTTP2_NO_ERROR) {
        a->res.code = code_of_reset(s);
        a->res.unsent = s->stream.error == NGHTTP2_REFUSED_STREAM;
        errtext_set(&a->text, "the server reset the stream: %s",
                    nghttp2_http2_strerror(s->stream.error));
    } else {
        answer_set(a, RPC_INTERNAL, "the response has no gRPC status");
    }
}

/* Give the answer; the call is over. */
static void call_answer(struct rpc_stream *s, struct answer *a) {
    a->res.trailing = a->trailing;
    if (!a->res.message)
        a->res.message = a->text.s;
    if (s->is_unary && a->res.code == RPC_OK && !s->has_reply) {
        a->res.code = RPC_INTERNAL;
        a->res.message = "the server returned OK without a response message";
    } else if (s->is_unary && a->res.code == RPC_OK) {
        a->res.reply = s->reply;
    }
    list_remove(&s->of_channel);
    s->channel = NULL;
    h2_stream_leave(&s->stream, NGHTTP2_CANCEL);
    if (s->is_unary)
        s->on_done(s->arg, &a->res);
    else
        s->callbacks.on_end(s->arg, s, &a->res);
}

static void call_fail(struct rpc_stream *s, enum rpc_code code, const char *message) {
    struct answer a = {0};

    answer_set(&a, code, message);
    call_answer(s, &a);
}

void rpc_call_abandon(struct rpc_stream *s) {
    struct rpc_client *c = s->channel->client;
    struct h2_hub *h = c->hub;
    bool busy = s->busy;

    s->busy = true;
    call_fail(s, RPC_CANCELLED, "the client was closed");
    s->busy = busy;
    call_release(s, h, h->owner);
}

/* --- events --- */

/* False when the call has been answered, by us or by a callback. */
static bool call_read(struct rpc_stream *s) {
    struct slice message = slice_of(NULL, 0);
    size_t claimed = 0, max = s->channel->message_bytes_max;
    struct errtext e;
    int r = 0;

    while (!s->stream.deaf) {
        r = h2_stream_read(&s->stream, max, &message, &claimed);
        if (r != 0)
            break;
        if (s->is_unary) {
            s->reply = message;
            s->has_reply = s->stream.deaf = true;
            return true;
        }
        s->callbacks.on_message(s->arg, s, message);
        if (!s->channel)
            return false;
        if (s->cancelled)
            return true;
    }
    if (r == RPC_WIRE_TOO_LARGE) {
        errtext_set(&e, "Received message larger than max (%zu vs. %zu)", claimed, max);
        call_fail(s, RPC_RESOURCE_EXHAUSTED, e.s);
    } else if (r == RPC_WIRE_COMPRESSED) {
        call_fail(s, RPC_INTERNAL,
                  "the server sent a compressed message, which this client does not accept");
    } else if (s->stream.in_lost) {
        call_fail(s, RPC_RESOURCE_EXHAUSTED, "not enough memory for the message");
    }
    return s->channel != NULL;
}

/* A call that still waits for a connection says what became of the last one. */
static void call_expire(struct rpc_stream *s) {
    struct errtext e = {"Deadline Exceeded"};
    struct answer a = {0};

    if (!s->stream.conn && s->channel->state == RPC_CHANNEL_RESOLVING) {
        errtext_set(&e, "Deadline Exceeded: DNS has not resolved %.80s", s->channel->addr.host);
    } else if (!s->stream.conn && s->channel->why[0] != '\0') {
        errtext_set(&e, "Deadline Exceeded: %s", s->channel->why);
        a.res.turned_away = s->channel->turned_away;
    }
    answer_set(&a, RPC_DEADLINE_EXCEEDED, e.s);
    a.res.unsent = !s->stream.conn && !s->stream.sent;
    call_answer(s, &a);
}

static void call_look(struct rpc_stream *s) {
    struct h2_stream *st = &s->stream;
    struct answer a;

    if (!s->cancelled && !call_read(s))
        return;
    if (s->cancelled) {
        call_fail(s, RPC_CANCELLED, "cancelled by the client");
    } else if (st->closed || st->in_end) {
        answer_from_end(s, &a);
        call_answer(s, &a);
    } else if (st->expired) {
        call_expire(s);
    } else if (st->room) {
        st->room = false;
        if (!s->is_unary && s->callbacks.on_writable)
            s->callbacks.on_writable(s->arg, s);
    }
}

static void on_event(struct h2_stream *st) {
    struct rpc_stream *s = CONTAINER_OF(st, struct rpc_stream, stream);
    struct h2_hub *h = s->channel->client->hub;

    s->busy = true;
    call_look(s);
    s->busy = false;
    if (!s->channel)
        call_release(s, h, h->owner);
    else if (!s->is_unary)
        h2_stream_tidy(st, h);
}

/* Inside nghttp2. */
static void on_header(struct h2_stream *st, struct slice name, struct slice value) {
    static const char status[] = ":status";
    struct rpc_stream *s = CONTAINER_OF(st, struct rpc_stream, stream);

    if (st->headers && !s->blocks) {
        s->blocks = true;
        buf_clear(&s->tail);
    }
    if (name.len == sizeof(status) - 1 && memcmp(name.data, status, name.len) == 0)
        s->http_status = (unsigned) strtoul((const char *) value.data, NULL, 10);
    else if (rpc_wire_add_pair(&s->tail, name, value) < 0)
        st->in_lost = true;
}

static const struct h2_role client_role = {
    .greeting_ms = 10000,
    /* Servers of the release before allow one ping in 10 s, and none while no call runs. */
    .ping_ms = 20000,
    .silence_ms = 10000,
    .header_bytes_max = CLIENT_TAIL_BYTES_MAX / 2,
    .held_bytes_max = SIZE_MAX,
    .unsent_bytes_max = SIZE_MAX,
    .on_header = on_header,
    .on_event = on_event,
    .on_greeted = rpc_channel_on_greeted,
    .on_conn_end = rpc_channel_on_conn_end,
};

/* --- the request --- */

static size_t put_fields(const struct rpc_stream *s, char timeout[RPC_WIRE_TIMEOUT_CHARS_MAX],
                         nghttp2_nv *out) {
    static const uint8_t fixed = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE;
    struct rpc_metadata md;
    size_t n = 0, pos = 0;

    out[n++] = h2_field(":method", "POST", fixed);
    out[n++] = h2_field(":scheme", s->channel->client->tls ? "https" : "http", fixed);
    out[n++] = h2_field(":path", (const char *) s->text.data, NGHTTP2_NV_FLAG_NO_COPY_NAME);
    out[n++] = h2_field(":authority", s->channel->authority, NGHTTP2_NV_FLAG_NO_COPY_NAME);
    out[n++] = h2_field("te", "trailers", fixed);
    out[n++] = h2_field("content-type", "application/grpc", fixed);
    out[n++] = h2_field("user-agent", RELEASE_USER_AGENT CHRONOS_VERSION, fixed);
    if (s->deadline.ns != MONO_NEVER.ns) {
        uint64_t left = mono_diff_ns(s->deadline, (struct mono){.ns = uv_hrtime()});

        rpc_wire_print_timeout(left / NS_PER_MS + 1, timeout);
        out[n++] = h2_field("grpc-timeout", timeout, NGHTTP2_NV_FLAG_NO_COPY_NAME);
    }
    while (rpc_wire_next_pair(&s->channel->metadata, &pos, &md))
        out[n++] = h2_field(md.key, md.value, NGHTTP2_NV_FLAG_NONE);
    ASSERT(n <= CLIENT_FIELDS_MAX);
    return n;
}

void rpc_call_send(struct rpc_stream *s) {
    nghttp2_data_provider source = h2_stream_source();
    struct h2_conn *c = s->channel->conn;
    char timeout[RPC_WIRE_TIMEOUT_CHARS_MAX];
    nghttp2_nv nv[CLIENT_FIELDS_MAX];
    int32_t id = nghttp2_submit_request(c->session, NULL, nv, put_fields(s, timeout, nv), &source,
                                        &s->stream);

    if (id < 0) { /* no memory, or no more numbers: it has not left */
        s->stream.closed = true;
        s->stream.error = NGHTTP2_REFUSED_STREAM;
        h2_stream_post(&s->stream, c->hub);
        return;
    }
    h2_stream_enter(&s->stream, c, id);
    h2_conn_wake(c);
}

/* A call that waits for its connection. */
static int call_begin(struct rpc_channel *ch, const char *path, uint64_t timeout_ms,
                      struct rpc_stream **ret) {
    struct h2_hub *h = ch->client->hub;
    struct rpc_stream *s = ch->closed ? NULL : call_take(ch->client);
    int r = 0;

    ASSERT(path && path[0] == '/');
    if (!s)
        return ch->closed ? ERR_CLOSED : -ENOMEM;
    s->stream.in.max = ch->message_bytes_max + RPC_WIRE_PREFIX_BYTES + 2 * H2_IN_BYTES_MAX;
    s->stream.out.bytes_max = CLIENT_QUEUE_BYTES_MAX;
    s->deadline = MONO_NEVER;
    if (timeout_ms > 0 && timeout_ms < INT32_MAX * (uint64_t) 1000)
        s->deadline = mono_add_ms((struct mono){.ns = uv_hrtime()}, timeout_ms);
    r = buf_append(&s->text, path, strlen(path) + 1);
    if (r == 0)
        r = h2_stream_set_deadline(&s->stream, h, s->deadline);
    if (r < 0) {
        call_release(s, h, ch->client);
        return r;
    }
    s->channel = ch;
    list_append(&ch->waiting, &s->of_channel);
    *ret = s;
    return 0;
}

/* Undo call_begin(): the caller is told by the return value. */
static int call_unbegin(struct rpc_stream *s, int r) {
    struct rpc_client *c = s->channel->client;

    list_remove(&s->of_channel);
    s->channel = NULL;
    call_release(s, c->hub, c);
    return r;
}

int rpc_unary(struct rpc_channel *ch, const char *path, struct bytes *request, uint64_t timeout_ms,
              bool wait_ready, void (*on_done)(void *arg, const struct rpc_result *res),
              void *arg) {
    struct rpc_stream *s = NULL;
    int r = call_begin(ch, path, timeout_ms, &s);

    ASSERT(request);
    ASSERT(on_done);
    if (r < 0)
        return r;
    r = h2_stream_write(&s->stream, request);
    if (r < 0)
        return call_unbegin(s, r);
    s->is_unary = true;
    s->wait_ready = wait_ready;
    s->on_done = on_done;
    s->arg = arg;
    h2_stream_end(&s->stream);
    rpc_channel_push(ch, s);
    return 0;
}

/* --- streams --- */

int rpc_stream_open(struct rpc_channel *ch, const char *path, struct bytes *first,
                    uint64_t timeout_ms, const struct rpc_stream_callbacks *cb, void *arg,
                    struct rpc_stream **ret) {
    struct rpc_stream *s = NULL;
    int r = call_begin(ch, path, timeout_ms, &s);

    ASSERT(cb && cb->on_message && cb->on_end);
    ASSERT(ret);
    if (r < 0)
        return r;
    if (first)
        r = h2_stream_write(&s->stream, first);
    if (r < 0)
        return call_unbegin(s, r);
    s->is_unary = false;
    s->callbacks = *cb;
    s->arg = arg;
    *ret = s;
    rpc_channel_push(ch, s);
    return 0;
}

int rpc_stream_write(struct rpc_stream *s, struct bytes *message) {
    int r = 0;

    ASSERT(!s->stream.out_end);
    if (!s->channel || s->cancelled || s->stream.closed)
        return 0;
    r = h2_stream_write(&s->stream, message);
    if (r >= 0)
        return r;
    /* A hole in the stream would go unnoticed: end it instead. */
    h2_stream_leave(&s->stream, NGHTTP2_CANCEL);
    s->stream.closed = true;
    s->stream.error = NGHTTP2_ENHANCE_YOUR_CALM;
    h2_stream_post(&s->stream, s->channel->client->hub);
    return 0;
}

void rpc_stream_writes_done(struct rpc_stream *s) {
    if (!s->stream.out_end)
        h2_stream_end(&s->stream);
}

void rpc_stream_cancel(struct rpc_stream *s) {
    if (!s->channel || s->cancelled)
        return;
    s->cancelled = true;
    h2_stream_post(&s->stream, s->channel->client->hub);
}

/* --- the client --- */

int rpc_client_set_token(struct rpc_client *c, const char *text) {
    struct token t;
    int r = text[0] != '\0' ? token_parse(text, &t) : 0;

    explicit_bzero(&t, sizeof(t));
    if (r == 0)
        (void) snprintf(c->token, sizeof(c->token), "%s", text);
    return r;
}

static int token_from_environment(struct rpc_client *c, struct errtext *reterr) {
    const char *text = getenv("CHRONOS_TOKEN");

    if (!text || rpc_client_set_token(c, text) == 0)
        return 0;
    errtext_set(reterr, "CHRONOS_TOKEN is not a valid token; the format is chr_ID_SECRET");
    return ERR_CONFIG;
}

/* Takes @tls, which may be NULL. */
static int client_new(uv_loop_t *loop, struct tls_context *tls, struct rpc_client **ret,
                      struct errtext *reterr) {
    struct rpc_client *c = calloc(1, sizeof(*c));
    int r = 0;

    ASSERT(loop);
    ASSERT(ret);
    if (!c) {
        (void) tls_context_free(tls);
        return -ENOMEM;
    }
    list_init(&c->channels);
    list_init(&c->idle);
    c->tls = tls;
    r = h2_hub_new(loop, &client_role, c, &c->hub);
    if (r == 0 && c->tls && h2_hub_set_tls(c->hub, c->tls) < 0) {
        h2_hub_free(c->hub);
        r = -ENOMEM;
    }
    if (r < 0) {
        if (r == -ENOMEM)
            errtext_set(reterr, "out of memory");
        (void) tls_context_free(c->tls);
        free(c);
        return r;
    }
    *ret = c;
    return 0;
}

int rpc_client_new(uv_loop_t *loop, struct rpc_client **ret, struct errtext *reterr) {
    struct tls_context *tls = NULL;
    struct rpc_client *c = NULL;
    int r = tls_context_from_environment(&tls, reterr);

    if (r == 0)
        r = client_new(loop, tls, &c, reterr);
    if (r == 0)
        r = token_from_environment(c, reterr);
    if (r < 0)
        (void) rpc_client_free(c);
    else
        *ret = c;
    return r;
}

int rpc_client_new_pinned(uv_loop_t *loop, const uint8_t authority[32], struct rpc_client **ret,
                          struct errtext *reterr) {
    const struct tls_options o = {.is_server = false, .authority = authority};
    struct tls_context *tls = NULL;
    int r = tls_context_new(&o, &tls, reterr);

    return r == 0 ? client_new(loop, tls, ret, reterr) : r;
}

bool rpc_client_met_stranger(struct rpc_client *c) {
    return c->tls && tls_context_met_stranger(c->tls);
}

struct rpc_client *rpc_client_free(struct rpc_client *c) {
    struct list *l = NULL;

    if (!c)
        return NULL;
    while ((l = list_first(&c->channels)))
        (void) rpc_channel_free(CONTAINER_OF(l, struct rpc_channel, of_client));
    while ((l = list_first(&c->idle))) {
        list_remove(l);
        call_free(CONTAINER_OF(l, struct rpc_stream, of_channel), c->hub);
    }
    c->hub->owner = NULL; /* a call that is on the stack must not come back to the pool */
    h2_hub_free(c->hub);
    (void) tls_context_free(c->tls);
    resolver_cache_unref(c->names);
    explicit_bzero(c->token, sizeof(c->token));
    free(c);
    return NULL;
}
