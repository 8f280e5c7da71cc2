/* The warnings that apply stores in an approval request at feature level 9. They exist only for the
 * replay of such entries and for a held upgrade, and must not change. They cover only the jobs in
 * the step's queue. Thread: the loop. */
#include "core/fsm/workflows/approval.h"

#include "core/fsm/fsm_state.h"
#include "lib/codec/pack.h"
#include "lib/cron/civil.h"
#include "lib/job/job_id.h"

#include "chronos/internal/v1/notify.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define STATE(x) ((int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_##x)
#define TICK(x) ((int32_t) CHRONOS__V1__TICK_REASON__TICK_REASON_##x)
#define RECORD_ARENA_BYTES ((size_t) 16 * 1024 * 1024)
#define RUNS_MAX FSM_SCHEDULE_RUNS_MAX /* of each kind: open, finished and repeated */
#define STEPS_SHOWN 3
#define WARNINGS_MAX (STEPS_SHOWN + 9)
#define REASON_BYTES_MAX 200
#define NO_TEXT ((const uint8_t *) "")

/* Another run of the workflow, with the state of its approval step as a clause. */
struct other_run {
    uint64_t first; /* 0 if there is no such run */
    uint64_t revision;
    const char *clause;
};

struct search {
    struct fsm *fsm;
    struct arena *arena;
    struct arena own;   /* holds the step, its run and its workflow */
    struct arena other; /* holds one other run at a time */
    struct record_job step, run;
    bool is_manual; /* a trigger started the run, or the first of the runs that it repeats */
    struct other_run newest, newest_approved; /* among the newer runs */
    struct other_run decided, rejected;       /* the newest runs with the same work */
    Chronos__V1__ApprovalWarning *warnings[WARNINGS_MAX];
    size_t count;
};

/* ---- texts ----------------------------------------------------------------------------------- */

/* Adds a warning about the run @run, or 0. @text is NULL if out of memory. Returns 0 or -ENOMEM. */
static int add(struct search *s, const char *code, uint64_t run, char *text) {
    Chronos__V1__ApprovalWarning *w = arena_alloc(s->arena, sizeof(*w));
    char id[JOB_ID_BYTES_MAX] = "";

    ASSERT(s->count < WARNINGS_MAX);
    if (!w || !text)
        return -ENOMEM;
    if (run > 0)
        job_id_format(run, id);
    chronos__v1__approval_warning__init(w);
    w->code = (char *) (uintptr_t) code; /* it is only read */
    w->text = text;
    w->run_id = arena_strdup(s->arena, id);
    s->warnings[s->count++] = w;
    return w->run_id ? 0 : -ENOMEM;
}

static bool is_decided(const struct record_job *job) {
    return fsm_approval_of(job).decided_by.len > 0 ||
           (job->approval.len > 0 && job->state == STATE(COMPLETED)) ||
           job->failure_reason == (int32_t) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_REJECTED;
}

/* Returns a clause such as "was approved by ann (checked)", or NULL if out of memory. */
static const char *clause_of(const struct record_job *job, struct arena *arena) {
    const struct record_approval x = fsm_approval_of(job);
    const struct slice reason = text_cut(x.reason, REASON_BYTES_MAX);

    if (is_decided(job))
        return arena_printf(arena, "was %s by %.*s%s%.*s%s%s",
                            job->state == STATE(COMPLETED) ? "approved" : "rejected",
                            (int) x.decided_by.len, x.decided_by.len ? x.decided_by.data : NO_TEXT,
                            reason.len > 0 ? " (" : "", (int) reason.len,
                            reason.len ? reason.data : NO_TEXT,
                            reason.len < x.reason.len ? "..." : "", reason.len > 0 ? ")" : "");
    if (job->state == STATE(FAILED))
        return job->approval.len > 0 ? "has expired" : "has failed";
    if (job->state == STATE(CANCELLED))
        return "was cancelled";
    return job->began_ms != 0 ? "is waiting for approval" : "has not opened yet";
}

/* ---- the workflow ---------------------------------------------------------------------------- */

