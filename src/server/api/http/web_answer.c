/* Converts the output of a handler to an HTTP response: JSON, an RFC 9457 problem, server-sent
 * events or raw bytes. See web.h. Thread: the event loop, except for render_run(). */
#include "server/api/http/web.h"

#include "server/api/api_impl.h"
#include "server/api/background.h"
#include "server/api/error_details.h"
#include "lib/codec/json_write.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

/* The keepalive interval. Proxies close a stream that is idle for a minute. */
#define SIGN_OF_LIFE_MS 15000
/* The largest encoded responses that are rendered on the event loop, without and with gzip. */
#define INLINE_REPLY_BYTES_MAX ((size_t) 32 * 1024)
#define INLINE_GZIP_REPLY_BYTES_MAX ((size_t) 8 * 1024)
#define PROBLEM_TYPE "application/problem+json"

/* ---- JSON ------------------------------------------------------------------------------------ */

/* Initializes @arena and unpacks @b into it. Returns NULL if out of memory. The scratch arena is
 * not used, because nothing clears it between the messages of a stream. */
static ProtobufCMessage *unpack(const ProtobufCMessageDescriptor *type, const struct bytes *b,
                                struct arena *arena) {
    arena_init(arena, API_SCRATCH_BYTES_MAX);
    return protobuf_c_message_unpack(type, arena_pb(arena), b->len, b->data);
}

static const ProtobufCFieldDescriptor *field(const ProtobufCMessage *m, const char *name) {
    return protobuf_c_message_descriptor_get_field_by_name(m->descriptor, name);
}

/* ---- problems -------------------------------------------------------------------------------- */

struct code_row {
    const char *name;
    unsigned status;
};

/* The default HTTP status of each code. status_of_code() refines codes that have several causes. */
static const struct code_row codes[API_CODES_COUNT] = {
    [RPC_OK] = {"OK", 200},
    [RPC_CANCELLED] = {"CANCELLED", 499},
    [RPC_UNKNOWN] = {"UNKNOWN", 500},
    [RPC_INVALID_ARGUMENT] = {"INVALID_ARGUMENT", 400},
    [RPC_DEADLINE_EXCEEDED] = {"DEADLINE_EXCEEDED", 504},
    [RPC_NOT_FOUND] = {"NOT_FOUND", 404},
    [RPC_ALREADY_EXISTS] = {"ALREADY_EXISTS", 409},
    [RPC_PERMISSION_DENIED] = {"PERMISSION_DENIED", 403},
    [RPC_RESOURCE_EXHAUSTED] = {"RESOURCE_EXHAUSTED", 429},
    [RPC_FAILED_PRECONDITION] = {"FAILED_PRECONDITION", 409},
    [RPC_ABORTED] = {"ABORTED", 409},
    [RPC_OUT_OF_RANGE] = {"OUT_OF_RANGE", 400},
    [RPC_UNIMPLEMENTED] = {"UNIMPLEMENTED", 501},
    [RPC_INTERNAL] = {"INTERNAL", 500},
    [RPC_UNAVAILABLE] = {"UNAVAILABLE", 503},
    [RPC_DATA_LOSS] = {"DATA_LOSS", 500},
    [RPC_UNAUTHENTICATED] = {"UNAUTHENTICATED", 401},
};

static const char *find(const struct rpc_metadata *md, size_t count, const char *key) {
    for (size_t i = 0; i < count; i++) {
        if (strcmp(md[i].key, key) == 0)
            return md[i].value;
    }
    return "";
}

static unsigned status_of_code(const struct web_call *w, enum rpc_code code, const char *reason) {
    const struct http_request q = rpc_call_http(w->rpc);
    enum rpc_reason why = rpc_reason_from_word(reason);

    if (code == RPC_UNAUTHENTICATED)
        return web_guard_unauthenticated(&q);
    if (code == RPC_ABORTED && w->has_version)
        return 412;
    if (code == RPC_OUT_OF_RANGE && w->route->resume)
        return 410;
    /* These are problems of the server, so 429 would wrongly blame the client. */
    if (why == RPC_REASON_NO_MEMORY || why == RPC_REASON_DISK_FULL)
        return 503;
    return codes[code].status;
}

struct problem {
    unsigned status;
    const char *code, *reason, *detail;                         /* omitted if empty */
    const char *job_id, *holder_id, *existing_job_id, *missing; /* omitted if NULL or empty */
    const ProtobufCMessage *extension;                          /* further members, or NULL */
};

