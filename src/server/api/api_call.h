/* One call, from its arrival to its answer. Private to api/.
 *
 * What it is: api_call.c takes every call from the transport and does what all methods have in
 * common, as their rows in api_methods.h say: it refuses, unpacks, hands on, counts. Handlers
 * answer with the functions below; those that need the replica first go on when it has called back
 * and the client is still there. Invariants: a call is answered once. It is valid until its on_gone
 * has returned, or while the replica has it, whichever is longer; os/rpc_server delivers on_gone
 * from the loop, never from inside an answer. Thread: the loop's. */
#pragma once

#include "server/api/api_methods.h"
#include "core/fsm/access/tokens.h"
#include "net/rpc/rpc_reason.h"

#include "chronos/v1/job.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"

struct api_served;
struct api_yielded;
struct background_task;
struct web_call;
struct fsm_result;

/* The command is applied. The scratch arena is empty. */
typedef void api_proposed_fn(struct api_call *call, const struct replica_proposed *res);

struct api_call {
    struct api *api;
    struct api_served *served; /* the method */
    struct rpc_call *rpc;      /* NULL once the client is gone */
    struct web_call *web;      /* it came as plain HTTP; NULL: as gRPC */
    bool ended;                /* answered or gone: there is nothing more to say */
    bool waiting;              /* the replica will call back */
    bool resumed;              /* it has done so once */
    struct mono started;
    struct mono deadline;         /* a little before the client's; MONO_NEVER when none */
    struct slice request;         /* as it came; borrowed until the handler returns, or kept */
    struct bytes *kept;           /* counted; the copy that `request` points to, or NULL */
    struct background_task *task; /* queued or running for this call, or NULL */
    struct api_yielded *yielded;  /* owned; set while api_yield() waits */
    struct mono slice_started;    /* when the call last started to run without a pause */
    size_t scope_checked;         /* items of the request that have passed the scope check */
    union {
        api_handler *read;
        api_proposed_fn *proposed;
    } then;                /* when the replica has called back */
    struct api_call *next; /* in the pool, or of the streams that are open */
    struct api_call *prev;
    /* access.c: */
    char token_id[FSM_TOKEN_ID_BYTES_MAX + 1]; /* "": it needs none */
    bool is_fresh;   /* the state is at least as new as the call: what is not there is not there */
    bool is_machine; /* it showed a certificate instead of a token */
    bool begun;      /* the handler has it */
    /* For the handler: */
    uint64_t index;                /* after api_read(): what the answer reflects */
    uint64_t seq;                  /* the job it is about */
    unsigned tries;                /* that were in vain */
    void *data;                    /* the handler's */
    void (*data_free)(void *data); /* for what no on_gone frees */
    /* Events that the handler may subscribe to. A client stream must set on_message. */
    void (*on_message)(struct api_call *call, struct slice message, bool end);
    void (*on_writable)(struct api_call *call);
    void (*on_gone)(struct api_call *call); /* the last event of the call */
};

/* ---- asking the replica ---------------------------------------------------------------------- */

/* Run @then on state as fresh as @consistency wants it, with call->index set; a call that cannot
 * have it is failed. @request, unless NULL, is what @then gets: unpacked again after a wait, in a
 * scratch arena that has nothing else. What was given once is given with each further read. */
void api_read(struct api_call *call, Chronos__V1__Consistency consistency, void *request,
              api_handler *then);
/* For a handler that is about to refuse because this node's state lacks something. True: the state
 * may be too old to say so. The handler then returns without an answer, and is called anew, without
 * its call->data, when the state is fresh. False: the refusal is right. */
bool api_look_again(struct api_call *call) _must_check_;
/* Returns true if the cluster's feature level covers every field that @m sets. Otherwise the call
 * has failed with an error that names @prefix and the field, or restarts (api_look_again). */
bool api_supports_fields(struct api_call *call, const struct message_rules *rules,
                         const ProtobufCMessage *m, const char *prefix) _must_check_;
/* Put a command into the log and run @then when it is applied; a call whose command is not, or
 * whose fate nobody knows, is failed in words. @flags: replica_propose's. */
void api_propose(struct api_call *call, const Chronos__Internal__V1__LogCommand *cmd,
                 unsigned flags, api_proposed_fn *then);
/* The same with a reference of a command that is encoded. */
void api_propose_encoded(struct api_call *call, struct bytes *command, unsigned flags,
                         api_proposed_fn *then);
/* The one result of a command that had one item; NULL: the call was failed. */
const struct fsm_result *api_result(struct api_call *call, const struct replica_proposed *res);

/* What the two above are made of, for other questions. api_wait() is the argument of the callback;
 * the callback asks api_resume() first: false = nobody waits any more, and @call may be gone. When
 * the question could not be put (@r as replica_read() and replica_propose() return it), no callback
 * comes and api_fail_unsent() answers. */
