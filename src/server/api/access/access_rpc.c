/* AccessService: creates, lists and revokes tokens, and turns authentication on and off.
 *
 * A token's secret is generated here and appears only in the response. The Raft log stores its
 * hash. The secret is wiped from memory when the call is freed.
 *
 * Thread: the event loop. */
#include "server/api/api_impl.h"

#include "server/api/access/access.h"
#include "server/api/access/access_rpc.h"
#include "base/utf8.h"
#include "core/fsm/access/logins.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- secrets --------------------------------------------------------------------------------- */

static void wipe(void *data) {
    explicit_bzero(data, sizeof(struct new_token));
    free(data);
}

struct new_token *access_new_token(struct api_call *call) {
    struct token_hasher *h = token_hasher_new();
    struct new_token *t = calloc(1, sizeof(*t));
    bool done = h && t && token_make(&t->token) == 0 && token_hash(h, &t->token, t->hash) == 0;

    (void) token_hasher_free(h);
    call->data = t;
    call->data_free = t ? wipe : NULL;
    if (!done)
        api_fail_memory(call);
    return done ? t : NULL;
}

/* ---- proposing ------------------------------------------------------------------------------- */

static void propose(struct api_call *call, Chronos__Internal__V1__SetAccess *body,
                    api_proposed_fn *done) {
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_ACCESS, set_access, body);

    /* The proposal is not retried, because a duplicate would conflict with the first command. */
    api_propose(call, &cmd, 0, done);
}

/* Proposes @body with the id of @t and the hash of its secret. */
static void propose_token(struct api_call *call, struct new_token *t,
                          Chronos__Internal__V1__SetAccess *body, api_proposed_fn *done) {
    const struct slice who = slice_of_text(api_caller(call).name);
    char creator[FSM_TOKEN_NAME_BYTES_MAX + 1]; /* the name of a user can be longer */

    body->token->id = t->token.id;
    body->token->secret = (ProtobufCBinaryData){.data = t->hash, .len = sizeof(t->hash)};
    (void) snprintf(creator, sizeof(creator), "%.*s", (int) utf8_cut(who, sizeof(creator) - 1),
                    (const char *) who.data);
    body->token->created_by = creator;
    propose(call, body, done);
    body->token->created_by = NULL;
}

/* Returns the command's single result if it succeeded. Otherwise fails the call and returns
 * NULL. */
static const struct fsm_result *result_of(struct api_call *call,
                                          const struct replica_proposed *res) {
    const struct fsm_result *result = api_result(call, res);

    if (!result || result->code == FSM_OK)
        return result;
    if (result->code == FSM_NAME_TAKEN)
        api_fail(
            call, RPC_ALREADY_EXISTS,
            "name: a valid token with this name already exists; revoke it or choose another name");
    else if (result->code == FSM_NOT_FOUND)
        api_fail(call, RPC_NOT_FOUND,
                 "token: there is no token with this id or name, and no session of such a user; "
                 "names are case-sensitive, and \"chronos audit\" shows who logged in");
    else
        api_fail(call, RPC_FAILED_PRECONDITION, "%s",
                 result->reason ? result->reason : "the request was rejected");
    return NULL;
}

/* ---- CreateToken ----------------------------------------------------------------------------- */

static void on_created(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__CreateTokenResponse resp = CHRONOS__V1__CREATE_TOKEN_RESPONSE__INIT;
    struct new_token *t = call->data;
    char text[TOKEN_TEXT_BYTES];

    if (!result_of(call, res))
        return;
    token_print(&t->token, text);
    resp.token = text;
    resp.id = t->token.id;
    resp.index = res->index;
    api_answer(call, &resp.base);
    explicit_bzero(text, sizeof(text));
}

char *access_join(struct api_call *call, char *const *words, size_t count, const char *field) {
    char *out = arena_alloc(&call->api->scratch, FSM_TOKEN_SCOPE_BYTES_MAX + 1);
    size_t len = 0;

    if (!out) {
        api_fail_memory(call);
        return NULL;
    }
    out[0] = '\0';
    for (size_t i = 0; i < count; i++) {
        size_t more = strlen(words[i]);

        if (len + more + 1 > FSM_TOKEN_SCOPE_BYTES_MAX) {
            api_fail(call, RPC_INVALID_ARGUMENT, "%s: must be at most %d bytes in total", field,
                     FSM_TOKEN_SCOPE_BYTES_MAX);
            return NULL;
        }
        len += (size_t) snprintf(out + len, more + 2, "%s%s", len > 0 ? " " : "", words[i]);
    }
    return out;
}

