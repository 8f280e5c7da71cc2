/* CancelJob and CancelJobList.
 * A cancel is idempotent: it is proposed again when a leader is lost in between, and a job that is
 * cancelled already is answered as it stands, so that a client may repeat it as well.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "base/array.h"
#include "lib/schema/labels.h"
#include "server/api/access/access.h"
#include "server/api/jobs/convert.h"
#include "lib/job/job_id.h"

#include <stdlib.h>

static void answer(struct api_call *call, uint64_t index, bool was_terminal) {
    struct api *a = call->api;
    struct record_job rec;
    int r = fsm_read_job_flat(replica_fsm(a->replica), call->seq, &a->scratch, &rec);

    if (r != 0)
        convert_fail_read(call, call->seq, r);
    else if (rec.replaced_by > 0) /* a success would suggest that the work will not run */
        api_fail(call, RPC_FAILED_PRECONDITION, "job_id: %.*s; cancel that job instead",
                 (int) rec.failure_message.len, (const char *) rec.failure_message.data);
    else if (was_terminal && rec.state != CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED)
        api_fail(call, RPC_FAILED_PRECONDITION, "job_id: the job has already finished (%s)",
                 job_state_label((Chronos__V1__JobState) rec.state));
    else
        convert_reply_job(call, &rec, index);
}

static void on_done(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *result = api_result(call, res);

    if (!result)
        return;
    switch (result->code) {
    case FSM_OK:
        answer(call, res->index, false);
        return;
    case FSM_TERMINAL:
        answer(call, res->index, true);
        return;
    case FSM_NOT_FOUND:
        convert_fail_read(call, call->seq, FSM_READ_NOT_FOUND);
        return;
    case FSM_EXISTING:
    case FSM_KEY_CONFLICT:
    case FSM_NOT_PENDING:
    case FSM_WORKER_GONE:
    case FSM_STALE:
    case FSM_REFUSED:
    case FSM_WORKER_DRAINING:
    case FSM_WORK_PAUSED:
    case FSM_QUEUE_CLOSED:
    case FSM_QUEUE_FULL:
    case FSM_UNIQUE_TAKEN:
    case FSM_NAME_TAKEN:
    case FSM_VERSION_MISMATCH:
    case FSM_PARTIAL:
        break;
    }
    api_fail(call, RPC_INTERNAL, "unexpected result %d of a cancel", (int) result->code);
}

void handle_cancel_job(struct api_call *call, void *request) {
    const Chronos__V1__CancelJobRequest *req = request;
    Chronos__Internal__V1__CancelJob body = CHRONOS__INTERNAL__V1__CANCEL_JOB__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(CANCEL_JOB, cancel_job, &body);
    Chronos__Internal__V1__CancelJobItem item = CHRONOS__INTERNAL__V1__CANCEL_JOB_ITEM__INIT;
    Chronos__Internal__V1__CancelJobItem *items[] = {&item};

    if (api_job_id(call, req->job_id, &call->seq) != 0)
        return;
    item.job_seq = call->seq;
    body.n_items = 1;
    body.items = items;
    api_propose(call, &cmd, REPLICA_RETRY_SAFE, on_done);
}

static void answer_list(struct api_call *call, const struct fsm_result *results, size_t count) {
    Chronos__V1__CancelJobListResponse resp = CHRONOS__V1__CANCEL_JOB_LIST_RESPONSE__INIT;
    char ids[FSM_ITEMS_MAX][JOB_ID_BYTES_MAX], *pending[FSM_ITEMS_MAX], *running[FSM_ITEMS_MAX];

    for (size_t i = 0; i < count; i++) {
        if (results[i].code != FSM_OK)
            continue;
        job_id_format(results[i].job_seq, ids[i]);
        if (fsm_job_find(replica_fsm(call->api->replica), results[i].job_seq))
            running[resp.n_running_job_ids++] = ids[i];
        else
            pending[resp.n_pending_job_ids++] = ids[i];
    }
    resp.pending_job_ids = pending;
    resp.running_job_ids = running;
    resp.index = replica_applied(call->api->replica);
    api_answer(call, &resp.base);
}

static void on_list_done(struct api_call *call, const struct replica_proposed *res) {
    answer_list(call, res->output->results, res->output->results_count);
}

/* No job is assigned during one command, which every release can apply. The newest job comes first,
 * so that a job is cancelled by this request, and not as the dependent of another one. */
static void cancel_list(struct api_call *call, void *request) {
    const Chronos__V1__CancelJobListRequest *req = request;
    Chronos__Internal__V1__CancelJob body = CHRONOS__INTERNAL__V1__CANCEL_JOB__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(CANCEL_JOB, cancel_job, &body);
    Chronos__Internal__V1__CancelJobItem items[FSM_ITEMS_MAX], *pointers[FSM_ITEMS_MAX];
    uint64_t seqs[FSM_ITEMS_MAX];

    ASSERT(req->n_job_ids <= FSM_ITEMS_MAX);
    for (size_t i = 0; i < req->n_job_ids; i++)
        if (api_job_id(call, req->job_ids[i], &seqs[i]) != 0)
            return;
    qsort(seqs, req->n_job_ids, sizeof(seqs[0]), array_compare_u64);
    for (size_t i = req->n_job_ids; i-- > 0;) {
        if ((i > 0 && seqs[i] == seqs[i - 1]) ||
            !fsm_job_find(replica_fsm(call->api->replica), seqs[i]) ||
            !access_sees_number(call->api, access_token(call), seqs[i]))
            continue;
        chronos__internal__v1__cancel_job_item__init(&items[i]);
        items[i].job_seq = seqs[i];
        pointers[body.n_items++] = &items[i];
    }
    body.items = pointers;
    if (body.n_items == 0)
        answer_list(call, NULL, 0);
    else
        api_propose(call, &cmd, REPLICA_RETRY_SAFE, on_list_done);
}

void handle_cancel_job_list(struct api_call *call, void *request) {
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, request, cancel_list);
}
