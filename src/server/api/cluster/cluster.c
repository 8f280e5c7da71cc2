/* ClusterService: the status and the log entries, which the node layer encodes.
 * Thread: the loop's. */
#include "server/api/access/access.h"
#include "lib/codec/pack.h"
#include "server/api/access/redact.h"
#include "server/api/schedules/schedule_rpc.h"

/* Returns false if the call has ended. */
static bool resume(struct api_call *call, enum replica_status status) {
    if (!api_resume(call))
        return false;
    if (status != REPLICA_OK)
        api_fail_status(call, STATUS_READ, status);
    return status == REPLICA_OK;
}

/* The status may come from an older leader. The verdict is added after the redaction. */
static void on_status(void *arg, enum replica_status status, struct slice bytes) {
    struct api_call *call = arg;
    struct arena *arena = &call->api->scratch;
    Chronos__V1__GetClusterStatusResponse *s;
    struct verdict v;
    bool ok;

    if (!resume(call, status))
        return;
    s = chronos__v1__get_cluster_status_response__unpack(arena_pb(arena), bytes.len, bytes.data);
    ok = s && alarms_upgrade(s, replica_wall(call->api->replica).ms, arena) &&
         redact_status(call, s, arena);
    if (ok && call->with_verdict)
        verdict_attach(&v, s);
    if (ok && s->verdict && s->leader_id != 0)
        schedule_rpc_verdict(call->api->replica, access_token(call), &v);
    api_reply(call, ok ? pack_bytes(&s->base) : NULL);
}

static void on_entries(void *arg, enum replica_status status, struct slice bytes) {
    if (resume(arg, status))
        api_reply(arg, bytes_copy(bytes.data, bytes.len));
}

void handle_get_cluster_status(struct api_call *call, void *request) {
    const Chronos__V1__GetClusterStatusRequest *req = request;
    int r;

    call->with_verdict = req->with_verdict;
    r = replica_cluster_status(call->api->replica, req->local_only, call->deadline, on_status,
                               api_wait(call));
    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}

void handle_list_log_entries(struct api_call *call, void *request) {
    const Chronos__V1__ListLogEntriesRequest *req = request;
    int r = replica_log_entries(call->api->replica, req->first_index, req->limit, on_entries,
                                api_wait(call));

    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}
