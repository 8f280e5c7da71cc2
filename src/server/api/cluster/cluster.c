/* ClusterService: status and log entries, encoded by the node layer, carried as they are.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "chronos/v1/cluster_service.pb-c.h"

#define LOG_ENTRIES_DEFAULT 50
#define LOG_ENTRIES_MAX 1000

static void on_bytes(void *arg, enum replica_status status, struct slice bytes) {
    struct api_call *call = arg;

    if (!api_resume(call))
        return;
    if (status != REPLICA_OK)
        api_fail_status(call, STATUS_READ, status);
    else
        api_reply(call, bytes_copy(bytes.data, bytes.len));
}

void cluster_on_status(struct api_call *call, void *request) {
    const Chronos__V1__GetClusterStatusRequest *req = request;
    int r = replica_cluster_status(call->api->replica, req->local_only, call->deadline, on_bytes,
                                   api_wait(call));

    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}

void cluster_on_log_entries(struct api_call *call, void *request) {
    const Chronos__V1__ListLogEntriesRequest *req = request;
    size_t limit = req->limit == 0 ? LOG_ENTRIES_DEFAULT : req->limit;
    int r;

    if (limit > LOG_ENTRIES_MAX) {
        api_fail(call, RPC_INVALID_ARGUMENT, "limit: must be at most %d", LOG_ENTRIES_MAX);
        return;
    }
    r = replica_log_entries(call->api->replica, req->first_index, limit, on_bytes, api_wait(call));
    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}
