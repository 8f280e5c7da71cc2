/* GetJob. Linearizable through the replica's read barrier, or stale on request.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/http/web.h"
#include "server/api/jobs/convert.h"
#include "server/api/workflows/run_view.h"

/* One call follows at most this many replacements, and reads at most this much of their specs. */
#define FOLLOW_JOBS_MAX 256
#define FOLLOW_BYTES_MAX (1024UL * 1024)

/* Responds to a wait for the run call->seq with its first step that is in the run's final state.
 * Until the run has finished, the response is the first step in the state of the run. Clients
 * continue their wait with the id of an unfinished job, so it must remain that of the run. */
static void answer_run(struct api_call *call) {
    struct api *a = call->api;
    Chronos__V1__Run *view = NULL;
    struct run_record run;
    struct record_job rec;
    int r = run_view_read(a, call->seq, &run);

    if (r == 0)
        r = run_view_build(call, &run, /* with_results= */ false, &view);
    if (r == RUN_VIEW_OUT_OF_SCOPE) {
        api_fail(call, RPC_PERMISSION_DENIED,
                 "job_id: names a run with steps outside the token's scope; use a token that "
                 "covers all its steps, or set first_step");
        return;
    }
    for (size_t i = r == 0 ? run.count : 0; i > 0; i--) {
        if (!job_state_is_terminal(view->steps[i - 1]->state))
            call->web->step = run.steps[i - 1]->job_seq;
        else if (view->steps[i - 1]->state == view->state && !view->steps[i - 1]->reused)
            call->seq = run.steps[i - 1]->job_seq;
    }
    if (r == 0)
        r = fsm_read_job_flat(replica_fsm(a->replica), call->seq, &a->scratch, &rec);
    if (r != 0) {
        run_view_fail(call, call->seq, r);
        return;
    }
    if (job_state_is_terminal((Chronos__V1__JobState) rec.state)) {
        rec.state = (int32_t) view->state;
        rec.finished_at_ms = job_state_is_terminal(view->state) ? rec.finished_at_ms : 0;
    }
    convert_reply_job(call, &rec, call->index);
}

static bool waits_for_run(const struct api_call *call, const struct record_job *rec) {
    return rec->run_first == call->seq && call->web && call->web->wait_end.ns != MONO_NEVER.ns &&
           !call->web->first_step;
}

static void answer(struct api_call *call, void *request) {
    struct api *a = call->api;
    struct record_job rec;
    int r = fsm_read_job_flat(replica_fsm(a->replica), call->seq, &a->scratch, &rec);

    (void) request;
    if (r != 0)
        convert_fail_read(call, call->seq, r);
    else if (waits_for_run(call, &rec))
        answer_run(call);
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

    if (call->web && req->first_step) /* it also applies to the later reads of a wait */
        call->web->first_step = true;
    /* The number is all that is needed later: the request is not kept. */
    if (api_job_id(call, req->job_id, &call->seq) == 0)
        api_read(call, req->consistency, NULL, req->follow_replacements ? answer_newest : answer);
}
