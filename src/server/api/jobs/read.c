/* GetJob. Linearizable through the replica's read barrier, or stale on request.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/jobs/convert.h"

/* One call follows at most this many replacements, and reads at most this much of their specs. */
#define FOLLOW_JOBS_MAX 256
#define FOLLOW_BYTES_MAX (1024UL * 1024)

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

/* A replacement is in the queue of the job that it replaces, so it needs no further scope check. */
static void answer_newest(struct api_call *call, void *request) {
    struct api *a = call->api;
    struct record_job rec;
    size_t bytes = 0;

    for (unsigned i = 0;
         i < FOLLOW_JOBS_MAX && bytes < FOLLOW_BYTES_MAX &&
         fsm_read_job_flat(replica_fsm(a->replica), call->seq, &a->scratch, &rec) == 0 &&
         rec.replaced_by > 0;
         i++) {
        call->seq = rec.replaced_by;
        bytes += rec.spec.len;
    }
    answer(call, request);
}

void handle_get_job(struct api_call *call, void *request) {
    const Chronos__V1__GetJobRequest *req = request;

    /* The number is all that is needed later: the request is not kept. */
    if (api_job_id(call, req->job_id, &call->seq) == 0)
        api_read(call, req->consistency, NULL, req->follow_replacements ? answer_newest : answer);
}
