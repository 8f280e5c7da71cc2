/* Internals of the gRPC client. rpc_client.c starts and finishes calls. rpc_channel.c resolves and
 * connects to one address. Private to net/rpc. Thread: the event loop. */
#pragma once

#include "base/rand.h"
#include "net/rpc/h2.h"
#include "base/address.h"
#include "net/rpc/rpc_client.h"
#include "platform/crypto/token.h"
#include "platform/os/resolver.h"

struct rpc_client {
    struct h2_hub *hub;           /* owned */
    struct tls_context *tls;      /* owned; NULL for plaintext */
    struct resolver_cache *names; /* owned, or NULL */
    struct list channels;
    struct list idle; /* owned pool of unused calls, linked by of_channel */
    size_t idle_count;
    char token[TOKEN_TEXT_BYTES]; /* "" if there is none */
};

/* The states of a channel, and their transitions:
 *
 *   IDLE       -> RESOLVING   a call needs a connection
 *   RESOLVING  -> CONNECTING  the address is resolved
 *   RESOLVING  -> BACKOFF     name resolution failed, or connect(2) failed immediately
 *   CONNECTING -> CONNECTING  the attempt failed, and there is another address to try
 *   CONNECTING -> BACKOFF     the attempt failed, and no address is left
 *   CONNECTING -> READY       the server's SETTINGS frame arrived
 *   READY      -> IDLE        the connection was lost, or accepts no new calls (GOAWAY)
 *   BACKOFF    -> IDLE        the backoff timer expired
 *
 * A new channel is IDLE. In BACKOFF, calls fail unless they have wait_ready set. */
enum rpc_channel_state {
    RPC_CHANNEL_IDLE,
    RPC_CHANNEL_RESOLVING,
    RPC_CHANNEL_CONNECTING,
    RPC_CHANNEL_READY,
    RPC_CHANNEL_BACKOFF,
};

struct rpc_channel {
    struct list of_client;
    struct rpc_client *client;
    struct address addr;
    char authority[ADDRESS_HOST_BYTES_MAX + 16]; /* as given: "host:port" */
    size_t message_bytes_max;
    struct buf metadata; /* key-value pairs (rpc_wire.h) sent with every call */
    struct list waiting; /* calls without a connection */
    struct list running;
    enum rpc_channel_state state;
    struct h2_conn *conn;      /* set in CONNECTING and READY */
    uv_timer_t timer;          /* the connect timeout, or the end of the backoff */
    struct resolver *resolver; /* in state RESOLVING */
    struct resolver_result found;
    unsigned next; /* the next address in `found` to try */
    uint64_t backoff_ms;
    struct rng rng;
    bool closed;
    bool turned_away; /* as in rpc_result, for the last connection attempt */
    char why[256];    /* why the last connection or connection attempt failed */
};

/* One call. A unary call is treated as a stream whose single response is delivered together with
 * its status. */
struct rpc_stream {
    struct h2_stream stream;
    struct list of_channel;
    struct rpc_channel *channel; /* NULL once the call has finished */
    const char *path;            /* points into `text` */
    struct buf text;             /* storage for the path */
    struct buf tail;             /* the last header block received, as key-value pairs */
    struct mono deadline;
    unsigned http_status;
    bool is_unary, wait_ready;
    bool cancelled; /* by the caller */
    bool blocks;    /* a header block is complete; the next one replaces it */
    bool busy;      /* a callback is running, so the call must not be freed */
    bool has_reply;
    struct slice reply; /* unary: points into stream.in */
    void (*on_done)(void *arg, const struct rpc_result *res);
    struct rpc_stream_callbacks callbacks;
    void *arg;
};

/* --- rpc_channel.c --- */

/* Sends @s, starts connecting for it, or fails it. @s must be in ch->waiting. */
void rpc_channel_push(struct rpc_channel *ch, struct rpc_stream *s);
/* Callbacks for the hub. */
void rpc_channel_on_greeted(struct h2_conn *c);
void rpc_channel_on_conn_end(struct h2_conn *c, const char *why);

/* --- rpc_client.c --- */

/* Submits @s on the channel's connection. */
void rpc_call_send(struct rpc_stream *s);
/* Finishes @s immediately with CANCELLED. */
void rpc_call_abandon(struct rpc_stream *s);