/* Adds the fields of @m to the object in @json. Returns 0 or a negative error. */
static int extend_object(struct buf *json, const ProtobufCMessage *m) {
    const size_t end = --json->len; /* the second object's "{" overwrites the first one's "}" */
    const int r = json_write_message(json, m);

    if (r == 0)
        json->data[end] = ',';
    return r;
}

static bool is_set(const char *text) {
    return text && text[0];
}

/* Returns @p as JSON between @before and @after, or NULL if out of memory. */
static struct bytes *problem_text(const struct problem *p, const char *before, const char *after) {
    _cleanup_(buf_done) struct buf json = {.max = SIZE_MAX / 2};
    const char *title = http_reason(p->status);
    const size_t field_len = error_details_field(p->detail);
    struct bytes *b;

    if (json_write_object(
            &json, JSON_MEMBERS(
                       AS_NUMBER("status", p->status), ONLY_IF(title[0], AS_STRING("title", title)),
                       ONLY_IF(p->detail[0], AS_STRING("detail", p->detail)),
                       ONLY_IF(p->code[0], AS_STRING("code", p->code)),
                       ONLY_IF(p->reason[0], AS_STRING("reason", p->reason)),
                       ONLY_IF(field_len > 0, AS_SLICE("field", slice_of(p->detail, field_len))),
                       ONLY_IF(is_set(p->job_id), AS_STRING("job_id", p->job_id)),
                       ONLY_IF(is_set(p->holder_id), AS_STRING("holder_id", p->holder_id)),
                       ONLY_IF(is_set(p->existing_job_id),
                               AS_STRING("existing_job_id", p->existing_job_id)),
                       ONLY_IF(is_set(p->missing), AS_STRING("missing", p->missing)))) != 0 ||
        (p->extension && extend_object(&json, p->extension) != 0))
        return NULL;
    b = bytes_new(strlen(before) + json.len + strlen(after));
    if (b)
        (void) mempcpy(mempcpy(mempcpy(b->data, before, strlen(before)), json.data, json.len),
                       after, strlen(after));
    return b;
}

static void put_problem(struct http_answer *a, const struct problem *p) {
    _cleanup_(bytes_unrefp) struct bytes *b = problem_text(p, "", "\n");

    a->status = p->status;
    if (b)
        http_answer_body(a, PROBLEM_TYPE, b);
    if (p->status == 401)
        http_answer_add(a, "www-authenticate", "Bearer realm=\"chronos\"");
}

void web_problem(struct http_answer *a, unsigned status, const char *detail) {
    const char *code = status == 413 ? codes[RPC_RESOURCE_EXHAUSTED].name : "";

    for (size_t i = 0; i < ARRAY_LEN(codes) && code[0] == '\0'; i++) {
        if (codes[i].status == status)
            code = codes[i].name;
    }
    put_problem(a,
                &(struct problem){.status = status, .code = code, .reason = "", .detail = detail});
}

void web_reject(struct rpc_call *rpc, unsigned status, const char *detail) {
    _cleanup_(http_answer_done) struct http_answer a = {0};

    http_answer_init(&a);
    web_problem(&a, status, detail);
    rpc_call_answer(rpc, &a);
}

/* ---- finishing a call ------------------------------------------------------------------------ */

static void add_retry_after(struct http_answer *a, const char *ms) {
    char seconds[24];

    if (ms[0] == '\0')
        return;
    (void) snprintf(seconds, sizeof(seconds), "%llu", (strtoull(ms, NULL, 10) + 999) / 1000);
    http_answer_add(a, "retry-after", seconds);
}

/* Reports an error after the HTTP status has already been sent. */
static void end_with_problem(struct web_call *w, const struct problem *p) {
    _cleanup_(bytes_unrefp) struct bytes *b =
        w->in_events ? problem_text(p, "event: error\ndata: ", "\n\n") : NULL;

    if (!b) {
        rpc_call_cut(w->rpc); /* abort, so that the client sees an incomplete response */
        return;
    }
    (void) rpc_call_put(w->rpc, b);
    rpc_call_end(w->rpc);
}

static void begin(struct web_call *w) {
    _cleanup_(http_answer_done) struct http_answer a = {0};

    if (w->began)
        return;
    w->began = true;
    http_answer_init(&a);
    a.status = 200;
    a.type = w->in_events ? "text/event-stream" : w->route->content;
    http_answer_add(&a, "x-accel-buffering", "no"); /* otherwise nginx holds back the data */
    rpc_call_begin(w->rpc, &a);
}

/* Responds to a logout. The cookie is cleared even if the session could not be ended. A session
 * that is already invalid is no error. */
