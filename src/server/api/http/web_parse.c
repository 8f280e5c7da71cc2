/* Decides when and where the JSON body of a request is parsed: after authentication, and on the
 * background thread if the body is large. web_request.c does the parsing. See web.h.
 * Thread: the loop's, except for parse_run(). */
#include "server/api/http/web.h"

#include "server/api/api_impl.h"
#include "server/api/background.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* Parsing this much takes 0.4 ms for 600 tasks or reports, and 3 ms in the worst case. */
#define INLINE_BODY_BYTES_MAX ((size_t) 64 * 1024)

/* Replaces the call's JSON by the encoded message, or fails the call. Returns true on success. */
static bool finish(struct web_call *w, unsigned status, const char *why) {
    if (status != 0) {
        api_call_ended(w->call, status == 503 ? RPC_RESOURCE_EXHAUSTED : RPC_INVALID_ARGUMENT);
        web_reject(w->rpc, status, why);
        return false;
    }
    w->parsed = true;
    w->call->kept = bytes_unref(w->call->kept);
    w->call->request = slice_of(w->request.data, w->request.len);
    return true;
}

struct parse_task {
    struct background_task task;
    api_handler *then;
    /* Copies of the request. */
    struct bytes *body; /* counted */
    struct buf headers;
    char *method, *path, *query;
    /* The result. */
    struct web_call parsed;
    unsigned status;
    struct errtext why;
};

static void parse_run(struct background_task *task) {
    struct parse_task *t = CONTAINER_OF(task, struct parse_task, task);
    const struct http_request q = {
        .method = t->method, .path = t->path, .query = t->query, .headers = &t->headers};
    struct route_match m;

    routes_find(q.method, q.path, &m);
    t->status = web_request_read(&t->parsed, &q, &m, bytes_slice(t->body), &t->why);
}

static void parse_done(struct background_task *task, struct api_call *call) {
    struct parse_task *t = CONTAINER_OF(task, struct parse_task, task);
    struct web_call *w = call->web;

    if (call->ended) /* a stream that was ended while it waited */
        return;
    w->request = t->parsed.request;
    t->parsed.request = (struct buf){0};
    w->invalid = t->parsed.invalid;
    t->parsed.invalid = (struct item_errors){0};
    w->given = t->parsed.given;
    w->has_version = t->parsed.has_version;
    w->in_events = t->parsed.in_events;
    w->wait_end = t->parsed.wait_end;
    if (finish(w, t->status, t->why.s))
        t->then(call, NULL);
}

static void parse_free(struct background_task *task) {
    struct parse_task *t = CONTAINER_OF(task, struct parse_task, task);

    (void) bytes_unref(t->body);
    buf_done(&t->headers);
    buf_done(&t->parsed.request);
    item_errors_done(&t->parsed.invalid);
    free(t->method);
    free(t->path);
    free(t->query);
    free(t);
}

static int parse_in_background(struct web_call *w, const struct http_request *q,
                               api_handler *then) {
    struct parse_task *t = api_keep_request(w->call) == 0 ? malloc(sizeof(*t)) : NULL;

    if (!t)
        return -ENOMEM;
    *t = (struct parse_task){
        .task = {.run = parse_run, .done = parse_done, .free = parse_free},
        .then = then,
        .body = bytes_ref(w->call->kept),
        .headers.max = q->headers->len,
        .method = strdup(q->method),
        .path = strdup(q->path),
        .query = strdup(q->query),
        .parsed = {
            .route = w->route, .jobs_max = w->jobs_max, .said = w->said, .wait_end = w->wait_end}};
    t->task.bytes = t->body->len;
    buf_init(&t->parsed.request, w->request.max);
    if (t->method && t->path && t->query &&
        buf_append(&t->headers, q->headers->data, q->headers->len) == 0)
        return background_submit(w->call, &t->task);
    parse_free(&t->task);
    return -ENOMEM;
}

bool web_parse(struct web_call *w, api_handler *later) {
    const struct http_request q = rpc_call_http(w->rpc);
    struct errtext why = {""};

    if (w->parsed)
        return true;
    w->jobs_max = w->api->o.jobs_per_call_max;
    if (w->call->request.len <= INLINE_BODY_BYTES_MAX)
        return finish(w, web_request_read(w, &q, &w->match, w->call->request, &why), why.s);
    if (api_background_admits(w->call) && parse_in_background(w, &q, later) < 0)
        api_fail_memory(w->call);
    return false;
}
