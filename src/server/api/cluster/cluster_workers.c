/* ClusterService.DeclareWorkerLost and ForgetWorker. With the first, an operator declares that a
 * worker no longer runs any jobs. The second removes the worker's record.
 *
 * Thread: the event loop. */
#include "server/api/api_impl.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* The state of a DeclareWorkerLost or ForgetWorker call. Jobs that are pinned to the worker must be
 * failed. One command fails only a limited number of them, so a call may need several commands. */
struct removal {
    char worker_id[FSM_WORKER_NAME_BYTES_MAX + 1];
    uint64_t assigned_jobs, pinned_jobs;
};

/* Starts a call by running @propose. */
static void begin(struct api_call *call, const char *worker_id,
                  void (*propose)(struct api_call *call)) {
    struct removal *x = calloc(1, sizeof(*x));

    if (!x) {
        api_fail_error(call, -ENOMEM);
        return;
    }
    ASSERT(strlen(worker_id) < sizeof(x->worker_id)); /* the request has been validated */
    memcpy(x->worker_id, worker_id, strlen(worker_id));
    call->data = x;
    call->data_free = free;
    propose(call);
}

/* Returns true if the call has succeeded. Otherwise fails it, or runs @propose again if pinned jobs
 * remain. */
static bool is_done(struct api_call *call, const struct replica_proposed *res,
                    void (*propose)(struct api_call *call)) {
    const struct fsm_result *result = api_result(call, res);
    struct removal *x = call->data;

    if (!result)
        return false;
    x->pinned_jobs += result->pinned_jobs;
    /* Count only the jobs that stopped running. Other events may concern dependent jobs. */
    for (size_t i = 0; i < res->output->events_count; i++)
        x->assigned_jobs +=
            res->output->events[i].from == CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING &&
            res->output->events[i].to != CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING;
    if (result->code == FSM_OK)
        return true;
    if (result->code == FSM_PARTIAL)
        propose(call);
    else if (result->code == FSM_NOT_FOUND)
        api_fail(
            call, RPC_NOT_FOUND,
            "worker_id: there is no such worker; \"chronos worker list\" shows the known workers");
    else
        api_fail(call, RPC_FAILED_PRECONDITION, "worker_id: %s",
                 result->reason ? result->reason : "the worker has reconnected");
    return false;
}

static void propose_declare(struct api_call *call);
static void propose_forget(struct api_call *call);

static void on_declared(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__DeclareWorkerLostResponse resp = CHRONOS__V1__DECLARE_WORKER_LOST_RESPONSE__INIT;
    const struct removal *x = call->data;

    if (!is_done(call, res, propose_declare))
        return;
    resp.jobs = x->assigned_jobs;
    resp.pinned_jobs = x->pinned_jobs;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

static void propose_declare(struct api_call *call) {
    struct removal *x = call->data;
    Chronos__Internal__V1__LoseWorker body = CHRONOS__INTERNAL__V1__LOSE_WORKER__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(LOSE_WORKER, lose_worker, &body);
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__LoseWorkerItem *items[] = {&item};

    item.worker_id = x->worker_id;
    item.declared = true;
    body.items = items;
    body.n_items = 1;
    /* The proposal is not retried, because the worker may have reconnected in the meantime. */
    api_propose(call, &cmd, 0, on_declared);
}

void handle_declare_worker_lost(struct api_call *call, void *request) {
    const Chronos__V1__DeclareWorkerLostRequest *req = request;

    begin(call, req->worker_id, propose_declare);
}

static void on_forgotten(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__ForgetWorkerResponse resp = CHRONOS__V1__FORGET_WORKER_RESPONSE__INIT;
    const struct removal *x = call->data;

    if (!is_done(call, res, propose_forget))
        return;
    resp.pinned_jobs = x->pinned_jobs;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

static void propose_forget(struct api_call *call) {
    struct removal *x = call->data;
    Chronos__Internal__V1__ForgetWorkers body = CHRONOS__INTERNAL__V1__FORGET_WORKERS__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(FORGET_WORKERS, forget_workers, &body);
    Chronos__Internal__V1__ForgetWorkersItem item =
        CHRONOS__INTERNAL__V1__FORGET_WORKERS_ITEM__INIT;
    Chronos__Internal__V1__ForgetWorkersItem *items[] = {&item};

    item.worker_id = x->worker_id;
    body.items = items;
    body.n_items = 1;
    /* The proposal is not retried, because the worker may have reconnected and been lost again in
     * the meantime. */
    api_propose(call, &cmd, 0, on_forgotten);
}

void handle_forget_worker(struct api_call *call, void *request) {
    const Chronos__V1__ForgetWorkerRequest *req = request;

    begin(call, req->worker_id, propose_forget);
}
