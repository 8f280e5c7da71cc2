/* ClusterService.DeclareWorkerLost and ForgetWorker. With the first, an operator declares that a
 * worker no longer runs any jobs. The second removes the worker's record.
 *
 * Thread: the event loop. */
#include "server/api/api_impl.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <string.h>

/* Returns true if the command succeeded. Otherwise fails the call. */
static bool is_done(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *result = api_result(call, res);

    if (!result)
        return false;
    if (result->code == FSM_OK)
        return true;
    if (result->code == FSM_NOT_FOUND)
        api_fail(
            call, RPC_NOT_FOUND,
            "worker_id: there is no such worker; \"chronos worker list\" shows the known workers");
    else
        api_fail(call, RPC_FAILED_PRECONDITION, "worker_id: %s",
                 result->reason ? result->reason : "the worker has reconnected");
    return false;
}

static void on_declared(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__DeclareWorkerLostResponse resp = CHRONOS__V1__DECLARE_WORKER_LOST_RESPONSE__INIT;

    if (!is_done(call, res))
        return;
    for (size_t i = 0; i < res->output->events_count; i++) /* may include dependent jobs */
        resp.jobs += res->output->events[i].from == CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING &&
                     res->output->events[i].to != CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

void handle_declare_worker_lost(struct api_call *call, void *request) {
    const Chronos__V1__DeclareWorkerLostRequest *req = request;
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__LoseWorker body = CHRONOS__INTERNAL__V1__LOSE_WORKER__INIT;
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__LoseWorkerItem *items[] = {&item};

    item.worker_id = req->worker_id;
    item.declared = true;
    body.items = items;
    body.n_items = 1;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_LOSE_WORKER;
    cmd.lose_worker = &body;
    /* The proposal is not retried, because the worker may have reconnected in the meantime. */
    api_propose(call, &cmd, 0, on_declared);
}

static void on_forgotten(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__ForgetWorkerResponse resp = CHRONOS__V1__FORGET_WORKER_RESPONSE__INIT;

    if (!is_done(call, res))
        return;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

void handle_forget_worker(struct api_call *call, void *request) {
    const Chronos__V1__ForgetWorkerRequest *req = request;
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__ForgetWorkers body = CHRONOS__INTERNAL__V1__FORGET_WORKERS__INIT;
    Chronos__Internal__V1__ForgetWorkersItem item =
        CHRONOS__INTERNAL__V1__FORGET_WORKERS_ITEM__INIT;
    Chronos__Internal__V1__ForgetWorkersItem *items[] = {&item};

    item.worker_id = req->worker_id;
    body.items = items;
    body.n_items = 1;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_FORGET_WORKERS;
    cmd.forget_workers = &body;
    /* The proposal is not retried, because the worker may have reconnected and been lost again in
     * the meantime. */
    api_propose(call, &cmd, 0, on_forgotten);
}
