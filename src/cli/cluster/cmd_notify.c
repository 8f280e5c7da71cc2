/* `chronos notify`: where messages go when something breaks, and who is told of what. */
#include "cli/commands.h"
#include "cli/common.h"
#include "cli/notify_options.h"
#include "platform/crypto/sender_sign.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "chronos/v1/notify_service.pb-c.h"

#define COLUMNS 16
#define LINE_BYTES_MAX 4096
#define TEST_MS 30000
#define LOOK_MS 50
#define ARENA_BYTES_MAX ((size_t) 1024 * 1024)
#define FORMAT(x) CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_##x

/* The first line of a file, or of standard input for "-". 0 or an exit code. */
static int read_line(const char *option, const char *path, char out[LINE_BYTES_MAX]) {
    FILE *f = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    bool ok = f && fgets(out, LINE_BYTES_MAX, f);

    if (f && f != stdin)
        (void) fclose(f);
    if (!ok)
        return cli_usage("--%s %.256s: %s", option, path, f ? "is empty" : strerror(errno));
    out[strcspn(out, "\r\n")] = '\0';
    return 0;
}

/* ---- create ---------------------------------------------------------------------------------- */

struct create_values {
    struct cli_common common;
    const char *webhook, *slack, *email, *secret_file;
    bool only_named;
};

/* The one address that was given. 0 or an exit code. */
static int take_address(const struct create_values *v, Chronos__V1__CreateNotifierRequest *req,
                        char line[LINE_BYTES_MAX]) {
    const struct {
        const char *option, *value;
        Chronos__V1__NotifierFormat format;
    } all[] = {{"webhook", v->webhook, FORMAT(WEBHOOK)},
               {"slack", v->slack, FORMAT(SLACK)},
               {"email", v->email, FORMAT(EMAIL)}};
    const char *option = NULL, *value = NULL;

    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        if (!all[i].value)
            continue;
        if (value)
            return cli_usage("give one of --webhook, --slack and --email");
        option = all[i].option;
        value = all[i].value;
        req->format = all[i].format;
    }
    if (!value)
        return cli_usage("where to? Give --webhook URL, --slack URL or --email ADDRESS");
    req->address = (char *) (uintptr_t) value; /* packing reads only */
    if (strcmp(value, "-") != 0)
        return 0;
    req->address = line;
    return read_line(option, "-", line);
}

/* Made here, so that a call whose answer was lost can be repeated. */
static int take_secret(const char *file, char line[LINE_BYTES_MAX]) {
    if (file)
        return read_line("secret-file", file, line);
    return sender_sign_make(line) < 0 ? cli_fail_errno(-EIO) : 0;
}

static void print_created(const char *name, const char *secret, bool only_named) {
    if (only_named)
        printf(
            "%s is told of what rules, queues and schedules name it for. Try it: chronos notify "
            "test %s\n",
            name, name);
    else
        printf(
            "%s is told of what breaks and is well again, and of that of all queues and schedules "
            "until\nrules say otherwise: chronos notify rule --help. Try it: chronos notify test "
            "%s\n",
            name, name);
    if (secret[0])
        printf(
            "\nMessages are signed (standardwebhooks.com) with this secret, which is shown only "
            "now:\n%s\n",
            secret);
}

static int run_create(void *values, char **rest, size_t rest_count) {
    const struct create_values *v = values;
    Chronos__V1__CreateNotifierRequest req = CHRONOS__V1__CREATE_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__CreateNotifierResponse *res = NULL;
    char address[LINE_BYTES_MAX], secret[LINE_BYTES_MAX] = "";
    int r = take_address(v, &req, address);

    ASSERT(rest_count == 1);
    if (r == 0 && (req.format == FORMAT(WEBHOOK) || v->secret_file))
        r = take_secret(v->secret_file, secret);
    req.name = rest[0];
    req.secret = secret;
    req.only_named = v->only_named;
    if (r == 0)
        r = cli_request(&v->common, rest[0], &req.base, &res);
    explicit_bzero(secret, sizeof(secret));
    if (r != 0)
        return r;
    if (v->common.output == CLI_TABLE)
        print_created(rest[0], res->secret, v->only_named);
    explicit_bzero(res->secret, strlen(res->secret));
    return r;
}

