/* ClusterService.DeclareWorkerLost and ForgetWorker. With the first, an operator declares that a
 * worker no longer runs any jobs. The second removes the worker's record, and ends the schedules
 * of its crontabs, which only its host could otherwise do.
 *
 * Thread: the event loop. */
#include "server/api/schedules/schedule_rpc.h"

#include "core/controllers/workers/cron_report.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define SLICE_READS 1000 /* bounds the time for which a search for schedules blocks the loop */

/* The state of a DeclareWorkerLost or ForgetWorker call. Jobs that are pinned to the worker must be
 * failed. One command fails only a limited number of them, so a call may need several commands. */
struct removal {
    char worker_id[FSM_WORKER_NAME_BYTES_MAX + 1];
    uint64_t assigned_jobs, pinned_jobs, ended_schedules;
    uint64_t next_seq; /* the search for the worker's schedules continues at this number */
    bool was_known;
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

static void fail_unknown(struct api_call *call) {
    api_fail(call, RPC_NOT_FOUND,
             "worker_id: there is no such worker; \"chronos worker list\" shows the known workers");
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
        fail_unknown(call);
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

static api_handler end_schedules;

/* Continues the search in a later iteration of the loop. */
static void continue_search(struct api_call *call) {
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, NULL, end_schedules);
}

static void on_schedule_ended(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *result = api_result(call, res);
    struct removal *x = call->data;

    if (!result)
        return;
    /* If the schedule has changed or is gone, the search examines its number again. */
    if (result->code != FSM_VERSION_MISMATCH && result->code != FSM_NOT_FOUND &&
        !schedule_rpc_result(call, res, "worker_id"))
        return;
    x->ended_schedules += result->code == FSM_OK;
    continue_search(call);
}

/* Ends the next schedule that mirrors a crontab of the worker, or responds if there is none. The
 * entries that the cluster starts are in no index, so the search reads the schedules. If the worker
 * has returned, its host manages them again. */
static void end_schedules(struct api_call *call, _unused_ void *request) {
    Chronos__V1__ForgetWorkerResponse resp = CHRONOS__V1__FORGET_WORKER_RESPONSE__INIT;
    struct fsm *f = replica_fsm(call->api->replica);
    struct removal *x = call->data;
    const uint32_t host = fsm_host_hash(slice_of_text(x->worker_id));
    const struct fsm_schedule *s = fsm_schedule_by_seq(f, x->next_seq);
    size_t reads = 0;

    for (s = s ? s : fsm_schedule_first(f); s && !fsm_worker_find(f, x->worker_id); s = s->next) {
        Chronos__Internal__V1__ScheduleRecord *rec;
        Chronos__V1__ScheduleSpec *spec;

        if (s->seq < x->next_seq || s->workflow || (s->host != 0 && s->host != host))
            continue;
        x->next_seq = s->seq;
        if (++reads > SLICE_READS) {
            continue_search(call);
            return;
        }
        arena_clear(&call->api->scratch);
        spec = cron_report_entry(f, s->seq, &call->api->scratch, &rec);
        if (spec && cron_entry_is_of(spec, x->worker_id) && !cron_entry_is_retired(spec)) {
            spec->end_ms = replica_wall(call->api->replica).ms;
            schedule_rpc_put(call, spec, s, rec, on_schedule_ended);
            return;
        }
    }
    resp.pinned_jobs = x->pinned_jobs;
    resp.ended_schedules = x->ended_schedules;
    resp.index = call->index;
    if (x->was_known || x->ended_schedules > 0)
        api_answer(call, &resp.base);
    else
        fail_unknown(call);
}

/* An interrupted call or an earlier release may have left the schedules of an unknown worker. */
static void on_forgotten(struct api_call *call, const struct replica_proposed *res) {
    struct removal *x = call->data;

    x->was_known = res->output->results_count != 1 || res->output->results[0].code != FSM_NOT_FOUND;
    if (!x->was_known || is_done(call, res, propose_forget))
        continue_search(call);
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
