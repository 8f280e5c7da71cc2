/* `chronos cluster add, remove, promote, demote, replace, transfer-leader`: who is a member, and
 * who leads. Each is one call that any node passes on to the leader. */
#include "cli/cluster/cmd_cluster.h"

#include "base/address.h"
#include "base/units.h"
#include "cli/call/common.h"
#include "cli/call/cron_hosts.h"
#include "cli/call/stranded.h"
#include "common/config/config.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>
#include <string.h>

struct change_values {
    struct cli_common common;
    const char *client;
    bool learner;
};

struct transfer_values {
    struct cli_common common;
    uint64_t to;
};

int cluster_parse_node(const char *text, uint64_t *ret) {
    struct errtext ignored;

    if (units_parse_uint(text, ret, &ignored) != 0 || *ret < 1 || *ret > CONFIG_NODE_ID_MAX)
        return cli_usage("invalid node id \"%.64s\": must be an integer from 1 to %d", text,
                         CONFIG_NODE_ID_MAX);
    return EXIT_CODE_OK;
}

static int check_address(const char *what, const char *text) {
    struct errtext why;

    if (address_check(text, &why) != 0)
        return cli_usage("%s: %s", what, why.s);
    return EXIT_CODE_OK;
}

/* Cron is masked on a mirrored host, so stopping its worker would stop the entries. */
static void warn_about_crontabs(struct client *c, uint64_t id) {
    const Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
    _cleanup_(buf_done) struct buf hosts = {0};
    struct client_error e;

    /* The report of an unavailable cluster is left to the next call. */
    if (cli_try(c, &req.base, &s, &e) == 0 && cluster_serves_reads(s) &&
        cron_hosts_list(c, &hosts) == 0 && hosts.len > 0)
        text_warn(
            "if the host of node %" PRIu64
            " runs its crontabs with Chronos, run \"chronos cron disable\" there before you "
            "stop its worker, or no entry will run. Then run \"chronos worker forget WORKER\"",
            id);
}

/* @done and @already describe the two results for the node @id. The change removes the node
 * @leaving, unless that is 0. */
static int change(const struct cli_common *common, const char *what,
                  const ProtobufCMessage *request, uint64_t id, uint64_t leaving, const char *done,
                  const char *already) {
    _cleanup_(cli_reply_freep) Chronos__V1__ChangeMembershipResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(stranded_done) struct stranded stranded = {0};
    char worker[32]; /* the embedded worker of the node that leaves */
    int r = leaving != 0 ? cli_connect(common, &c) : 0;

    (void) snprintf(worker, sizeof(worker), "node%" PRIu64, leaving);
    if (c) {
        warn_about_crontabs(c, leaving);
        r = stranded_find_schedules(common, &(struct stranded_change){.worker = worker}, &stranded);
    }
    if (r == 0)
        r = cli_request(common, what, request, &res);
    if (r == 0 && common->output == CLI_TABLE)
        printf("Node %" PRIu64 " %s (log index %" PRIu64 ").\n", id, res->changed ? done : already,
               res->index);
    if (r == 0)
        stranded_warn_schedules(&stranded, worker);
    return r;
}

/* ---- add ----------------------------------------------------------------------------------- */

static int run_add(void *values, char **rest, _unused_ size_t rest_count) {
    const struct change_values *v = values;
    Chronos__V1__AddNodeRequest req = CHRONOS__V1__ADD_NODE_REQUEST__INIT;
    int r = cluster_parse_node(rest[0], &req.id);

    if (r == EXIT_CODE_OK)
        r = check_address("PEER_ADDRESS", rest[1]);
    if (r == EXIT_CODE_OK && v->client)
        r = check_address("--client", v->client);
    if (r != EXIT_CODE_OK)
        return r;
    req.peer_address = rest[1];
    if (v->client)
        req.client_address = (char *) (uintptr_t) v->client;
    req.stay_learner = v->learner;
    return change(&v->common, "cluster add", &req.base, req.id, /* leaving= */ 0,
                  v->learner ? "is now a learner; start it with --join"
                             : "is now a learner and will become a voter when it has caught up; "
                               "start it with --join",
                  "is already a member");
}