#define AT(field) offsetof(struct create_values, field)

static const struct arg_option create_options[] = {
    {"webhook", 0, ARG_STRING, "URL",
     "post JSON there, signed; - reads the address from standard input", NULL, NULL, AT(webhook), 0,
     0},
    {"slack", 0, ARG_STRING, "URL",
     "an incoming webhook of Slack, Mattermost or Discord (/slack); or -", NULL, NULL, AT(slack), 0,
     0},
    {"email", 0, ARG_STRING, "ADDRESS", "a mail; needs notify.smtp in the nodes' settings", NULL,
     NULL, AT(email), 0, 0},
    {"only-named", 0, ARG_FLAG, NULL, "tell it only what a rule, queue or schedule names it for",
     NULL, NULL, AT(only_named), 0, 0},
    {"secret-file", 0, ARG_STRING, "FILE", "your own whsec_... for a webhook (default: a new one)",
     NULL, NULL, AT(secret_file), 0, 0},
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_notify_create = {
    .name = "create",
    .summary = "add somebody who gets messages",
    .positional = "NAME",
    .details =
        "What is broken is told once, after the last retry, and once more when it is well again.\n"
        "Nodes connect to public addresses only, unless notify.allow_addresses says more.",
    .examples =
        "  chronos notify create ops --webhook https://example.com/hooks/chronos\n"
        "  chronos notify create team --slack - < slack-address\n"
        "  chronos notify create night --email oncall@example.com",
    ARG_OPTIONS(create_options, struct create_values),
    .rest_min = 1,
    .rest_max = 1,
    .run = run_create,
};

/* ---- one in words ---------------------------------------------------------------------------- */

static const char *format_text(const Chronos__V1__Notifier *n) {
    return n->format == FORMAT(WEBHOOK) ? "webhook"
           : n->format == FORMAT(SLACK) ? "slack"
           : n->format == FORMAT(EMAIL) ? "email"
                                        : "?";
}

static const char *state_text(const Chronos__V1__Notifier *n) {
    return n->switched_off ? "off" : n->error[0] ? "failing" : "ok";
}

static void print_notifier(const void *m) {
    const Chronos__V1__Notifier *n = ((const Chronos__V1__GetNotifierResponse *) m)->notifier;
    char at[32];

    if (!n)
        return;
    text_field(COLUMNS, "notifier", n->name);
    text_field(COLUMNS, "to", n->address);
    printf("%-*s%s\n%-*s%s\n", COLUMNS, "format", format_text(n), COLUMNS, "state", state_text(n));
    text_field(COLUMNS, "error", n->error);
    printf("%-*s%" PRIu64 "\n%-*s%" PRIu64 "\n%-*s%" PRIu64 "\n", COLUMNS, "delivered",
           n->delivered, COLUMNS, "waiting", n->waiting, COLUMNS, "lost", n->lost);
    if (n->next_try_at_ms > 0)
        printf("%-*s%s\n", COLUMNS, "next try", text_time(n->next_try_at_ms, at));
    if (n->delivered_at_ms > 0)
        printf("%-*s%s\n", COLUMNS, "last delivered", text_time(n->delivered_at_ms, at));
    if (n->only_named)
        printf("%-*s%s\n", COLUMNS, "told", "only where it is named");
    printf("%-*s%s\n", COLUMNS, "created", text_time(n->created_at_ms, at));
    text_field(COLUMNS, "created by", n->created_by);
}

static int run_get(void *values, char **rest, size_t rest_count) {
    Chronos__V1__GetNotifierRequest req = CHRONOS__V1__GET_NOTIFIER_REQUEST__INIT;

    ASSERT(rest_count == 1);
    req.name = rest[0];
    return cli_query(values, rest[0], &req.base, print_notifier);
}

static const struct arg_command cmd_notify_get = {
    .name = "get",
    .summary = "show one, and what became of its messages",
    .positional = "NAME",
    .examples = "  chronos notify get ops",
    CLI_ONLY_COMMON_OPTIONS,
    .rest_min = 1,
    .rest_max = 1,
    .run = run_get,
};

/* ---- list ------------------------------------------------------------------------------------ */

static const struct table_column columns[] = {
    {"NAME", TABLE_LEFT, false},       {"FORMAT", TABLE_LEFT, false},
    {"TO", TABLE_LEFT, true},          {"STATE", TABLE_LEFT, false},
    {"DELIVERED", TABLE_RIGHT, false}, {"WAITING", TABLE_RIGHT, false},
    {"LOST", TABLE_RIGHT, false},      {"ERROR", TABLE_LEFT, true},
};

static void print_list(const void *m) {
    const Chronos__V1__ListNotifiersResponse *res = m;
    struct table t;

    table_init(&t, columns, ARRAY_LEN(columns));
    t.spare = "FORMAT,DELIVERED";
    for (size_t i = 0; i < res->n_notifiers; i++) {
        const Chronos__V1__Notifier *n = res->notifiers[i];

        table_add(&t, NULL, "%s", n->name);
        table_add(&t, NULL, "%s", format_text(n));
        table_add(&t, NULL, "%s", n->address);
        table_add(&t, n->switched_off || n->error[0] ? "31" : NULL, "%s", state_text(n));
        table_add(&t, NULL, "%" PRIu64, n->delivered);
        table_add(&t, NULL, "%" PRIu64, n->waiting);
        table_add(&t, NULL, "%" PRIu64, n->lost);
        table_add(&t, NULL, "%s", n->error[0] ? n->error : "-");
    }
    table_print(&t, stdout);
    table_done(&t);
}

static int run_list(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__ListNotifiersRequest req = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;

    (void) rest;
    ASSERT(rest_count == 0);
    return cli_query(values, "notify list", &req.base, print_list);
}

static const struct arg_command cmd_notify_list = {
    .name = "list",
    .summary = "list who gets messages",
    .examples = "  chronos notify list",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_list,
};

/* ---- delete ---------------------------------------------------------------------------------- */

static int delete_one(struct client *c, char *name, uint32_t output) {
    const Chronos__V1__DeleteNotifierResponse done = CHRONOS__V1__DELETE_NOTIFIER_RESPONSE__INIT;
    Chronos__V1__DeleteNotifierRequest req = CHRONOS__V1__DELETE_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) ProtobufCMessage *res = NULL;
    struct client_error e;

    req.name = name;
    /* A second try does not find it when the first had worked. */
    if (cli_try(c, &req.base, &res, &e) != 0 && !(e.code == RPC_NOT_FOUND && client_maybe_done(c)))
        return cli_fail(name, &e);
    if (output == CLI_JSON)
        return cli_print_message(res ? res : &done.base);
    printf("%s is deleted\n", name);
    return EXIT_CODE_OK;
}

