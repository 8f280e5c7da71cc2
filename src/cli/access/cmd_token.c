/* `chronos token`: creates, lists and revokes access tokens. */
#include "cli/commands.h"
#include "cli/access/cmd_token.h"
#include "cli/call/field_options.h"
#include "common/client/login_string.h"
#include "core/fsm/fsm_limits.h"
#include "platform/os/files.h"

#include <stdlib.h>
#include <string.h>

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"

#define LIST_BYTES 256

/* Returns the name of the enum value @i, where @names starts with that of 1. */
static const char *name_in(const char *const *names, int i) {
    for (int k = 1; *names; names++, k++)
        if (k == i)
            return *names;
    return "?";
}

/* ---- create ---------------------------------------------------------------------------------- */

struct create_values {
    struct table_options fields;
    bool login, idempotent;
};

/* Stores the client addresses of the members in @out, as many as fit. Returns 0 or the exit code.
 */
static int find_addresses(struct client *c, char out[LOGIN_ADDRESS_BYTES]) {
    Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *res = NULL;
    size_t len = 0;
    int r = cli_call(c, "token create", &req.base, &res);

    for (size_t i = 0; r == 0 && i < res->n_nodes; i++) {
        const char *a = res->nodes[i]->client_address;

        if (a[0] && len + strlen(a) + 1 < LOGIN_ADDRESS_BYTES)
            len +=
                (size_t) snprintf(out + len, LOGIN_ADDRESS_BYTES - len, "%s%s", len ? "," : "", a);
    }
    if (r == 0 && len == 0)
        return cli_error("--login: no node has reported its address yet; try again");
    return r;
}

static bool has_all(char *const *list, size_t count, char *const *items, size_t items_count) {
    for (size_t i = 0; i < items_count; i++) {
        size_t at = 0;

        while (at < count && strcmp(list[at], items[i]) != 0)
            at++;
        if (at == count)
            return false;
    }
    return true;
}

static bool same_names(char *const *a, size_t a_count, char *const *b, size_t b_count) {
    return has_all(a, a_count, b, b_count) && has_all(b, b_count, a, a_count);
}

/* Returns the option in which @t differs from @req, or NULL. */
static const char *difference(const Chronos__V1__Token *t,
                              const Chronos__V1__CreateTokenRequest *req) {
    uint32_t rights[2] = {0}, kinds[2] = {0};

    for (size_t i = 0; i < t->n_rights; i++)
        rights[0] |= 1U << (t->rights[i] & 31);
    for (size_t i = 0; i < req->n_rights; i++)
        rights[1] |= 1U << req->rights[i];
    for (size_t i = 0; i < t->n_kinds; i++)
        kinds[0] |= 1U << (t->kinds[i] & 31);
    for (size_t i = 0; i < req->n_kinds; i++)
        kinds[1] |= 1U << req->kinds[i];
    if (t->role != req->role)
        return "role";
    if (rights[0] != rights[1])
        return "allow";
    if (kinds[0] != kinds[1])
        return "kind";
    if (!same_names(t->queues, t->n_queues, req->queues, req->n_queues))
        return "queue";
    if (!same_names(t->schedules, t->n_schedules, req->schedules, req->n_schedules))
        return "schedules";
    return (t->expires_at_ms != 0) != (req->ttl_ms != 0) ? "ttl" : NULL;
}

/* Looks for a valid token with the name of @req. Returns 0, or the exit code if that token differs
 * from @req or the call fails. */
static int find_existing(const struct cli_common *common,
                         const Chronos__V1__CreateTokenRequest *req, bool *ret_exists) {
    const Chronos__V1__ListTokensRequest list = CHRONOS__V1__LIST_TOKENS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ListTokensResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    int r = cli_connect(common, &c);

    if (r == 0)
        r = cli_call(c, "token create", &list.base, &res);
    for (size_t i = 0; r == 0 && i < res->n_tokens; i++) {
        const Chronos__V1__Token *t = res->tokens[i];

        if (strcmp(t->name, req->name) != 0 || t->revoked_at_ms != 0 ||
            (t->expires_at_ms != 0 && t->expires_at_ms <= cli_now_ms()))
            continue;
        if (difference(t, req))
            return cli_error("token create: token %s exists, but differs in --%s; revoke it first",
                             req->name, difference(t, req));
        *ret_exists = true;
    }
    return r;
}