static void finish_logout(struct web_call *w, enum rpc_code code, const struct problem *p) {
    _cleanup_(http_answer_done) struct http_answer a = {0};
    const struct http_request q = rpc_call_http(w->rpc);

    http_answer_init(&a);
    if (code == RPC_OK || code == RPC_UNAUTHENTICATED || code == RPC_PERMISSION_DENIED)
        a.status = 204;
    else
        put_problem(&a, p);
    web_session_end(w->api, &q, &a);
    rpc_call_answer(w->rpc, &a);
}

void web_finish(struct web_call *w, enum rpc_code code, const char *message,
                const struct rpc_metadata *md, size_t count) {
    _cleanup_(http_answer_done) struct http_answer a = {0};
    const char *reason = find(md, count, RPC_REASON_KEY);
    const struct problem p = {.status = status_of_code(w, code, reason),
                              .code = codes[code].name,
                              .reason = reason,
                              .detail = message ? message : "",
                              .job_id = w->job_id,
                              .holder_id = find(md, count, RPC_HOLDER_KEY),
                              .existing_job_id = find(md, count, RPC_EXISTING_JOB_KEY),
                              .missing = find(md, count, RPC_MISSING_KEY),
                              .extension = w->problem_extension};

    if (web_wait_takes_end(w, code))
        return;
    if (w->route->is_logout) {
        finish_logout(w, code, &p);
        return;
    }
    if (code == RPC_OK) {
        begin(w);
        rpc_call_end(w->rpc);
        return;
    }
    if (w->began) {
        end_with_problem(w, &p);
        return;
    }
    http_answer_init(&a);
    add_retry_after(&a, find(md, count, "retry-after-ms"));
    put_problem(&a, &p);
    rpc_call_answer(w->rpc, &a);
}

/* ---- unary responses ------------------------------------------------------------------------- */

/* A response as JSON, and the values from it that determine the status and the headers. */
struct rendered {
    struct bytes *body; /* owned; NULL if out of memory */
    char etag[48];      /* for a schedule, its version and a hash of the body; otherwise empty */
    bool is_compressed;
    bool job_finished;
    bool asks_for_tokens;
};

/* Returns the address of the field @name of @m, or NULL if @m is NULL or has no such field of
 * @type. */
static const void *member_of(const ProtobufCMessage *m, const char *name, ProtobufCType type) {
    const ProtobufCFieldDescriptor *f = m ? field(m, name) : NULL;

    return f && f->type == type && f->label != PROTOBUF_C_LABEL_REPEATED
               ? (const char *) m + f->offset
               : NULL;
}

static const ProtobufCMessage *message_in(const ProtobufCMessage *m, const char *name) {
    const ProtobufCMessage *const *at = member_of(m, name, PROTOBUF_C_TYPE_MESSAGE);

    return at ? *at : NULL;
}

/* Returns @m as one line of JSON, or NULL if out of memory. */
static struct bytes *body_of(const ProtobufCMessage *m) {
    _cleanup_(buf_done) struct buf text = {.max = SIZE_MAX / 2};

    return json_write_message(&text, m) == 0 && buf_append(&text, "\n", 1) == 0
               ? bytes_copy(text.data, text.len)
               : NULL;
}

static struct rendered render(const ProtobufCMessageDescriptor *type, const struct bytes *reply,
                              bool gzip) {
    struct arena arena;
    const ProtobufCMessage *m = unpack(type, reply, &arena);
    const uint64_t *version =
        member_of(message_in(m, "schedule"), "version", PROTOBUF_C_TYPE_UINT64);
    const int64_t *end = member_of(message_in(m, "job"), "finished_at_ms", PROTOBUF_C_TYPE_INT64);
    const protobuf_c_boolean *closed = member_of(m, "closed", PROTOBUF_C_TYPE_BOOL);
    struct rendered r = {.body = m ? body_of(m) : NULL,
                         .job_finished = end && *end != 0,
                         .asks_for_tokens = closed && *closed};
    struct bytes *packed = gzip && r.body ? http_compress(r.body) : NULL;

    if (packed) {
        (void) bytes_unref(r.body);
        r.body = packed;
        r.is_compressed = true;
    }
    if (r.body && version)
        (void) snprintf(r.etag, sizeof(r.etag), "\"%" PRIu64 "-%016" PRIx64 "\"", *version,
                        XXH3_64bits(r.body->data, r.body->len));
    arena_done(&arena);
    return r;
}

static bool accepts_gzip(const struct web_call *w) {
    const struct http_request q = rpc_call_http(w->rpc);

    /* web_session_start() may still replace the body of a login. */
    return !w->route->is_login && http_request_accepts_gzip(&q);
}

