/* SubmitJob and SubmitJobs.
 *
 * What it is: request -> checked -> one log entry -> answer once it is committed and applied here.
 * The hot path of the server: one decode, one encode (submit_encode.c).
 * An item of SubmitJobs that is refused fails alone; the others are submitted. See enum handling.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "core/fsm/jobs/family_view.h"
#include "lib/job/command_defaults.h"
#include "server/api/access/access.h"
#include "server/api/access/audit.h"
#include "server/api/access/authors.h"
#include "server/api/error_details.h"
#include "server/api/http/web.h"
#include "server/api/jobs/convert.h"
#include "server/api/jobs/placement_warning.h"
#include "server/api/validate/unused_options.h"
#include "server/api/jobs/submit_encode.h"
#include "server/api/jobs/unique_warning.h"
#include "server/api/secrets/secret_check.h"
#include "server/api/validate/validate_job.h"
#include "lib/job/bulk_key.h"
#include "lib/job/job_id.h"
#include "lib/job/job_payload.h"
#include "lib/codec/wire.h"

#include "chronos/generated/field_numbers.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPLY_BYTES_MAX 64
#define KEY_ARENA_BYTES ((size_t) 1024 * 1024)

/* ---- what the state machine said ------------------------------------------------------------- */

/* Returns in @out the job that a conflicting idempotency key has created, or "". */
static const char *existing_job_id(const struct fsm_result *res, char out[JOB_ID_BYTES_MAX]) {
    out[0] = '\0';
    if (res->code == FSM_KEY_CONFLICT && res->job_seq > 0)
        job_id_format(res->job_seq, out);
    return out;
}

/* The status of one item; @ret_text is set unless it is OK. */
static enum rpc_code result_code(const struct fsm_result *res, struct errtext *ret_text) {
    char id[JOB_ID_BYTES_MAX];

    ASSERT(res);
    switch (res->code) {
    case FSM_OK:
    case FSM_EXISTING:
        return RPC_OK;
    case FSM_KEY_CONFLICT:
        errtext_set(ret_text, "idempotency_key: was already used with a different request%s%s",
                    res->job_seq > 0 ? ", which created job " : "", existing_job_id(res, id));
        return RPC_ALREADY_EXISTS;
    case FSM_UNIQUE_TAKEN:
        job_id_format(res->job_seq, id);
        errtext_set(ret_text, "spec.unique.key: job %s holds this key and has not finished%s%s", id,
                    res->reason ? "; " : "", res->reason ? res->reason : "");
        return RPC_ALREADY_EXISTS;
    case FSM_QUEUE_FULL:
        errtext_set(ret_text,
                    "not submitted: the queue is full (max_pending); safe to retry later");
        return RPC_RESOURCE_EXHAUSTED;
    case FSM_NOT_FOUND:
        if (res->job_seq > 0) {
            job_id_format(res->job_seq, id);
            errtext_set(ret_text, "spec.after: job %s does not exist or has been removed", id);
        } else {
            errtext_set(ret_text,
                        "spec.after: a reference such as \"#0\" must name an earlier job of the "
                        "same call that was accepted; refer to other jobs by id");
        }
        return RPC_NOT_FOUND;
    case FSM_REFUSED:
        errtext_set(ret_text, "%s", res->reason ? res->reason : "spec: was rejected");
        return RPC_FAILED_PRECONDITION;
    case FSM_TERMINAL:
    case FSM_NOT_PENDING:
    case FSM_WORKER_GONE:
    case FSM_STALE:
    case FSM_WORKER_DRAINING:
    case FSM_WORK_PAUSED:
    case FSM_QUEUE_CLOSED:
    case FSM_NAME_TAKEN:
    case FSM_VERSION_MISMATCH:
    case FSM_PARTIAL:
        break;
    }
    errtext_set(ret_text, "unexpected result %d of a submit", (int) res->code);
    return RPC_INTERNAL;
}

/* ---- SubmitJob ------------------------------------------------------------------------------- */