/* Fails the call and returns false if the role cannot have the requested scope. */
static bool check_scope(struct api_call *call, const Chronos__V1__CreateTokenRequest *req) {
    bool is_worker = req->role == CHRONOS__V1__ROLE__ROLE_WORKER;

    if (req->role == CHRONOS__V1__ROLE__ROLE_ADMIN && (req->n_queues > 0 || req->n_schedules > 0))
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "queues: an admin token cannot be limited to queues or schedules");
    if (is_worker && req->n_schedules > 0)
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "schedules: a worker token can be limited to queues, but not to schedules");
    for (size_t i = 0; i < req->n_rights; i++) {
        const bool approves = req->rights[i] == CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_APPROVE;

        if (is_worker && (approves || req->rights[i] == CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_RUN))
            return api_fail(call, RPC_INVALID_ARGUMENT,
                            "rights: a worker token cannot have the right to %s",
                            approves ? "approve" : "run");
    }
    return true;
}

bool access_read_grant(struct api_call *call, const Chronos__V1__CreateTokenRequest *req,
                       Chronos__Internal__V1__TokenRecord *rec) {
    const bool may_submit = req->role == CHRONOS__V1__ROLE__ROLE_SUBMITTER ||
                            req->role == CHRONOS__V1__ROLE__ROLE_OPERATOR;

    if (!check_scope(call, req))
        return false;
    if (req->n_kinds > 0 && !may_submit)
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "kinds: only a submitter or operator token can be limited to kinds of job");
    for (size_t i = 0; i < req->n_kinds; i++)
        rec->kinds |= 1U << req->kinds[i];
    for (size_t i = 0; i < req->n_rights; i++)
        rec->rights |= 1U << req->rights[i];
    if (rec->rights >> CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_WORK & 1U) {
        if (!may_submit)
            return api_fail(call, RPC_INVALID_ARGUMENT,
                            "rights: the right to work needs the submitter or operator role");
        /* Only the queues of a token limit its polls. */
        if (req->n_schedules > 0)
            return api_fail(call, RPC_INVALID_ARGUMENT,
                            "rights: the right to work cannot be limited to schedules; limit the "
                            "token to queues, which also covers the schedules of those queues");
    }
    rec->role = req->role;
    rec->queues = access_join(call, req->queues, req->n_queues, "queues");
    rec->schedules =
        rec->queues ? access_join(call, req->schedules, req->n_schedules, "schedules") : NULL;
    return rec->schedules != NULL;
}

void handle_create_token(struct api_call *call, void *request) {
    const Chronos__V1__CreateTokenRequest *req = request;
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord rec = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    struct new_token *t = access_read_grant(call, req, &rec) ? access_new_token(call) : NULL;

    if (!t)
        return;
    rec.name = req->name;
    body.token = &rec;
    body.ttl_ms = req->ttl_ms;
    propose_token(call, t, &body, on_created);
}

/* ---- ListTokens, GetCaller ------------------------------------------------------------------- */

int access_split(const char *text, char separator, struct arena *arena, char ***ret,
                 size_t *ret_count) {
    size_t most = 1;

    for (const char *p = text; *p != '\0'; p++)
        most += *p == separator;
    *ret_count = 0;
    *ret = arena_alloc(arena, most * sizeof(**ret));
    if (!*ret)
        return -ENOMEM;
    while (*text != '\0') {
        size_t len = (size_t) (strchrnul(text, separator) - text);
        char *word = arena_printf(arena, "%.*s", (int) len, text);

        if (!word)
            return -ENOMEM;
        (*ret)[(*ret_count)++] = word;
        text += len + (text[len] == separator);
    }
    return 0;
}