struct api_call *api_wait(struct api_call *call);
bool api_resume(struct api_call *call) _must_check_;
void api_fail_unsent(struct api_call *call, enum status_kind kind, int r);
/* A negative error of making or putting a question. ERR_VERSION goes through api_look_again(). */
void api_fail_error(struct api_call *call, int r);

/* ---- long handlers (api_request.c) ----------------------------------------------------------- */

/* Returns true if the call has run long enough that it should yield. */
bool api_slice_is_over(const struct api_call *call);
/* Runs @then with @request in a later loop iteration, unless the client has gone by then. The
 * scratch arena and call->data are preserved; pointers into the replicated state are not. The
 * caller must return at once. For unary methods only. */
void api_yield(struct api_call *call, void *request, api_handler *then);

/* ---- answers --------------------------------------------------------------------------------- */

/* Unary: the answer, of the method's type. */
void api_answer(struct api_call *call, const ProtobufCMessage *m);
/* The same, encoded; takes the reference, NULL meaning that memory is out. */
void api_reply(struct api_call *call, struct bytes *reply);
/* Streams: queue one message, which is borrowed: 0, 1 = the queue is full, -ENOMEM. */
int api_write(struct api_call *call, const ProtobufCMessage *m) _must_check_;
int api_write_encoded(struct api_call *call, struct bytes *message) _must_check_;
/* Streams: the good end. */
void api_finish(struct api_call *call);
/* For codes with one cause. */
void api_fail(struct api_call *call, enum rpc_code code, const char *fmt, ...) _printf_(3, 4);
/* What may be done later: with a hint when. */
void api_fail_for_now(struct api_call *call, enum rpc_code code, enum rpc_reason reason,
                      const char *text);
void api_fail_for(struct api_call *call, enum rpc_code code, enum rpc_reason reason,
                  uint64_t wait_ms, const char *text);
/* RESOURCE_EXHAUSTED, DEADLINE_EXCEEDED and UNAVAILABLE have several: a client must know which. */
void api_fail_because(struct api_call *call, enum rpc_code code, enum rpc_reason reason,
                      const char *fmt, ...) _printf_(4, 5);
void api_fail_memory(struct api_call *call);
/* Fails @call and returns true if it needs the replicated state and the node is quarantined. */
bool api_reject_if_quarantined(struct api_call *call);
/* What a read of the state returned, neither 0 nor FSM_READ_NOT_FOUND. @what: "j3". UNAVAILABLE
 * when this node's store is damaged, which stops it: the others have what was asked for. DATA_LOSS
 * when a record is not what the state machine writes: it is the same on all nodes. */
void api_fail_read(struct api_call *call, const char *what, int r);
/* A replica status other than REPLICA_OK, by the table of status.h. */
void api_fail_status(struct api_call *call, enum status_kind kind, enum replica_status status);
/* A status in the words of somebody else, @message, which may be NULL. */
void api_end(struct api_call *call, enum rpc_code code, const char *message);

/* ---- the life of a call, for those who take requests (api_call.c, web.c) ----------------------
 */

/* NULL without memory. */
struct api_call *api_call_new(struct api *a, struct rpc_call *rpc, struct api_served *served);
/* Its request is here: it is checked and handed to its method. @request is borrowed for the call.
 */
void api_call_run(struct api_call *call, struct slice request);
/* The queue of a stream has room again. */
void api_call_writable(struct api_call *call);
/* The client has it, or is gone. The last: @call is no longer valid. */
void api_call_gone(struct api_call *call);
/* There is nothing more to say to the client: count the call. For api_answer.c. */
void api_call_ended(struct api_call *call, enum rpc_code code);

/* ---- requests -------------------------------------------------------------------------------- */

/* Copies call->request so that it outlives the current callback. Returns 0 or -ENOMEM. */
int api_keep_request(struct api_call *call) _must_check_;
/* Checks and unpacks call->request into the scratch arena (cleared first) and returns the message.
 * Returns NULL if the call was failed, or if the request is too large to decode on the loop. In
 * that case @later receives the message when the background thread has decoded it. */
void *api_decode(struct api_call *call, api_handler *later);
/* Returns true if the background thread accepts more work. Otherwise fails the call. */
bool api_background_admits(struct api_call *call) _must_check_;
/* Cancels the background task or the yield that @call is waiting for, if any. */
void api_cancel_deferred(struct api_call *call);
/* Fails the call and returns true if @request exceeds API_SMALL_REQUEST_BYTES_MAX. */
bool api_reject_unless_small(struct api_call *call, struct slice request) _must_check_;
/* Check and unpack a message into the scratch arena (cleared first). NULL: malformed or too much,
 * and the call was failed. */
void *api_unpack(struct api_call *call, const ProtobufCMessageDescriptor *d, struct slice message);
/* An encoded message in a fresh buffer; NULL when memory is out. */
struct bytes *api_pack(const ProtobufCMessage *m) _must_check_;
/* Parse a job id: 0, or 1 with the call failed. */
int api_job_id(struct api_call *call, const char *id, uint64_t *ret_seq) _must_check_;
