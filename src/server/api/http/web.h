/* The methods over plain HTTP, with JSON.
 *
 * What it is: a request becomes the message that a client of gRPC would have sent, and goes the
 * same way (api_call.h): rights, limits, counters and handlers are the same. Only the words of the
 * answer differ. What it is not: the table of paths (routes.h), pages (pages.h). Private to api/.
 * Thread: the loop's. */
#pragma once

#include "server/api/api_call.h"
#include "server/api/http/routes.h"
#include "base/buf.h"
#include "lib/domain/job_id.h"
#include "net/rpc/http.h"

#include <jansson.h>

struct page;

/* What is to be done when the call that runs now is over: see web_wait.c. */
enum web_next { WEB_NOTHING, WEB_LOOK, WEB_WATCH };

struct web_call {
    struct api *api;
    struct rpc_call *rpc;      /* NULL: the client has gone while its page waited */
    struct api_call *call;     /* of the method; NULL: none runs */
    const struct route *route; /* NULL for a page */
    struct route_match match;  /* points into the path, which `rpc` owns */
    const struct page *page;   /* waits for the leader's word on its token; NULL: none does */
    struct buf request;        /* the method's message */
    char *token;               /* owned: what was shown otherwise than in the header, or NULL */
    bool parsed; /* `request` is set; until then the call's request is the JSON body */
    bool has_version;          /* the client names the version that it knows */
    bool in_events;            /* a stream's messages become server-sent events */
    bool began;                /* the answer's first part is on its way */
    struct mono said;          /* when something was written last */
    struct mono wait_end; /* the answer is a job that has ended; MONO_NEVER: it is not waited for */
    enum web_next next;
    bool watches;   /* the call that runs is for the waiting only */
    uint64_t index; /* what has happened until then is known */
    char job_id[JOB_ID_BYTES_MAX];
    struct web_call *prev, *next_call; /* in the list of the api */
};

/* For the transport: the row of RPC_PLAIN. */
void web_on_call(void *ctx, struct rpc_call *rpc, struct slice body);
void web_on_gone(void *ctx, struct rpc_call *rpc);
void web_on_writable(void *ctx, struct rpc_call *rpc);
void web_tick(struct api *a, struct mono now);
/* Run @method, of @service, with @w->request. */
void web_run(struct web_call *w, const ProtobufCServiceDescriptor *service, const char *method);

/* ---- the request (web_request.c) ------------------------------------------------------------- */

/* Turns the JSON body in w->call->request into the method's message, and returns true. Returns
 * false if the call was failed, or if the body is too large to parse on the loop. In that case
 * @later runs when the background thread has parsed it. (web_parse.c) */
bool web_parse(struct web_call *w, api_handler *later) _must_check_;
/* Sets request, has_version, in_events and wait_end of @w, and for a login its token. Returns 0, or
 * the status to reject the request with, and @why. Thread: any. */
unsigned web_request_read(struct web_call *w, const struct http_request *q,
                          const struct route_match *m, struct slice body,
                          struct errtext *why) _must_check_;

/* ---- the answer (web_answer.c): what api_answer.c has to say --------------------------------- */

/* Rendering a response of this size as JSON takes less than 3 ms. */
#define WEB_INLINE_REPLY_BYTES_MAX ((size_t) 8 * 1024)

void web_reply(struct web_call *w, struct bytes *reply);
/* As rpc_call_write(). */
int web_write(struct web_call *w, struct bytes *message);
void web_finish(struct web_call *w, enum rpc_code code, const char *message,
                const struct rpc_metadata *md, size_t count);
/* A sign of life in a quiet stream. */
void web_answer_tick(struct web_call *w, struct mono now);
/* An answer of RFC 9457 to what never became a call. */
void web_problem(struct http_answer *a, unsigned status, const char *detail);
/* Sends such a problem as the whole response. */
void web_reject(struct rpc_call *rpc, unsigned status, const char *detail);
/* Borrowed by nobody; NULL without memory. */
struct bytes *web_json(json_t *j) _must_check_;

/* ---- waiting for a job (web_wait.c) ---------------------------------------------------------- */

/* Whether what came is for the waiting and not for the client. The first is only for calls with
 * wait_end. */
bool web_wait_takes_reply(struct web_call *w, const ProtobufCMessage *m);
bool web_wait_takes_message(struct web_call *w, const ProtobufCMessage *m);
bool web_wait_takes_end(struct web_call *w, enum rpc_code code);
void web_wait_tick(struct web_call *w, struct mono now);
/* The call before is over. */
void web_wait_go_on(struct web_call *w);

/* ---- browsers (web_guard.c) ------------------------------------------------------------------ */

/* Whether a page of somebody else may have sent it; @why says so. 0, or the status. */
unsigned web_guard(const struct api *a, const struct http_request *q, const char **why);
/* "Bearer chr_...", as the request's header or its cookie has it. NULL: none. @room is for the
 * second. */
#define WEB_TOKEN_BYTES_MAX 256
const char *web_guard_token(const struct http_request *q, char room[WEB_TOKEN_BYTES_MAX]);
/* The answer to a login with @token, "Bearer ..."; NULL: to its end. */
void web_guard_set_cookie(const struct api *a, const char *token, struct http_answer *answer);
