/* Asking a running cluster to take this node: a client's two calls, before the node itself runs.
 *
 * Blocking and with pauses: without an answer there is nothing else to do. Signals are looked at
 * between tries. */
#include "server/server_internal.h"

#include "common/client/client.h"
#include "base/hex.h"
#include "platform/crypto/join_token.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#define JOIN_DEADLINE_MS 60000
#define JOIN_TRY_MS                                                                                \
    2000 /* one call with the client's own repetitions; then signals are looked at */
#define JOIN_PAUSE_MS 200
#define JOIN_REPORT_FIRST_MS 1000
#define JOIN_REPORT_MS 5000
#define JOIN_PROBE_MS 300

struct join {
    struct server *server;
    struct client *client;
    uint64_t deadline_ns;
    uint64_t report_ns; /* when it says again what it waits for */
    struct client_error last;
};

static int join_begin(struct join *j, struct server *s, struct errtext *reterr) {
    uint64_t now = uv_hrtime();
    int rc;

    *j = (struct join){.server = s,
                       .deadline_ns = now + JOIN_DEADLINE_MS * NS_PER_MS,
                       .report_ns = now + JOIN_REPORT_FIRST_MS * NS_PER_MS};
    rc = client_new(s->config.join, JOIN_TRY_MS, &j->client, reterr);
    return rc > 0 ? ERR_CONFIG : rc;
}

/* ---- saying why ------------------------------------------------------------------------------ */

/* What one address says when it is asked alone. */
static void probe(const char *address, struct client_error *ret) {
    Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    Chronos__V1__GetClusterStatusResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    struct errtext why = {0};

    req.local_only = true;
    if (client_new(address, JOIN_PROBE_MS, &c, &why) != 0) {
        (void) snprintf(ret->message, sizeof(ret->message), "%s", why.s);
        return;
    }
    if (client_call(c, "/chronos.v1.ClusterService/GetClusterStatus", &req.base,
                    &chronos__v1__get_cluster_status_response__descriptor,
                    (ProtobufCMessage **) &res, ret) != 0)
        return;
    (void) snprintf(ret->message, sizeof(ret->message), "%s",
                    res->leader_id ? "reachable" : "reachable, but knows no leader");
    protobuf_c_message_free_unpacked(&res->base, NULL);
}

static void report(struct join *j) {
    struct server *s = j->server;

    j->report_ns = uv_hrtime() + JOIN_REPORT_MS * NS_PER_MS;
    log_warn(&s->log, "waiting for the cluster to accept this node",
             "node=%" PRIu64 " reason=\"%s\"", s->config.node.id, j->last.message);
    for (const char *p = s->config.join; strchr(s->config.join, ',') && p;) {
        char one[CLIENT_ADDRESS_BYTES_MAX];
        struct client_error said = {0};
        size_t len = strcspn(p, ",");

        (void) snprintf(one, sizeof(one), "%.*s", (int) len, p);
        probe(one, &said);
        log_warn(&s->log, "status of a join address", "node=%" PRIu64 " address=%s answer=\"%s\"",
                 s->config.node.id, one, said.message);
        p = p[len] ? p + len + 1 : NULL;
    }
}

/* True while another try makes sense; false with the reason. */
static bool join_again_allowed(struct join *j, int *ret_rc, struct errtext *reterr) {
    const struct timespec pause = {.tv_nsec = JOIN_PAUSE_MS * 1000000L};
    const char *addresses = j->server->config.join;
    uint64_t now = uv_hrtime();

    (void) uv_run(&j->server->loop, UV_RUN_NOWAIT); /* signals */
    if (j->server->stop_wanted) {
        errtext_set(reterr, "stopped while waiting for the cluster at %.200s", addresses);
        *ret_rc = -ECANCELED;
        return false;
    }
    if (now >= j->deadline_ns) {
        errtext_set(reterr, "could not join the cluster at %.128s within %d s; last error: %.300s",
                    addresses, JOIN_DEADLINE_MS / 1000, j->last.message);
        *ret_rc = -ETIMEDOUT;
        return false;
    }
    if (now >= j->report_ns)
        report(j);
    (void) nanosleep(&pause, NULL);
    return true;
}

/* ---- asking ---------------------------------------------------------------------------------- */

static int status(struct join *j, Chronos__V1__GetClusterStatusResponse **ret) {
    Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;

    return client_call(j->client, "/chronos.v1.ClusterService/GetClusterStatus", &req.base,
                       &chronos__v1__get_cluster_status_response__descriptor,
                       (ProtobufCMessage **) ret, &j->last);
}

