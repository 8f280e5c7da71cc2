/* The methods that start, copy, switch and end the sessions of single sign-on (ADR-0095).
 *
 * A login is verified on its issuer's thread, compared with the rules after a read barrier, and
 * only then proposed, so unauthenticated callers cannot write to the log. Thread: the event loop.
 */
#include "server/api/api_impl.h"

#include "server/api/access/access.h"
#include "server/api/access/access_rpc.h"
#include "server/api/access/audit.h"
#include "server/api/http/web.h"
#include "server/api/oidc/issuers.h"
#include "server/api/oidc/jwt.h"
#include "base/base64.h"
#include "base/utf8.h"
#include "base/words.h"
#include "common/client/login_string.h"
#include "core/fsm/access/logins.h"
#include "lib/codec/json_walk.h"
#include "platform/os/files.h"
#include "platform/os/random.h"

#include <stdio.h>

#define CI_SESSION_MS (15LL * 60 * 1000)
#define REJECTION_BYTES 2500                        /* enough for about 45 group ids */
#define UNCONST(text) ((char *) (uintptr_t) (text)) /* for a message that is only packed */

/* ---- new sessions ---------------------------------------------------------------------------- */

/* Writes the input for "chronos login" to @out, or "" if the CLI needs more than it can contain. */
static void print_login(const struct api *a, const char *token, char out[LOGIN_STRING_BYTES]) {
    char addresses[LOGIN_ADDRESS_BYTES] = "", ca[4 * LOGIN_STRING_BYTES] = "";
    size_t len = 0;

    for (const struct fsm_node *n = fsm_node_first(replica_fsm(a->replica)); n; n = n->next)
        if (!n->removed && n->client_address[0] &&
            len + strlen(n->client_address) + 1 < sizeof(addresses))
            len += (size_t) snprintf(addresses + len, sizeof(addresses) - len, "%s%s",
                                     len > 0 ? "," : "", n->client_address);
    if (len == 0 ||
        (a->o.tls &&
         (!a->o.client_ca_path || files_read_text(a->o.client_ca_path, ca, sizeof(ca)) < 0)) ||
        login_string_print(token, ca, addresses, out) != 0)
        out[0] = '\0';
}

static void on_started(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__SessionResponse resp = CHRONOS__V1__SESSION_RESPONSE__INIT;
    const struct new_token *t = call->data;
    char token[TOKEN_TEXT_BYTES], login[LOGIN_STRING_BYTES] = "";

    if (!api_accepted(call, res))
        return;
    token_print(&t->token, token);
    if (call->token_id[0] != '\0') /* CopySession */
        print_login(call->api, token, login);
    resp.token = token;
    resp.login = login;
    resp.index = res->index;
    api_answer(call, &resp.base);
    explicit_bzero(token, sizeof(token));
    explicit_bzero(login, sizeof(login));
}

/* Writes the detail of a login's audit record to @out, and returns @out. Users can change the
 * claims that name them at some providers, but not @subject. */
static char *describe_login(const char *rule, const char *subject,
                            char out[FSM_AUDIT_OBJECT_BYTES_MAX + 1]) {
    const size_t max = FSM_AUDIT_OBJECT_BYTES_MAX + 1, used = strlen(rule) + sizeof(" sub=...");
    const size_t len = used < max ? utf8_cut(slice_of_text(subject), max - used) : 0;

    if (len == 0 || snprintf(out, max, "%s sub=%.*s%s", rule, (int) len, subject,
                             subject[len] != '\0' ? "..." : "") < 0)
        out[0] = '\0';
    return out;
}

/* Proposes @rec with a new id and secret. The audit trail names its person as the caller, and
 * records @subject unless it is empty. */
