/* A channel connects to one address and has at most one connection that accepts new calls. See
 * rpc_channel.h.
 *
 * Invariants: a call stays in `waiting` until it is put on a connection. If that connection is
 * lost, the call fails; the channel never resends it. Thread: the event loop. */
#include "net/rpc/rpc_channel.h"

#include "net/rpc/rpc_wire.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define CHANNEL_BACKOFF_MIN_MS 100
#define CHANNEL_BACKOFF_MAX_MS 1000
#define CHANNEL_CONNECT_MS 2000
#define CHANNEL_METADATA_MAX 8
#define CHANNEL_METADATA_BYTES_MAX (16 * 1024)
#define CHANNEL_MESSAGE_BYTES_DEFAULT (4 * 1024 * 1024)

static const uint8_t channel_edges[] = {
    [RPC_CHANNEL_IDLE] = 1u << RPC_CHANNEL_RESOLVING,
    [RPC_CHANNEL_RESOLVING] = 1u << RPC_CHANNEL_CONNECTING | 1u << RPC_CHANNEL_BACKOFF,
    [RPC_CHANNEL_CONNECTING] =
        1u << RPC_CHANNEL_CONNECTING | 1u << RPC_CHANNEL_READY | 1u << RPC_CHANNEL_BACKOFF,
    [RPC_CHANNEL_READY] = 1u << RPC_CHANNEL_IDLE,
    [RPC_CHANNEL_BACKOFF] = 1u << RPC_CHANNEL_IDLE,
};

static void channel_set_state(struct rpc_channel *ch, enum rpc_channel_state to) {
    ASSERT((size_t) ch->state < ARRAY_LEN(channel_edges));
    ASSERT(channel_edges[ch->state] >> to & 1u);
    ch->state = to;
}

static void channel_connect(struct rpc_channel *ch);

/* --- failures --- */

static void fail_if_in_a_hurry(struct rpc_channel *ch, struct rpc_stream *s) {
    if (s->wait_ready)
        return;
    s->stream.closed = true;
    s->stream.error = H2_LOST;
    h2_stream_post(&s->stream, ch->client->hub);
}

static void on_backoff_over(uv_timer_t *t) {
    struct rpc_channel *ch = t->data;

    channel_set_state(ch, RPC_CHANNEL_IDLE);
    if (!list_is_empty(&ch->waiting))
        channel_connect(ch);
}

static void channel_fail(struct rpc_channel *ch, const char *why) {
    uint64_t ms = 0;

    (void) snprintf(
        ch->why, sizeof(ch->why), "cannot connect to %.80s: %s%s", ch->authority, why,
        ch->found.error && ch->found.count > 0 ? " (DNS failed, so a known address was used)" : "");
    channel_set_state(ch, RPC_CHANNEL_BACKOFF);
    /* Add jitter, so that clients that lost the same node do not reconnect together. */
    ms = ch->backoff_ms - rng_below(&ch->rng, ch->backoff_ms / 4 + 1);
    ch->backoff_ms = MIN(ch->backoff_ms * 2, (uint64_t) CHANNEL_BACKOFF_MAX_MS);
    uv_update_time(ch->client->hub->loop);
    (void) uv_timer_start(&ch->timer, on_backoff_over, ms, 0);
    for (struct list *l = ch->waiting.next; l != &ch->waiting; l = l->next)
        fail_if_in_a_hurry(ch, CONTAINER_OF(l, struct rpc_stream, of_channel));
}

/* --- connecting --- */

static void on_connect_late(uv_timer_t *t) {
    struct rpc_channel *ch = t->data;

    h2_conn_close(ch->conn, "connection timed out");
    h2_hub_deliver(ch->client->hub);
}