static int add_pause(struct search *s, const Chronos__Internal__V1__ScheduleRecord *rec,
                     int64_t now_ms) {
    const char *subject = "the workflow is";
    struct fsm_schedules_pause p = {.paused = rec->paused, .until_ms = rec->paused_until_ms};
    char until[CIVIL_TEXT_BYTES];

    if (!p.paused || (p.until_ms != 0 && p.until_ms <= now_ms)) {
        subject = "all schedules are";
        fsm_schedules_pause(s->fsm, &p);
    }
    if (!p.paused || (p.until_ms != 0 && p.until_ms <= now_ms))
        return 0;
    return add(s, "paused", 0,
               arena_printf(s->arena, "%s paused%s%s, but this run continues if approved", subject,
                            p.until_ms != 0 ? " until " : "",
                            p.until_ms != 0 ? civil_print(p.until_ms / 1000, "Z", until) : ""));
}

static int add_edit(struct search *s, const Chronos__Internal__V1__ScheduleRecord *rec) {
    const uint64_t used = s->run.schedule_revision;
    const uint64_t current = fsm_revision(s->fsm, rec->earlier_revisions);

    if (used == 0 || used >= current)
        return 0;
    return add(s, "edited", 0,
               arena_printf(s->arena,
                            "the workflow was edited and is at revision %" PRIu64
                            ", but this run keeps the steps of revision %" PRIu64,
                            current, used));
}

/* Adds the warnings about the workflow @rec, which is NULL if it was deleted. */
static int add_workflow(struct search *s, const Chronos__Internal__V1__ScheduleRecord *rec,
                        int64_t now_ms) {
    struct fsm_work_pause work;
    int r = 0;

    fsm_work_pause(s->fsm, &work);
    if (work.paused)
        r = add(s, "paused", 0,
                arena_strdup(s->arena,
                             "all work is paused, so the later steps of an approved run "
                             "start when it is resumed"));
    if (r < 0)
        return r;
    if (!rec)
        return add(
            s, "deleted", 0,
            arena_strdup(s->arena, "the workflow was deleted, but this run continues if approved"));
    r = work.paused ? 0 : add_pause(s, rec, now_ms);
    return r < 0 ? r : add_edit(s, rec);
}

/* ---- the steps of runs ----------------------------------------------------------------------- */

/* Adds the first failed step and the first approved steps of the run of @seq. */
static int add_steps(struct search *s, uint64_t seq) {
    struct fsm_run_jobs run;
    size_t failed = 0, approved = 0;
    int r = fsm_read_run_jobs(s->fsm, seq, &run);

    for (size_t i = 0; r == 0 && i < run.count; i++) {
        struct record_job job;
        const char *clause;
        bool is_approved;

        arena_clear(&s->other);
        if (run.seqs[i] == seq ||
            (r = fsm_read_job_flat(s->fsm, run.seqs[i], &s->other, &job)) != 0)
            continue;
        if (!slice_equal(job.queue, s->step.queue))
            continue;
        is_approved = is_decided(&job) && job.state == STATE(COMPLETED);
        /* The approved steps must leave a place for a failed one. */
        if (is_approved ? approved++ >= STEPS_SHOWN - 1
                        : (job.state != STATE(FAILED) && !is_decided(&job)) || failed++ > 0)
            continue;
        clause = clause_of(&job, &s->other);
        r = add(s, is_decided(&job) ? "earlier_decision" : "step_failed", 0,
                !clause ? NULL
                        : arena_printf(s->arena, "step %.*s of this run %s", (int) job.step.len,
                                       job.step.data, clause));
    }
    return r;
}

/* Adds a warning if the step has opened before all of its upstream steps have finished, as it can
 * under any_failed. The text names none of them, because they may be outside the reader's scope. */
static int add_unfinished(struct search *s) {
    const size_t count = fsm_unfinished_upstreams(s->fsm, &s->step);

    if (count == 0)
        return 0;
    return add(s, "results_pending", 0,
               arena_printf(s->arena, "%zu upstream %s not finished, so the results are incomplete",
                            count, count == 1 ? "step has" : "steps have"));
}

/* Returns true if the encoded RunParams @params contain the field @x. */
static bool has_field(struct slice params, const struct wire_field *x) {
    struct wire_reader fields = wire_reader_of(params);
    struct wire_field field;

    while (wire_next(&fields, &field) == 0)
        if (field.number == x->number && field.type == x->type &&
            (x->type == WIRE_LEN ? slice_equal(field.bytes, x->bytes) : field.value == x->value))
            return true;
    return false;
}

