/* GetJob. Linearizable through the replica's read barrier, or stale on request.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/jobs/convert.h"

static void answer(struct api_call *call, void *request) {
    struct api *a = call->api;
    struct record_job rec;
    int r = fsm_read_job_flat(replica_fsm(a->replica), call->seq, &a->scratch, &rec);

    (void) request;
    if (r != 0)
        convert_fail_read(call, call->seq, r);
    else
        convert_reply_job(call, &rec, call->index);
}

void handle_get_job(struct api_call *call, void *request) {
    const Chronos__V1__GetJobRequest *req = request;

    /* The number is all that is needed later: the request is not kept. */
    if (api_job_id(call, req->job_id, &call->seq) == 0)
        api_read(call, req->consistency, NULL, answer);
}
