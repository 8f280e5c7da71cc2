/* RetryJobs: jobs that have ended badly are run again, as new ones.
 *
 * The state machine makes each of them once, so the command may be proposed again when a leader is
 * lost in between, and a client may repeat the call.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/jobs/convert.h"
#include "lib/domain/job_id.h"

#include <errno.h>
#include <string.h>

static Chronos__V1__SubmitJobResult *refused(struct arena *arena, enum rpc_code code,
                                             const char *text) {
    Chronos__V1__SubmitJobResult *out = arena_alloc(arena, sizeof(*out));

    if (!out)
        return NULL;
    chronos__v1__submit_job_result__init(out);
    out->code = (int32_t) code;
    out->message = (char *) (uintptr_t) text; /* packing reads only */
    return out;
}

static Chronos__V1__SubmitJobResult *taken(struct arena *arena, const struct fsm_result *res) {
    Chronos__V1__SubmitJobResult *out = refused(arena, RPC_OK, "");
    char *id = arena_alloc(arena, JOB_ID_BYTES_MAX);

    if (!out || !id)
        return NULL;
    job_id_format(res->job_seq, id);
    out->job_id = id;
    out->existing = res->code == FSM_EXISTING;
    return out;
}

static Chronos__V1__SubmitJobResult *missing(struct api *a, uint64_t seq) {
    struct errtext why;
    char *text;

    if (!convert_removed(replica_fsm(a->replica), seq, &why))
        return refused(&a->scratch, RPC_NOT_FOUND, "there is no such job");
    text = arena_memdup(&a->scratch, why.s, strlen(why.s) + 1);
    return text ? refused(&a->scratch, RPC_NOT_FOUND, text) : NULL;
}

static Chronos__V1__SubmitJobResult *result_of(struct api *a, const struct fsm_result *res) {
    struct arena *arena = &a->scratch;

    if (res->code == FSM_OK || res->code == FSM_EXISTING)
        return taken(arena, res);
    if (res->code == FSM_NOT_FOUND)
        return missing(a, res->job_seq);
    if (res->code == FSM_REFUSED)
        return refused(arena, RPC_FAILED_PRECONDITION, res->reason);
    if (res->code == FSM_PARTIAL)
        return refused(arena, RPC_RESOURCE_EXHAUSTED,
                       "more than one call can do: repeat it, nothing is done twice");
    return refused(arena, RPC_INTERNAL, "an unexpected result");
}

static void on_done(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__RetryJobsResponse resp = CHRONOS__V1__RETRY_JOBS_RESPONSE__INIT;
    struct arena *arena = &call->api->scratch;
    size_t n = res->output->results_count;

    resp.results = arena_alloc(arena, n * sizeof(*resp.results));
    for (size_t i = 0; resp.results && i < n; i++) {
        resp.results[i] = result_of(call->api, &res->output->results[i]);
        if (!resp.results[i]) {
            resp.results = NULL;
            break;
        }
    }
    if (!resp.results) {
        api_fail_memory(call);
        return;
    }
    resp.n_results = n;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

static void propose(struct api_call *call, const Chronos__V1__RetryJobsRequest *req) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    size_t n = req->n_job_ids;
    Chronos__Internal__V1__SubmitJobItem *items =
        arena_alloc(&call->api->scratch, n * sizeof(*items));

    body.items = arena_alloc(&call->api->scratch, n * sizeof(*body.items));
    if (!items || !body.items) {
        api_fail_memory(call);
        return;
    }
    for (size_t i = 0; i < n; i++) {
        chronos__internal__v1__submit_job_item__init(&items[i]);
        if (job_id_parse(req->job_ids[i], &items[i].retry_of) != 0) {
            api_fail(call, RPC_INVALID_ARGUMENT,
                     "job_ids[%zu]: is no job id, as a submit returned it", i);
            return;
        }
        body.items[i] = &items[i];
    }
    body.n_items = n;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB;
    cmd.submit_job = &body;
    api_propose(call, &cmd, REPLICA_RETRY_SAFE, on_done);
}

void retry_on_call(struct api_call *call, void *request) {
    const Chronos__V1__RetryJobsRequest *req = request;

    if (req->n_job_ids == 0 || req->n_job_ids > call->api->o.jobs_per_call_max)
        api_fail(call, RPC_INVALID_ARGUMENT, "job_ids: must have 1 to %zu elements, has %zu",
                 call->api->o.jobs_per_call_max, req->n_job_ids);
    else if (fsm_feature_level(replica_fsm(call->api->replica)) < 2)
        api_fail_error(call, ERR_VERSION);
    else
        propose(call, req);
}
