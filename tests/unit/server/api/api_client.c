#include "unit/server/api/api_client.h"

#include "base/base64.h"
#include "lib/codec/json_read.h"
#include "lib/codec/json_write.h"
#include "lib/job/job_id.h"
#include "unit/lib/json_message.h"

#include "chronos/v1/worker_service.pb-c.h"

#define MESSAGE_BYTES_MAX (8UL * 1024 * 1024)
#define PATH_BYTES 128

/* ---- the client and its callers -------------------------------------------------------------- */

struct level_wait {
    struct world *world;
    uint32_t level;
};

static bool has_level(void *arg) {
    const struct level_wait *x = arg;

    return fsm_feature_level(replica_fsm(x->world->replica)) >= x->level;
}

struct api_client *api_client_new(const struct world_options *o) {
    struct api_client *c = calloc(1, sizeof(*c));
    struct level_wait wait = {.world = world_open(o), .level = o->feature_level_max};

    assert_non_null(c);
    c->world = wait.world;
    c->kept = json_array();
    wait.level = wait.level ? wait.level : FSM_FEATURE_LEVEL_MAX;
    os_test_run_until(&c->world->loop, has_level, &wait);
    return c;
}

void api_client_free(struct api_client *c) {
    world_free(c->world);
    json_decref(c->kept);
    free(c);
}

struct caller caller_with(struct api_client *c, const char *token) {
    struct caller who = {.client = c};
    char address[32];

    (void) snprintf(who.token, sizeof(who.token), "%s", token);
    (void) snprintf(address, sizeof(address), "127.0.0.1:%d", api_port(c->world->api));
    assert_int_equal(rpc_client_set_token(c->world->client, token), 0);
    assert_int_equal(rpc_channel_new(c->world->client, address, MESSAGE_BYTES_MAX, &who.channel),
                     0);
    return who;
}

const struct api_method *method_named(const char *name) {
    size_t i = 0;

    while (i < api_methods_count && strcmp(api_methods[i].name, name) != 0)
        i++;
    if (i == api_methods_count)
        fail_msg("there is no method %s", name);
    return &api_methods[i];
}