static void start_session(struct api_call *call, Chronos__Internal__V1__SessionRecord *rec,
                          int64_t ttl_ms, const char *subject) {
    Chronos__Internal__V1__StartSession body = CHRONOS__INTERNAL__V1__START_SESSION__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(START_SESSION, start_session, &body);
    struct new_token *t = access_new_token(call);
    char detail[FSM_AUDIT_OBJECT_BYTES_MAX + 1];
    struct audit_caller caller;
    struct bytes *command;
    int r;

    if (!t)
        return;
    rec->id = t->token.id;
    rec->secret = (ProtobufCBinaryData){.data = t->hash, .len = sizeof(t->hash)};
    body.session = rec;
    body.ttl_ms = ttl_ms;
    body.detail = describe_login(rec->rule, subject, detail);
    if (audit_caller(call, &caller)) {
        caller.pb.name = rec->person;
        cmd.caller = &caller.pb;
    }
    r = command_encode(&cmd, &command);
    if (r == 0)
        api_propose_encoded(call, command, 0, on_started);
    else
        api_fail_error(call, r);
}

/* ---- choosing a rule ------------------------------------------------------------------------- */

static bool applies(const struct fsm_login_rule *rule, const struct sign_on *s) {
    if (s->step != SIGN_ON_EXCHANGE)
        return rule->issuer[0] == '\0' && claims_match(&s->claims, rule->claims);
    return strcmp(rule->issuer, s->issuer) == 0 &&
           (s->rule[0] == '\0' || strcmp(s->rule, rule->grant->name) == 0) &&
           json_has_string(json_get(s->claims.id_token, "aud"), rule->audience) &&
           claims_match(&s->claims, rule->claims);
}

/* Lists the matching rules in @matched, as many as fit. Returns the one that a session starts with:
 * the one with the highest role, then the most extra rights, then the first name. Returns NULL if
 * none matches. */
static const struct fsm_login_rule *match_rules(const struct fsm *f, const struct sign_on *s,
                                                char matched[FSM_LOGIN_TEXT_BYTES_MAX]) {
    const struct fsm_login_rule *rules[FSM_LOGIN_RULES_MAX], *first = NULL;
    const size_t count = fsm_login_rules(f, rules);
    size_t len = 0;

    for (enum fsm_role role = FSM_ROLE_ADMIN; role >= FSM_ROLE_VIEWER; role--) {
        for (size_t i = 0; i < count; i++) {
            const struct fsm_token *grant = rules[i]->grant;

            if (grant->role != role || !applies(rules[i], s) ||
                len + strlen(grant->name) + 1 >= FSM_LOGIN_TEXT_BYTES_MAX)
                continue;
            len += (size_t) snprintf(matched + len, FSM_LOGIN_TEXT_BYTES_MAX - len, "%s%s",
                                     first ? " " : "", grant->name);
            if (!first ||
                (role == first->grant->role &&
                 __builtin_popcount(grant->rights) > __builtin_popcount(first->grant->rights)))
                first = rules[i];
        }
    }
    return first;
}

/* Returns the lifetime of a session that starts with @first. The state machine does not know
 * @default_ms, so it is applied here if the session can switch to a rule that relies on it. */
static int64_t lifetime_of(const struct fsm *f, const struct fsm_login_rule *first,
                           const char *matched, int64_t default_ms) {
    const struct fsm_login_rule *rules[FSM_LOGIN_RULES_MAX];
    const size_t count = fsm_login_rules(f, rules);

    if (first->ttl_ms == 0)
        return default_ms;
    for (size_t i = 0; i < count; i++) {
        const char *name = rules[i]->grant->name;

        if (rules[i]->ttl_ms == 0 && words_have(matched, ' ', name, strlen(name)))
            return MIN(first->ttl_ms, default_ms);
    }
    return first->ttl_ms;
}

