/* See approval_context.h. */
#include "server/api/workflows/approval_context.h"

#include "base/utf8.h"
#include "core/fsm/workflows/approval.h"
#include "server/api/access/access.h"
#include "server/api/schedules/schedule_rpc.h"

#include <errno.h>
#include <inttypes.h>

#define STATE(x) ((int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_##x)
#define WARNINGS_MAX 5
#define REASON_BYTES_MAX 200

typedef Chronos__Internal__V1__ScheduleRecord schedule;

/* A newer run of the workflow. */
struct newer_run {
    uint64_t first; /* 0 if there is no such run */
    char *text;
};

struct search {
    struct fsm *fsm;
    const struct fsm_token *token;
    struct arena *arena;
    struct arena own;   /* holds the step and its workflow */
    struct arena other; /* holds one other job or run at a time */
    struct record_job step;
    struct newer_run newest, newest_approved;
    int reads;
    Chronos__V1__ApprovalStatus *out;
};

/* Adds a warning about the run @run, or 0. @text is NULL if out of memory. Returns 0 or -ENOMEM. */
static int add(struct search *s, const char *code, uint64_t run, char *text) {
    Chronos__V1__ApprovalWarning *w = arena_alloc(s->arena, sizeof(*w));

    ASSERT(s->out->n_warnings < WARNINGS_MAX);
    if (!w || !text)
        return -ENOMEM;
    chronos__v1__approval_warning__init(w);
    w->code = (char *) (uintptr_t) code; /* packing only reads it */
    w->text = text;
    if (run > 0)
        w->run_id = schedule_rpc_job_id(run, s->arena);
    s->out->warnings[s->out->n_warnings++] = w;
    return w->run_id ? 0 : -ENOMEM;
}

static int read_job(struct search *s, uint64_t seq, struct record_job *ret) {
    s->reads++;
    return fsm_read_job_flat(s->fsm, seq, &s->other, ret);
}

/* Describes the step @job in @ret, with a clause such as "was approved by ann (checked)". */
static const char *describe(const struct record_job *job, struct errtext *ret) {
    const struct record_approval x = fsm_approval_of(job);
    const struct slice reason = slice_of(x.reason.data, utf8_cut(x.reason, REASON_BYTES_MAX));
    const char *verb = job->state == STATE(COMPLETED) ? "approved" : "rejected";

    if (x.decided_by.len == 0 && job->state == STATE(FAILED))
        return job->approval.len > 0 ? "has expired" : "has failed";
    if (x.decided_by.len == 0)
        return job->state == STATE(CANCELLED) ? "was cancelled"
               : job->began_ms != 0           ? "is waiting for approval"
                                              : "has not opened yet";
    if (reason.len == 0)
        errtext_set(ret, "was %s by %.*s", verb, (int) x.decided_by.len, x.decided_by.data);
    else
        errtext_set(ret, "was %s by %.*s (%.*s%s)", verb, (int) x.decided_by.len, x.decided_by.data,
                    (int) reason.len, reason.data, reason.len < x.reason.len ? "..." : "");
    return ret->s;
}

/* ---- this run -------------------------------------------------------------------------------- */

/* Adds the first step of the run of @seq that has failed or was rejected. */
static int add_failed_step(struct search *s, uint64_t seq) {
    struct fsm_run_jobs run;
    int r = fsm_read_run_jobs(s->fsm, seq, &run);

    for (size_t i = 0; r == 0 && i < run.count; i++) {
        struct record_job job;
        struct errtext clause;

        arena_clear(&s->other);
        r = read_job(s, run.seqs[i], &job);
        if (r == 0 && (job.state == STATE(FAILED) || record_job_is_rejected(&job)) &&
            access_sees_job(s->token, &job))
            return add(s, "step_failed", 0,
                       arena_printf(s->arena, "step %.*s of this run %s", (int) job.step.len,
                                    job.step.data, describe(&job, &clause)));
    }
    return r;
}

/* Adds a warning if the step has opened before all of its upstream steps have finished, as it can
 * under any_failed. The text names none of them, because they may be outside the caller's scope. */
static int add_unfinished(struct search *s) {
    const size_t count = fsm_unfinished_upstreams(s->fsm, &s->step);

    if (count == 0)
        return 0;
    return add(s, "results_pending", 0,
               arena_printf(s->arena, "%zu upstream %s not finished, so the results are incomplete",
                            count, count == 1 ? "step has" : "steps have"));
}

static int add_edit(struct search *s, const schedule *rec) {
    const uint64_t used = s->step.schedule_revision;
    const uint64_t current = fsm_revision(s->fsm, rec->earlier_revisions);
    struct errtext advice = {0};

    s->out->workflow_hidden = !access_sees_schedule(s->token, rec);
    if (s->out->workflow_hidden || used == 0 || used >= current)
        return 0;
    if (used >= fsm_oldest_revision(rec->earlier_revisions))
        errtext_set(&advice, "; see \"chronos schedule diff %s %" PRIu64 " %" PRIu64 "\"",
                    rec->name, used, current);
    return add(s, "edited", 0,
               arena_printf(s->arena,
                            "the workflow was edited%s%s and is at revision %" PRIu64
                            ", but this run keeps the steps of revision %" PRIu64 "%s",
                            rec->updated_by[0] ? " by " : "", rec->updated_by, current, used,
                            advice.s));
}