const ProtobufCMethodDescriptor *method_types(const struct api_method *m) {
    return protobuf_c_service_descriptor_get_method_by_name(m->service, m->name);
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static json_t *keep(struct api_client *c, json_t *j) {
    assert_int_equal(json_array_append_new(c->kept, j), 0);
    return j;
}

_printf_(2, 0) static json_t *parse(struct api_client *c, const char *format, va_list ap) {
    char text[4096];
    json_error_t error;
    json_t *j;

    assert_in_range(vsnprintf(text, sizeof(text), format, ap), 0, sizeof(text) - 1);
    for (char *p = text; (p = strchr(p, '\''));)
        *p = '"';
    j = json_loads(text, 0, &error);
    if (!j)
        fail_msg("%s: %s", text, error.text);
    return keep(c, j);
}

#define PARSE_ARGUMENTS(client, format, result)                                                    \
    do {                                                                                           \
        va_list ap;                                                                                \
                                                                                                   \
        va_start(ap, format);                                                                      \
        (result) = parse(client, format, ap);                                                      \
        va_end(ap);                                                                                \
    } while (0)

json_t *json_format(struct api_client *c, const char *format, ...) {
    json_t *j;

    PARSE_ARGUMENTS(c, format, j);
    return j;
}

json_t *json_at(const json_t *j, const char *path) {
    json_t *at = NULL;

    for (const char *p = path; *p != '\0'; p += *p == '.') {
        const json_t *parent = at ? at : j;
        size_t len = strcspn(p, ".");

        at = json_is_array(parent) ? json_array_get(parent, strtoul(p, NULL, 10))
                                   : json_object_getn(parent, p, len);
        if (!at)
            fail_msg("%s is missing in %s", path, json_dumps(j, 0));
        p += len;
    }
    return at;
}

const char *text_at(const json_t *j, const char *path) {
    const char *text = json_string_value(json_at(j, path));

    assert_non_null(text);
    return text;
}

enum rpc_code code_of(const json_t *j) {
    return (enum rpc_code) json_integer_value(json_object_get(j, "code"));
}

static struct bytes *encode(const ProtobufCMessageDescriptor *d, const json_t *j) {
    _cleanup_(buf_done) struct buf out = {.max = MESSAGE_BYTES_MAX};
    _cleanup_(freep) char *text = json_dumps(j, JSON_COMPACT);
    struct errtext e = {0};

    assert_non_null(text);
    if (json_read_message(slice_of_text(text), d, &out, &e) != 0)
        fail_msg("%s: %s", d->name, e.s);
    return bytes_copy(out.data, out.len);
}

static json_t *decode(const ProtobufCMessageDescriptor *d, struct slice bytes) {
    ProtobufCMessage *m = protobuf_c_message_unpack(d, NULL, bytes.len, bytes.data);
    _cleanup_(buf_done) struct buf text = {.max = SIZE_MAX / 2};
    json_t *j;

    assert_non_null(m);
    assert_int_equal(json_write_message(&text, m), 0);
    j = json_loadb((const char *) text.data, text.len, JSON_ALLOW_NUL, NULL);
    protobuf_c_message_free_unpacked(m, NULL);
    return j;
}

/* ---- unary calls ----------------------------------------------------------------------------- */

static const char *path_of(const struct api_method *m, char out[PATH_BYTES]) {
    (void) snprintf(out, PATH_BYTES, "/%s/%s", m->service->name, m->name);
    return out;
}

json_t *rpc_send(struct caller *who, const struct api_method *m, const json_t *request) {
    _cleanup_(bytes_unrefp) struct bytes *b = encode(method_types(m)->input, request);
    char path[PATH_BYTES];
    struct answer a = {0};
    json_t *response;

    assert_int_equal(rpc_unary(who->channel, path_of(m, path), b, 0, true, on_answer, &a), 0);
    os_test_run_until(&who->client->world->loop, is_done, &a);
    response = a.code == RPC_OK
                   ? decode(method_types(m)->output, slice_of(a.data, a.len))
                   : json_pack("{s:i, s:s}", "code", (int) a.code, "message", a.message);
    free(a.data);
    return keep(who->client, response);
}

static json_t *must_succeed(struct caller *who, const char *method, const json_t *request) {
    json_t *response = rpc_send(who, method_named(method), request);

    if (code_of(response) != RPC_OK)
        fail_msg("%s %s: %s", method, json_dumps(request, 0), text_at(response, "message"));
    return response;
}

json_t *rpc_try(struct caller *who, const char *method, const char *format, ...) {
    json_t *request;

    PARSE_ARGUMENTS(who->client, format, request);
    return rpc_send(who, method_named(method), request);
}

json_t *rpc_do(struct caller *who, const char *method, const char *format, ...) {
    json_t *request;

    PARSE_ARGUMENTS(who->client, format, request);
    return must_succeed(who, method, request);
}

struct caller caller_new(struct caller *issuer, const char *format, ...) {
    json_t *request;

    PARSE_ARGUMENTS(issuer->client, format, request);
    return caller_with(issuer->client,
                       text_at(must_succeed(issuer, "CreateToken", request), "token"));
}

/* ---- streams --------------------------------------------------------------------------------- */

static void on_message(void *arg, struct rpc_stream *rpc, struct slice message) {
    struct api_stream *s = arg;

    (void) rpc;
    assert_int_equal(json_array_append_new(s->messages, decode(s->types->output, message)), 0);
}

static void on_end(void *arg, struct rpc_stream *rpc, const struct rpc_result *res) {
    struct api_stream *s = arg;

    (void) rpc;
    s->rpc = NULL;
    on_answer(&s->end, res);
    free(TAKE_PTR(s->end.data));
}

/* Takes the reference of @first. */
static void open_encoded(struct api_stream *s, struct caller *who, const struct api_method *m,
                         struct bytes *first) {
    static const struct rpc_stream_callbacks callbacks = {.on_message = on_message,
                                                          .on_end = on_end};
    char path[PATH_BYTES];

    *s = (struct api_stream){
        .caller = who, .types = method_types(m), .messages = keep(who->client, json_array())};
    assert_int_equal(
        rpc_stream_open(who->channel, path_of(m, path), first, 0, &callbacks, s, &s->rpc), 0);
    (void) bytes_unref(first);
    if (m->kind == RPC_SERVER_STREAM)
        rpc_stream_writes_done(s->rpc);
}

void api_stream_open(struct api_stream *s, struct caller *who, const struct api_method *m,
                     const json_t *request) {
    open_encoded(s, who, m, encode(method_types(m)->input, request));
}

void api_stream_send(struct api_stream *s, const json_t *message) {
    _cleanup_(bytes_unrefp) struct bytes *b = encode(s->types->input, message);

    assert_non_null(s->rpc);
    assert_true(rpc_stream_write(s->rpc, b) >= 0);
}

struct message_wait {
    const struct api_stream *stream;
    size_t count;
};

static bool has_messages(void *arg) {
    const struct message_wait *x = arg;

    return x->stream->end.done || json_array_size(x->stream->messages) >= x->count;
}

void api_stream_wait(struct api_stream *s, size_t count) {
    os_test_run_until(&s->caller->client->world->loop, has_messages,
                      &(struct message_wait){s, count});
}

void api_stream_close(struct api_stream *s) {
    if (s->rpc)
        rpc_stream_cancel(s->rpc);
    api_stream_wait(s, SIZE_MAX);
}

/* ---- a worker -------------------------------------------------------------------------------- */

void fake_worker_connect(struct api_stream *s, struct caller *who, const char *id) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerHello hello = CHRONOS__V1__WORKER_HELLO__INIT;
    char abilities[] = "user:* workflows trusted_jobs", name[FSM_WORKER_ID_BYTES_MAX + 1];
    struct bytes *b;

    (void) snprintf(name, sizeof(name), "%s", id);
    hello.worker_id = name;
    hello.abilities = abilities;
    hello.incarnation = hello.directory = hello.hello = hello.start = hello.slots = 1;
    hello.tells_gone = true;
    hello.level = FSM_FEATURE_LEVEL_MAX;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_HELLO;
    m.hello = &hello;
    b = bytes_new(protobuf_c_message_get_packed_size(&m.base));
    assert_non_null(b);
    (void) protobuf_c_message_pack(&m.base, b->data);
    open_encoded(s, who, method_named("Session"), b);
    api_stream_wait(s, 1);
    (void) json_at(s->messages, "0.welcome");
}