/* @head, and the ids of all jobs that the submit made. */
static struct bytes *with_ids(const uint8_t *head, size_t head_bytes,
                              const struct fsm_result *res) {
    struct bytes *b = bytes_new(head_bytes + (res->more_jobs + 1) * (JOB_ID_BYTES_MAX + 2));
    uint8_t *p;

    if (!b)
        return NULL;
    memcpy(b->data, head, head_bytes);
    p = b->data + head_bytes;
    for (uint64_t i = 0; i <= res->more_jobs; i++) {
        char id[JOB_ID_BYTES_MAX];

        job_id_format(res->job_seq + i, id);
        p = wire_put_bytes(p, FIELD_SUBMIT_JOB_RESPONSE_JOB_IDS, slice_of(id, strlen(id)));
    }
    ASSERT(p <= b->data + b->len);
    b->len = (uint32_t) (p - b->data);
    return b;
}

/* chronos.v1.SubmitJobResponse. Written by hand because every submit ends here. */
static struct bytes *encode_reply(const struct fsm_result *res, uint64_t index) {
    uint8_t raw[REPLY_BYTES_MAX];
    uint8_t *p = raw;
    char id[JOB_ID_BYTES_MAX];

    job_id_format(res->job_seq, id);
    p = wire_put_bytes(p, FIELD_SUBMIT_JOB_RESPONSE_JOB_ID, slice_of(id, strlen(id)));
    *p++ = FIELD_SUBMIT_JOB_RESPONSE_INDEX << 3 | WIRE_VARINT;
    p = wire_put_varint(p, index);
    if (res->code == FSM_EXISTING) {
        *p++ = FIELD_SUBMIT_JOB_RESPONSE_EXISTING << 3 | WIRE_VARINT;
        *p++ = 1;
    }
    ASSERT(p <= raw + sizeof(raw));
    return res->more_jobs > 0 ? with_ids(raw, (size_t) (p - raw), res)
                              : bytes_copy(raw, (size_t) (p - raw));
}

/* Appends @warning, which may be NULL, to @reply. Takes @reply, which may be NULL too. */
static struct bytes *with_warning(struct bytes *reply, const char *warning) {
    struct bytes *b = reply && warning ? bytes_new(reply->len + strlen(warning) + 16) : NULL;
    const uint8_t *end;

    if (!b)
        return reply;
    end = wire_put_bytes(mempcpy(b->data, reply->data, reply->len),
                         FIELD_SUBMIT_JOB_RESPONSE_WARNINGS, slice_of_text(warning));
    b->len = (uint32_t) (end - b->data);
    bytes_unrefp(&reply);
    return b;
}

/* The data of a call that may need a warning. Other calls have none. */
struct single {
    struct unique_note note;
    const char *unused; /* static; the warning about an option without an effect, or NULL */
    char placement[];   /* empty if there is no such warning */
};

static struct bytes *with_warnings(struct api_call *call, const struct fsm_result *res,
                                   struct bytes *reply) {
    const struct single *s = call->data;

    if (!s)
        return reply;
    reply = with_warning(reply, s->placement[0] ? s->placement : NULL);
    reply = with_warning(reply, s->unused);
    return with_warning(reply, unique_warning(call, s->note, res));
}

static void on_job_done(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *item = api_result(call, res);
    struct errtext text;
    const char *holder_id;
    char id[JOB_ID_BYTES_MAX];
    enum rpc_code code;

    if (!item)
        return;
    code = result_code(item, &text);
    if (code == RPC_RESOURCE_EXHAUSTED)
        api_fail_for_now(call, RPC_RESOURCE_EXHAUSTED, RPC_REASON_QUEUE_FULL, text.s);
    else if (item->code == FSM_UNIQUE_TAKEN && (holder_id = convert_holder_id(call, item)))
        api_fail_with(call, code, RPC_HOLDER_KEY, holder_id, "%s", text.s);
    else if (item->code == FSM_KEY_CONFLICT)
        api_fail_with(call, code, RPC_EXISTING_JOB_KEY, existing_job_id(item, id), "%s", text.s);
    else if (code != RPC_OK)
        api_fail(call, code, "%s", text.s);
    else
        api_reply(call, with_warnings(call, item, encode_reply(item, res->index)));
}