static int run_delete(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    int worst = cli_connect(common, &c);

    for (size_t i = 0; c && i < rest_count; i++) {
        int r = delete_one(c, rest[i], common->output);

        worst = worst == EXIT_CODE_OK ? r : worst;
    }
    return worst;
}

static const struct arg_command cmd_notify_delete = {
    .name = "delete",
    .summary = "send somebody no more messages",
    .positional = "NAME...",
    .details =
        "What waits for it goes, too. When none is left of those that a rule names, all others\n"
        "are told instead.",
    .examples = "  chronos notify delete ops",
    CLI_ONLY_COMMON_OPTIONS,
    .rest_min = 1,
    .rest_max = 100,
    .run = run_delete,
};

/* ---- test ------------------------------------------------------------------------------------ */

/* What became of message @number. An exit code; -1: nothing is known yet. */
static int look(struct client *c, const Chronos__V1__GetNotifierRequest *req, uint64_t number,
                uint64_t lost) {
    _cleanup_(cli_reply_freep) Chronos__V1__GetNotifierResponse *res = NULL;
    int r = cli_call(c, req->name, &req->base, &res);

    if (r != 0)
        return r;
    r = -1;
    if (res->notifier && res->notifier->settled >= number && res->notifier->lost == lost) {
        r = EXIT_CODE_OK;
    } else if (res->notifier && res->notifier->error[0] && res->notifier->tries > 0) {
        fprintf(stderr, "chronos notify test: %s; it is tried again: chronos notify get %s\n",
                res->notifier->error, req->name);
        r = EXIT_CODE_FAILED;
    } else if (res->notifier && res->notifier->settled >= number) {
        fprintf(stderr, "chronos notify test: %s\n", res->notifier->error);
        r = EXIT_CODE_FAILED;
    }
    return r;
}

