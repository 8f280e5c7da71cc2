/* Explains the steps of a workflow: which step holds up a run, or made it fail. See explain.h.
 *
 * These functions only add to an explanation. If a record cannot be read, they omit that part. */
#include "server/api/jobs/explain.h"

#include "core/fsm/workflows/approval.h"
#include "lib/schedule/step_graph.h"
#include "server/api/access/access.h"
#include "server/api/access/redact.h"
#include "server/api/workflows/run_view.h"
#include "server/api/schedules/schedule_rpc.h"

#include <errno.h>

#define STATE(x) ((int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_##x)

static bool succeeded(struct explanation *x, int r) {
    x->out_of_memory = x->out_of_memory || r == -ENOMEM;
    return r == 0;
}

static bool is_visible(struct explanation *x, uint64_t seq) {
    return access_sees_number(x->call->api, access_token(x->call), seq);
}

const char *explain_step(struct explanation *x, uint64_t seq) {
    const char *text = "a step that this token cannot see";
    struct record_job job;
    _cleanup_(arena_done) struct arena own = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};

    if (succeeded(x, fsm_read_job_flat(explain_fsm(x), seq, &own, &job)) &&
        access_sees_job(access_token(x->call), &job))
        text = explain_text(x, "step %.*s (%s)", (int) job.step.len, job.step.data,
                            explain_id(x, seq));
    return text;
}

/* Names the first failed step of @run, unless it is the subject @seq. */
static void add_failed_step(struct explanation *x, const struct run_record *run, uint64_t seq) {
    struct record_job job = {0};
    uint64_t failed = 0;
    _cleanup_(arena_done) struct arena own = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};

    for (size_t i = 0; failed == 0 && i < run->count; i++) {
        arena_clear(&own);
        if (succeeded(x, redact_read_job_flat(x->call, run->steps[i]->job_seq, &own, &job)) &&
            job.state == STATE(FAILED))
            failed = run->steps[i]->job_seq;
    }
    if (failed != 0 && failed != seq && access_sees_job(access_token(x->call), &job))
        explain_cause(
            x, "The run failed in %s: %s", explain_step(x, failed),
            job.member_error.len > 0
                ? explain_text(x, "%.*s", (int) job.failure_message.len, job.failure_message.data)
                : explain_failure(x, (Chronos__V1__FailureReason) job.failure_reason, job.exit_code,
                                  job.term_signal));
}

/* ---- unfinished runs ------------------------------------------------------------------------- */

/* Returns an unfinished job of @run that waits for no other step, or 0 if there is none. An open
 * approval, or else a job that cannot start, is preferred, because it may need attention. If @below
 * is not 0, only that job and the jobs that it waits for, directly or indirectly, are considered.
 */
static uint64_t find_holder(const struct fsm *f, const struct run_record *run, uint64_t below) {
    bool awaited[STEP_GRAPH_MAX] = {0};
    uint64_t running = 0, waiting = 0, approval = 0;

    for (size_t i = run->count; i-- > 0;) {
        const Chronos__Internal__V1__RunStepRecord *step = run->steps[i];
        const struct fsm_job *j = fsm_job_find(f, step->job_seq);

        if (below != 0 && step->job_seq != below && !awaited[i])
            continue;
        if (!j || (j->holds & FSM_HOLD_AFTER)) {
            for (size_t k = 0; k < step->after.len; k++)
                awaited[step->after.data[k]] = true;
        } else if (explain_is_running(j)) {
            running = j->seq;
        } else if (fsm_approval_is_open(j)) {
            approval = j->seq;
        } else {
            waiting = j->seq;
        }
    }
    return approval != 0 ? approval : waiting != 0 ? waiting : running;
}

uint64_t explain_run_holder(struct explanation *x, uint64_t first) {
    struct run_record run;

    return succeeded(x, run_view_read(x->call->api, first, &run))
               ? find_holder(explain_fsm(x), &run, 0)
               : 0;
}

void explain_held_by(struct explanation *x, uint64_t seq) {
    struct explanation own = {.call = x->call, .response = CHRONOS__V1__EXPLAIN_RESPONSE__INIT};
    const struct fsm_job *j = fsm_job_find(explain_fsm(x), seq);
    Chronos__Internal__V1__JobRecord *rec;
    struct run_record run;

    if (!j || !is_visible(x, seq) ||
        !succeeded(x, redact_read_job(x->call, seq, &x->call->api->scratch, &rec)))
        return;
    own.subject = explain_id(x, seq);
    explain_unfinished(&own, j, rec);
    explain_detail(x, "%s %s %s", rec->step[0] ? "Step" : "Job",
                   rec->step[0] ? rec->step : own.subject, explain_predicate(&own));
    if (rec->approval && succeeded(x, run_view_read(x->call->api, seq, &run)))
        add_failed_step(x, &run, seq); /* the wait must not hide it */
    for (size_t i = 0; i < MIN(own.response.n_actions, rec->approval ? 2U : 1U); i++)
        explain_add_action(x, own.actions[i]);
    explain_suggest(x, rec->step[0] ? "To check that step" : "To check the unfinished run",
                    ACTION(EXPLAIN_JOB), own.subject);
    x->out_of_memory = x->out_of_memory || own.out_of_memory;
}

/* ---- finished runs --------------------------------------------------------------------------- */

static void suggest_rerun(struct explanation *x, const struct run_record *run) {
    uint64_t rerun = run->job.rerun_as;

    if (rerun == 0 && is_visible(x, run->first)) {
        explain_suggest(x, "To rerun the steps that did not complete", ACTION(RERUN_WORKFLOW),
                        explain_id(x, run->first));
    } else if (rerun != 0 && is_visible(x, rerun)) {
        explain_detail(x, "The run was rerun as %s", explain_id(x, rerun));
        explain_suggest(x, "To check the rerun", ACTION(SHOW_RUN), explain_id(x, rerun));
    }
}

void explain_suggest_rerun(struct explanation *x, uint64_t first) {
    struct run_record run;

    if (succeeded(x, run_view_read(x->call->api, first, &run)))
        suggest_rerun(x, &run);
}

/* ---- the run of a job ------------------------------------------------------------------------ */

void explain_run_of(struct explanation *x, uint64_t seq,
                    const Chronos__Internal__V1__JobRecord *rec) {
    const bool unfinished = fsm_job_find(explain_fsm(x), seq) != NULL;
    struct record_run_summary summary;
    struct run_record run;
    uint64_t holder;

    explain_detail(x, "It is step %s of run %s of workflow %s for %s", rec->step,
                   explain_redact(x, explain_id(x, rec->run_first)), rec->schedule,
                   explain_time(x, rec->tick_s * 1000));
    if (!succeeded(x, run_view_read(x->call->api, rec->run_first, &run)))
        return;
    holder = find_holder(explain_fsm(x), &run, unfinished ? seq : 0);
    if (holder == seq && rec->approval)
        add_failed_step(x, &run, seq);
    if (holder != 0 && holder != seq) {
        explain_detail(x, "%s is held up by %s", unfinished ? "It" : "The run",
                       explain_step(x, holder));
        explain_held_by(x, holder);
    }
    if (run.job.run_summary.len == 0 ||
        record_decode(&record_shape_run_summary, run.job.run_summary, &summary, NULL) < 0 ||
        summary.state == STATE(COMPLETED))
        return;
    add_failed_step(x, &run, seq);
    suggest_rerun(x, &run);
}