/* Encode and propose; fails the call when that cannot be. */
static void propose(struct api_call *call, const struct submit_item *items, size_t count,
                    api_proposed_fn *done) {
    char submitter[FSM_AUDIT_NAME_BYTES_MAX + 1];
    struct bytes *command = NULL;
    unsigned flags = REPLICA_RETRY_SAFE;
    int r;

    for (size_t i = 0; i < count; i++) {
        /* Without a key a second proposal would be a second job. */
        if (items[i].key[0] == '\0')
            flags = 0;
    }
    if (count == 1 && items->spec->n_after == 0 &&
        items->spec->run_on != CHRONOS__V1__RUN_ON__RUN_ON_EACH)
        flags |= REPLICA_COMBINE;
    r = submit_encode(items, count, audit_submitter(call, submitter),
                      access_is_scoped(access_token(call)), &command);
    if (r == 0)
        api_propose_encoded(call, command, flags, done);
    else
        api_fail_error(call, r);
}

/* The call will be restarted, or api_await_level() has failed it. */
enum { LOOKS_AGAIN = VALIDATE_BAD + 1 };
/* No known worker may run the job for this caller. */
enum { LACKS_WORKER = LOOKS_AGAIN + 1 };

/* Returns 1 if a job of @spec's queue was accepted with @key, 0 if not, or a negative error. */
static int is_repeated(struct api_call *call, const char *key, const Chronos__V1__JobSpec *spec) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = KEY_ARENA_BYTES};

    if (key[0] == '\0')
        return 0;
    return fsm_job_key_is_stored(
        replica_fsm(call->api->replica), slice_of_text(key),
        slice_of_text(access_is_scoped(access_token(call)) ? spec->queue : ""), &arena);
}

/* Encodes @parent for the log. A handler's request is accepted without its parent if the cluster
 * cannot store one, because that handler runs in another cluster. Returns like check_item(). */
static int check_parent(struct api_call *call, const Chronos__V1__Parent *parent, struct slice *ret,
                        struct errtext *reterr) {
    const struct record_shape *s = &record_shape_parent;
    struct item_parent item = {.fencing_token = parent->fencing_token,
                               .key = slice_of_text(parent->key)};
    struct api *a = call->api;
    uint8_t *out;

    if (job_id_parse(parent->job_id, &item.job_seq) != 0)
        return errtext_fail(reterr, VALIDATE_BAD, "parent.job_id: is not a job id such as j11");
    if (item.key.len > 0 && item.fencing_token == 0)
        return errtext_fail(reterr, VALIDATE_BAD, "parent.key: requires fencing_token");
    if (fsm_feature_level(replica_fsm(a->replica)) < FSM_CHILDREN_LEVEL) {
        errtext_set(reterr, "parent: needs feature level %d; finalize the upgrade of the cluster",
                    FSM_CHILDREN_LEVEL);
        return api_await_level(call) ? LOOKS_AGAIN : item.fencing_token != 0 ? 0 : VALIDATE_BAD;
    }
    item.is_hidden = !access_sees_number(a, access_token(call), item.job_seq);
    if (item.is_hidden && api_look_again(call))
        return LOOKS_AGAIN;
    if (item.is_hidden && item.fencing_token == 0)
        return errtext_fail(
            reterr, VALIDATE_BAD,
            "parent.job_id: the job does not exist, or is outside the token's scope");
    out = arena_alloc(&a->scratch, wire_encode_bytes_max(s->table, s->len, &item));
    if (!out)
        return -ENOMEM;
    *ret = slice_of(out, (size_t) (wire_encode(s->table, s->len, &item, out) - out));
    return 0;
}

/* @scope is the result of authors_caller(), and must outlive @ret. Returns 0, LOOKS_AGAIN, a
 * negative error, or else VALIDATE_BAD or LACKS_WORKER with *reterr. */
