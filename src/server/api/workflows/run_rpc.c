/* GetRun, RerunWorkflow and CancelRun: the runs of workflows.
 *
 * Each handler first builds the run's message, which also checks that every step is in the caller's
 * scope. Thread: the event loop. */
#include "server/api/schedules/schedule_rpc.h"

#include "lib/schedule/step_graph.h"
#include "server/api/access/access.h"
#include "server/api/jobs/convert.h"
#include "server/api/jobs/retry.h"
#include "server/api/validate/validate_params.h"
#include "server/api/workflows/run_view.h"

#include <errno.h>
#include <string.h>

#define LINEARIZABLE CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE
#define RERUN_TRIES_MAX 16 /* limits retries if the schedule keeps changing */

/* Returns the run that created the job call->seq, or NULL if the call has failed. */
static Chronos__V1__Run *read_run(struct api_call *call, struct run_record *ret) {
    Chronos__V1__Run *run = NULL;
    int r = run_view_read(call->api, call->seq, ret);

    if (r == 0)
        r = run_view_build(call, ret, /* with_results= */ true, &run);
    if (r != 0)
        run_view_fail(call, call->seq, r);
    return run;
}

/* Responds with @resp, after adding the run that created the job call->seq. */
static void respond(struct api_call *call, Chronos__V1__RunResponse *resp) {
    struct run_record run;

    resp->run = read_run(call, &run);
    if (resp->run)
        api_answer(call, &resp->base);
}

/* ---- GetRun ---------------------------------------------------------------------------------- */

/* Stores a job of the newest run of the workflow @name in call->seq. Returns false if the call has
 * failed. */
static bool find_newest(struct api_call *call, const char *name) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    Chronos__Internal__V1__ScheduleRecord *rec;
    const struct fsm_schedule *s;
    struct run_record run;
    int r = FSM_READ_NOT_FOUND;

    if (schedule_rpc_find(call, name, &s, &rec) != 0)
        return false;
    call->seq = rec->n_open_runs > 0 ? rec->open_runs[rec->n_open_runs - 1] : 0;
    for (size_t i = fsm_schedule_runs(rec, runs); i > 0; i--)
        call->seq = MAX(call->seq, runs[i - 1].first_job);
    if (call->seq > 0)
        r = run_view_read(call->api, call->seq, &run);
    if (r < 0)
        api_fail_read(call, "the newest run", r);
    else if (r > 0 && !rec->workflow)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "schedule: %s is not a workflow, because it has no steps; see \"chronos schedule "
                 "history %s\"",
                 name, name);
    else if (r > 0)
        api_fail(call, RPC_NOT_FOUND,
                 "schedule: the workflow %s has no %s; start one with \"chronos schedule trigger "
                 "%s\"",
                 name, r == FSM_READ_NOT_FOUND && call->seq > 0 ? "retained run" : "run yet", name);
    return r == 0;
}

static void get(struct api_call *call, void *request) {
    const Chronos__V1__GetRunRequest *req = request;
    Chronos__V1__RunResponse resp = CHRONOS__V1__RUN_RESPONSE__INIT;

    resp.index = call->index;
    if (req->id[0] != '\0' || find_newest(call, req->schedule))
        respond(call, &resp);
}

void handle_get_run(struct api_call *call, void *request) {
    const Chronos__V1__GetRunRequest *req = request;

    if ((req->id[0] != '\0') == (req->schedule[0] != '\0'))
        api_fail(call, RPC_INVALID_ARGUMENT, "id: set exactly one of id and schedule");
    else if (req->id[0] == '\0' || run_view_take_id(call, req->id))
        api_read(call, req->consistency, request, get);
}

/* ---- RerunWorkflow --------------------------------------------------------------------------- */

/* Returns true if the workflow @rec has a step whose encoded job is @job. */
static bool defines(const Chronos__Internal__V1__ScheduleRecord *rec, struct slice job) {
    struct wire_reader fields = wire_reader_of(slice_of(rec->spec.data, rec->spec.len));
    struct record_step step;

    while (record_next_step(&fields, &step, NULL) == 0)
        if (slice_equal(step.job, job))
            return true;
    return false;
}

/* Returns true if @run has parameters that its workflow did not declare. */
static bool has_own_variables(const struct run_record *run) {
    return run->job.params.len > 0 && !record_params_declared(run->job.params);
}

/* Checks the caller's rights for each step of @run as it was originally defined. Returns false if
 * the call has failed. */