static void choose_rule(struct api_call *call, _unused_ void *request) {
    Chronos__Internal__V1__SessionRecord rec = CHRONOS__INTERNAL__V1__SESSION_RECORD__INIT;
    char matched[FSM_LOGIN_TEXT_BYTES_MAX], person[FSM_PERSON_BYTES_MAX + 1];
    char subject[FSM_PERSON_BYTES_MAX + 1] = "";
    const struct sign_on *s = call->data;
    const bool is_ci = s->step == SIGN_ON_EXCHANGE;
    const struct fsm *f = replica_fsm(call->api->replica);
    const struct fsm_login_rule *rule = match_rules(f, s, matched);
    const int64_t default_ms = is_ci ? CI_SESSION_MS : (int64_t) call->api->o.session_lifetime_ms;

    if (!rule) {
        char text[REJECTION_BYTES];
        const size_t len = (size_t) snprintf(
            text, sizeof(text),
            "no login rule%s matches%s; ask an administrator for a rule that fits these claims: ",
            is_ci && s->rule[0] ? " with this name" : "",
            claims_omit_groups(&s->claims)
                ? ", and the provider omitted the user's groups because there are too many; let it "
                  "send only the groups that are assigned to the application"
                : "");

        claims_describe(&s->claims, text + len, sizeof(text) - len);
        api_end(call, RPC_PERMISSION_DENIED, text);
        return;
    }
    if (is_ci && strchr(matched, ' ')) {
        api_fail(call, RPC_INVALID_ARGUMENT, "rule: several login rules match; choose one of: %s",
                 matched);
        return;
    }
    claims_person(&s->claims, is_ci, person, sizeof(person));
    if (!is_ci) /* The name of a CI job already contains it. */
        claims_subject(&s->claims, subject, sizeof(subject));
    rec.subject = claims_subject_hash(&s->claims);
    call->data_free(TAKE_PTR(call->data));
    rec.person = person;
    rec.rule = UNCONST(rule->grant->name);
    rec.matched = matched;
    rec.matched_index = replica_applied(call->api->replica);
    start_session(call, &rec, lifetime_of(f, rule, matched, default_ms), subject);
}

static void on_verified(struct api_call *call) {
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, NULL, choose_rule);
}

/* ---- logging in ------------------------------------------------------------------------------ */

void handle_get_sign_on(struct api_call *call, _unused_ void *request) {
    Chronos__V1__GetSignOnResponse resp = CHRONOS__V1__GET_SIGN_ON_RESPONSE__INIT;

    resp.enabled = issuers_for_users(call->api->issuers) != NULL;
    api_answer(call, &resp.base);
}

/* Prepares a step of the code flow. Returns NULL if the call has failed. */
static struct sign_on *new_user_step(struct api_call *call, enum sign_on_step step,
                                     const char *redirect_uri, const char *code) {
    struct sign_on *s;

    if (!issuers_for_users(call->api->issuers)) {
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "single sign-on is not configured on this node; set oidc.issuer on every node");
        return NULL;
    }
    s = issuers_new_step(call, step);
    if (!s)
        return NULL;
    s->redirect_uri = arena_strdup(&s->arena, redirect_uri);
    s->code = arena_strdup(&s->arena, code);
    if (s->redirect_uri && s->code)
        return s;
    api_fail_memory(call);
    return NULL;
}

static void on_login_url(struct api_call *call) {
    Chronos__V1__StartSignOnResponse resp = CHRONOS__V1__START_SIGN_ON_RESPONSE__INIT;
    struct sign_on *s = call->data;

    resp.url = UNCONST(s->login_url);
    resp.secret = s->secret;
    api_answer(call, &resp.base);
}

void handle_start_sign_on(struct api_call *call, void *request) {
    const Chronos__V1__StartSignOnRequest *req = request;
    struct sign_on *s = new_user_step(call, SIGN_ON_START, req->redirect_uri, "");
    char secret[PROVIDER_SECRET_BYTES + 1];
    uint8_t random[32];
    int r;

    if (!s)
        return;
    r = random_os_fill(random, sizeof(random));
    if (r < 0) {
        api_fail_error(call, r);
        return;
    }
    (void) base64_encode_url(random, sizeof(random), secret);
    memcpy(s->secret, secret, sizeof(s->secret));
    issuers_run(call, issuers_for_users(call->api->issuers), on_login_url);
}

void handle_finish_sign_on(struct api_call *call, void *request) {
    const Chronos__V1__FinishSignOnRequest *req = request;
    struct sign_on *s = new_user_step(call, SIGN_ON_FINISH, req->redirect_uri, req->code);
    char state[PROVIDER_SECRET_BYTES + 1];

    if (!s)
        return;
    if (strlen(req->secret) != sizeof(s->secret) - 1 ||
        !provider_derive(req->secret, "state", state) || strcmp(state, req->state) != 0) {
        api_fail(call, RPC_UNAUTHENTICATED,
                 "this login was started in another browser or tab; log in again");
        return;
    }
    memcpy(s->secret, req->secret, sizeof(s->secret));
    issuers_run(call, issuers_for_users(call->api->issuers), on_verified);
}