Chronos__V1__Token *access_view_of(const struct api *a, const struct fsm_token *t,
                                   struct arena *arena) {
    Chronos__V1__Token *out = arena_alloc(arena, sizeof(*out));

    if (!out)
        return NULL;
    chronos__v1__token__init(out);
    out->id = (char *) (uintptr_t) t->id; /* packing only reads it */
    out->name = (char *) (uintptr_t) t->name;
    out->created_by = (char *) (uintptr_t) t->created_by;
    out->role = (Chronos__V1__Role) t->role;
    out->created_at_ms = t->created_ms;
    if (t->login_rule) {
        out->login_rule = (char *) (uintptr_t) t->login_rule;
        out->created_at_ms += fsm_clock_steps_ms(replica_fsm(a->replica));
    }
    out->revoked_at_ms = t->revoked_ms;
    if (t->expires_ms != 0)
        out->expires_at_ms = t->expires_ms + fsm_clock_steps_ms(replica_fsm(a->replica));
    out->rights =
        arena_alloc(arena, CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_APPROVE * sizeof(*out->rights));
    for (int i = 1; out->rights && i <= CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_APPROVE; i++)
        if (t->rights >> i & 1U)
            out->rights[out->n_rights++] = (Chronos__V1__ExtraRight) i;
    out->kinds =
        arena_alloc(arena, CHRONOS__V1__JOB_KIND__JOB_KIND_CONTAINER * sizeof(*out->kinds));
    for (int i = 1; out->kinds && i <= CHRONOS__V1__JOB_KIND__JOB_KIND_CONTAINER; i++)
        if (t->kinds >> i & 1U)
            out->kinds[out->n_kinds++] = (Chronos__V1__JobKind) i;
    return out->rights && out->kinds &&
                   access_split(t->queues, ' ', arena, &out->queues, &out->n_queues) == 0 &&
                   access_split(t->schedules, ' ', arena, &out->schedules, &out->n_schedules) == 0
               ? out
               : NULL;
}

static void list(struct api_call *call, _unused_ void *request) {
    Chronos__V1__ListTokensResponse resp = CHRONOS__V1__LIST_TOKENS_RESPONSE__INIT;
    const struct api *a = call->api;
    const struct fsm *f = replica_fsm(a->replica);
    struct arena *arena = &call->api->scratch;

    resp.tokens = arena_alloc(arena, FSM_TOKENS_MAX * sizeof(*resp.tokens));
    for (const struct fsm_token *t = fsm_token_first(f); resp.tokens && t; t = t->next) {
        ASSERT(resp.n_tokens < FSM_TOKENS_MAX);
        resp.tokens[resp.n_tokens] = access_view_of(a, t, arena);
        if (!resp.tokens[resp.n_tokens++])
            resp.tokens = NULL;
    }
    if (!resp.tokens) {
        api_fail_memory(call);
        return;
    }
    resp.closed = fsm_access(f) == FSM_ACCESS_TOKENS;
    resp.index = call->index;
    api_answer(call, &resp.base);
}

void handle_list_tokens(struct api_call *call, _unused_ void *request) {
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, NULL, list);
}

void handle_get_caller(struct api_call *call, _unused_ void *request) {
    Chronos__V1__GetCallerResponse resp = CHRONOS__V1__GET_CALLER_RESPONSE__INIT;
    const struct fsm *f = replica_fsm(call->api->replica);
    const struct fsm_session *session = fsm_session_find(f, slice_of_text(call->token_id));
    const struct fsm_token *t = access_token(call);
    const struct fsm_login_rule *rules[FSM_LOGIN_RULES_MAX];
    const size_t count = session ? fsm_login_rules(f, rules) : 0;
    char *names[FSM_LOGIN_RULES_MAX];

    resp.closed = fsm_access(f) == FSM_ACCESS_TOKENS;
    resp.login_rules = names;
    for (size_t i = 0; i < count; i++)
        if (fsm_session_may_use(session, rules[i]))
            names[resp.n_login_rules++] = (char *) (uintptr_t) rules[i]->grant->name;
    if (t)
        resp.token = access_view_of(call->api, t, &call->api->scratch);
    if (t && !resp.token)
        api_fail_memory(call);
    else
        api_answer(call, &resp.base);
}

/* ---- RevokeToken ----------------------------------------------------------------------------- */

