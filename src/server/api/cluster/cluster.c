/* ClusterService: status and log entries, encoded by the node layer, carried as they are.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "chronos/v1/cluster_service.pb-c.h"

static void on_bytes(void *arg, enum replica_status status, struct slice bytes) {
    struct api_call *call = arg;

    if (!api_resume(call))
        return;
    if (status != REPLICA_OK)
        api_fail_status(call, STATUS_READ, status);
    else
        api_reply(call, bytes_copy(bytes.data, bytes.len));
}

void handle_get_cluster_status(struct api_call *call, void *request) {
    const Chronos__V1__GetClusterStatusRequest *req = request;
    int r = replica_cluster_status(call->api->replica, req->local_only, call->deadline, on_bytes,
                                   api_wait(call));

    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}

void handle_list_log_entries(struct api_call *call, void *request) {
    const Chronos__V1__ListLogEntriesRequest *req = request;
    int r = replica_log_entries(call->api->replica, req->first_index, req->limit, on_bytes,
                                api_wait(call));

    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}
