/* `chronos worker hosts`, `limit` and `revoke`: manage the certificates of worker hosts. */
#include "cli/cluster/cmd_cluster.h"

#include "cli/call/stranded.h"

#include "chronos/v1/join_service.pb-c.h"

static void print_hosts(const void *m) {
    static const struct table_column columns[] = {{"WORKER", TABLE_LEFT, false},
                                                  {"CREDENTIAL", TABLE_LEFT, false},
                                                  {"QUEUES", TABLE_LEFT, true},
                                                  {"JOINED", TABLE_LEFT, false},
                                                  {"REVOKED", TABLE_LEFT, false}};
    const Chronos__V1__ListHostsResponse *res = m;
    _cleanup_(table_done) struct table t = TABLE_OF(columns, "JOINED");
    char when[32];

    for (size_t i = 0; i < res->n_hosts; i++) {
        const Chronos__V1__Host *h = res->hosts[i];

        table_add(&t, NULL, "%s", h->worker_id);
        table_add(&t, NULL, "%s", h->uses_token ? "token" : "certificate");
        cluster_add_names(&t, h->queues, h->n_queues, "(all)");
        table_add(&t, NULL, "%s", h->joined_at_ms ? text_time(h->joined_at_ms, when) : "-");
        table_add(&t, NULL, "%s", h->revoked_at_ms ? text_time(h->revoked_at_ms, when) : "-");
    }
    table_print(&t, stdout);
}

static int run_hosts(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__ListHostsRequest req = CHRONOS__V1__LIST_HOSTS_REQUEST__INIT;

    return cli_query(values, "worker hosts", &req.base, print_hosts);
}

const struct arg_command cmd_worker_hosts = {
    .name = "hosts",
    .summary = "list the worker hosts with their scopes",
    .examples = "  chronos worker hosts",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_hosts,
};

struct change_values {
    struct cli_common common;
    struct arg_list queues;
    bool force;
};

static int change(const struct change_values *v, const char *id, const ProtobufCMessage *req,
                  const struct arg_list *kept_queues, const char *done) {
    const struct stranded_change effect = {
        .worker = id, .queues = kept_queues, .keeps_entries = true};
    _cleanup_(cli_reply_freep) Chronos__V1__ChangeHostResponse *res = NULL;
    _cleanup_(stranded_done) struct stranded stranded = {0};
    int r = stranded_find_schedules(&v->common, &effect, &stranded);

    if (r == 0)
        r = cli_request(&v->common, id, req, &res);
    if (r == 0 && v->common.output == CLI_TABLE)
        printf("%s %s.\nIf it also has an API token, use \"chronos token revoke NAME\".\n", id,
               done);
    if (r == 0)
        stranded_warn_schedules(&stranded, id);
    return r;
}

static int run_limit(void *values, char **rest, _unused_ size_t rest_count) {
    Chronos__V1__LimitHostRequest req = CHRONOS__V1__LIMIT_HOST_REQUEST__INIT;
    const struct change_values *v = values;

    req.worker_id = rest[0];
    req.queues = (char **) (uintptr_t) v->queues.items; /* packing only reads them */
    req.n_queues = v->queues.count;
    req.force = v->force;
    return change(v, rest[0], &req.base, &v->queues,
                  "has the new scope, which also limits its option --queues");
}

static const struct arg_option limit_options[] = {
    LIST_OPTION("queue", 'q', "PATTERN", offsetof(struct change_values, queues),
                "allow the queues that match; '*' allows all (required)"),
    FLAG_OPTION("force", 0, offsetof(struct change_values, force),
                "continue even if the host is unknown or there are too many schedules to check"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_worker_limit = {
    .name = "limit",
    .summary = "replace the queues that a host's certificate allows",
    .positional = "WORKER",
    .examples = "  chronos worker limit web1 --queue 'billing.*'",
    ARG_OPTIONS(limit_options, struct change_values),
    .run = run_limit,
};

static int run_revoke(void *values, char **rest, _unused_ size_t rest_count) {
    Chronos__V1__RevokeHostRequest req = CHRONOS__V1__REVOKE_HOST_REQUEST__INIT;
    const struct change_values *v = values;

    req.worker_id = rest[0];
    req.force = v->force;
    return change(v, rest[0], &req.base, /* kept_queues= */ NULL,
                  "is revoked, and so is a join token that it used at feature level 6");
}

static const struct arg_option revoke_options[] = {
    FLAG_OPTION("force", 0, offsetof(struct change_values, force), "accept an unknown host"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_worker_revoke = {
    .name = "revoke",
    .summary = "revoke a host's certificate and disconnect the host",
    .positional = "WORKER",
    .details =
        "The host's jobs may keep running, and are treated like those of an unreachable worker.\n"
        "Its join token becomes invalid. If the host also has an API token, revoke that too.",
    .examples = "  chronos worker revoke web1",
    ARG_OPTIONS(revoke_options, struct change_values),
    .run = run_revoke,
};