static bool may_run_original(struct api_call *call, const struct run_record *run,
                             const Chronos__Internal__V1__ScheduleRecord *rec) {
    _cleanup_(arena_done) struct arena own = {.max_bytes = 2 * SCHEDULES_JOB_ARENA_BYTES};
    bool ok = true;

    for (size_t i = 0; ok && i < run->count; i++) {
        const Chronos__V1__JobSpec *spec = NULL;
        struct record_job job;
        int r;

        arena_clear(&own);
        r = fsm_read_job_flat(replica_fsm(call->api->replica), run->steps[i]->job_seq, &own, &job);
        if (r == 0)
            spec = chronos__v1__job_spec__unpack(arena_pb(&own), job.spec.len, job.spec.data);
        if (!spec)
            run_view_fail(call, call->seq, r != 0 ? r : -ENOMEM);
        ok = spec && access_may_rerun(call, run->steps[i]->name, spec,
                                      !has_own_variables(run) && defines(rec, job.spec));
    }
    return ok;
}

/* Does the same for the current steps of the workflow @rec. */
static bool may_run_current(struct api_call *call, const struct run_record *run,
                            const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__ScheduleSpec *spec = validate_schedule_stored(rec, &call->api->scratch);

    if (!spec)
        return api_fail_memory(call);
    for (size_t i = 0; i < spec->n_steps; i++)
        if (!access_may_rerun(call, spec->steps[i]->name, spec->steps[i]->job,
                              !has_own_variables(run)))
            return false;
    return true;
}

/* Checks that the caller may rerun @run. Stores the version of the workflow that was checked in
 * *ret_version, or 0 if the caller is unrestricted. Returns false if the call has failed. */
static bool may_rerun(struct api_call *call, const struct run_record *run, bool current_definition,
                      uint64_t *ret_version) {
    const struct fsm_token *t = access_token(call);
    Chronos__Internal__V1__ScheduleRecord *rec;
    int r;

    *ret_version = 0;
    if (!t)
        return true;
    r = fsm_read_schedule(replica_fsm(call->api->replica), run->job.schedule_seq,
                          &call->api->scratch, &rec);
    if (r == FSM_READ_NOT_FOUND)
        return true; /* apply rejects the rerun, because the number of a schedule is never reused */
    if (r < 0) {
        api_fail_read(call, "the workflow", r);
        return false;
    }
    if (!access_sees_schedule(t, rec))
        return api_fail(
            call, RPC_PERMISSION_DENIED,
            "id: the run's workflow is now outside the scope of the token %s; use a token "
            "that covers all its steps",
            t->name);
    *ret_version = rec->version;
    return current_definition ? may_run_current(call, run, rec) : may_run_original(call, run, rec);
}

/* Checks the values of @run against the workflow's current declarations, and stores them in @body
 * with the defaults of new parameters. Returns false if the call has failed. */
static bool update_params(struct api_call *call, const struct run_record *run,
                          Chronos__Internal__V1__RerunWorkflow *body) {
    struct arena *arena = &call->api->scratch;
    const Chronos__Internal__V1__RunParams *old = chronos__internal__v1__run_params__unpack(
        arena_pb(arena), run->job.params.len, run->job.params.data);
    const Chronos__V1__ScheduleSpec *spec;
    Chronos__Internal__V1__ScheduleRecord *rec;
    size_t count = 0;
    struct errtext why;
    int r = fsm_read_schedule(replica_fsm(call->api->replica), run->job.schedule_seq, arena, &rec);

    if (r == 0)
        body->version = rec->version;
    if (r == FSM_READ_NOT_FOUND ||
        (r == 0 && rec->params.len == 0 && !record_params_declared(run->job.params)))
        return true;
    for (size_t i = 0; old && i < old->n_params; i++)
        if (old->params[i]->value[0] != '\0')
            old->params[count++] = old->params[i];
    if (r == 0 && rec->params.len == 0) { /* the old values would override the steps' variables */
        errtext_set(&why, "it no longer declares parameters");
        r = VALIDATE_BAD;
    } else if (r == 0 && has_own_variables(run)) { /* they are masked, but parameters are not */
        errtext_set(&why,
                    "the run has variables from --env, but the workflow now declares parameters");
        r = VALIDATE_BAD;
    } else if (r == 0) {
        spec = chronos__v1__schedule_spec__unpack(arena_pb(arena), rec->spec.len, rec->spec.data);
        r = old && spec
                ? validate_params_values(spec, old->params, count, arena, &body->params, &why)
                : -ENOMEM;
    }
    if (r > 0)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "current_definition: the run's values no longer fit the workflow, so trigger a "
                 "new run instead: %s",
                 why.s);
    else if (r < 0)
        api_fail_read(call, "the workflow", r);
    return r == 0;
}

static api_handler rerun;

static void respond_to_rerun(struct api_call *call, const Chronos__V1__RetryJobsResponse *retries) {
    Chronos__V1__RunResponse resp = CHRONOS__V1__RUN_RESPONSE__INIT;

    resp.index = retries->index;
    resp.existing = call->rerun.existed;
    resp.dependents = retries->dependents;
    resp.n_dependents = retries->n_dependents;
    resp.warnings = retries->warnings;
    resp.n_warnings = retries->n_warnings;
    respond(call, &resp);
}