static void send_rendered(struct web_call *w, const struct rendered *r) {
    _cleanup_(http_answer_done) struct http_answer a = {0};
    const struct http_request q = rpc_call_http(w->rpc);

    if (w->route->is_logout) {
        finish_logout(w, RPC_OK, NULL);
        return;
    }
    if (!r->body) {
        web_reject(w->rpc, 503, "this node is out of memory");
        return;
    }
    http_answer_init(&a);
    /* If the wait timed out before the job finished, the status is 202 Accepted. */
    a.status = w->wait_end.ns != MONO_NEVER.ns && !r->job_finished ? 202 : 200;
    http_answer_body(&a, "application/json", r->body);
    http_answer_add(&a, "vary", "accept-encoding");
    if (r->etag[0] != '\0') {
        http_answer_add(&a, "etag", r->etag);
        if (strcmp(q.method, "GET") == 0 && http_request_has_etag(&q, r->etag))
            a.status = 304;
    }
    if (r->is_compressed && a.status != 304)
        http_answer_add(&a, "content-encoding", "gzip");
    if (w->route->is_login && r->asks_for_tokens)
        web_session_start(w->api, &q, w->token, &a);
    rpc_call_answer(w->rpc, &a);
}

struct render_task {
    struct background_task task;
    const ProtobufCMessageDescriptor *type;
    struct bytes *reply; /* a counted reference */
    bool gzip;
    struct rendered result;
};

static void render_run(struct background_task *task) {
    struct render_task *t = CONTAINER_OF(task, struct render_task, task);

    t->result = render(t->type, t->reply, t->gzip);
}

static void render_done(struct background_task *task, struct api_call *call) {
    send_rendered(call->web, &CONTAINER_OF(task, struct render_task, task)->result);
}

static void render_free(struct background_task *task) {
    struct render_task *t = CONTAINER_OF(task, struct render_task, task);

    (void) bytes_unref(t->reply);
    (void) bytes_unref(t->result.body);
    free(t);
}

static bool render_in_background(struct web_call *w, struct bytes *reply) {
    struct render_task *t = calloc(1, sizeof(*t));

    if (!t)
        return false;
    t->task = (struct background_task){
        .run = render_run, .done = render_done, .free = render_free, .bytes = reply->len};
    t->type = w->call->served->types->output;
    t->reply = bytes_ref(reply);
    t->gzip = accepts_gzip(w);
    return background_submit(w->call, &t->task) == 0;
}

static bool is_for_waiting(struct web_call *w, const struct bytes *reply) {
    _cleanup_(arena_done) struct arena arena = {0};
    const ProtobufCMessage *m;

    if (w->wait_end.ns == MONO_NEVER.ns)
        return false;
    m = unpack(w->call->served->types->output, reply, &arena);
    return m && web_wait_takes_reply(w, m);
}

/* RetryJobs reports errors for each job. If the path names the only job, sends that job's error as
 * the status of the request, and returns true. */
static bool send_retry_error(struct web_call *w, const struct bytes *reply) {
    const ProtobufCMessageDescriptor *type = w->call->served->types->output;
    _cleanup_(arena_done) struct arena arena = {0};
    const Chronos__V1__RetryJobsResponse *m;

    if (type != &chronos__v1__retry_jobs_response__descriptor || w->match.fields_count == 0)
        return false;
    m = (const void *) unpack(type, reply, &arena);
    if (!m || m->n_results != 1 || m->results[0]->code == RPC_OK)
        return false;
    web_finish(w, (enum rpc_code) m->results[0]->code, m->results[0]->message, NULL, 0);
    return true;
}

bool web_reply_is_large(const struct web_call *w, const struct bytes *reply) {
    return reply->len > INLINE_REPLY_BYTES_MAX ||
           (reply->len > INLINE_GZIP_REPLY_BYTES_MAX && accepts_gzip(w));
}

bool web_prefers_minimal(const struct web_call *w) {
    const struct http_request q = rpc_call_http(w->rpc);
    const char *prefer = http_request_header(&q, "prefer");

    return prefer && strcasestr(prefer, "return=minimal");
}

bool web_renders_directly(const struct web_call *w) {
    return web_prefers_minimal(w) || !accepts_gzip(w);
}

void web_reply_directly(struct web_call *w, const ProtobufCMessage *m) {
    _cleanup_(buf_done) struct buf text = {.max = SIZE_MAX / 2};
    struct rendered r = {0};

    if (json_write_trusted(&text, m, web_prefers_minimal(w)) == 0 &&
        buf_append(&text, "\n", 1) == 0)
        r.body = bytes_copy(text.data, text.len);
    send_rendered(w, &r);
    (void) bytes_unref(r.body);
}