/* Starts connecting to @a. Returns 0 or a positive errno. */
static int dial(struct rpc_channel *ch, const union resolver_address *a) {
    int fd = socket(a->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

    if (fd < 0)
        return errno;
    if (connect(fd, &a->any, sizeof(*a)) < 0 && errno != EINPROGRESS) {
        int r = errno;

        (void) close(fd);
        return r;
    }
    ch->conn = h2_conn_new(ch->client->hub, ch, ch->addr.host, fd, /* connected= */ false);
    return ch->conn ? 0 : ENOMEM;
}

/* Tries the next resolved address. Fails the channel with @why if none is left. */
static void try_next(struct rpc_channel *ch, const char *why) {
    int r = 0;

    while (ch->next < ch->found.count) {
        channel_set_state(ch, RPC_CHANNEL_CONNECTING);
        r = dial(ch, &ch->found.addresses[ch->next++]);
        if (r == 0) {
            uv_update_time(ch->client->hub->loop);
            (void) uv_timer_start(&ch->timer, on_connect_late, CHANNEL_CONNECT_MS, 0);
            return;
        }
        why = strerror(r);
    }
    if (r != 0 || ch->found.count == 0) /* this attempt has reached no server */
        ch->turned_away = false;
    channel_fail(ch, why);
}

static void on_resolved(void *arg, const struct resolver_result *found) {
    struct rpc_channel *ch = arg;

    ch->resolver = NULL;
    ch->found = *found;
    try_next(ch, found->error);
    h2_hub_deliver(ch->client->hub);
}

static void channel_connect(struct rpc_channel *ch) {
    int r;

    channel_set_state(ch, RPC_CHANNEL_RESOLVING);
    ch->found = (struct resolver_result){0};
    ch->next = 0;
    if (resolver_parse_numeric(&ch->addr, &ch->found.addresses[0])) {
        ch->found.count = 1;
        try_next(ch, /* why= */ "");
        return;
    }
    /* A remembered address may now be another server's, which only TLS would detect. The metadata
     * contains the token, so it must not be sent there. */
    if (!ch->client->tls && ch->metadata.len > 0)
        resolver_cache_unref(TAKE_PTR(ch->client->names));
    r = resolver_start(ch->client->hub->loop, &ch->client->names, &ch->addr, on_resolved, ch,
                       &ch->resolver);
    if (r < 0)
        channel_fail(ch, uv_strerror(r));
}

/* --- connection events --- */

static void send_waiting(struct rpc_channel *ch) {
    struct list now, *l = NULL;

    list_init(&now);
    list_move(&ch->waiting, &now);
    while ((l = list_first(&now))) {
        list_remove(l);
        list_append(&ch->running, l);
        rpc_call_send(CONTAINER_OF(l, struct rpc_stream, of_channel));
    }
}

void rpc_channel_on_greeted(struct h2_conn *c) {
    struct rpc_channel *ch = c->owner;

    if (!ch)
        return;
    ASSERT(ch->conn == c);
    (void) uv_timer_stop(&ch->timer);
    ch->backoff_ms = CHANNEL_BACKOFF_MIN_MS;
    channel_set_state(ch, RPC_CHANNEL_READY);
    send_waiting(ch);
}

void rpc_channel_on_conn_end(struct h2_conn *c, const char *why) {
    struct rpc_channel *ch = c->owner;

    if (!ch)
        return;
    ch->conn = NULL;
    ch->turned_away =
        (c->session || c->was_reset) && !c->refused && uv_is_active((uv_handle_t *) &ch->timer);
    (void) uv_timer_stop(&ch->timer);
    if (ch->state == RPC_CHANNEL_CONNECTING) {
        try_next(ch, why);
        return;
    }
    (void) snprintf(ch->why, sizeof(ch->why), "lost the connection to %.80s: %s", ch->authority,
                    why);
    channel_set_state(ch, RPC_CHANNEL_IDLE);
    if (!list_is_empty(&ch->waiting))
        channel_connect(ch);
}

/* Detaches the connection after a GOAWAY or when its stream ids are exhausted. Running calls finish
 * on it, and new calls get a new connection. */
static void channel_leave_conn(struct rpc_channel *ch) {
    ch->conn->owner = NULL;
    h2_conn_wake(ch->conn);
    ch->conn = NULL;
    channel_set_state(ch, RPC_CHANNEL_IDLE);
}

void rpc_channel_push(struct rpc_channel *ch, struct rpc_stream *s) {
    if (ch->state == RPC_CHANNEL_READY && !nghttp2_session_check_request_allowed(ch->conn->session))
        channel_leave_conn(ch);
    if (ch->state == RPC_CHANNEL_READY) {
        list_remove(&s->of_channel);
        list_append(&ch->running, &s->of_channel);
        rpc_call_send(s);
    } else if (ch->state == RPC_CHANNEL_IDLE) {
        channel_connect(ch);
    } else if (ch->state == RPC_CHANNEL_BACKOFF) {
        fail_if_in_a_hurry(ch, s);
    }
}

/* --- creation and destruction --- */

int rpc_channel_set_token(struct rpc_channel *ch, const char *token) {
    char value[16 + TOKEN_TEXT_BYTES];
    const struct rpc_metadata md = {.key = "authorization", .value = value};
    int r;

    if (token[0] == '\0')
        return 0;
    (void) snprintf(value, sizeof(value), "Bearer %s", token);
    r = rpc_channel_set_metadata(ch, &md, 1);
    explicit_bzero(value, sizeof(value));
    return r;
}

int rpc_channel_new(struct rpc_client *c, const char *address, size_t message_bytes_max,
                    struct rpc_channel **ret) {
    struct rpc_channel *ch = NULL;
    struct address addr;
    int r = address_parse(address, &addr, NULL);

    ASSERT(c);
    ASSERT(ret);
    if (r < 0)
        return r;
    ch = calloc(1, sizeof(*ch));
    if (!ch)
        return -ENOMEM;
    ch->client = c;
    ch->addr = addr;
    (void) snprintf(ch->authority, sizeof(ch->authority), "%s", address);
    ch->message_bytes_max = message_bytes_max ? message_bytes_max : CHANNEL_MESSAGE_BYTES_DEFAULT;
    ch->backoff_ms = CHANNEL_BACKOFF_MIN_MS;
    ch->rng = rng_seed(uv_hrtime() ^ (uint64_t) getpid() << 32);
    buf_init(&ch->metadata, CHANNEL_METADATA_BYTES_MAX);
    r = rpc_channel_set_token(ch, c->token);
    if (r < 0) {
        buf_done(&ch->metadata);
        free(ch);
        return r;
    }
    list_init(&ch->waiting);
    list_init(&ch->running);
    list_init(&ch->of_client);
    list_append(&c->channels, &ch->of_client);
    (void) uv_timer_init(c->hub->loop, &ch->timer);
    ch->timer.data = ch;
    *ret = ch;
    return 0;
}

int rpc_channel_set_metadata(struct rpc_channel *ch, const struct rpc_metadata *md, size_t count) {
    int r = 0;

    ASSERT(md || count == 0);
    if (count > CHANNEL_METADATA_MAX)
        return ERR_LIMIT;
    buf_clear(&ch->metadata);
    for (size_t i = 0; i < count && r == 0; i++) {
        r = ERR_PROTO;
        if (rpc_wire_key_ok(md[i].key) && rpc_wire_value_ok(md[i].value))
            r = rpc_wire_add_pair(&ch->metadata, slice_of(md[i].key, strlen(md[i].key)),
                                  slice_of(md[i].value, strlen(md[i].value)));
    }
    if (r < 0)
        buf_clear(&ch->metadata);
    return r;
}

static void on_timer_closed(uv_handle_t *h) {
    struct rpc_channel *ch = h->data;

    buf_done(&ch->metadata);
    free(ch);
}

static void abandon_all(struct list *calls) {
    struct list *l = NULL;

    while ((l = list_first(calls)))
        rpc_call_abandon(CONTAINER_OF(l, struct rpc_stream, of_channel));
}

struct rpc_channel *rpc_channel_free(struct rpc_channel *ch) {
    if (!ch)
        return NULL;
    ASSERT(!ch->closed);
    ch->closed = true;
    /* Unlink the channel first, so that a callback that frees the client does not find it again. */
    list_remove(&ch->of_client);
    abandon_all(&ch->waiting);
    abandon_all(&ch->running);
    if (ch->conn) {
        ch->conn->owner = NULL;
        h2_conn_close(ch->conn, "closed locally");
        ch->conn = NULL;
    }
    if (ch->state == RPC_CHANNEL_RESOLVING)
        resolver_cancel(ch->resolver);
    uv_close((uv_handle_t *) &ch->timer, on_timer_closed);
    return NULL;
}