/* Returns true if the reader may learn that @run has the values of this run, in any order. */
static bool has_same_values(const struct search *s, const struct record_job *run) {
    struct wire_reader fields = wire_reader_of(s->run.params);
    struct wire_field field;
    const struct wire_field declared = {
        .number = FIELD_RUN_PARAMS_DECLARED, .type = WIRE_VARINT, .value = 1};
    bool same = run->params.len == s->run.params.len;

    if (same && run->params.len > 0)
        same = has_field(run->params, &declared);
    if (same && slice_equal(run->params, s->run.params))
        return true;
    while (same && wire_next(&fields, &field) == 0)
        same = has_field(run->params, &field);
    return same;
}

/* Reads the job of @run that has the name of this step, or else copies @run, its first job. */
static int read_same_step(struct search *s, const struct record_job *run, struct record_job *ret) {
    struct wire_reader steps = wire_reader_of(run->run_steps);
    struct record_run_step step;
    struct wire_field field;

    while (wire_next(&steps, &field) == 0)
        if (record_decode(&record_shape_run_step, field.bytes, &step, NULL) == 0 &&
            slice_equal(step.name, s->step.step))
            return fsm_read_job_flat(s->fsm, step.job_seq, &s->other, ret);
    *ret = *run;
    ret->approval = (struct slice){0};
    return 0;
}

static void keep_newer(struct other_run *kept, struct other_run x) {
    if (x.first > kept->first)
        *kept = x;
}

/* Considers the run that created the job @seq, and stores its first job in *ret_run. @is_repeated
 * is true if this run is its rerun. Returns 0, FSM_READ_NOT_FOUND or a negative error. */
static int examine(struct search *s, uint64_t seq, bool is_repeated, struct record_job *ret_run) {
    struct record_job step;
    struct other_run x;
    bool same;
    int r;

    arena_clear(&s->other);
    r = fsm_read_job_flat(s->fsm, seq, &s->other, ret_run);
    if (r == 0 && ret_run->run_first != 0 && ret_run->run_first != seq)
        r = fsm_read_job_flat(s->fsm, ret_run->run_first, &s->other, ret_run);
    if (r != 0 || ret_run->run_first == s->run.run_first)
        return r;
    r = read_same_step(s, ret_run, &step);
    /* A rerun that reuses this step is not another run. */
    if (r != 0 || step.run_first == s->run.run_first || !slice_equal(step.queue, s->step.queue))
        return r;
    /* The job is no step if the schedule has since been changed to a single job. */
    x = (struct other_run){.first = ret_run->run_first != 0 ? ret_run->run_first : seq,
                           .revision = ret_run->schedule_revision,
                           .clause = step.approval.len > 0 ? clause_of(&step, &s->own) : ""};
    if (!x.clause)
        return -ENOMEM;
    if (x.first > s->run.run_first)
        keep_newer(&s->newest, x);
    if (step.approval.len == 0 || !is_decided(&step))
        return 0;
    if (x.first > s->run.run_first && step.state == STATE(COMPLETED))
        keep_newer(&s->newest_approved, x);
    same = is_repeated ||
           ((s->is_manual || ret_run->tick_s == s->run.tick_s) && has_same_values(s, ret_run));
    if (same)
        keep_newer(&s->decided, x);
    if (same && step.state != STATE(COMPLETED))
        keep_newer(&s->rejected, x);
    return 0;
}

/* Examines the runs that this one repeats, and sets s->is_manual. */
static int examine_repeated(struct search *s) {
    struct record_job run = s->run;
    int r = 0;

    for (size_t i = 0; r == 0 && run.rerun_of > 0 && i < RUNS_MAX; i++)
        r = examine(s, run.rerun_of, /* is_repeated= */ true, &run);
    s->is_manual = r == 0 && run.tick_reason == TICK(TRIGGER);
    return MIN(r, 0);
}

static int examine_recent(struct search *s, const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct fsm_run finished[FSM_SCHEDULE_RUNS_MAX];
    const size_t count = fsm_schedule_runs(rec, finished);
    uint64_t below = UINT64_MAX;
    struct record_job run;
    int r = 0;

    for (size_t i = rec->n_open_runs, runs = 0; r >= 0 && i > 0 && runs < RUNS_MAX; i--) {
        if (rec->open_runs[i - 1] >= below)
            continue; /* another step of the previous run */
        r = examine(s, rec->open_runs[i - 1], /* is_repeated= */ false, &run);
        below = r == 0 && run.run_first != 0 ? run.run_first : rec->open_runs[i - 1];
        runs++;
    }
    for (size_t i = 0; r >= 0 && i < count; i++)
        r = examine(s, finished[i].first_job, /* is_repeated= */ false, &run);
    return MIN(r, 0);
}