static void on_rerun(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *result = api_result(call, res);

    if (!result)
        return;
    if (result->code == FSM_OK || result->code == FSM_EXISTING) {
        const uint64_t failed = call->rerun.skips_dependents ? 0 : call->seq;

        call->seq = result->job_seq;
        call->rerun.existed = result->code == FSM_EXISTING;
        call->has_changed = true;
        retry_after_rerun(call, failed, res->index, respond_to_rerun);
    } else if (result->code == FSM_VERSION_MISMATCH && call->tries < RERUN_TRIES_MAX) {
        call->tries++;
        api_read(call, LINEARIZABLE, NULL, rerun);
    } else if (result->code == FSM_NOT_FOUND) {
        run_view_fail(call, call->seq, FSM_READ_NOT_FOUND);
    } else {
        (void) !schedule_rpc_result(call, res, "id");
    }
}

static void rerun(struct api_call *call, void *request) {
    const Chronos__V1__RerunWorkflowRequest *req = request;
    Chronos__Internal__V1__RerunWorkflow body = CHRONOS__INTERNAL__V1__RERUN_WORKFLOW__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(RERUN_WORKFLOW, rerun_workflow, &body);
    char from[SCHEMA_RERUN_WORKFLOW_REQUEST_FROM_ITEMS_MAX * (SCHEMA_STEP_NAME_BYTES_MAX + 1) + 1];
    struct run_record run;
    char *end = from;

    if (!read_run(call, &run) || !may_rerun(call, &run, req->current_definition, &body.version) ||
        (req->current_definition && !update_params(call, &run, &body)))
        return;
    *end = '\0';
    for (size_t i = 0; i < req->n_from; i++)
        end = stpcpy(stpcpy(end, req->from[i]), " ");
    body.run = run.first;
    body.current_definition = req->current_definition;
    body.from = from;
    body.ignore_overlap = req->ignore_overlap;
    call->rerun.skips_dependents = req->skip_dependents;
    api_propose(call, &cmd, REPLICA_RETRY_SAFE, on_rerun); /* a run can be rerun only once */
}

void handle_rerun_workflow(struct api_call *call, void *request) {
    const Chronos__V1__RerunWorkflowRequest *req = request;

    if (api_keep_request(call) < 0)
        api_fail_memory(call);
    else if (run_view_take_id(call, req->id))
        api_read(call, LINEARIZABLE, request, rerun);
}

/* ---- CancelRun ------------------------------------------------------------------------------- */

static bool was_cancelled(const Chronos__V1__Run *run) {
    for (size_t i = 0; i < run->n_steps; i++)
        if (run->steps[i]->state == CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED &&
            run->steps[i]->skipped == 0)
            return true;
    return false;
}

/* Responds with the run, unless it finished before any of its steps was cancelled. A client can
 * therefore repeat the call. */
static void finish_cancel(struct api_call *call, Chronos__V1__Run *run, uint64_t index) {
    Chronos__V1__RunResponse resp = CHRONOS__V1__RUN_RESPONSE__INIT;

    resp.run = run;
    resp.index = index;
    if (job_state_is_terminal(run->state) && !was_cancelled(run))
        api_fail(call, RPC_FAILED_PRECONDITION, "id: the run has already finished (%s)",
                 job_state_label(run->state));
    else
        api_answer(call, &resp.base);
}

static void on_cancelled(struct api_call *call, const struct replica_proposed *res) {
    struct run_record record;
    Chronos__V1__Run *run = read_run(call, &record);

    if (run)
        finish_cancel(call, run, res->index);
}

/* One command cancels all steps, so none of them can start in between. Downstream steps come first,
 * so that they are cancelled and not skipped. */
static void cancel(struct api_call *call, _unused_ void *request) {
    Chronos__Internal__V1__CancelJob body = CHRONOS__INTERNAL__V1__CANCEL_JOB__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(CANCEL_JOB, cancel_job, &body);
    Chronos__Internal__V1__CancelJobItem items[STEP_GRAPH_MAX], *pointers[STEP_GRAPH_MAX];
    struct run_record record;
    Chronos__V1__Run *run = read_run(call, &record);

    if (!run)
        return;
    for (size_t i = record.count; i > 0; i--) {
        Chronos__Internal__V1__CancelJobItem *item = &items[body.n_items];

        if (job_state_is_terminal(run->steps[i - 1]->state) || run->steps[i - 1]->run_if_cancelled)
            continue;
        chronos__internal__v1__cancel_job_item__init(item);
        item->job_seq = record.steps[i - 1]->job_seq;
        pointers[body.n_items++] = item;
    }
    if (body.n_items == 0) {
        finish_cancel(call, run, call->index);
        return;
    }
    body.items = pointers;
    api_propose(call, &cmd, REPLICA_RETRY_SAFE, on_cancelled);
}

void handle_cancel_run(struct api_call *call, void *request) {
    const Chronos__V1__CancelRunRequest *req = request;

    if (run_view_take_id(call, req->id))
        api_read(call, LINEARIZABLE, NULL, cancel);
}