static int check_item(struct api_call *call, const Chronos__V1__SubmitJobRequest *req,
                      const char *key, const char *scope, struct submit_item *ret,
                      struct errtext *reterr) {
    struct api *a = call->api;
    const struct fsm_worker *host;
    struct slice packed;
    int r;

    if (req->spec)
        req->spec->first_step = false; /* job_aliases_resolve() has applied it */
    if (fsm_feature_level(replica_fsm(a->replica)) >= FSM_UNLIMITED_LEVEL)
        command_defaults_apply(req->spec, /* stored= */ NULL, api_is_old_client(call));
    else
        command_defaults_revert(req->spec);
    r = validate_and_pack_job(req->spec, &a->scratch, &packed, reterr);
    if (r != 0)
        return r;
    if (validate_job_level(req->spec, fsm_feature_level(replica_fsm(a->replica)), reterr) != 0)
        return api_await_level(call) ? LOOKS_AGAIN : VALIDATE_BAD;
    r = secret_check_job(call, req->spec, reterr);
    if (r > 0 && api_look_again(call))
        return LOOKS_AGAIN;
    /* A request that repeats an accepted one must get its job, whatever has become of its secrets.
     * Apply makes the same exception for a missing secret. */
    if (r == SECRET_CHECK_UNUSABLE && (r = is_repeated(call, key, req->spec)) == 0)
        return VALIDATE_BAD;
    if (r < 0)
        return r;
    host = req->spec->host[0] ? fsm_worker_find(replica_fsm(a->replica), req->spec->host) : NULL;
    if (host && host->ephemeral && (r = is_repeated(call, key, req->spec)) <= 0) {
        errtext_set(reterr, "spec.host: " PLACEMENT_EPHEMERAL, host->id);
        return r < 0 ? r : VALIDATE_BAD;
    }
    ret->author_scope = slice_of_text(job_payload_is_process(req->spec) ? scope : "");
    if (ret->author_scope.len > 0 && !authors_have_worker(call, req->spec, scope, "spec", reterr) &&
        (r = is_repeated(call, key, req->spec)) <= 0)
        return r < 0 ? r : api_look_again(call) ? LOOKS_AGAIN : LACKS_WORKER;
    ret->spec = req->spec;
    ret->spec_bytes = packed.len;
    ret->packed = packed.data; /* if the arena is full, submit_encode() packs the item */
    ret->key = key;
    ret->key_in_any_scope = false;
    ret->trace = trace_context_accept(req->traceparent, req->tracestate);
    ret->parent = (struct slice){};
    return req->parent ? check_parent(call, req->parent, &ret->parent, reterr) : 0;
}

static enum rpc_code code_of(int rejection) {
    return rejection == LACKS_WORKER ? RPC_FAILED_PRECONDITION : RPC_INVALID_ARGUMENT;
}

void handle_submit_job(struct api_call *call, void *request) {
    const Chronos__V1__SubmitJobRequest *req = request;
    struct submit_item item;
    struct errtext e;
    char scope[AUTHOR_SCOPE_BYTES];
    int r = check_item(call, req, req->idempotency_key, authors_caller(call, scope), &item, &e);
    const char *warning = r == 0 ? placement_warning(call, req->spec) : NULL;
    const char *unused = r == 0 ? unused_option_of_job(req->spec) : NULL;

    if (r == LOOKS_AGAIN)
        return;
    if (r == 0 && !warning && req->spec->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH)
        warning = placement_omitted_workers(call, req->spec);
    if (r == 0 && (warning || unused || req->spec->unique) && !call->data) {
        const size_t len = warning ? strlen(warning) : 0;
        struct single *s = calloc(1, sizeof(*s) + len + 1);

        if (s) {
            s->note = unique_note_of(req->spec);
            s->unused = unused;
            memcpy(s->placement, warning ? warning : "", len);
        }
        call->data = s;
        call->data_free = free;
    }
    if (r > 0)
        api_fail(call, code_of(r), "%s", e.s);
    else if (r < 0)
        api_fail_error(call, r);
    else
        propose(call, &item, 1, on_job_done);
}

/* ---- SubmitJobs ------------------------------------------------------------------------------ */

/* Specifies when a malformed or forbidden job fails the whole call. The names are those of the
 * header "Prefer: handling=..." (RFC 7240). */
enum handling {
    HANDLING_DEFAULT, /* if no job is accepted */
    HANDLING_STRICT,  /* always, and no job is submitted */
    HANDLING_LENIENT, /* never */
};

static const char *header_of(const struct api_call *call, const char *name) {
    const struct http_request q = call->web ? rpc_call_http(call->rpc) : (struct http_request){0};
    const char *value =
        call->web ? http_request_header(&q, name) : rpc_call_metadata(call->rpc, name);

    return value ? value : "";
}

