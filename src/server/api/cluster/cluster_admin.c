/* ClusterService: what changes the cluster: members, the leader, drains, the feature level.
 *
 * Checked here is what needs no state (ids, lengths); what the leader alone can judge comes back
 * from it with its code and words. Thread: the loop's. */
#include "server/api/api_impl.h"
#include "server/api/stop.h"

#include "server/api/access/access.h"
#include "server/api/access/audit.h"
#include "base/hex.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>
#include <stdlib.h>
#include <stdio.h>
#include <string.h>

#define DISK_BYTES 16

static bool disk_ok(struct api_call *call, const ProtobufCBinaryData *disk) {
    static const uint8_t none[DISK_BYTES];

    if (disk->len == 0 || (disk->len == DISK_BYTES && memcmp(disk->data, none, sizeof(none)) != 0))
        return true;
    api_fail(call, RPC_INVALID_ARGUMENT, "disk: must be empty, or 16 bytes that are not all zero");
    return false;
}

/* ---- membership --------------------------------------------------------------------------------
 */

static void reply_change(struct api_call *call, uint64_t index, bool changed) {
    Chronos__V1__ChangeMembershipResponse resp = CHRONOS__V1__CHANGE_MEMBERSHIP_RESPONSE__INIT;
    char hex[2 * 16 + 1];

    resp.index = index;
    resp.cluster_id = hex_encode(replica_cluster_id(call->api->replica), 16, hex);
    resp.changed = changed;
    api_answer(call, &resp.base);
}

/* The replica keeps UNAVAILABLE for "nothing was changed" and DEADLINE_EXCEEDED for what it does
 * not know. */
static void fail_change(struct api_call *call, enum rpc_code code, const char *message) {
    if (code == RPC_UNAVAILABLE)
        api_fail_because(call, code, RPC_REASON_NO_LEADER, "%s", message);
    else if (code == RPC_DEADLINE_EXCEEDED)
        api_fail_because(call, code, RPC_REASON_UNCONFIRMED, "%s", message);
    else if (code == RPC_RESOURCE_EXHAUSTED)
        api_fail_because(call, code, RPC_REASON_BUSY, "%s", message);
    else
        api_fail(call, code, "%s", message);
}

static void on_changed(void *arg, uint32_t code, const char *message, uint64_t index,
                       bool changed) {
    struct api_call *call = arg;

    if (!api_resume(call))
        return;
    if (code != 0)
        fail_change(call, (enum rpc_code) code, message);
    else
        reply_change(call, index, changed);
}

static void change(struct api_call *call, const struct replica_change *asked) {
    struct replica_change c = *asked;
    struct audit_caller caller;
    char id[24];
    int r;

    /* Authentication may have been enabled while this node was down or cut off. */
    if (access_is_anonymous(call) && !replica_leads(call->api->replica) && api_look_again(call))
        return;
    if (audit_caller(call, &caller)) {
        (void) snprintf(id, sizeof(id), "%" PRIu64, c.id);
        caller.pb.object = id;
        c.caller = &caller.pb;
    }
    r = replica_change_membership(call->api->replica, &c, call->deadline, on_changed,
                                  api_wait(call));
    if (r != 0)
        api_fail_unsent(call, STATUS_WRITE, r);
}

static const uint8_t *disk_of(const ProtobufCBinaryData *disk) {
    return disk->len == DISK_BYTES ? disk->data : NULL;
}

void handle_add_node(struct api_call *call, void *request) {
    const Chronos__V1__AddNodeRequest *req = request;

    if (!disk_ok(call, &req->disk))
        return;
    change(call, &(struct replica_change){.kind = REPLICA_CHANGE_ADD,
                                          .id = req->id,
                                          .peer_address = req->peer_address,
                                          .client_address = req->client_address,
                                          .disk = disk_of(&req->disk),
                                          .stay_learner = req->stay_learner});
}

void handle_remove_node(struct api_call *call, void *request) {
    const Chronos__V1__RemoveNodeRequest *req = request;

    change(call, &(struct replica_change){.kind = REPLICA_CHANGE_REMOVE, .id = req->id});
}

void handle_promote_node(struct api_call *call, void *request) {
    const Chronos__V1__PromoteNodeRequest *req = request;

    change(call, &(struct replica_change){.kind = REPLICA_CHANGE_PROMOTE, .id = req->id});
}

void handle_demote_node(struct api_call *call, void *request) {
    const Chronos__V1__DemoteNodeRequest *req = request;

    change(call, &(struct replica_change){.kind = REPLICA_CHANGE_DEMOTE, .id = req->id});
}

void handle_replace_node(struct api_call *call, void *request) {
    const Chronos__V1__ReplaceNodeRequest *req = request;

    if (!disk_ok(call, &req->disk))
        return;
    change(call, &(struct replica_change){.kind = REPLICA_CHANGE_REPLACE,
                                          .id = req->old_id,
                                          .new_id = req->new_id,
                                          .peer_address = req->peer_address,
                                          .client_address = req->client_address,
                                          .disk = disk_of(&req->disk)});
}

/* ---- leadership --------------------------------------------------------------------------------
 */