static void on_revoked(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__RevokeTokenResponse resp = CHRONOS__V1__REVOKE_TOKEN_RESPONSE__INIT;
    const struct fsm_result *result = result_of(call, res);

    if (!result)
        return;
    resp.changed = result->changed;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

/* Returns the valid token called @name, or else the newest one with that name, so that a repeated
 * revocation succeeds. Returns NULL if there is none. */
static const struct fsm_token *token_named(const struct api *a, const char *name) {
    const struct fsm *f = replica_fsm(a->replica);
    const struct fsm_token *last = NULL;

    for (const struct fsm_token *t = fsm_token_first(f); t; t = t->next) {
        if (strcmp(t->name, name) != 0)
            continue;
        if (fsm_token_good(f, t, replica_wall(a->replica).ms))
            return t;
        if (!last || t->created_ms > last->created_ms)
            last = t;
    }
    return last;
}

/* Returns true if @name is the person of some session. */
static bool has_sessions(const struct api *a, const char *name) {
    const struct fsm_session *s;

    for (size_t at = 0; (s = fsm_session_next(replica_fsm(a->replica), &at));)
        if (strcmp(s->token.name, name) == 0)
            return true;
    return false;
}

void handle_revoke_token(struct api_call *call, void *request) {
    const Chronos__V1__RevokeTokenRequest *req = request;
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    const struct fsm_token *t = token_named(call->api, req->token);

    if (has_sessions(call->api, req->token)) {
        Chronos__Internal__V1__EndSessions end = CHRONOS__INTERNAL__V1__END_SESSIONS__INIT;
        Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(END_SESSIONS, end_sessions, &end);

        end.person = req->token;
        api_propose(call, &cmd, 0, on_revoked);
        return;
    }
    body.revoke = t ? (char *) (uintptr_t) t->id : req->token; /* packing only reads it */
    propose(call, &body, on_revoked);
}

/* ---- CloseCluster, OpenCluster --------------------------------------------------------------- */

/* Writes the admin token to a file for users of this host. Other users get it from the response. */
static void keep_admin(const struct api *a, const char *text) {
    int r = a->o.admin_token_path ? token_file_write(a->o.admin_token_path, text) : 0;

    if (r < 0)
        log_warn(a->o.log, "cannot write the admin token file", "file=%s error=\"%s\"",
                 a->o.admin_token_path, err_name(r));
}

static void on_closed(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__CloseClusterResponse resp = CHRONOS__V1__CLOSE_CLUSTER_RESPONSE__INIT;
    const struct fsm_result *result = result_of(call, res);
    const struct new_token *t = call->data;
    char text[TOKEN_TEXT_BYTES] = "";

    if (!result)
        return;
    if (t) {
        token_print(&t->token, text);
        keep_admin(call->api, text);
        resp.token = text;
    }
    resp.changed = result->changed;
    resp.index = res->index;
    api_answer(call, &resp.base);
    explicit_bzero(text, sizeof(text));
}

static void close_cluster(struct api_call *call, _unused_ void *request) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord rec = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    struct fsm *f = replica_fsm(call->api->replica);
    int64_t now_ms = replica_wall(call->api->replica).ms;
    bool has_admin = false, name_is_free = true;
    struct new_token *t;

    for (const struct fsm_token *x = fsm_token_first(f); x; x = x->next) {
        if (!fsm_token_good(f, x, now_ms))
            continue;
        has_admin = has_admin || (x->role == FSM_ROLE_ADMIN && x->expires_ms == 0);
        name_is_free = name_is_free && strcmp(x->name, "admin") != 0;
    }
    body.access = FSM_ACCESS_TOKENS;
    if (has_admin) {
        propose(call, &body, on_closed);
        return;
    }
    t = access_new_token(call);
    if (!t)
        return;
    /* Casting away const is safe, because encoding only reads the name. */
    rec.name = (char *) (uintptr_t) (name_is_free ? "admin" : t->token.id);
    rec.role = FSM_ROLE_ADMIN;
    body.token = &rec;
    propose_token(call, t, &body, on_closed);
}

void handle_close_cluster(struct api_call *call, _unused_ void *request) {
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, NULL, close_cluster);
}

static void on_opened(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__OpenClusterResponse resp = CHRONOS__V1__OPEN_CLUSTER_RESPONSE__INIT;
    const struct fsm_result *result = result_of(call, res);

    if (!result)
        return;
    resp.changed = result->changed;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

void handle_open_cluster(struct api_call *call, _unused_ void *request) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;

    if (call->api->o.local_forwarder) {
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "authentication cannot be disabled, because this node has "
                 "security.development; give your programs a token in CHRONOS_TOKEN");
        return;
    }
    body.access = FSM_ACCESS_OPEN;
    propose(call, &body, on_opened);
}