/* Creates the token, and prints the JSON of an idempotent command. */
static int create_as_json(const struct cli_common *common,
                          const Chronos__V1__CreateTokenRequest *req) {
    _cleanup_(cli_reply_freep) Chronos__V1__CreateTokenResponse *res = NULL;
    struct cli_common silent = *common;
    int r;

    silent.output = CLI_TABLE;
    r = cli_request(&silent, "token create", &req->base, &res);
    if (r != 0)
        return r;
    r = cli_print_object(AS_STRING("token", res->token), AS_STRING("id", res->id),
                         AS_BOOL("changed", true));
    explicit_bzero(res->token, strlen(res->token));
    return r;
}

/* Creates the token and prints a login string with the CA that this client trusts. */
static int create_login(const struct create_values *v, const Chronos__V1__CreateTokenRequest *req) {
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__CreateTokenResponse *res = NULL;
    char addresses[LOGIN_ADDRESS_BYTES], ca[4 * LOGIN_STRING_BYTES] = "", text[LOGIN_STRING_BYTES];
    char trial[TOKEN_TEXT_BYTES];
    const char *file;
    ssize_t n = 0;
    int r = cli_connect(&v->fields.common, &c);

    if (r == 0)
        r = find_addresses(c, addresses);
    if (r != 0)
        return r;
    file = getenv("CHRONOS_TLS_CA");
    if (file && file[0])
        n = files_read_text(file, ca, sizeof(ca));
    if (n < 0)
        return cli_error("--login: %s: %s", file, strerror((int) -n));
    /* Check the length first, so that no token is created in vain. */
    memset(trial, 'x', sizeof(trial) - 1);
    trial[sizeof(trial) - 1] = '\0';
    if ((size_t) n == sizeof(ca) - 1 || login_string_print(trial, ca, addresses, text) != 0)
        return cli_error(
            "--login: %s is too large for a login string; set CHRONOS_TLS_CA to a file "
            "with only the cluster's CA",
            file);
    r = cli_call(c, "token create", &req->base, &res);
    if (r != 0)
        return r;
    if (login_string_print(res->token, ca, addresses, text) != 0)
        r = cli_error("token create: the response contains an invalid token");
    else if (v->fields.common.output == CLI_JSON)
        r = cli_print_object(AS_STRING("token", res->token), AS_STRING("login", text),
                             ONLY_IF(v->idempotent, AS_BOOL("changed", true)));
    else
        puts(text);
    explicit_bzero(text, sizeof(text));
    explicit_bzero(res->token, strlen(res->token));
    return r;
}

static int run_create(void *values, char **rest, _unused_ size_t rest_count) {
    const struct create_values *v = values;
    Chronos__V1__CreateTokenRequest req = CHRONOS__V1__CREATE_TOKEN_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__CreateTokenResponse *res = NULL;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SIZE_MAX};
    bool exists = false;
    int r;

    req.name = rest[0];
    r = field_options_set(&token_table, &v->fields, &req.base, &arena);
    if (r == 0 && req.role == 0)
        r = cli_usage(
            "token create: --role is required: viewer, submitter, operator, admin or worker");
    if (r == 0 && v->idempotent)
        r = find_existing(&v->fields.common, &req, &exists);
    if (r != 0)
        return r;
    if (exists) {
        fprintf(stderr, "Token %s already exists, and cannot be shown again.\n", req.name);
        return v->fields.common.output == CLI_JSON ? cli_print_object(AS_BOOL("changed", false))
                                                   : 0;
    }
    if (v->login)
        return create_login(v, &req);
    if (v->idempotent && v->fields.common.output == CLI_JSON)
        return create_as_json(&v->fields.common, &req);
    r = cli_request(&v->fields.common, "token create", &req.base, &res);
    if (r != 0)
        return r;
    if (v->fields.common.output == CLI_TABLE)
        printf("%s\n", res->token);
    explicit_bzero(res->token, strlen(res->token));
    return r;
}