/* The SDKs of release 0.9.0 depend on lenient handling, and do not request it. The Python SDK
 * is recognized by its user agent, and the TypeScript SDK by "return=minimal". */
static enum handling handling_of(const struct api_call *call) {
    const char *prefer = header_of(call, "prefer"), *agent = header_of(call, "user-agent");

    if (strcasestr(prefer, "handling=strict"))
        return HANDLING_STRICT;
    if (strcasestr(prefer, "handling=lenient") || strcasestr(prefer, "return=minimal") ||
        fnmatch("chronos-python/*", agent, 0) == 0)
        return HANDLING_LENIENT;
    return HANDLING_DEFAULT;
}

/* If one of the @count jobs is malformed or forbidden and the client has selected @handling, fails
 * the call with that job's error and returns true. Over HTTP, the error includes the fields of
 * @resp, which may be NULL. */
static bool fail_whole(struct api_call *call, size_t count, enum handling handling,
                       const ProtobufCMessage *resp) {
    const struct item_error *e = NULL;
    size_t i = 0;

    while (call->web && i < count && !(e = item_errors_get(&call->web->invalid, i)))
        i++;
    for (size_t k = 0; k < count && !e; k++)
        e = item_errors_get(&call->denied, k);
    if (!e || handling_of(call) != handling)
        return false;
    if (call->web)
        call->web->problem_extension = resp;
    if (e->code == RPC_INVALID_ARGUMENT)
        api_fail(call, e->code, "jobs[%zu]%s%s", i, error_details_field(e->text) > 0 ? "." : ": ",
                 e->text);
    else
        api_fail(call, e->code, "%s", e->text);
    if (call->web)
        call->web->problem_extension = NULL;
    return true;
}

/* What stands between the request and its answer: which items were refused here, and why. */
struct bulk {
    size_t count;
    size_t checked;
    size_t submitted;
    char key_prefix[BULK_KEY_BYTES]; /* "" unless the bulk submit has a key */
    char scope[AUTHOR_SCOPE_BYTES];  /* of the caller */
    struct submit_item *items;       /* in the scratch arena, until the command is proposed */
    struct {
        struct item_error *refused; /* owned; NULL if the job was submitted */
        struct unique_note note;
        const char *unused; /* as in struct single */
    } jobs[];
};

/* The warnings about unused options that a response already has. */
struct sent_warnings {
    const char *texts[UNUSED_OPTION_JOB_TEXTS];
    size_t count;
};

static void bulk_free(void *data) {
    struct bulk *b = data;

    for (size_t i = 0; i < b->count; i++)
        free(b->jobs[i].refused);
    free(b);
}

static char *id_in(struct arena *arena, uint64_t seq) {
    char *id = arena_alloc(arena, JOB_ID_BYTES_MAX);

    if (id)
        job_id_format(seq, id);
    return id;
}

/* Returns one item's result in the scratch arena, or NULL if out of memory. */
static Chronos__V1__SubmitJobResult *bulk_result(struct api_call *call, struct item_error *refused,
                                                 struct unique_note note,
                                                 const struct fsm_result *res) {
    struct api *a = call->api;
    struct arena *arena = &a->scratch;
    Chronos__V1__SubmitJobResult *out = arena_alloc(arena, sizeof(*out));
    struct errtext text;
    char *warning;

    if (!out)
        return NULL;
    chronos__v1__submit_job_result__init(out);
    if (refused) {
        out->code = (int32_t) refused->code;
        out->message = refused->text;
        return out;
    }
    out->code = (int32_t) result_code(res, &text);
    if (out->code == RPC_RESOURCE_EXHAUSTED) {
        out->reason = (char *) (uintptr_t) rpc_reason_row(RPC_REASON_QUEUE_FULL)->word;
        out->retry_after_ms = (uint32_t) a->o.retry_after_ms;
    }
    if (out->code != RPC_OK) {
        char id[JOB_ID_BYTES_MAX];

        out->message = arena_strdup(arena, text.s);
        out->holder_id = convert_holder_id(call, res);
        out->existing_job_id = arena_strdup(arena, existing_job_id(res, id));
        return out->message && out->holder_id && out->existing_job_id ? out : NULL;
    }
    out->existing = res->code == FSM_EXISTING;
    warning = unique_warning(call, note, res);
    out->warnings = warning ? arena_memdup(arena, &warning, sizeof(warning)) : NULL;
    out->n_warnings = out->warnings != NULL;
    out->job_id = id_in(arena, res->job_seq);
    if (!out->job_id)
        return NULL;
    if (res->more_jobs == 0)
        return out;
    out->job_ids = arena_alloc(arena, (res->more_jobs + 1) * sizeof(*out->job_ids));
    for (; out->job_ids && out->n_job_ids <= res->more_jobs; out->n_job_ids++) {
        out->job_ids[out->n_job_ids] = id_in(arena, res->job_seq + out->n_job_ids);
        if (!out->job_ids[out->n_job_ids])
            return NULL;
    }
    return out->job_ids ? out : NULL;
}