static const struct arg_option add_options[] = {
    STRING_OPTION("client", 0, "HOST:PORT", offsetof(struct change_values, client),
                  "client address of the new node (default: the address that it advertises)"),
    FLAG_OPTION("learner", 0, offsetof(struct change_values, learner),
                "keep the node a learner, which replicates the state but does not vote"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_cluster_add = {
    .name = "add",
    .summary = "add a node",
    .positional = "ID PEER_ADDRESS",
    .details =
        "The id must never have been used in this cluster. \"chronos server --join\" adds its\n"
        "node automatically; use this command to add a node in advance or as a learner.",
    .examples =
        "  chronos cluster add 4 10.0.0.4:7402\n"
        "  chronos cluster add 5 10.0.0.5:7402 --client 10.0.0.5:7400 --learner\n"
        "  chronos cluster add 4 10.0.0.4:7402 --client 10.0.0.4:7400",
    ARG_OPTIONS(add_options, struct change_values),
    .run = run_add,
};

/* ---- remove, promote, demote --------------------------------------------------------------- */

static int run_remove(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__RemoveNodeRequest req = CHRONOS__V1__REMOVE_NODE_REQUEST__INIT;
    int r = cluster_parse_node(rest[0], &req.id);

    return r != EXIT_CODE_OK ? r
                             : change(common, "cluster remove", &req.base, req.id, req.id,
                                      "was removed and will shut down", "was already removed");
}

const struct arg_command cmd_cluster_remove = {
    .name = "remove",
    .summary = "remove a node from the cluster permanently",
    .positional = "ID",
    .details =
        "The node shuts down with exit code 78. Its id and its data directory cannot be used\n"
        "in this cluster again.\n\n"
        "If the node had an embedded worker, run \"chronos worker forget nodeID\" afterwards.\n"
        "Until then, jobs that may run only on that worker keep waiting.\n\n"
        "If Chronos runs the crontabs of the node's host, run \"chronos cron disable\" there "
        "first.",
    .examples = "  chronos cluster remove 3",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_remove,
};

static int run_promote(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__PromoteNodeRequest req = CHRONOS__V1__PROMOTE_NODE_REQUEST__INIT;
    int r = cluster_parse_node(rest[0], &req.id);

    return r != EXIT_CODE_OK
               ? r
               : change(common, "cluster promote", &req.base, req.id, /* leaving= */ 0,
                        "will become a voter when it has caught up", "is already a voter");
}

const struct arg_command cmd_cluster_promote = {
    .name = "promote",
    .summary = "make a learner a voter once it has caught up",
    .positional = "ID",
    .examples = "  chronos cluster promote 4",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_promote,
};

static int run_demote(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__DemoteNodeRequest req = CHRONOS__V1__DEMOTE_NODE_REQUEST__INIT;
    int r = cluster_parse_node(rest[0], &req.id);

    return r != EXIT_CODE_OK ? r
                             : change(common, "cluster demote", &req.base, req.id, /* leaving= */ 0,
                                      "is now a learner", "is already a learner");
}

const struct arg_command cmd_cluster_demote = {
    .name = "demote",
    .summary = "make a voter a learner, which replicates the state but does not vote",
    .positional = "ID",
    .examples = "  chronos cluster demote 3",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_demote,
};

/* ---- replace ------------------------------------------------------------------------------- */

static int run_replace(void *values, char **rest, _unused_ size_t rest_count) {
    const struct change_values *v = values;
    Chronos__V1__ReplaceNodeRequest req = CHRONOS__V1__REPLACE_NODE_REQUEST__INIT;
    int r = cluster_parse_node(rest[0], &req.old_id);

    if (r == EXIT_CODE_OK)
        r = cluster_parse_node(rest[1], &req.new_id);
    if (r == EXIT_CODE_OK)
        r = check_address("PEER_ADDRESS", rest[2]);
    if (r == EXIT_CODE_OK && v->client)
        r = check_address("--client", v->client);
    if (r == EXIT_CODE_OK && req.old_id == req.new_id)
        r = cli_usage("NEW_ID must differ from OLD_ID: node id %" PRIu64 " cannot be reused",
                      req.old_id);
    if (r != EXIT_CODE_OK)
        return r;
    req.peer_address = rest[2];
    if (v->client)
        req.client_address = (char *) (uintptr_t) v->client;
    return change(&v->common, "cluster replace", &req.base, req.new_id, req.old_id,
                  "is now a learner and will replace the old node when it has caught up; start it "
                  "with --join",
                  "is already replacing that node");
}

static const struct arg_option replace_options[] = {
    STRING_OPTION("client", 0, "HOST:PORT", offsetof(struct change_values, client),
                  "client address of the new node (default: the address that it advertises)"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_cluster_replace = {
    .name = "replace",
    .summary = "replace a running or failed node with a new one",
    .positional = "OLD_ID NEW_ID PEER_ADDRESS",
    .details =
        "Use this command if a node has lost its disk. Start the new node with a new id and\n"
        "an empty data directory. The old node is removed in the same step in which the new\n"
        "node becomes a voter. PEER_ADDRESS may be the old node's, if that node has stopped.\n\n"
        "If the cluster issues its own certificates, use \"chronos cluster join-token\n"
        "--replace OLD_ID\" instead.",
    .examples =
        "  chronos cluster replace 2 4 10.0.0.2:7402\n"
        "  chronos server --node.id 4 --node.data_dir /var/lib/chronos --join 10.0.0.1:7400",
    ARG_OPTIONS(replace_options, struct change_values),
    .run = run_replace,
};

/* ---- transfer-leader ----------------------------------------------------------------------- */

static int run_transfer(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct transfer_values *v = values;
    Chronos__V1__TransferLeaderRequest req = CHRONOS__V1__TRANSFER_LEADER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__TransferLeaderResponse *res = NULL;
    int r;

    req.to = v->to;
    r = cli_request(&v->common, "cluster transfer-leader", &req.base, &res);
    if (r == 0 && v->common.output == CLI_TABLE)
        printf("Node %" PRIu64 " is the leader in term %" PRIu64 ".\n", res->leader_id, res->term);
    return r;
}

static const struct arg_option transfer_options[] = {
    {"to", 0, ARG_UINT, "ID",
     "node that should become the leader (default: the most up-to-date voter)", NULL, NULL,
     offsetof(struct transfer_values, to), 1, CONFIG_NODE_ID_MAX},
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_cluster_transfer = {
    .name = "transfer-leader",
    .summary = "transfer leadership to another voter",
    .examples = "  chronos cluster transfer-leader\n  chronos cluster transfer-leader --to 2",
    ARG_OPTIONS(transfer_options, struct transfer_values),
    .run = run_transfer,
};