static const struct arg_option create_options[] = {
    FLAG_OPTION("login", 0, offsetof(struct create_values, login),
                "print a string for \"chronos login\" that also contains the addresses and the CA"),
    FLAG_OPTION("idempotent", 0, offsetof(struct create_values, idempotent),
                "succeed without printing a token if an identical one exists"),
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_token_create = {
    .name = "create",
    .summary = "create a token and print it",
    .positional = "NAME",
    .details =
        "Roles:\n"
        "  viewer     reads jobs, schedules and cluster status\n"
        "  submitter  also submits jobs and manages schedules\n"
        "  operator   also pauses, drains and sets limits\n"
        "  admin      has all permissions\n"
        "  worker     only runs jobs, as \"chronos worker\" or an application worker\n\n"
        "The token is shown only once, because the cluster stores only its hash. If you lose\n"
        "a token, revoke it and create another. Omitting --allow shell does not confine a\n"
        "submitter, which can still run \"sh -c\".",
    .examples =
        "  chronos token create ci --role submitter --queue builds --ttl 90d\n"
        "  chronos token create shop --role submitter --kind task --queue mail\n"
        "  chronos token create billing --role operator --queue billing --schedules 'billing-*'\n"
        "  chronos token create host7 --role worker > worker-token",
    ARG_OPTIONS(create_options, struct create_values),
    TABLE_OPTIONS("Settings", token_table),
    .run = run_create,
};

/* ---- list ------------------------------------------------------------------------------------ */

static const struct table_column columns[] = {
    {"NAME", TABLE_LEFT, false},        {"ID", TABLE_LEFT, false},
    {"ROLE", TABLE_LEFT, false},        {"SCOPE", TABLE_LEFT, true},
    {"PERMISSIONS", TABLE_LEFT, false}, {"CREATED", TABLE_LEFT, false},
    {"CREATED BY", TABLE_LEFT, false},  {"EXPIRES", TABLE_LEFT, false},
};

/* Formats the token's queues, schedule patterns and kinds, such as "billing,ops billing-* (task)".
 * Truncates a long list. */
static const char *scope_text(const Chronos__V1__Token *t, char out[LIST_BYTES]) {
    size_t len = 0;

    out[0] = '\0';
    for (size_t i = 0; i < t->n_queues + t->n_schedules && len < LIST_BYTES; i++) {
        bool of_queue = i < t->n_queues;
        const char *between = i == 0 ? "" : i == t->n_queues ? " " : ",";

        len += (size_t) snprintf(out + len, LIST_BYTES - len, "%s%s", between,
                                 of_queue ? t->queues[i] : t->schedules[i - t->n_queues]);
    }
    if (len == 0)
        len = (size_t) snprintf(out, LIST_BYTES, "all");
    for (size_t i = 0; i < t->n_kinds && len < LIST_BYTES; i++)
        len += (size_t) snprintf(out + len, LIST_BYTES - len, "%s%s%s", i == 0 ? " (" : ",",
                                 name_in(schedule_job_kind_names, (int) t->kinds[i]),
                                 i + 1 == t->n_kinds ? ")" : "");
    return out;
}

static const char *rights_text(const Chronos__V1__Token *t, char out[LIST_BYTES]) {
    size_t len = 0;

    out[0] = '\0';
    for (size_t i = 0; i < t->n_rights && len < LIST_BYTES; i++)
        len += (size_t) snprintf(out + len, LIST_BYTES - len, "%s%s", i > 0 ? "," : "",
                                 name_in(schedule_extra_right_names, (int) t->rights[i]));
    return out[0] ? out : "-";
}

void cmd_token_print_grant(const Chronos__V1__Token *token) {
    char text[LIST_BYTES];

    printf("role %s, scope %s\n", name_in(schedule_role_names, (int) token->role),
           scope_text(token, text));
}

void cmd_token_add_grant(struct table *t, const Chronos__V1__Token *token) {
    char text[LIST_BYTES];

    table_add(t, NULL, "%s", name_in(schedule_role_names, (int) token->role));
    table_add(t, NULL, "%s", scope_text(token, text));
    table_add(t, NULL, "%s", rights_text(token, text));
}

static const char *good_text(const Chronos__V1__Token *t, char out[64]) {
    char at[32];

    if (t->revoked_at_ms != 0)
        (void) snprintf(out, 64, "revoked %s", text_time(t->revoked_at_ms, at));
    else if (t->expires_at_ms != 0)
        (void) snprintf(out, 64, "%s %s", t->expires_at_ms > cli_now_ms() ? "until" : "expired",
                        text_time(t->expires_at_ms, at));
    else
        return "never";
    return out;
}

static void print_tokens(const void *m) {
    const Chronos__V1__ListTokensResponse *res = m;
    char when[64];
    _cleanup_(table_done) struct table t = TABLE_OF(columns, "CREATED BY,CREATED,ID");

    for (size_t i = 0; i < res->n_tokens; i++) {
        const Chronos__V1__Token *x = res->tokens[i];

        table_add(&t, NULL, "%s", x->name);
        table_add(&t, NULL, "%s", x->id);
        cmd_token_add_grant(&t, x);
        table_add(&t, NULL, "%s", text_time(x->created_at_ms, when));
        table_add(&t, NULL, "%s", x->created_by[0] ? x->created_by : "-");
        table_add(&t, x->revoked_at_ms ? "2" : NULL, "%s", good_text(x, when));
    }
    table_print(&t, stdout);
    if (!res->closed)
        fputs(
            "Authentication is disabled, so tokens are not checked. See \"chronos auth enable\".\n",
            stderr);
}

static int run_list(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__ListTokensRequest req = CHRONOS__V1__LIST_TOKENS_REQUEST__INIT;

    return cli_query(values, "token list", &req.base, print_tokens);
}

static const struct arg_command cmd_token_list = {
    .name = "list",
    .summary = "list the tokens, without their secrets",
    .examples = "  chronos token list",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_list,
};

/* ---- revoke ---------------------------------------------------------------------------------- */

static int run_revoke(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__RevokeTokenRequest req = CHRONOS__V1__REVOKE_TOKEN_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__RevokeTokenResponse *res = NULL;
    const Chronos__V1__RevokeTokenResponse done = CHRONOS__V1__REVOKE_TOKEN_RESPONSE__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    req.token = rest[0];
    /* A user is not found after an earlier try has ended all of the user's sessions. */
    if (cli_try(c, &req.base, &res, &e) != 0 &&
        !(e.code == RPC_NOT_FOUND && client_maybe_done(c) && strpbrk(rest[0], "@:")))
        return cli_fail(rest[0], &e);
    if (common->output == CLI_JSON)
        return cli_print_message(res ? &res->base : &done.base);
    printf("%s %s\n", rest[0], !res || res->changed ? "is revoked" : "was already revoked");
    return EXIT_CODE_OK;
}

static const struct arg_command cmd_token_revoke = {
    .name = "revoke",
    .summary = "revoke a token; all nodes reject it within a second",
    .positional = "NAME|ID",
    .details = "NAME can also be a user of single sign-on, whose sessions then end.",
    .examples = "  chronos token revoke ci",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_revoke,
};

/* ---- the group ------------------------------------------------------------------------------- */

static const struct arg_command *const children[] = {&cmd_token_create, &cmd_token_list,
                                                     &cmd_token_revoke, NULL};

const struct arg_command cmd_token = {
    .name = "token",
    .summary = "manage access tokens",
    .details = "Tokens are checked only if authentication is enabled; see \"chronos auth enable\".",
    .examples =
        "  chronos token create ci --role submitter --queue builds\n"
        "  chronos token list\n"
        "  chronos token revoke ci",
    .children = children,
};
