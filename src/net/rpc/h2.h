/* HTTP/2 connections on a libuv loop, for both sides of gRPC.
 *
 * What it is: a hub serves all connections of one server or one client. It reads, feeds nghttp2,
 * tells the owner once per stream and read what has happened, and writes once per connection and
 * turn of the loop. Messages are framed as gRPC has them; what headers mean is the owner's affair.
 * What it is not: it knows no method, no status and no retry.
 * Invariants: nghttp2 may not be re-entered, so its callbacks only take notes; the owner is called
 * when it has returned. A stream belongs to its owner; its `conn` is NULL as soon as nghttp2 or the
 * connection has let go of it.
 * Private to net/rpc. Thread: the loop's. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "base/list.h"
#include "base/timer_heap.h"
#include "net/rpc/h1.h"
#include "net/rpc/h2_memory.h"
#include "net/rpc/rpc_writeq.h"
#include "platform/crypto/tls.h"

#include <nghttp2/nghttp2.h>
#include <uv.h>

struct h2_hub;
struct h2_conn;
struct h2_stream;

/* `error` of a stream whose connection was lost; else it is an HTTP/2 error code. */
#define H2_LOST UINT32_MAX
/* For h2_stream_leave(): the rest of the answer is still to be sent. */
#define H2_KEEP UINT32_MAX

/* What a server and a client do differently. */
struct h2_role {
    bool is_server;
    uint64_t greeting_ms; /* within this time the other side has sent its settings */
    uint64_t ping_ms;     /* after so much silence it is asked whether it is still there */
    uint64_t silence_ms;  /* and given up when nothing has come so long after that */
    bool pings_idle;      /* also while no stream is open */
    size_t header_bytes_max;
    uint32_t streams_max;    /* at a time, that the other side may open */
    size_t held_bytes_max;   /* received and not yet complete, in all streams together */
    size_t unsent_bytes_max; /* of all answers; above it who has most of them unread is closed */

    /* Inside nghttp2: these may take notes and submit frames, and call nobody. */
    struct h2_stream *(*on_begin)(struct h2_conn *c); /* a request; NULL refuses it */
    void (*on_header)(struct h2_stream *s, struct slice name, struct slice value);
    void (*on_all_sent)(struct h2_stream *s); /* server: time for the trailers */

    /* Something about @s is new; its members say what. */
    void (*on_event)(struct h2_stream *s);
    void (*on_greeted)(struct h2_conn *c);                   /* may be NULL */
    void (*on_conn_end)(struct h2_conn *c, const char *why); /* its streams know already */
    void (*on_settled)(struct h2_hub *h); /* every event has been delivered; may be NULL */
};

struct h2_hub {
    uv_loop_t *loop;
    const struct h2_role *role;
    void *owner;
    size_t body_bytes_max; /* server: of a request of HTTP/1.1 */
    uv_prepare_t prepare;  /* the end of a turn: everything is written */
    uv_idle_t idle;        /* active while there is something to write or to tell: the loop may not
                              wait, whatever runs after `prepare` */
    uv_timer_t sweep;      /* once a second while there are connections */
    uv_timer_t timer;      /* of the first deadline */
    struct mono timer_at;
    struct timer_heap deadlines;
    struct list conns, dirty, events;
    struct list late;   /* events that were put off to the next turn */
    size_t unpack_work; /* spent on compressed messages in this turn: see rpc_pack.h */
    size_t conns_count;
    size_t held_bytes, unsent_bytes;
    nghttp2_session_callbacks *callbacks; /* owned, as is the option */
    nghttp2_option *option;
    struct h2_memory memory;
    struct tls_context *tls; /* borrowed; NULL: plain */
    uint8_t *opened;         /* owned; with TLS, what `in` was */
    uint8_t *in;             /* owned; every connection reads into it */
    uint8_t *out;            /* owned; what one connection writes in this turn */
    size_t out_len;
    bool out_full;    /* nghttp2 was stopped because of it */
    unsigned handles; /* open ones, of connections too; 0 frees the hub */
    bool delivering;
    bool closed;
};