int server_join_look(struct server *s, uint8_t ret_cluster_id[16], struct errtext *reterr) {
    Chronos__V1__GetClusterStatusResponse *res = NULL;
    struct join j = {0};
    int rc = server_check_way(s, reterr);

    if (rc == 0)
        rc = join_begin(&j, s, reterr);
    while (rc == 0 && status(&j, &res) != 0) {
        if (!join_again_allowed(&j, &rc, reterr))
            break;
    }
    if (rc == 0 && !hex_decode(res->cluster_id, 16, ret_cluster_id)) {
        errtext_set(reterr,
                    "the node at %.200s did not report a cluster id; check that it runs a "
                    "compatible version",
                    s->config.join);
        rc = ERR_PROTO;
    }
    if (rc == 0)
        rc = server_check_members(s, res, reterr);
    if (res)
        protobuf_c_message_free_unpacked(&res->base, NULL);
    (void) client_free(j.client);
    return rc;
}

/* A change is open: ours must wait. Any other precondition is a refusal. */
static bool change_open(struct join *j) {
    Chronos__V1__GetClusterStatusResponse *res = NULL;
    struct client_error refusal = j->last;
    bool open;

    if (status(j, &res) != 0)
        return true;
    open = res->open_change[0] != '\0';
    j->last = refusal;
    protobuf_c_message_free_unpacked(&res->base, NULL);
    return open;
}

static bool is_refusal(struct join *j, int code) {
    if (code == RPC_FAILED_PRECONDITION)
        return !change_open(j);
    return code == RPC_INVALID_ARGUMENT || code == RPC_ALREADY_EXISTS ||
           code == RPC_UNIMPLEMENTED || code == RPC_PERMISSION_DENIED || code == RPC_NOT_FOUND;
}

/* Added beforehand as a learner: it is to stay one, whoever starts it. */
static bool is_learner(struct join *j, uint64_t id) {
    Chronos__V1__GetClusterStatusResponse *res = NULL;
    bool found = false;

    if (status(j, &res) != 0)
        return false;
    for (size_t i = 0; i < res->n_nodes; i++)
        found |= res->nodes[i]->id == id && strcmp(res->nodes[i]->membership, "learner") == 0;
    protobuf_c_message_free_unpacked(&res->base, NULL);
    return found;
}

/* Asks once to be added, or to replace the node that the join token names. Returns 0 or the gRPC
 * code. */
static int ask_to_join(struct join *j, const uint8_t disk[16], ProtobufCMessage **ret) {
    const struct config *c = &j->server->config;
    Chronos__V1__AddNodeRequest add = CHRONOS__V1__ADD_NODE_REQUEST__INIT;
    Chronos__V1__ReplaceNodeRequest replace = CHRONOS__V1__REPLACE_NODE_REQUEST__INIT;

    replace.old_id = c->join_token ? c->join_token->replaces : 0;
    add.id = replace.new_id = c->node.id;
    add.peer_address = replace.peer_address = (char *) (uintptr_t) c->node.advertise_peer;
    add.client_address = replace.client_address = (char *) (uintptr_t) c->node.advertise;
    add.disk = replace.disk =
        (ProtobufCBinaryData){.len = 16, .data = (uint8_t *) (uintptr_t) disk};
    if (replace.old_id > 0)
        return client_call(j->client, "/chronos.v1.ClusterService/ReplaceNode", &replace.base,
                           &chronos__v1__change_membership_response__descriptor, ret, &j->last);
    add.stay_learner = is_learner(j, c->node.id);
    return client_call(j->client, "/chronos.v1.ClusterService/AddNode", &add.base,
                       &chronos__v1__change_membership_response__descriptor, ret, &j->last);
}

int server_join_add(struct server *s, const uint8_t disk[16], struct errtext *reterr) {
    const struct config *c = &s->config;
    ProtobufCMessage *res = NULL;
    struct join j;
    int code, rc = join_begin(&j, s, reterr);

    while (rc == 0) {
        code = ask_to_join(&j, disk, &res);
        if (code == 0)
            break;
        if (is_refusal(&j, code)) {
            errtext_set(reterr, "the cluster at %.128s rejected this node: %.360s", c->join,
                        j.last.message);
            rc = ERR_FOREIGN;
        } else if (!join_again_allowed(&j, &rc, reterr)) {
            break;
        }
    }
    if (res) {
        log_info(&s->log, "joined the cluster", "node=%" PRIu64 " peers=%s", c->node.id,
                 c->node.advertise_peer);
        protobuf_c_message_free_unpacked(res, NULL);
    }
    (void) client_free(j.client);
    return rc;
}