void web_reply(struct web_call *w, struct bytes *reply) {
    struct rendered r;

    if (is_for_waiting(w, reply) || send_retry_error(w, reply))
        return;
    /* If the background thread's queue is full, api_reply() has already rejected a large response
     * to a read. A write cannot be rejected, because it has taken effect, so its response is then
     * rendered on the event loop. */
    if (web_reply_is_large(w, reply) && !background_is_full(w->api->background) &&
        render_in_background(w, reply))
        return;
    r = render(w->call->served->types->output, reply, accepts_gzip(w));
    send_rendered(w, &r);
    (void) bytes_unref(r.body);
}

/* ---- streams --------------------------------------------------------------------------------- */

/* Returns the `data` field of @m, or an empty slice if it has none. */
static struct slice data_of(const ProtobufCMessage *m) {
    const ProtobufCFieldDescriptor *f = field(m, "data");
    const ProtobufCBinaryData *d = f ? (const void *) ((const char *) m + f->offset) : NULL;

    return d ? slice_of(d->data, d->len) : slice_of("", 0);
}

static uint64_t number_of(const ProtobufCMessage *m, const char *name) {
    const ProtobufCFieldDescriptor *f = field(m, name);

    ASSERT(f && f->type == PROTOBUF_C_TYPE_UINT64);
    return *(const uint64_t *) (const void *) ((const char *) m + f->offset);
}

/* Returns the event id with which a client resumes after @m. Each event contains a whole message,
 * so the id covers everything in that message. */
static uint64_t id_of(const struct web_call *w, const ProtobufCMessage *m) {
    if (strcmp(w->route->resume, "offset") == 0)
        return number_of(m, "offset") + data_of(m).len;
    return number_of(m, "index");
}

/* Returns true if @m is a keepalive of WatchJobs. It is sent as an id without data, which advances
 * the client's position without dispatching an event. */
static bool is_quiet(const ProtobufCMessage *m) {
    const ProtobufCFieldDescriptor *f = field(m, "events");

    return f && *(const size_t *) (const void *) ((const char *) m + f->quantifier_offset) == 0;
}

static struct bytes *event_of(const struct web_call *w, const ProtobufCMessage *m) {
    _cleanup_(buf_done) struct buf event = {.max = SIZE_MAX / 2};
    bool has_data = !is_quiet(m);
    int r = w->route->resume ? buf_printf(&event, "id: %" PRIu64 "\n", id_of(w, m)) : 0;

    if (r == 0 && has_data)
        r = buf_append_str(&event, "data: ");
    if (r == 0 && has_data)
        r = json_write_message(&event, m);
    if (r == 0)
        r = buf_append_str(&event, has_data ? "\n\n" : "\n");
    return r == 0 ? bytes_copy(event.data, event.len) : NULL;
}

int web_write(struct web_call *w, struct bytes *message) {
    _cleanup_(bytes_unrefp) struct bytes *b = NULL;
    _cleanup_(arena_done) struct arena arena = {0};
    const ProtobufCMessage *m = unpack(w->call->served->types->output, message, &arena);
    struct slice data;

    if (m && web_wait_takes_message(w, m))
        return 0;
    begin(w);
    w->said = replica_now(w->api->replica);
    if (m && w->in_events) {
        b = event_of(w, m);
    } else if (m) {
        data = data_of(m);
        b = bytes_copy(data.data, data.len);
    }
    if (b)
        return rpc_call_put(w->rpc, b);
    /* Abort the stream, because the client would not notice if a message were just skipped. */
    rpc_call_cut(w->rpc);
    return 0;
}

void web_answer_tick(struct web_call *w, struct mono now) {
    _cleanup_(bytes_unrefp) struct bytes *b = NULL;

    if (!w->call || w->call->ended || w->call->served->method->kind == RPC_UNARY || w->watches)
        return;
    /* A stream can be idle from its start, as for a job that writes nothing. */
    if (!w->began && (!w->call->begun || w->call->waiting))
        return;
    if (rpc_call_http(w->rpc).is_head)
        begin(w);
    if (!w->in_events || mono_diff_ns(now, w->said) < SIGN_OF_LIFE_MS * NS_PER_MS)
        return;
    begin(w);
    w->said = now;
    b = bytes_copy(":\n\n", 3);
    if (b)
        (void) rpc_call_put(w->rpc, b);
}
