#include "server/api/access/audit.h"

#include "lib/job/job_id.h"
#include "server/api/access/access.h"
#include "server/api/access/access_rpc.h"
#include "server/api/api_impl.h"
#include "server/api/page_token.h"
#include "server/api/access/refused.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define LOOKED_AT_MAX 2000     /* records scanned per page, which takes a few milliseconds */
#define PAGE_BYTES (1UL << 20) /* a page ends once the values of its records exceed this */

/* ---- the caller ------------------------------------------------------------------------------ */

/* FinalizeUpgrade and RemoveNode also run at the lowest levels, which store no caller. */
static bool members_know(const struct api_call *call) {
    return fsm_feature_level(replica_fsm(call->api->replica)) >= FSM_AUDIT_LEVEL;
}

/* Stores the name of the caller's token or certificate in @out, or "" if it has neither. */
static void name_of(const struct api_call *call, char out[FSM_AUDIT_NAME_BYTES_MAX + 1]) {
    const char *token = api_caller(call).name;

    if (token[0] != '\0')
        (void) snprintf(out, FSM_AUDIT_NAME_BYTES_MAX + 1, "%s", token);
    else if (!rpc_call_client_subject(call->rpc, out, FSM_AUDIT_NAME_BYTES_MAX + 1))
        out[0] = '\0';
}

bool audit_caller(const struct api_call *call, struct audit_caller *ret) {
    const char *address;

    if (!members_know(call))
        return false;
    name_of(call, ret->name);
    address = strchr(api_caller(call).address, ':'); /* skips "ipv4:" */
    (void) snprintf(ret->address, sizeof(ret->address), "%s", address ? address + 1 : "");
    chronos__internal__v1__caller__init(&ret->pb);
    ret->pb.name = ret->name;
    ret->pb.address = ret->address;
    if (fsm_feature_level(replica_fsm(call->api->replica)) >= FSM_CONTROL_LEVEL)
        ret->pb.person = api_caller_person(call);
    /* A token that may only run must not occupy the idempotency keys of other clients. */
    ret->pb.scoped = access_is_scoped(access_token(call)) || access_is_run_only(access_token(call));
    ret->pb.method = (char *) (uintptr_t) call->served->method->name; /* packing only reads it */
    return true;
}

const char *audit_submitter(const struct api_call *call, char out[FSM_AUDIT_NAME_BYTES_MAX + 1]) {
    out[0] = '\0';
    if (members_know(call))
        name_of(call, out);
    return out;
}

/* ---- ListAudit ------------------------------------------------------------------------------- */

/* Hashes the filters of @req, so that a page token cannot be used with different filters. */
static uint64_t hash_of(const Chronos__V1__ListAuditRequest *req) {
    uint64_t h = 0xcbf29ce484222325ULL; /* FNV-1a */
    const char *texts[] = {req->name, req->object};

    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        for (const char *c = texts[i];; c++) {
            h = (h ^ (uint8_t) *c) * 0x100000001b3ULL;
            if (!*c)
                break;
        }
    return (h ^ (uint64_t) req->since_ms) * 0x100000001b3ULL ^ req->after_index;
}

/* Returns true if @rec was caused by @name. A record without a name is matched by its address, with
 * or without the port. */
static bool is_by(const Chronos__Internal__V1__AuditRecord *rec, const char *name) {
    const size_t len = strnlen(name, FSM_AUDIT_ADDRESS_BYTES_MAX + 1);

    if (rec->name[0])
        return strcmp(rec->name, name) == 0;
    return strncmp(rec->address, name, len) == 0 &&
           (rec->address[len] == '\0' || strrchr(rec->address, ':') == rec->address + len);
}

/* Returns true if @rec has the value @name=@value. */
static bool has_value(const Chronos__Internal__V1__AuditRecord *rec, const char *name,
                      const char *value) {
    const size_t name_len = strlen(name), value_len = strnlen(value, strlen(rec->values));
    const size_t len = name_len + 1 + value_len;
    const char *end;

    for (const char *line = rec->values; (end = strchr(line, '\n')); line = end + 1)
        if ((size_t) (end - line) == len && memcmp(line, name, name_len) == 0 &&
            line[name_len] == '=' && memcmp(line + name_len + 1, value, value_len) == 0)
            return true;
    return false;
}

/* Returns true if @rec concerns @object. A record also concerns the run or job that it has started,
 * the runs whose steps it has cancelled, and the workflows of its runs. */
static bool concerns(const Chronos__Internal__V1__AuditRecord *rec, const char *object) {
    uint64_t seq;

    return strcmp(rec->object, object) == 0 ||
           (rec->job_seq > 0 && job_id_parse(object, &seq) == 0 && seq == rec->job_seq) ||
           /* In the record of a trigger, this can be the name of a parameter. */
           (strcmp(rec->kind, "run") == 0 && has_value(rec, FSM_AUDIT_WORKFLOW, object)) ||
           has_value(rec, FSM_AUDIT_CANCELLED_RUN, object) ||
           has_value(rec, FSM_AUDIT_CANCELLED_WORKFLOW, object);
}

/* The filters can have megabytes, so their length must not affect the cost of a record. */
static bool is_wanted(const Chronos__V1__ListAuditRequest *req,
                      const Chronos__Internal__V1__AuditRecord *rec) {
    return (!req->name[0] || is_by(rec, req->name)) &&
           (!req->object[0] || concerns(rec, req->object));
}

