/* `chronos cluster join-token`: creates a token with which new machines can join. */
#include "cli/cluster/cmd_cluster.h"

#include "cli/call/common.h"
#include "lib/args/edition.h"
#include "common/config/config.h"
#include "platform/crypto/join_token.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/join_service.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

struct join_values {
    struct cli_common common;
    uint32_t kind; /* index into kind_names */
    uint64_t ttl_ms;
    uint64_t uses;
    uint64_t replace; /* a node id, or 0 */
    struct arg_list queues;
};

static const char *const kind_names[] = {"node", "worker", NULL};

/* Stores the cluster's addresses in @t as a comma-separated list, as many as fit. */
static void take_addresses(const Chronos__V1__CreateJoinTokenResponse *res, struct join_token *t) {
    size_t len = 0;

    for (size_t i = 0; i < res->n_addresses; i++) {
        size_t room = sizeof(t->addresses) - len;
        int n = snprintf(t->addresses + len, room, "%s%s", len > 0 ? "," : "", res->addresses[i]);

        if (n < 0 || (size_t) n >= room) {
            t->addresses[len] = '\0';
            return;
        }
        len += (size_t) n;
    }
}

static int print_token(const struct join_values *v, const Chronos__V1__CreateJoinTokenResponse *res,
                       struct join_token *t) {
    char text[JOIN_TOKEN_TEXT_BYTES];
    int64_t expires_ms;

    if (res->authority_sha256.len != sizeof(t->authority)) {
        fputs("chronos: cluster join-token: the response has no valid CA fingerprint\n", stderr);
        return EXIT_CODE_FAILED;
    }
    memcpy(t->authority, res->authority_sha256.data, sizeof(t->authority));
    take_addresses(res, t);
    join_token_print(t, text);
    expires_ms = cli_now_ms() + (int64_t) v->ttl_ms;
    if (v->queues.count > 0)
        text_warn(
            "a host that has already joined keeps its scope; use \"chronos worker limit WORKER "
            "--queue QUEUE\"");
    if (v->common.output == CLI_JSON)
        return cli_print_object(AS_STRING("token", text), AS_STRING("for", kind_names[v->kind]),
                                AS_NUMBER("expires_at_ms", expires_ms), AS_NUMBER("uses", v->uses));
    puts(text);
    if (isatty(STDERR_FILENO))
        fprintf(stderr,
                "On the new machine, run: chronos setup %s TOKEN\n"
                "Without the package, run: chronos %s --join TOKEN\n",
                kind_names[v->kind], v->kind == 0 ? "server" : "worker");
    return EXIT_CODE_OK;
}

/* Checks that the node @id can be replaced, so that a mistake is reported here and not on the new
 * machine. Returns 0 or the exit code. */
static int check_replace(struct client *c, uint64_t id) {
    Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *res = NULL;
    bool is_member = false;
    int r = cli_call(c, "cluster join-token", &req.base, &res);

    if (r != 0)
        return r;
    for (size_t i = 0; i < res->n_nodes; i++)
        is_member |= res->nodes[i]->id == id;
    if (!is_member) {
        cli_error("--replace: node %" PRIu64
                  " is not a member; \"chronos status\" lists the members",
                  id);
        return EXIT_CODE_NOT_FOUND;
    }
    if (res->open_change[0])
        return cli_error(
            "--replace: another membership change is in progress: %s. Wait for it, or "
            "abandon it with \"chronos cluster remove NEW_ID\"",
            res->open_change);
    return 0;
}

static int run_join_token(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct join_values *v = values;
    Chronos__V1__CreateJoinTokenRequest req = CHRONOS__V1__CREATE_JOIN_TOKEN_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__CreateJoinTokenResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    struct client_error e;
    struct join_token t = {.replaces = (uint16_t) v->replace};
    uint8_t hash[32];
    int r;

    if (v->replace > 0 && (v->kind != 0 || v->uses != 1))
        return cli_usage(
            "--replace admits one node; it cannot be combined with --uses or --for worker");
    if (getrandom(t.secret, sizeof(t.secret), 0) != (ssize_t) sizeof(t.secret))
        return cli_fail_errno(-errno);
    join_token_set_edition(&t, EDITION);
    r = cli_connect(&v->common, &c);
    if (r == 0 && v->replace > 0)
        r = check_replace(c, v->replace);
    if (r != 0)
        return r;
    r = join_token_hash(t.secret, hash);
    if (r < 0)
        return cli_fail_errno(r);
    req.secret_sha256 = (ProtobufCBinaryData){.len = sizeof(hash), .data = hash};
    req.kind = v->kind == 0 ? CHRONOS__V1__MACHINE_KIND__MACHINE_NODE
                            : CHRONOS__V1__MACHINE_KIND__MACHINE_WORKER;
    req.ttl_ms = (int64_t) v->ttl_ms;
    req.uses = (uint32_t) v->uses;
    req.queues = (char **) (uintptr_t) v->queues.items; /* packing only reads them */
    req.n_queues = v->queues.count;
    if (cli_try(c, &req.base, &res, &e) != 0)
        return cli_fail("cluster join-token", &e);
    return print_token(v, res, &t);
}

static const struct arg_option join_options[] = {
    {"for", 0, ARG_CHOICE, NULL, "kind of machine that may join", "node", kind_names,
     offsetof(struct join_values, kind), 0, 0},
    {"ttl", 0, ARG_DURATION, "TIME", "lifetime of the token, at most 7d", "15m", NULL,
     offsetof(struct join_values, ttl_ms), 1000, 7ULL * 24 * 3600 * 1000},
    {"uses", 0, ARG_UINT, "N", "number of machines that may join with the token, at most 50", "1",
     NULL, offsetof(struct join_values, uses), 1, 50},
    LIST_OPTION("queue", 'q', "PATTERN", offsetof(struct join_values, queues),
                "limit the workers to the queues that match, such as 'billing.*'"),
    {"replace", 0, ARG_UINT, "ID", "the new node replaces this one, at the same or another address",
     NULL, NULL, offsetof(struct join_values, replace), 1, CONFIG_NODE_ID_MAX},
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_cluster_join_token = {
    .name = "join-token",
    .summary = "create a token with which new nodes or workers can join",
    .details =
        "The token contains the addresses of the cluster, the fingerprint of its CA and a\n"
        "secret. Pass it to \"chronos server --join\" or \"chronos worker --join\". Anyone who\n"
        "has the token can join until it expires or is used up.\n\n"
        "With --replace, the old node is removed when the new one becomes a voter. Its\n"
        "certificate and the tokens in its data directory then stop working.\n\n"
        "This command requires a cluster that issues its own certificates.",
    .examples =
        "  chronos cluster join-token --uses 2\n"
        "  chronos cluster join-token --replace 3\n"
        "  chronos cluster join-token --for worker --queue 'billing.*' --ttl 1h",
    ARG_OPTIONS(join_options, struct join_values),
    .run = run_join_token,
};
