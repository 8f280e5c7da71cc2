/* ClusterService.DeclareWorkerLost and ForgetWorker: an operator says that nothing runs at a worker
 * any more, and that it need not be remembered. Thread: the loop's. */
#include "server/api/api_impl.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <string.h>

/* False: the call was failed. */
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
    for (size_t i = 0; i < res->output->events_count; i++) /* ends of others may follow from it */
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
    /* Not proposed twice: the worker may have come back in between. */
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
    /* Not proposed twice: the worker may have come back, and be lost again, in between. */
    api_propose(call, &cmd, 0, on_forgotten);
}