static Chronos__V1__AuditEntry *entry_of(struct arena *arena,
                                         const Chronos__Internal__V1__AuditRecord *rec) {
    Chronos__V1__AuditEntry *e = arena_alloc(arena, sizeof(*e));

    if (!e)
        return NULL;
    chronos__v1__audit_entry__init(e);
    e->at_ms = rec->at_ms;
    e->index = rec->index;
    e->name = rec->name;
    e->address = rec->address;
    e->method = rec->method;
    e->kind = rec->kind;
    e->object = rec->object;
    e->more = rec->more;
    e->refused = rec->refused;
    e->detail = rec->detail;
    e->job_id = arena_zalloc(arena, JOB_ID_BYTES_MAX);
    if (e->job_id && rec->job_seq > 0)
        job_id_format(rec->job_seq, e->job_id);
    return e->job_id && access_split(rec->values, '\n', arena, &e->values, &e->n_values) == 0
               ? e
               : NULL;
}

/* Fills @resp with one page of matching records, starting at *@at, and advances *@at to the next
 * record to scan. Returns 0, FSM_READ_NOT_FOUND on the last page, or a negative error. */
static int fill(struct api *a, const Chronos__V1__ListAuditRequest *req,
                struct fsm_audit_cursor *at, Chronos__V1__ListAuditResponse *resp) {
    size_t size = req->page_size, bytes = 0;

    resp->entries = arena_alloc(&a->scratch, size * sizeof(*resp->entries));
    if (!resp->entries)
        return -ENOMEM;
    for (size_t i = 0;; i++) {
        struct fsm_audit_cursor next = *at;
        Chronos__Internal__V1__AuditRecord *rec;
        uint64_t number;
        int r = fsm_next_audit(replica_fsm(a->replica), &next, &number);

        if (r != 0 || i == LOOKED_AT_MAX || resp->n_entries == size || bytes > PAGE_BYTES)
            return r;
        *at = next;
        r = fsm_read_audit(replica_fsm(a->replica), number, &a->scratch, &rec);
        if (r != 0)
            return r < 0 ? r : ERR_CORRUPT;
        bytes += strlen(rec->values);
        if (!is_wanted(req, rec))
            continue;
        resp->entries[resp->n_entries] = entry_of(&a->scratch, rec);
        if (!resp->entries[resp->n_entries])
            return -ENOMEM;
        resp->n_entries++;
    }
}

static void list(struct api_call *call, void *request) {
    Chronos__V1__ListAuditResponse resp = CHRONOS__V1__LIST_AUDIT_RESPONSE__INIT;
    const Chronos__V1__ListAuditRequest *req = request;
    struct fsm *f = replica_fsm(call->api->replica);
    struct page_token token = {.ascending = true, .filter_hash = hash_of(req)};
    char text[PAGE_TOKEN_TEXT_BYTES];
    struct fsm_audit_cursor at;
    int r = 0;

    if (req->page_token[0] && page_token_parse(req->page_token, &token) == 0)
        at = (struct fsm_audit_cursor){.change = token.next_seq, .session = token.first_index};
    else
        r = fsm_find_audit(f, req->since_ms, req->after_index, &at);
    if (r == 0)
        r = fill(call->api, req, &at, &resp);
    if (r < 0) {
        api_fail_read(call, "the audit trail", r);
        return;
    }
    if (r == 0) {
        token.next_seq = at.change;
        token.first_index = at.session;
        page_token_format(&token, text);
        resp.next_page_token = text;
    }
    resp.index = call->index;
    resp.node_id = call->api->o.node_id;
    api_answer(call, &resp.base);
}

/* Responds with the newest lines of this node's refused.log, unchanged. */
static void list_refused(struct api_call *call) {
    Chronos__V1__ListAuditResponse resp = CHRONOS__V1__LIST_AUDIT_RESPONSE__INIT;
    struct arena *scratch = &call->api->scratch;
    struct slice text = refused_lines(call->api->refused);
    char *copy = arena_alloc(scratch, text.len + 1), *line = copy, *end;
    size_t lines = 0;

    for (size_t i = 0; i < text.len; i++)
        lines += text.data[i] == '\n';
    resp.refused_calls = arena_alloc(scratch, (lines + 1) * sizeof(*resp.refused_calls));
    if (!copy || !resp.refused_calls) {
        api_fail_memory(call);
        return;
    }
    if (text.len > 0)
        memcpy(copy, text.data, text.len);
    copy[text.len] = '\0';
    for (; (end = strchr(line, '\n')); line = end + 1) {
        *end = '\0';
        if (resp.n_refused_calls < lines)
            resp.refused_calls[resp.n_refused_calls++] = line;
    }
    resp.index = replica_applied(call->api->replica);
    resp.node_id = call->api->o.node_id;
    api_answer(call, &resp.base);
}

void handle_list_audit(struct api_call *call, void *request) {
    const Chronos__V1__ListAuditRequest *req = request;
    struct page_token token;

    if (req->refused)
        list_refused(call);
    else if (req->page_token[0] && page_token_parse(req->page_token, &token) != 0)
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "page_token: is not the next_page_token of an earlier response");
    else if (req->page_token[0] && token.filter_hash != hash_of(req))
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "page_token: belongs to a request with different filters");
    else
        api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, request, list);
}