static int run_test(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    Chronos__V1__TestNotifierRequest req = CHRONOS__V1__TEST_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__TestNotifierResponse *res = NULL;
    Chronos__V1__GetNotifierRequest get = CHRONOS__V1__GET_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetNotifierResponse *before = NULL;
    const struct timespec pause = {.tv_nsec = LOOK_MS * 1000000L};
    int r = cli_connect(common, &c);

    ASSERT(rest_count == 1);
    req.name = get.name = rest[0];
    if (r == 0)
        r = cli_call(c, rest[0], &get.base, &before);
    if (r == 0)
        r = cli_call(c, rest[0], &req.base, &res);
    if (r != 0)
        return r;
    r = -1;
    for (unsigned i = 0; r < 0 && i < TEST_MS / LOOK_MS; i++) {
        (void) nanosleep(&pause, NULL);
        r = look(c, &get, res->number, before->notifier ? before->notifier->lost : 0);
    }
    if (common->output == CLI_JSON)
        cli_print_json(json_pack("{s:s, s:b}", "name", rest[0], "delivered", r == EXIT_CODE_OK));
    else if (r == EXIT_CODE_OK)
        printf("%s has taken the message\n", rest[0]);
    if (r >= 0)
        return r;
    fprintf(stderr, "chronos notify test: nothing is known after 30 s: chronos notify get %s\n",
            rest[0]);
    return EXIT_CODE_FAILED;
}

static const struct arg_command cmd_notify_test = {
    .name = "test",
    .summary = "send somebody a message now, and wait for what becomes of it",
    .positional = "NAME",
    .details =
        "It goes behind those that wait. A receiver that had switched itself off is on again.",
    .examples = "  chronos notify test ops",
    CLI_ONLY_COMMON_OPTIONS,
    .rest_min = 1,
    .rest_max = 1,
    .run = run_test,
};

/* ---- secret ---------------------------------------------------------------------------------- */

struct secret_values {
    struct cli_common common;
    const char *secret_file;
};

static int run_secret(void *values, char **rest, size_t rest_count) {
    const struct secret_values *v = values;
    Chronos__V1__ChangeNotifierSecretRequest req =
        CHRONOS__V1__CHANGE_NOTIFIER_SECRET_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ChangeNotifierSecretResponse *res = NULL;
    char secret[LINE_BYTES_MAX];
    int r = take_secret(v->secret_file, secret);

    ASSERT(rest_count == 1);
    req.name = rest[0];
    req.secret = secret;
    if (r == 0)
        r = cli_request(&v->common, rest[0], &req.base, &res);
    explicit_bzero(secret, sizeof(secret));
    if (r != 0)
        return r;
    if (v->common.output == CLI_TABLE)
        printf("%s\n", res->secret);
    explicit_bzero(res->secret, strlen(res->secret));
    return r;
}

