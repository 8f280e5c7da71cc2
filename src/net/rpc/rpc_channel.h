/* The client's inside: rpc_client.c (the client, its calls' beginning and end), rpc_channel.c (one
 * address: resolving, connecting, waiting).
 * Private to net/rpc. Thread: the loop's. */
#pragma once

#include "base/rand.h"
#include "net/rpc/h2.h"
#include "base/address.h"
#include "net/rpc/rpc_client.h"
#include "platform/crypto/token.h"

struct rpc_client {
    struct h2_hub *hub;      /* owned */
    struct tls_context *tls; /* owned; NULL: plain */
    struct list channels;
    struct list idle; /* owned pool of calls, by of_channel */
    size_t idle_count;
    char token[TOKEN_TEXT_BYTES]; /* ""; none */
};

/*          +------------------ connection lost, GOAWAY ------------------+
 *          v                                                            |
 *   new -> IDLE --call--> RESOLVING --> CONNECTING --settings came--> READY
 *          ^                  |             |   ^ next address
 *          |                  +---failed----+---+
 *          +--timer, nobody waits-- BACKOFF <--+ no address left; calls that do not wait fail
 */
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
    struct buf metadata; /* pairs of rpc_wire.h, for every call */
    struct list waiting; /* calls without a connection */
    struct list running;
    enum rpc_channel_state state;
    struct h2_conn *conn; /* CONNECTING, READY */
    uv_timer_t timer;     /* CONNECTING: the limit of this try; BACKOFF: its end */
    uv_getaddrinfo_t resolve;
    struct addrinfo *found; /* owned by libuv's resolver; the addresses of a name */
    struct addrinfo *next;  /* of them, to be tried */
    uint64_t backoff_ms;
    struct rng rng;
    unsigned refs; /* the timer's handle and a running resolver; 0 frees the channel */
    bool closed;
    char why[160]; /* the last connection or try ended */
};

/* One call: unary ones are streams whose messages nobody sees one by one. */
struct rpc_stream {
    struct h2_stream stream;
    struct list of_channel;
    struct rpc_channel *channel; /* NULL once answered */
    const char *path;            /* owned by `text` */
    struct buf text;             /* the path */
    struct buf tail;             /* the last block of headers that came, as pairs */
    struct mono deadline;
    unsigned http_status;
    bool is_unary, wait_ready;
    bool cancelled; /* by the caller */
    bool blocks;    /* a block of headers is complete: the next one replaces it */
    bool busy;      /* a callback is on the stack: the object stays until it returns */
    bool has_reply;
    struct slice reply; /* unary: in stream.in */
    void (*on_done)(void *arg, const struct rpc_result *res);
    struct rpc_stream_callbacks callbacks;
    void *arg;
};

/* --- rpc_channel.c --- */

/* @s is in ch->waiting: send it, connect for it, or have it fail. */
void rpc_channel_push(struct rpc_channel *ch, struct rpc_stream *s);
/* For the hub. */
void rpc_channel_on_greeted(struct h2_conn *c);
void rpc_channel_on_conn_end(struct h2_conn *c, const char *why);

/* --- rpc_client.c --- */

/* Put it on the channel's connection. */
void rpc_call_send(struct rpc_stream *s);
/* Answer CANCELLED now. */
void rpc_call_abandon(struct rpc_stream *s);