static void on_transferred(void *arg, uint32_t code, const char *message, uint64_t index,
                           bool changed) {
    Chronos__V1__TransferLeaderResponse resp = CHRONOS__V1__TRANSFER_LEADER_RESPONSE__INIT;
    struct api_call *call = arg;

    (void) index;
    (void) changed;
    if (!api_resume(call))
        return;
    if (code != 0) {
        fail_change(call, (enum rpc_code) code, message);
        return;
    }
    resp.leader_id = replica_leader(call->api->replica);
    resp.term = raft_term(replica_raft(call->api->replica));
    api_answer(call, &resp.base);
}

void handle_transfer_leader(struct api_call *call, void *request) {
    const Chronos__V1__TransferLeaderRequest *req = request;
    int r;

    r = replica_request_transfer(call->api->replica, req->to, call->deadline, on_transferred,
                                 api_wait(call));
    if (r != 0)
        api_fail_unsent(call, STATUS_WRITE, r);
}

/* ---- draining ----------------------------------------------------------------------------------
 */

/* Sets the hosts of @stop to the workers of the drain, in the scratch arena. call->seq is its node,
 * and call->data its worker. Returns false if memory is exhausted. */
static bool add_drained_hosts(struct api_call *call, Chronos__V1__Stop *stop) {
    const struct fsm *f = replica_fsm(call->api->replica);
    size_t count = 0;

    for (const struct fsm_worker *w = fsm_worker_first(f); w; w = w->next)
        count++;
    stop->hosts = arena_alloc(&call->api->scratch, (count + 1) * sizeof(*stop->hosts));
    for (const struct fsm_worker *w = fsm_worker_first(f); w && stop->hosts; w = w->next)
        if (call->seq == 0 ? strcmp(w->id, call->data) == 0
                           : fsm_worker_home_node_id(f, w) == call->seq)
            stop->hosts[stop->n_hosts++] = w->id;
    return stop->hosts;
}

static void on_drained(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__SetDrainResponse resp = CHRONOS__V1__SET_DRAIN_RESPONSE__INIT;
    const struct fsm_result *result = api_result(call, res);
    Chronos__V1__Stop stop;

    if (!result)
        return;
    resp.stop = stop_describe(call, res, &stop);
    if (resp.stop && !add_drained_hosts(call, resp.stop)) {
        api_fail_memory(call);
    } else if (result->code == FSM_NOT_FOUND) {
        api_fail(call, RPC_NOT_FOUND, "there is no such node or worker");
    } else if (result->code != FSM_OK) {
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "cannot drain the node because it is no longer a member of this cluster");
    } else {
        resp.index = res->index;
        api_answer(call, &resp.base);
    }
}

void handle_set_drain(struct api_call *call, void *request) {
    const Chronos__V1__SetDrainRequest *req = request;
    Chronos__Internal__V1__Drain body = CHRONOS__INTERNAL__V1__DRAIN__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(DRAIN, drain, &body);

    if ((req->node_id == 0) == (req->worker_id[0] == '\0')) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "node_id, worker_id: exactly one of them must be given");
        return;
    }
    call->seq = req->node_id;
    call->data = strdup(req->worker_id);
    call->data_free = free;
    if (!call->data) {
        api_fail_memory(call);
        return;
    }
    body.node_id = req->node_id;
    body.worker_id = req->worker_id;
    body.on = req->on;
    if (req->on && req->timeout_ms > 0)
        body.timeout_ms = req->timeout_ms;
    else if (req->on)
        body.timeout_ms = fsm_feature_level(replica_fsm(call->api->replica)) >= FSM_UNLIMITED_LEVEL
                              ? -1
                              : FSM_DRAIN_TIMEOUT_MS_MAX;
    /* Not proposed twice: the second would undo what was told to somebody else in between. */
    api_propose(call, &cmd, 0, on_drained);
}

/* Responds with the current level. @res is NULL if nothing was proposed. */
static void answer_level(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__FinalizeUpgradeResponse resp = CHRONOS__V1__FINALIZE_UPGRADE_RESPONSE__INIT;

    resp.index = replica_applied(call->api->replica);
    resp.changed = res && res->output->nodes_changed;
    resp.feature_level = fsm_feature_level(replica_fsm(call->api->replica));
    if (resp.feature_level < FSM_FEATURE_LEVEL_MAX)
        api_fail(call, RPC_FAILED_PRECONDITION, "a member has changed meanwhile; try again");
    else
        api_answer(call, &resp.base);
}

void handle_finalize_upgrade(struct api_call *call, _unused_ void *request) {
    Chronos__Internal__V1__SetFeatureLevel body = CHRONOS__INTERNAL__V1__SET_FEATURE_LEVEL__INIT;
    Chronos__Internal__V1__LogCommand cmd =
        LOG_COMMAND(SET_FEATURE_LEVEL, set_feature_level, &body);
    const uint64_t obstacle = replica_level_obstacle(call->api->replica);

    body.level = FSM_FEATURE_LEVEL_MAX;
    if (fsm_feature_level(replica_fsm(call->api->replica)) >= body.level)
        answer_level(call, NULL);
    else if (obstacle > 0)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "node %" PRIu64
                 " is unreachable or runs an older release; start, upgrade or remove it",
                 obstacle);
    else
        api_propose(call, &cmd, REPLICA_RETRY_SAFE, answer_level);
}
