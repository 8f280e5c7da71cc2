/* The server's listening sockets, and a bound on the connections that come from it.
 *
 * What is too much is closed without a word: to a client of gRPC every answer that is good HTTP/2
 * means that the connection was made, and it comes again at once, thousands of times a second; on
 * anything else it fails with UNAVAILABLE and waits longer each time. Why is in the log.
 * Private to net/rpc. Thread: the loop's. */
#pragma once

#include "base/map.h"
#include "net/rpc/h2.h"
#include "net/rpc/rpc_server.h"

/* A name may have several addresses: each is listened at. */
#define RPC_ACCEPT_DOORS_MAX 4

struct rpc_door {
    uv_poll_t poll;
    struct rpc_accept *accept;
    int fd;
};

struct rpc_accept {
    struct rpc_door doors[RPC_ACCEPT_DOORS_MAX];
    unsigned doors_count;
    struct h2_hub *hub;
    int spare; /* given up for a moment when no descriptor is left; -1 = lost */
    int port;
    uint32_t connections_max; /* 0 = no bound */
    uint32_t per_address_max; /* the same */
    struct u64map origins;    /* IPv4 address or IPv6 network -> how many are open */
    const struct logger *log; /* borrowed; may be NULL */
    uint64_t turned_away;     /* since the last line of the log */
    uint64_t logged_ms;
};

/* Listen at o->address; connections go to @h. 0, or a negative error with a reason: then there is
 * nothing to stop. */
int rpc_accept_start(struct rpc_accept *a, struct h2_hub *h, const struct rpc_server_options *o,
                     struct errtext *reterr) _must_check_;
/* A connection has ended. */
void rpc_accept_left(struct rpc_accept *a, const struct h2_conn *c);
/* The port is free when this returns; the memory of @a is when @on_closed has come for each door,
 * with
 * @data in the handle. */
void rpc_accept_stop(struct rpc_accept *a, uv_close_cb on_closed, void *data);