/* Adds the warning @unused to @out, unless an earlier result of the response has it. The response
 * is also valid without it, so a lack of memory is ignored. */
static void warn_once(struct sent_warnings *sent, const char *unused, struct arena *arena,
                      Chronos__V1__SubmitJobResult *out) {
    char **warnings;

    for (size_t i = 0; i < sent->count; i++)
        if (sent->texts[i] == unused)
            return;
    ASSERT(sent->count < ARRAY_LEN(sent->texts));
    sent->texts[sent->count++] = unused;
    warnings = arena_alloc(arena, (out->n_warnings + 1) * sizeof(*warnings));
    if (!warnings)
        return;
    for (size_t i = 0; i < out->n_warnings; i++)
        warnings[i] = out->warnings[i];
    warnings[out->n_warnings++] = (char *) (uintptr_t) unused; /* only read */
    out->warnings = warnings;
}

static void bulk_answer(struct api_call *call, const struct bulk *b,
                        const struct fsm_result *results, uint64_t index) {
    struct api *a = call->api;
    Chronos__V1__SubmitJobsResponse resp = CHRONOS__V1__SUBMIT_JOBS_RESPONSE__INIT;
    struct sent_warnings sent = {0};
    bool accepted = false;
    size_t next = 0;

    arena_clear(&a->scratch);
    resp.results = arena_alloc(&a->scratch, b->count * sizeof(*resp.results));
    for (size_t i = 0; resp.results && i < b->count; i++) {
        const struct fsm_result *res = b->jobs[i].refused ? NULL : &results[next++];

        resp.results[i] = bulk_result(call, b->jobs[i].refused, b->jobs[i].note, res);
        if (!resp.results[i]) {
            resp.results = NULL;
        } else if (resp.results[i]->code == RPC_OK) {
            accepted = true;
            if (b->jobs[i].unused)
                warn_once(&sent, b->jobs[i].unused, &a->scratch, resp.results[i]);
        }
    }
    resp.n_results = b->count;
    resp.index = index;
    if (!resp.results)
        api_fail_memory(call);
    else if (accepted || !fail_whole(call, b->count, HANDLING_DEFAULT, &resp.base))
        api_answer_directly(call, &resp.base);
}

static void on_jobs_done(struct api_call *call, const struct replica_proposed *res) {
    const struct bulk *b = call->data;

    if (res->output->results_count != b->submitted)
        api_fail(call, RPC_INTERNAL, "a submit of %zu jobs returned %zu results", b->submitted,
                 res->output->results_count);
    else
        bulk_answer(call, b, res->output->results, res->index);
}

/* Places in the call -> places in the command, which has only what was accepted. 0, or
 * VALIDATE_BAD; -ENOMEM. */
static int move_places(struct api *a, Chronos__V1__JobSpec *spec, const struct bulk *b, size_t at,
                       struct errtext *reterr) {
    for (size_t i = 0; spec && i < spec->n_after; i++) {
        size_t to = 0, from = validate_job_place(spec->after[i]);
        char *text;

        if (from == VALIDATE_NO_PLACE)
            continue;
        if (from >= at || b->jobs[from].refused) {
            errtext_set(reterr, "spec.after[%zu]: %s is %s", i, spec->after[i],
                        from >= at ? "not an earlier job of this call" : "a job that was rejected");
            return VALIDATE_BAD;
        }
        for (size_t k = 0; k < from; k++)
            to += b->jobs[k].refused == NULL;
        text = arena_alloc(&a->scratch, VALIDATE_PLACE_BYTES);
        if (!text)
            return -ENOMEM;
        (void) snprintf(text, VALIDATE_PLACE_BYTES, "#%zu", to);
        spec->after[i] = text;
    }
    return 0;
}