static const struct arg_option secret_options[] = {
    {"secret-file", 0, ARG_STRING, "FILE", "your own whsec_... (default: a new one)", NULL, NULL,
     offsetof(struct secret_values, secret_file), 0, 0},
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_notify_secret = {
    .name = "rotate-secret",
    .summary = "sign a webhook's messages with a new secret, and print it",
    .positional = "NAME",
    .details =
        "For a day they are signed with the old one, too, so that the receiver can change over.",
    .examples = "  chronos notify rotate-secret ops",
    ARG_OPTIONS(secret_options, struct secret_values),
    .rest_min = 1,
    .rest_max = 1,
    .run = run_secret,
};

/* ---- rule ------------------------------------------------------------------------------------ */

struct rule_values {
    struct cli_common common;
    struct notify_options rule;
};

static void print_rule(const void *m) {
    const Chronos__V1__NotifyRule *rule = ((const Chronos__V1__ListNotifiersResponse *) m)->rule;

    if (rule->n_to == 0)
        printf("%-*sall notifiers\n", COLUMNS, "told");
    if (rule->n_when == 0)
        printf("%-*sfailed, recovered\n", COLUMNS, "of");
    notify_options_print(COLUMNS, rule);
}

static int set_rule(const struct rule_values *v, const ProtobufCMessage *list) {
    Chronos__V1__SetNotifyRuleRequest req = CHRONOS__V1__SET_NOTIFY_RULE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ListNotifiersResponse *now = NULL;
    _cleanup_(cli_reply_freep) ProtobufCMessage *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    struct arena a;
    int r = cli_connect(&v->common, &c);

    if (r == 0)
        r = cli_call(c, "notify rule", list, &now);
    if (r != 0)
        return r;
    arena_init(&a, ARENA_BYTES_MAX);
    req.rule = now->rule;
    r = notify_options_take(&v->rule, "", &a, &req.rule);
    if (r == 0)
        r = cli_call(c, "notify rule", &req.base, &res);
    arena_done(&a);
    return r;
}

static int run_rule(void *values, char **rest, size_t rest_count) {
    const struct rule_values *v = values;
    const Chronos__V1__ListNotifiersRequest req = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;
    int r = notify_options_given(&v->rule) ? set_rule(v, &req.base) : 0;

    (void) rest;
    ASSERT(rest_count == 0);
    return r == 0 ? cli_query(&v->common, "notify rule", &req.base, print_rule) : r;
}

static const struct arg_option rule_options[] = {
    NOTIFY_OPTIONS("", offsetof(struct rule_values, rule)),
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_notify_rule = {
    .name = "rule",
    .summary = "show or set who is told of what, in the whole cluster",
    .details =
        "A queue and a schedule may say their own: --notify-to and the like of queue set and\n"
        "schedule create. What they leave out is taken from here.",
    .examples =
        "  chronos notify rule --to ops --when failed --when recovered --when missed\n"
        "  chronos queue set billing --notify-to billing-team\n"
        "  chronos schedule update nightly --notify-after 3 --notify-remind 1d",
    ARG_OPTIONS(rule_options, struct rule_values),
    .run = run_rule,
};

/* ---- the group ------------------------------------------------------------------------------- */

static const struct arg_command *const children[] = {
    &cmd_notify_create, &cmd_notify_list,   &cmd_notify_get,    &cmd_notify_test,
    &cmd_notify_rule,   &cmd_notify_secret, &cmd_notify_delete, NULL};

static const struct arg_alias aliases[] = {{"secret", &cmd_notify_secret}, {NULL, NULL}};

const struct arg_command cmd_notify = {
    .name = "notify",
    .summary = "tell people when something breaks, and when it is well again",
    .examples =
        "  chronos notify create ops --webhook https://example.com/hooks/chronos\n"
        "  chronos notify test ops",
    .children = children,
    .aliases = aliases,
};