void handle_exchange_id_token(struct api_call *call, void *request) {
    const Chronos__V1__ExchangeIdTokenRequest *req = request;
    char url[512], shown[200];
    struct issuer *issuer;
    struct errtext why;
    struct sign_on *s;
    struct jwt t;

    if (!jwt_parse(req->id_token, &call->api->scratch, &t, &why)) {
        api_fail(call, RPC_UNAUTHENTICATED, "%s", why.s);
        return;
    }
    if (!json_copy_string(json_get(t.claims, "iss"), url, sizeof(url)))
        url[0] = '\0';
    issuer = issuers_for_ci(call->api->issuers, url);
    if (!issuer) {
        api_fail(call, RPC_UNAUTHENTICATED,
                 "the ID token's issuer \"%s\" is not in this node's setting oidc.ci_issuers",
                 words_plain(url, shown, sizeof(shown)));
        return;
    }
    s = issuers_new_step(call, SIGN_ON_EXCHANGE);
    if (!s)
        return;
    s->id_token = arena_strdup(&s->arena, req->id_token);
    s->rule = arena_strdup(&s->arena, req->rule);
    if (s->id_token && s->rule)
        issuers_run(call, issuer, on_verified);
    else
        api_fail_memory(call);
}

/* ---- the caller's session -------------------------------------------------------------------- */

/* Returns true if the caller has a session from single sign-on. Otherwise fails the call. */
static bool require_session(struct api_call *call) {
    const struct fsm_token *t = access_token(call);

    if (!t || !t->login_rule)
        api_fail(call, RPC_FAILED_PRECONDITION, "this requires a login with single sign-on");
    return t && t->login_rule;
}

void handle_copy_session(struct api_call *call, _unused_ void *request) {
    Chronos__Internal__V1__SessionRecord rec = CHRONOS__INTERNAL__V1__SESSION_RECORD__INIT;

    if (!require_session(call))
        return;
    rec.parent = call->token_id;
    rec.person = UNCONST(access_token(call)->name);
    start_session(call, &rec, 0, "");
}

static void on_switched(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__SwitchSessionResponse resp = CHRONOS__V1__SWITCH_SESSION_RESPONSE__INIT;

    resp.index = res->index;
    if (api_accepted(call, res))
        api_answer(call, &resp.base);
}

void handle_switch_session(struct api_call *call, void *request) {
    const Chronos__V1__SwitchSessionRequest *req = request;
    Chronos__Internal__V1__SwitchSession body = CHRONOS__INTERNAL__V1__SWITCH_SESSION__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SWITCH_SESSION, switch_session, &body);

    body.id = call->token_id;
    body.rule = req->rule;
    if (require_session(call))
        api_propose(call, &cmd, 0, on_switched);
}

static void on_ended(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__EndSessionResponse resp = CHRONOS__V1__END_SESSION_RESPONSE__INIT;

    resp.index = res->index;
    if (api_accepted(call, res))
        api_answer(call, &resp.base);
}

void handle_end_session(struct api_call *call, _unused_ void *request) {
    const Chronos__V1__EndSessionResponse nothing = CHRONOS__V1__END_SESSION_RESPONSE__INIT;
    Chronos__Internal__V1__EndSessions body = CHRONOS__INTERNAL__V1__END_SESSIONS__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(END_SESSIONS, end_sessions, &body);
    const struct fsm_token *t = access_token(call);
    const bool is_session = t && t->login_rule;

    body.id = call->token_id;
    body.cookie_ms = t && !is_session && call->web ? call->web->session_end_ms : 0;
    if (is_session || body.cookie_ms != 0)
        api_propose(call, &cmd, 0, on_ended);
    else
        api_answer(call, &nothing.base);
}
