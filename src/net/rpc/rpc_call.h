/* One call on the server, between rpc_server.c (listening, stopping) and rpc_call.c (its life).
 * Private to net/rpc. Thread: the loop's. */
#pragma once

#include "base/map.h"
#include "net/rpc/h2.h"
#include "net/rpc/rpc_server.h"

/* IDLE --headers begin--> ARRIVING --request is there--> OPEN --reply, finish--> FINISHING
 *  ^                         |                             |                         |
 *  |                         +--refused--> FINISHING       +--reset by the client,---+--sent,
 *  |                         +--reset, lost--> GONE           deadline, lost         |  or lost too
 *  +---------------------------------------- GONE <--------------on_gone-------------+
 */
enum rpc_call_state {
    RPC_CALL_IDLE,      /* in the server's pool */
    RPC_CALL_ARRIVING,  /* no handler knows of it */
    RPC_CALL_OPEN,      /* the handler owns the next move */
    RPC_CALL_FINISHING, /* the answer is queued or on its way */
    RPC_CALL_GONE,      /* on_gone was delivered */
};

/* The part of the server that its calls see; rpc_server.c has the rest. */
struct rpc_calls {
    struct h2_hub *hub;                 /* owned by the server */
    struct bytesmap paths;              /* to struct rpc_method */
    const struct rpc_method *plain;     /* borrowed; may be NULL */
    const struct sender_guard *proxies; /* borrowed; may be NULL */
    size_t message_bytes_max;
    size_t write_queue_bytes_max;
    struct buf unpacked;        /* the message that was packed: rpc_pack.h */
    struct gzip_reader *gzip;   /* owned; set while `unpacked` is incomplete */
    struct rpc_call *unpacking; /* the call that `gzip` works for */
    void *ctx;
    bool stopping;
    struct rpc_call *idle; /* owned pool */
    size_t idle_count;
    size_t open_count;       /* calls between OPEN and GONE, and refused ones until they are */
    size_t unfinished_count; /* of these: streams that no handler has finished */
};

struct rpc_call {
    struct h2_stream stream;
    struct rpc_calls *calls;         /* of its server */
    const struct rpc_method *method; /* NULL: a path that nobody registered, or none yet */
    struct rpc_call *next_idle;
    enum rpc_call_state state;
    struct buf head;     /* the request's metadata, as pairs of rpc_wire.h; the path when unknown */
    struct buf tail;     /* the same of the answer's end; empty: grpc-status 0 */
    size_t header_bytes; /* of the request, as HTTP/2 counts them */
    uint64_t timeout_ns; /* as asked for; 0 = none */
    struct mono deadline;
    struct mono arrive_by;
    char client[64];        /* the client's address if a trusted proxy reported one, or "" */
    uint64_t client_origin; /* the result of rpc_call_origin() if `client` is set */
    bool is_post, is_head;
    bool is_grpc, is_other; /* its content, if it says so */
    bool packed;            /* its messages may be gzip */
    bool is_stream;         /* it ends when its handler says so, and not before */
    bool in_chunks;         /* plain: the content is framed as HTTP/1.1 has it */
    void *user;
    bool seen;    /* its headers were looked at */
    bool handled; /* on_call was called, so on_gone is owed */
    bool started; /* the answer's headers are queued */
};

/* For the hub: see struct h2_role. on_header and find_client are in rpc_head.c. */
struct h2_stream *rpc_call_on_begin(struct h2_conn *c);
void rpc_call_on_header(struct h2_stream *st, struct slice name, struct slice value);
/* Sets `client` from X-Forwarded-For if the connection comes from a trusted proxy. */
void rpc_call_find_client(struct rpc_call *c);
void rpc_call_on_all_sent(struct h2_stream *st);
void rpc_call_on_event(struct h2_stream *st);
void rpc_call_free(struct rpc_call *c);

/* What the two kinds of calls share (rpc_call.c). */
void rpc_call_set_state(struct rpc_call *c, enum rpc_call_state to);
/* From OPEN. */
void rpc_call_leave_open(struct rpc_call *c, enum rpc_call_state to);
/* There is no memory to go on, or the client leaves too much unread. on_gone follows. */
void rpc_call_break(struct rpc_call *c, uint32_t error);
/* HTTP/2: streams are sent side by side; a unary answer is sent in one piece. */
void rpc_call_take_turns(struct rpc_call *c);
/* To its handler. */
void rpc_call_open(struct rpc_call *c, struct slice request);

/* Plain requests (rpc_plain.c). */

/* The headers are complete: it is no gRPC. */
bool rpc_plain_is(const struct rpc_call *c);
/* May be refused at once, or becomes a call of the method for plain requests. */
void rpc_plain_look(struct rpc_call *c);
/* Something of its content is new. */
void rpc_plain_arrive(struct rpc_call *c);
/* The rest of it does not come. */
void rpc_plain_expire(struct rpc_call *c);