/* Examines the newest undecided run of a deleted workflow, which has no list of runs. */
static int examine_undecided(struct search *s) {
    const struct u64map_slot *slot;
    struct record_job run;
    uint64_t newest = 0;
    int r;

    for (size_t pos = 0; (slot = u64map_next(fsm_approvals(s->fsm), &pos));)
        if (((const struct fsm_job *) slot->value)->schedule_seq == s->step.schedule_seq)
            newest = MAX(newest, slot->key);
    r = newest > 0 ? examine(s, newest, /* is_repeated= */ false, &run) : 0;
    return MIN(r, 0);
}

static int add_runs(struct search *s) {
    const struct other_run all[] = {s->newest_approved, s->newest, s->rejected, s->decided};
    const char *step =
        arena_printf(&s->own, ", and its step %.*s ", (int) s->step.step.len, s->step.step.data);
    int r = step ? 0 : -ENOMEM;

    for (size_t i = 0; r == 0 && i < ARRAY_LEN(all); i++) {
        const struct other_run x = all[i];
        const bool is_newer = i < 2;
        char id[JOB_ID_BYTES_MAX];
        bool is_new = x.first != 0;
        struct errtext revision = {0}, change = {0};

        for (size_t k = 0; k < i; k++)
            is_new = is_new && all[k].first != x.first;
        if (!is_new)
            continue;
        job_id_format(x.first, id);
        if (x.revision != 0 && x.revision != s->run.schedule_revision)
            errtext_set(&revision, " of revision %" PRIu64, x.revision);
        if (revision.s[0] && !is_newer)
            errtext_set(&change, "; this run has another definition, revision %" PRIu64,
                        s->run.schedule_revision);
        r = add(s, is_newer ? "newer_run" : "earlier_decision", x.first,
                arena_printf(s->arena, "run %s%s %s%s%s%s", id, revision.s,
                             is_newer      ? "is newer"
                             : change.s[0] ? "had the same parameters"
                                           : "had the same work",
                             x.clause[0] ? step : "", x.clause, change.s));
    }
    return r;
}

static int search_all(struct search *s, uint64_t seq, int64_t now_ms) {
    Chronos__Internal__V1__ScheduleRecord *rec = NULL;
    int r = fsm_read_job_flat(s->fsm, seq, &s->own, &s->step);

    if (r == 0)
        r = fsm_read_job_flat(s->fsm, s->step.run_first, &s->own, &s->run);
    if (r != 0)
        return r;
    r = fsm_read_schedule(s->fsm, s->step.schedule_seq, &s->own, &rec);
    if (r >= 0)
        r = add_steps(s, seq);
    if (r == 0)
        r = add_unfinished(s);
    if (r == 0)
        r = add_workflow(s, rec, now_ms);
    if (r == 0)
        r = examine_repeated(s);
    if (r == 0)
        r = rec ? examine_recent(s, rec) : examine_undecided(s);
    return r == 0 ? add_runs(s) : r;
}

int level_9_warnings(struct fsm *f, uint64_t seq, int64_t now_ms, struct slice *ret) {
    Chronos__Internal__V1__NoticeWarnings all = CHRONOS__INTERNAL__V1__NOTICE_WARNINGS__INIT;
    _cleanup_(arena_done) struct arena texts = {.max_bytes = RECORD_ARENA_BYTES};
    struct search s = {.fsm = f,
                       .arena = &texts,
                       .own.max_bytes = RECORD_ARENA_BYTES,
                       .other.max_bytes = RECORD_ARENA_BYTES};
    const int r = search_all(&s, seq, now_ms);

    arena_done(&s.own);
    arena_done(&s.other);
    if (r != 0 || s.count == 0)
        return MIN(r, 0);
    all.items = s.warnings;
    all.n_items = s.count;
    *ret = pack_slice(&all.base, &f->arena);
    return ret->data ? 0 : -ENOMEM;
}