struct h2_conn {
    uv_poll_t poll;
    int fd; /* owned */
    struct h2_hub *hub;
    void *owner; /* the client's channel; NULL when it has another connection now */
    struct list of_hub, of_dirty;
    struct list streams;
    size_t unsent_bytes;      /* messages that its streams have queued */
    uint64_t origin;          /* server: of rpc_accept.c; 0 = not counted */
    nghttp2_session *session; /* owned; a server's comes with the first bytes */
    struct h1 *h1;            /* owned; or this, when they are no HTTP/2: see h1_conn.c */
    struct buf said, early;   /* with it: to be written before any answer; not yet read */
    struct tls *tls;          /* owned; NULL: plain */
    struct buf sealed;        /* with TLS: to be written */
    uint8_t *rest;            /* owned: what the kernel did not take at once; NULL: it took all */
    size_t rest_len, rest_at;
    uint64_t since_ms; /* connected, or lingering since */
    uint64_t heard_ms;
    uint64_t pinged_ms;  /* set while an answer to a ping is waited for */
    uint64_t headers_ms; /* a block of headers has begun; 0: none is incomplete */
    uint64_t odd_ms;     /* when `odd` was last reduced */
    unsigned odd;        /* frames that cost us more than their sender */
    bool spoke;          /* we sent headers or data since the last ping came */
    bool greeted;        /* the other side's settings came */
    bool told;           /* and on_greeted was called */
    bool busy;           /* h1: a whole request waits for its answer */
    bool leaving;        /* h1: no request follows the one that is being answered */
    bool last;           /* h1: nothing more is read */
    bool refused;        /* TLS did not come about */
    bool connecting, lingering, closing;
    char peer[64]; /* "ipv4:127.0.0.1:5012"; empty until asked for */
};

struct h2_stream {
    struct h2_conn *conn;
    struct list of_conn, event;
    int32_t id;
    struct timer_entry deadline;
    bool raw;  /* what is queued is sent as it is: a message of gRPC has its prefix */
    bool bare; /* server: no trailers follow */
    struct rpc_writeq out;
    size_t out_offset; /* bytes of the first message and its prefix that have left */
    bool out_end;      /* nothing follows what is queued */
    bool out_waits;    /* nghttp2 looks again only when told to */
    struct buf in;     /* received; from in_at on not yet taken */
    size_t in_at;
    /* What happened. */
    bool headers;   /* a whole block of them has come */
    bool in_end;    /* nothing more will come */
    bool in_lost;   /* there was no memory for what came */
    bool deaf;      /* set by the owner: what still comes is thrown away */
    bool sent;      /* the request's headers have left */
    bool expired;   /* the deadline has passed; whoever sees it clears it */
    bool room;      /* the writer may go on; as above */
    bool closed;    /* the last event */
    uint32_t error; /* when closed */
};

/* --- the hub (h2_hub.c) --- */

/* 0; -ENOMEM. */
int h2_hub_new(uv_loop_t *loop, const struct h2_role *role, void *owner,
               struct h2_hub **ret) _must_check_;
/* Every stream has been released. Connections are closed without a word to the owner; the memory
 * goes when libuv has closed the handles. */
void h2_hub_free(struct h2_hub *h);
/* From now on connections use TLS. @tls is borrowed for the hub's life. 0 or -ENOMEM. */
int h2_hub_set_tls(struct h2_hub *h, struct tls_context *tls) _must_check_;
/* Tell the owner what has happened; harmless inside its own callbacks. */
void h2_hub_deliver(struct h2_hub *h);
/* Have the loop come by at once, for on_settled. */
void h2_hub_kick(struct h2_hub *h);
/* There is a connection to look after. */
void h2_hub_watch(struct h2_hub *h);
void h2_hub_unref(struct h2_hub *h);

/* --- a connection (h2_conn.c) --- */

/* @name       client with TLS: whose certificate is expected
 * @fd         of a socket that does not block; taken in any case
 * @connected  false: connect(2) has begun
 * NULL when there is no memory or no more descriptors can be watched. */
struct h2_conn *h2_conn_new(struct h2_hub *h, void *owner, const char *name, int fd,
                            bool connected);