static int refuse_item(struct bulk *b, size_t i, enum rpc_code code, const char *text) {
    b->jobs[i].refused = item_error_new(code, text);
    return b->jobs[i].refused ? 0 : -ENOMEM;
}

/* Checks and packs item b->checked. If it is valid, it is added to b->items. Returns 0, LOOKS_AGAIN
 * or -ENOMEM. */
static int bulk_check_next(struct api_call *call, const Chronos__V1__SubmitJobsRequest *req,
                           struct bulk *b) {
    struct submit_item *item = &b->items[b->submitted];
    size_t i = b->checked++;
    const char *key = req->jobs[i]->idempotency_key;
    const struct item_error *known = call->web ? item_errors_get(&call->web->invalid, i) : NULL;
    struct errtext e;
    int r;

    known = known ? known : item_errors_get(&call->denied, i);
    if (known)
        return refuse_item(b, i, known->code, known->text);
    r = move_places(call->api, req->jobs[i]->spec, b, i, &e);
    if (key[0] == '\0' && b->key_prefix[0] != '\0')
        key = arena_printf(&call->api->scratch, "%s%zu", b->key_prefix, i);
    if (!key)
        return -ENOMEM;
    if (r == 0)
        r = field_rules_check(&rules_submit_job_request, &req->jobs[i]->base, "", &e);
    if (r == 0)
        r = check_item(call, req->jobs[i], key, b->scope, item, &e);
    if (r == VALIDATE_BAD || r == LACKS_WORKER)
        return refuse_item(b, i, code_of(r), e.s);
    if (r != 0)
        return r;
    item->key_in_any_scope = req->keys_in_any_scope && req->jobs[i]->idempotency_key[0] != '\0';
    b->submitted++;
    b->jobs[i].note = unique_note_of(item->spec);
    b->jobs[i].unused = unused_option_of_job(item->spec);
    return 0;
}

/* Checks the remaining items, in several loop iterations if necessary, and proposes the bulk
 * submit. */
static void bulk_continue(struct api_call *call, void *request) {
    struct bulk *b = call->data;
    struct api *a = call->api;
    int r;

    while ((r = bulk_check_next(call, request, b)) == 0 && b->checked < b->count) {
        if (api_slice_is_over(call)) {
            api_yield(call, request, bulk_continue);
            return;
        }
    }
    if (r == LOOKS_AGAIN)
        return;
    if (r < 0)
        api_fail_error(call, r);
    else if (b->submitted > 0)
        propose(call, b->items, b->submitted, on_jobs_done);
    else /* nothing for the log; the answer reflects what is applied here */
        bulk_answer(call, b, NULL, replica_applied(a->replica));
}

void handle_submit_jobs(struct api_call *call, void *request) {
    const Chronos__V1__SubmitJobsRequest *req = request;
    struct api *a = call->api;
    struct submit_item *items;
    struct bulk *b;

    if (req->n_jobs == 0 || req->n_jobs > a->o.jobs_per_call_max) {
        api_fail(call, RPC_INVALID_ARGUMENT, "jobs: must have 1 to %zu elements, has %zu",
                 a->o.jobs_per_call_max, req->n_jobs);
        return;
    }
    if (fail_whole(call, req->n_jobs, HANDLING_STRICT, NULL))
        return;
    items = arena_alloc(&a->scratch, req->n_jobs * sizeof(*items));
    b = items ? calloc(1, sizeof(*b) + req->n_jobs * sizeof(b->jobs[0])) : NULL;
    if (!b) {
        api_fail_memory(call);
        return;
    }
    b->count = req->n_jobs;
    b->items = items;
    (void) authors_caller(call, b->scope);
    if (req->idempotency_key[0] != '\0')
        (void) bulk_key_prefix(slice_of_text(req->idempotency_key), b->key_prefix);
    call->data = b;
    call->data_free = bulk_free;
    bulk_continue(call, request);
}
