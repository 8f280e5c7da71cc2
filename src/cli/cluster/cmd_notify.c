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

#define SERVICE "/chronos.v1.NotifyService/"
#define COLUMNS 16
#define LINE_BYTES_MAX 4096
#define TEST_MS 30000
#define LOOK_MS 50
#define ARENA_BYTES_MAX ((size_t) 1024 * 1024)
#define FORMAT(x) CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_##x

static int call(struct client *c, const char *what, const char *path, const ProtobufCMessage *req,
                const ProtobufCMessageDescriptor *reply, ProtobufCMessage **ret) {
    struct client_error e;

    return client_call(c, path, req, reply, ret, &e) == 0 ? EXIT_CODE_OK : cli_fail(what, &e);
}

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

static int print_created(const char *name, const char *secret, bool only_named) {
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
    return 0;
}

static int run_create(void *values, char **rest, size_t rest_count) {
    const struct create_values *v = values;
    _cleanup_(client_freep) struct client *c = NULL;
    Chronos__V1__CreateNotifierRequest req = CHRONOS__V1__CREATE_NOTIFIER_REQUEST__INIT;
    Chronos__V1__CreateNotifierResponse *res = NULL;
    char address[LINE_BYTES_MAX], secret[LINE_BYTES_MAX] = "";
    int r = take_address(v, &req, address);

    ASSERT(rest_count == 1);
    if (r == 0 && (req.format == FORMAT(WEBHOOK) || v->secret_file))
        r = take_secret(v->secret_file, secret);
    if (r == 0)
        r = cli_connect(&v->common, &c);
    req.name = rest[0];
    req.secret = secret;
    req.only_named = v->only_named;
    if (r == 0)
        r = call(c, rest[0], SERVICE "CreateNotifier", &req.base,
                 &chronos__v1__create_notifier_response__descriptor, (ProtobufCMessage **) &res);
    explicit_bzero(secret, sizeof(secret));
    if (r != 0)
        return r;
    r = v->common.output == CLI_JSON ? cli_print_message(&res->base)
                                     : print_created(rest[0], res->secret, v->only_named);
    explicit_bzero(res->secret, strlen(res->secret));
    chronos__v1__create_notifier_response__free_unpacked(res, NULL);
    return r < 0 ? cli_fail_errno(r) : r;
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
    .options = create_options,
    .options_count = ARRAY_LEN(create_options),
    .values_bytes = sizeof(struct create_values),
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

static int print_notifier(const ProtobufCMessage *m) {
    const Chronos__V1__Notifier *n = ((const Chronos__V1__GetNotifierResponse *) m)->notifier;
    char at[32];
    int r;

    if (!n)
        return 0;
    r = text_field(COLUMNS, "notifier", n->name);
    if (r == 0)
        r = text_field(COLUMNS, "to", n->address);
    if (r < 0)
        return r;
    printf("%-*s%s\n%-*s%s\n", COLUMNS, "format", format_text(n), COLUMNS, "state", state_text(n));
    r = text_field(COLUMNS, "error", n->error);
    printf("%-*s%" PRIu64 "\n%-*s%" PRIu64 "\n%-*s%" PRIu64 "\n", COLUMNS, "delivered",
           n->delivered, COLUMNS, "waiting", n->waiting, COLUMNS, "lost", n->lost);
    if (n->next_try_at_ms > 0)
        printf("%-*s%s\n", COLUMNS, "next try", text_time(n->next_try_at_ms, at));
    if (n->delivered_at_ms > 0)
        printf("%-*s%s\n", COLUMNS, "last delivered", text_time(n->delivered_at_ms, at));
    if (n->only_named)
        printf("%-*s%s\n", COLUMNS, "told", "only where it is named");
    printf("%-*s%s\n", COLUMNS, "created", text_time(n->created_at_ms, at));
    return r == 0 ? text_field(COLUMNS, "created by", n->created_by) : r;
}

static int run_get(void *values, char **rest, size_t rest_count) {
    Chronos__V1__GetNotifierRequest req = CHRONOS__V1__GET_NOTIFIER_REQUEST__INIT;

    ASSERT(rest_count == 1);
    req.name = rest[0];
    return cli_query(values, rest[0], SERVICE "GetNotifier", &req.base,
                     &chronos__v1__get_notifier_response__descriptor, print_notifier);
}

static const struct arg_option plain_options[] = {CLI_COMMON_OPTIONS};

static const struct arg_command cmd_notify_get = {
    .name = "get",
    .summary = "show one, and what became of its messages",
    .positional = "NAME",
    .examples = "  chronos notify get ops",
    .options = plain_options,
    .options_count = ARRAY_LEN(plain_options),
    .values_bytes = sizeof(struct cli_common),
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

static int print_list(const ProtobufCMessage *m) {
    const Chronos__V1__ListNotifiersResponse *res = (const void *) m;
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
    return 0;
}

static int run_list(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__ListNotifiersRequest req = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;

    (void) rest;
    ASSERT(rest_count == 0);
    return cli_query(values, "notify list", SERVICE "ListNotifiers", &req.base,
                     &chronos__v1__list_notifiers_response__descriptor, print_list);
}

static const struct arg_command cmd_notify_list = {
    .name = "list",
    .summary = "list who gets messages",
    .examples = "  chronos notify list",
    .options = plain_options,
    .options_count = ARRAY_LEN(plain_options),
    .values_bytes = sizeof(struct cli_common),
    .run = run_list,
};

/* ---- delete ---------------------------------------------------------------------------------- */

static int delete_one(struct client *c, char *name, uint32_t output) {
    const Chronos__V1__DeleteNotifierResponse done = CHRONOS__V1__DELETE_NOTIFIER_RESPONSE__INIT;
    Chronos__V1__DeleteNotifierRequest req = CHRONOS__V1__DELETE_NOTIFIER_REQUEST__INIT;
    ProtobufCMessage *res = NULL;
    struct client_error e;
    int r = 0;

    req.name = name;
    /* A second try does not find it when the first had worked. */
    if (client_call(c, SERVICE "DeleteNotifier", &req.base,
                    &chronos__v1__delete_notifier_response__descriptor, &res, &e) != 0 &&
        !(e.code == RPC_NOT_FOUND && client_maybe_done(c)))
        return cli_fail(name, &e);
    if (output == CLI_JSON)
        r = cli_print_message(res ? res : &done.base);
    else
        printf("%s is deleted\n", name);
    if (res)
        protobuf_c_message_free_unpacked(res, NULL);
    return r < 0 ? cli_fail_errno(r) : r;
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
    .options = plain_options,
    .options_count = ARRAY_LEN(plain_options),
    .values_bytes = sizeof(struct cli_common),
    .rest_min = 1,
    .rest_max = 100,
    .run = run_delete,
};

/* ---- test ------------------------------------------------------------------------------------ */

static void pause_a_little(void) {
    const struct timespec t = {.tv_nsec = LOOK_MS * 1000000L};

    (void) nanosleep(&t, NULL);
}

/* What became of message @number. An exit code; -1: nothing is known yet. */
static int look(struct client *c, const char *name, uint64_t number, uint64_t lost) {
    Chronos__V1__GetNotifierRequest req = CHRONOS__V1__GET_NOTIFIER_REQUEST__INIT;
    Chronos__V1__GetNotifierResponse *res = NULL;
    int r;

    req.name = (char *) (uintptr_t) name; /* packing reads only */
    r = call(c, name, SERVICE "GetNotifier", &req.base,
             &chronos__v1__get_notifier_response__descriptor, (ProtobufCMessage **) &res);
    if (r != 0)
        return r;
    r = -1;
    if (res->notifier && res->notifier->settled >= number && res->notifier->lost == lost) {
        r = EXIT_CODE_OK;
    } else if (res->notifier && res->notifier->error[0] && res->notifier->tries > 0) {
        fprintf(stderr, "chronos notify test: %s; it is tried again: chronos notify get %s\n",
                res->notifier->error, name);
        r = EXIT_CODE_FAILED;
    } else if (res->notifier && res->notifier->settled >= number) {
        fprintf(stderr, "chronos notify test: %s\n", res->notifier->error);
        r = EXIT_CODE_FAILED;
    }
    chronos__v1__get_notifier_response__free_unpacked(res, NULL);
    return r;
}

static int lost_so_far(struct client *c, const char *name, uint64_t *ret) {
    Chronos__V1__GetNotifierRequest req = CHRONOS__V1__GET_NOTIFIER_REQUEST__INIT;
    Chronos__V1__GetNotifierResponse *res = NULL;
    int r;

    req.name = (char *) (uintptr_t) name;
    r = call(c, name, SERVICE "GetNotifier", &req.base,
             &chronos__v1__get_notifier_response__descriptor, (ProtobufCMessage **) &res);
    if (r != 0)
        return r;
    *ret = res->notifier ? res->notifier->lost : 0;
    chronos__v1__get_notifier_response__free_unpacked(res, NULL);
    return 0;
}

static int run_test(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    Chronos__V1__TestNotifierRequest req = CHRONOS__V1__TEST_NOTIFIER_REQUEST__INIT;
    Chronos__V1__TestNotifierResponse *res = NULL;
    uint64_t number, lost = 0;
    int r = cli_connect(common, &c);

    ASSERT(rest_count == 1);
    req.name = rest[0];
    if (r == 0)
        r = lost_so_far(c, rest[0], &lost);
    if (r == 0)
        r = call(c, rest[0], SERVICE "TestNotifier", &req.base,
                 &chronos__v1__test_notifier_response__descriptor, (ProtobufCMessage **) &res);
    if (r != 0)
        return r;
    number = res->number;
    chronos__v1__test_notifier_response__free_unpacked(res, NULL);
    r = -1;
    for (unsigned i = 0; r < 0 && i < TEST_MS / LOOK_MS; i++) {
        pause_a_little();
        r = look(c, rest[0], number, lost);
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
    .options = plain_options,
    .options_count = ARRAY_LEN(plain_options),
    .values_bytes = sizeof(struct cli_common),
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
    _cleanup_(client_freep) struct client *c = NULL;
    Chronos__V1__ChangeNotifierSecretRequest req =
        CHRONOS__V1__CHANGE_NOTIFIER_SECRET_REQUEST__INIT;
    Chronos__V1__ChangeNotifierSecretResponse *res = NULL;
    char secret[LINE_BYTES_MAX];
    int r = take_secret(v->secret_file, secret);

    ASSERT(rest_count == 1);
    if (r == 0)
        r = cli_connect(&v->common, &c);
    req.name = rest[0];
    req.secret = secret;
    if (r == 0)
        r = call(c, rest[0], SERVICE "ChangeNotifierSecret", &req.base,
                 &chronos__v1__change_notifier_secret_response__descriptor,
                 (ProtobufCMessage **) &res);
    explicit_bzero(secret, sizeof(secret));
    if (r != 0)
        return r;
    if (v->common.output == CLI_JSON)
        r = cli_print_message(&res->base);
    else
        printf("%s\n", res->secret);
    explicit_bzero(res->secret, strlen(res->secret));
    chronos__v1__change_notifier_secret_response__free_unpacked(res, NULL);
    return r < 0 ? cli_fail_errno(r) : r;
}

static const struct arg_option secret_options[] = {
    {"secret-file", 0, ARG_STRING, "FILE", "your own whsec_... (default: a new one)", NULL, NULL,
     offsetof(struct secret_values, secret_file), 0, 0},
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_notify_secret = {
    .name = "secret",
    .summary = "sign a webhook's messages with a new secret, and print it",
    .positional = "NAME",
    .details =
        "For a day they are signed with the old one, too, so that the receiver can change over.",
    .examples = "  chronos notify secret ops",
    .options = secret_options,
    .options_count = ARRAY_LEN(secret_options),
    .values_bytes = sizeof(struct secret_values),
    .rest_min = 1,
    .rest_max = 1,
    .run = run_secret,
};

/* ---- rule ------------------------------------------------------------------------------------ */

struct rule_values {
    struct cli_common common;
    struct notify_options rule;
};

static int print_rule(const ProtobufCMessage *m) {
    const Chronos__V1__NotifyRule *rule = ((const Chronos__V1__ListNotifiersResponse *) m)->rule;

    if (rule->n_to == 0)
        printf("%-*sall notifiers\n", COLUMNS, "told");
    if (rule->n_when == 0)
        printf("%-*sbroken, fixed\n", COLUMNS, "of");
    notify_options_print(COLUMNS, rule);
    return 0;
}

static int set_rule(struct client *c, const struct rule_values *v,
                    const Chronos__V1__ListNotifiersResponse *now) {
    Chronos__V1__SetNotifyRuleRequest req = CHRONOS__V1__SET_NOTIFY_RULE_REQUEST__INIT;
    Chronos__V1__SetNotifyRuleResponse *res = NULL;
    struct arena a;
    int r;

    arena_init(&a, ARENA_BYTES_MAX);
    req.rule = now->rule;
    r = notify_options_take(&v->rule, "", &a, &req.rule);
    if (r == 0)
        r = call(c, "notify rule", SERVICE "SetNotifyRule", &req.base,
                 &chronos__v1__set_notify_rule_response__descriptor, (ProtobufCMessage **) &res);
    if (res)
        chronos__v1__set_notify_rule_response__free_unpacked(res, NULL);
    arena_done(&a);
    return r;
}

static int run_rule(void *values, char **rest, size_t rest_count) {
    const struct rule_values *v = values;
    const Chronos__V1__ListNotifiersRequest req = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    ProtobufCMessage *now = NULL;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    if (!notify_options_given(&v->rule))
        return cli_query(&v->common, "notify rule", SERVICE "ListNotifiers", &req.base,
                         &chronos__v1__list_notifiers_response__descriptor, print_rule);
    r = cli_connect(&v->common, &c);
    if (r == 0)
        r = call(c, "notify rule", SERVICE "ListNotifiers", &req.base,
                 &chronos__v1__list_notifiers_response__descriptor, &now);
    if (r != 0)
        return r;
    r = set_rule(c, v, (const Chronos__V1__ListNotifiersResponse *) (const void *) now);
    protobuf_c_message_free_unpacked(now, NULL);
    return r == 0 ? cli_query(&v->common, "notify rule", SERVICE "ListNotifiers", &req.base,
                              &chronos__v1__list_notifiers_response__descriptor, print_rule)
                  : r;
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
        "  chronos notify rule --to ops --when broken --when fixed --when missed\n"
        "  chronos queue set billing --notify-to billing-team\n"
        "  chronos schedule update nightly --notify-after 3 --notify-remind 1d",
    .options = rule_options,
    .options_count = ARRAY_LEN(rule_options),
    .values_bytes = sizeof(struct rule_values),
    .run = run_rule,
};

/* ---- the group ------------------------------------------------------------------------------- */

static const struct arg_command *const children[] = {
    &cmd_notify_create, &cmd_notify_list,   &cmd_notify_get,    &cmd_notify_test,
    &cmd_notify_rule,   &cmd_notify_secret, &cmd_notify_delete, NULL};

const struct arg_command cmd_notify = {
    .name = "notify",
    .summary = "tell people when something breaks, and when it is well again",
    .examples =
        "  chronos notify create ops --webhook https://example.com/hooks/chronos\n"
        "  chronos notify test ops",
    .children = children,
};