/* Something is to be written at the end of this turn. */
void h2_conn_wake(struct h2_conn *c);
void h2_conn_flush(struct h2_conn *c);
void h2_conn_sweep(struct h2_conn *c, uint64_t now_ms);
/* Server: no new calls; those that are running may end. Then it closes. */
void h2_conn_drain(struct h2_conn *c);
/* Give up all streams; what was written before still arrives. */
void h2_conn_end(struct h2_conn *c);
/* At once. Outside nghttp2 only, as all of these. @why is a sentence without an end. */
void h2_conn_close(struct h2_conn *c, const char *why);
const char *h2_conn_peer(struct h2_conn *c);
/* The ping between the notice of an end and the end: see h2_conn_drain(). */
extern const uint8_t h2_drain_ping[8];
/* Callbacks of frames (h2_frames.c); h2_hub_new installs them. */
void h2_frames_set_callbacks(nghttp2_session_callbacks *cb);

/* --- the same for HTTP/1.1 (h1_conn.c) --- */

void h1_conn_take(struct h2_conn *c, struct slice in);
void h1_conn_done(struct h2_conn *c); /* harmless when it was never used */
/* Into hub.out what there is to say. */
void h1_conn_collect(struct h2_conn *c);
/* The connection ends with the answer to the request that it has now. */
bool h1_conn_ends(const struct h2_conn *c);
/* Everything was said, and nothing may follow. */
bool h1_conn_is_done(const struct h2_conn *c);

/* --- a stream (h2_stream.c) --- */

/* @in_bytes_max  bounds what is collected of messages that are not yet taken */
void h2_stream_init(struct h2_stream *s, size_t in_bytes_max);
/* It is stream @id of @c now; nghttp2 has it as the stream's user data. */
void h2_stream_enter(struct h2_stream *s, struct h2_conn *c, int32_t id);
/* nghttp2 or the connection has let go of it; what it had queued is dropped. */
void h2_stream_unhook(struct h2_stream *s);
/* The owner has lost interest. @error: reset it with this HTTP/2 code, or H2_KEEP. */
void h2_stream_leave(struct h2_stream *s, uint32_t error);
/* Ready for the next call; small buffers stay. */
void h2_stream_reset(struct h2_stream *s, struct h2_hub *h);
void h2_stream_done(struct h2_stream *s, struct h2_hub *h);
/* on_event will be called. */
void h2_stream_post(struct h2_stream *s, struct h2_hub *h);
/* Inside on_event: it is called again in the next turn, or when the stream is closed. */
void h2_stream_put_off(struct h2_stream *s, struct h2_hub *h);
/* Replaces an earlier one; MONO_NEVER: none. 0 or -ENOMEM. */
int h2_stream_set_deadline(struct h2_stream *s, struct h2_hub *h, struct mono at) _must_check_;
/* Queue a reference of @b as one message. As rpc_writeq_push(). */
int h2_stream_write(struct h2_stream *s, struct bytes *b) _must_check_;
/* Nothing follows what is queued. */
void h2_stream_end(struct h2_stream *s);
/* The next message, a view that holds until h2_stream_tidy(). As rpc_wire_message(). */
int h2_stream_read(struct h2_stream *s, size_t bytes_max, struct slice *ret,
                   size_t *ret_claimed) _must_check_;
/* Forget what was read. */
void h2_stream_tidy(struct h2_stream *s, struct h2_hub *h);
/* Outside nghttp2: keep what has come, and what is to be sent next. Returns its length. */
void h2_stream_take_in(struct h2_stream *s, struct h2_hub *h, struct slice piece);
size_t h2_stream_take_out(struct h2_stream *s, uint8_t *out, size_t room);
/* The source of DATA frames for nghttp2_submit_request() and nghttp2_submit_response(). */
nghttp2_data_provider h2_stream_source(void);
void h2_stream_set_callbacks(nghttp2_session_callbacks *cb);

/* Room in hub.out: writing stops above the first; one more frame of each kind always fits. */
#define H2_OUT_BYTES_FULL ((size_t) 128 * 1024)
#define H2_OUT_BYTES_MAX (H2_OUT_BYTES_FULL + (size_t) 48 * 1024)
#define H2_IN_BYTES_MAX ((size_t) 64 * 1024)
/* What was sealed is never longer when it is open; a piece of it may have come before. */
#define H2_OPENED_BYTES_MAX (H2_IN_BYTES_MAX + (size_t) 32 * 1024)