json_t *fake_worker_await(struct api_stream *s, const char *id) {
    for (size_t i = 0;; i++) {
        const json_t *assign;

        api_stream_wait(s, i + 1);
        assert_true(i < json_array_size(s->messages));
        assign = json_object_get(json_array_get(s->messages, i), "assign");
        if (assign && strcmp(text_at(assign, "assignments.0.attempt.job_id"), id) == 0)
            return json_at(assign, "assignments.0.attempt");
    }
}

struct job_wait {
    struct world *world;
    uint64_t seq;
};

static bool has_finished(void *arg) {
    const struct job_wait *x = arg;

    return !fsm_job_find(replica_fsm(x->world->replica), x->seq);
}

void fake_worker_finish(struct api_stream *s, const char *id, int exit_code, const char *output) {
    struct api_client *c = s->caller->client;
    struct job_wait wait = {.world = c->world};
    char tail[256] = "";
    json_t *message = json_format(
        c,
        "{'reports': {'reports': [{'started': true, 'exit_code': %d, 'output_bytes': %zu, %s}]}}",
        exit_code, strlen(output),
        exit_code == 0
            ? "'outcome': 'ATTEMPT_OUTCOME_COMPLETED'"
            : "'outcome': 'ATTEMPT_OUTCOME_FAILED', 'reason': 'FAILURE_REASON_EXIT_CODE'");
    json_t *report = json_at(message, "reports.reports.0");

    assert_true(strlen(output) < sizeof(tail) / 2);
    (void) base64_encode((const uint8_t *) output, strlen(output), tail);
    assert_int_equal(json_object_set(report, "attempt", fake_worker_await(s, id)), 0);
    assert_int_equal(json_object_set_new(report, "output_tail", json_string(tail)), 0);
    api_stream_send(s, message);
    assert_int_equal(job_id_parse(id, &wait.seq), 0);
    os_test_run_until(&c->world->loop, has_finished, &wait);
}
