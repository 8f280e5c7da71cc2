/* ClusterService: status and log entries, encoded by the node layer, carried as they are.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/access/redact.h"

#include "chronos/v1/cluster_service.pb-c.h"

/* Returns false if the call has ended. */
static bool resume(struct api_call *call, enum replica_status status) {
    if (!api_resume(call))
        return false;
    if (status != REPLICA_OK)
        api_fail_status(call, STATUS_READ, status);
    return status == REPLICA_OK;
}

static void on_status(void *arg, enum replica_status status, struct slice bytes) {
    struct api_call *call = arg;

    if (resume(call, status))
        api_reply(call, redact_status(call, bytes, &call->api->scratch));
}

static void on_entries(void *arg, enum replica_status status, struct slice bytes) {
    if (resume(arg, status))
        api_reply(arg, bytes_copy(bytes.data, bytes.len));
}

void handle_get_cluster_status(struct api_call *call, void *request) {
    const Chronos__V1__GetClusterStatusRequest *req = request;
    int r = replica_cluster_status(call->api->replica, req->local_only, call->deadline, on_status,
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