/* ---- newer runs ------------------------------------------------------------------------------ */

/* Reads the job of @run that has the name of this step, or else copies @run, its first job. */
static int read_same_step(struct search *s, const struct record_job *run, struct record_job *ret) {
    struct wire_reader steps = wire_reader_of(run->run_steps);
    struct record_run_step step;
    struct wire_field field;

    while (wire_next(&steps, &field) == 0)
        if (record_decode(&record_shape_run_step, field.bytes, &step, NULL) == 0 &&
            slice_equal(step.name, s->step.step))
            return read_job(s, step.job_seq, ret);
    *ret = *run;
    ret->approval = (struct slice){0};
    return 0;
}

/* Considers the run that created the job @seq, and stores its first job in *ret_first. Returns 0,
 * FSM_READ_NOT_FOUND or a negative error. */
static int examine(struct search *s, uint64_t seq, uint64_t *ret_first) {
    struct record_job run, step;
    struct errtext clause;
    struct newer_run x;
    bool is_approved;
    char *id;
    int r;

    arena_clear(&s->other);
    *ret_first = seq;
    r = read_job(s, seq, &run);
    /* The job is no step if the schedule has since been changed to a single job. */
    if (r == 0 && run.run_first != 0 && run.run_first != seq)
        r = read_job(s, *ret_first = run.run_first, &run);
    if (r != 0 || *ret_first <= s->step.run_first)
        return r;
    r = read_same_step(s, &run, &step);
    /* A rerun that reuses this step is not another run. */
    if (r != 0 || step.run_first == s->step.run_first || !access_sees_job(s->token, &step))
        return r;
    is_approved = step.approval.len > 0 && step.state == STATE(COMPLETED);
    x.first = *ret_first;
    if (x.first < (is_approved ? s->newest_approved : s->newest).first)
        return 0;
    id = schedule_rpc_job_id(x.first, s->arena);
    x.text = !id ? NULL
             : step.approval.len == 0
                 ? arena_printf(s->arena, "run %s is newer", id)
                 : arena_printf(s->arena, "run %s is newer, and its step %.*s %s", id,
                                (int) step.step.len, step.step.data, describe(&step, &clause));
    if (x.first > s->newest.first)
        s->newest = x;
    if (is_approved)
        s->newest_approved = x;
    return 0;
}

/* Adds the newest run, and the newest one in which the step was approved. To bound the cost, only
 * the newest open runs and the finished runs in the workflow's record are examined. */
static int add_newer_runs(struct search *s, const schedule *rec) {
    struct fsm_run finished[FSM_SCHEDULE_RUNS_MAX];
    uint64_t first = UINT64_MAX;
    int r = 0;

    for (size_t i = rec->n_open_runs, runs = 0;
         r >= 0 && i > 0 && first > s->step.run_first && runs < FSM_SCHEDULE_RUNS_MAX; i--) {
        if (rec->open_runs[i - 1] >= first)
            continue; /* another step of the previous run */
        r = examine(s, rec->open_runs[i - 1], &first);
        runs++;
    }
    for (size_t i = fsm_schedule_runs(rec, finished); r >= 0 && i > 0; i--)
        if (finished[i - 1].first_job > s->step.run_first)
            r = examine(s, finished[i - 1].first_job, &first);
    if (r >= 0 && s->newest_approved.first != 0)
        r = add(s, "newer_run", s->newest_approved.first, s->newest_approved.text);
    if (r >= 0 && s->newest.first != s->newest_approved.first)
        r = add(s, "newer_run", s->newest.first, s->newest.text);
    return MIN(r, 0);
}

static int search_all(struct search *s, uint64_t seq) {
    /* A cancelled step needs no decision, but a newer run may have replaced its run. */
    const bool only_newer = s->out->state == CHRONOS__V1__APPROVAL_STATE__APPROVAL_STATE_CANCELLED;
    schedule *rec;
    int r = fsm_read_job_flat(s->fsm, seq, &s->own, &s->step);

    if (r == 0 && !only_newer)
        r = add_failed_step(s, seq);
    if (r == 0 && !only_newer)
        r = add_unfinished(s);
    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    r = fsm_read_schedule(s->fsm, s->step.schedule_seq, &s->own, &rec);
    if (r == 0 && !only_newer)
        r = add_edit(s, rec);
    return r == 0 ? add_newer_runs(s, rec) : MIN(r, 0);
}

int approval_context_add(struct api_call *call, uint64_t seq, Chronos__V1__ApprovalStatus *status) {
    struct search s = {.fsm = replica_fsm(call->api->replica),
                       .token = access_token(call),
                       .arena = &call->api->scratch,
                       .own.max_bytes = 2 * SCHEDULES_JOB_ARENA_BYTES,
                       .other.max_bytes = 3 * SCHEDULES_JOB_ARENA_BYTES,
                       .out = status};
    int r;

    status->warnings = arena_alloc(s.arena, WARNINGS_MAX * sizeof(*status->warnings));
    r = status->warnings ? search_all(&s, seq) : -ENOMEM;
    arena_done(&s.own);
    arena_done(&s.other);
    return r < 0 ? r : s.reads;
}
