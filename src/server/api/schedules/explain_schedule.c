/* Explains a schedule: when it runs next or why it does not, and the outcomes of its last tick and
 * run. Problems are stated first, so that they become the headline. See explain.h. */
#include "server/api/jobs/explain.h"

#include "base/words.h"
#include "core/controllers/workers/leases.h"
#include "core/controllers/workers/progress.h"
#include "core/fsm/jobs/family_view.h"
#include "core/fsm/record.h"
#include "core/fsm/workflows/approval.h"
#include "lib/schedule/health.h"
#include "lib/host_cron/host_permit.h"
#include "server/api/access/access.h"
#include "server/api/access/redact.h"
#include "server/api/jobs/convert.h"
#include "server/api/message_check.h"
#include "server/api/schedules/deleted_rpc.h"
#include "server/api/schedules/schedule_rpc.h"
#include "server/api/schedules/shared_ticks.h"

#include <errno.h>
#include <inttypes.h>

#define REASON(x) CHRONOS__V1__TICK_REASON__TICK_REASON_##x

/* A schedule's watermark is the time up to which its ticks have been decided. It may be this far in
 * the future because of normal clock differences between nodes. */
#define WATERMARK_AHEAD_MS 2000

/* ---- the schedule's state -------------------------------------------------------------------- */

/* States that the schedule is paused and suggests how to resume it. If several pauses apply, the
 * suggestion is for the pause whose reason is shown. */
static void state_pause(struct explanation *x, const struct fsm_schedule *s,
                        const struct schedule_rpc_pause *pause) {
    struct replica *r = x->call->api->replica;
    struct fsm_work_pause work;

    if (!pause->paused)
        return;
    if (pause->until_ms > 0)
        explain_state(x, SITUATION(PAUSED), "is paused until %s", explain_time(x, pause->until_ms));
    else
        explain_state(x, SITUATION(PAUSED), "is paused");
    if (pause->reason[0] != '\0')
        explain_cause(x, "Reason: %s", pause->reason);
    fsm_work_pause(replica_fsm(r), &work);
    if (work.paused)
        explain_suggest(x, "To resume all work", ACTION(RESUME_WORK), "");
    else if (s->paused && (s->paused_until_ms == 0 || s->paused_until_ms > replica_wall(r).ms))
        explain_suggest(x, "To resume it", ACTION(RESUME_SCHEDULE), x->subject);
    else
        explain_suggest(x, "To resume all schedules", ACTION(RESUME_ALL_SCHEDULES), "");
}

/* Returns why the schedule is stalled. If the cause is a failing upstream schedule that the caller
 * may see, names it and suggests looking at it. */
static const char *stall_cause(struct explanation *x,
                               const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct fsm *f = replica_fsm(x->call->api->replica);

    for (size_t i = 0; rec->stall == HEALTH_REASON(UPSTREAM) && i < rec->n_follows; i++) {
        const struct fsm_schedule *s = fsm_schedule_by_seq(f, rec->follows[i]);
        Chronos__Internal__V1__ScheduleRecord *upstream;

        if (s && (s->broken || s->stalled) &&
            fsm_read_schedule(f, s->seq, &x->call->api->scratch, &upstream) == 0 &&
            access_sees_schedule(access_token(x->call), upstream)) {
            explain_suggest(x, "To see the upstream schedule", ACTION(SHOW_SCHEDULE),
                            upstream->name);
            return explain_text(x, "the upstream schedule %s is failing", upstream->name);
        }
    }
    return health_reason_because(rec->stall);
}

static void state_problems(struct explanation *x, const struct fsm_schedule *s,
                           const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__HealthReason reason = (Chronos__V1__HealthReason) s->health;
    struct api *a = x->call->api;
    const char *warning = shared_ticks_warning(a, rec, &a->scratch);
    const struct overdue_rule rule = overdue_rule_of(a->replica);
    const struct overdue overdue = overdue_of(&rule, s);

    if (overdue.since_ms != 0) {
        explain_state(x, SITUATION(FAILING), "is failing: %s", overdue.message);
        explain_detail(x, "The oldest unprocessed tick was due at %s",
                       explain_time(x, overdue.since_ms));
    } else if (s->stalled) {
        explain_state(x, SITUATION(FAILING), "is failing: %s", stall_cause(x, rec));
        explain_detail(x, "This was detected at %s", explain_time(x, rec->stalled_since_ms));
    } else if (reason != HEALTH_REASON(NONE) && !s->broken && !s->alarmed) {
        explain_state(
            x, reason == HEALTH_REASON(LATE) ? SITUATION(FAILING) : SITUATION(NEEDS_ATTENTION),
            "needs attention: %s", health_reason_because(reason));
    }
    if (reason == HEALTH_REASON(NOT_REPORTED)) {
        explain_cause(x, "Check worker %s, and run \"chronos cron status\" on its host", rec->host);
        explain_suggest(x, "To see whether that worker is connected", ACTION(LIST_WORKERS), "");
    }
    if (warning)
        explain_state(x, SITUATION(NEEDS_ATTENTION), "has a dependency problem: %s", warning);
    if (rec->consecutive_failures == 1)
        explain_state(x, SITUATION(FAILING), "is failing");
    else if (rec->consecutive_failures > 1)
        explain_state(x, SITUATION(FAILING),
                      "is failing: %" PRIu64 " runs in a row have failed since %s",
                      rec->consecutive_failures, explain_time(x, rec->broken_since_ms));
    if (rec->consecutive_failures > 0 && rec->failing_workers[0] != '\0')
        explain_detail(x, "It recovers when it succeeds on these workers: %.*s",
                       (int) MIN(strlen(rec->failing_workers) - 1, (size_t) 200),
                       rec->failing_workers);
    if (rec->deferred_boot_s != 0)
        explain_detail(x, "Its run for the boot at %s starts when the pause has ended",
                       explain_time(x, rec->deferred_boot_s * 1000));
    if (rec->open_failures > 0)
        explain_state(x, SITUATION(FAILING),
                      "is failing: runs with their own parameter values have %s, which \"chronos "
                      "job list --open --schedule %s\" lists",
                      explain_count(x, rec->open_failures, "open failure"), rec->name);
}

/* States each stop of a crontab entry, other than those of state_pause(). Returns true if the rule
 * that its host applies forbids a start. */
static bool state_host(struct explanation *x, const struct fsm_schedule *s,
                       const Chronos__Internal__V1__ScheduleRecord *rec,
                       Chronos__V1__ScheduleSpec *spec, bool *ret_defers_boot) {
    struct api *a = x->call->api;
    const struct fsm *f = replica_fsm(a->replica);
    const struct fsm_queue *q = fsm_queue_find(f, rec->queue);
    Chronos__V1__Schedule view = CHRONOS__V1__SCHEDULE__INIT;
    struct host_facts facts = {.now_ms = replica_wall(a->replica).ms};
    const struct fsm_worker *w;

    view.spec = spec;
    if (cron_rpc_view(a, s, rec, &a->scratch, &view) != 0 || !view.cron_start)
        return false;
    if (cron_entry_unconfirmed(&view))
        explain_state(x, SITUATION(NEEDS_ATTENTION), "needs attention: %s",
                      cron_entry_unconfirmed(&view));
    facts.start = view.cron_start;
    w = fsm_worker_find(f, spec->job->host);
    facts.is_held = leases_cron_held(a->replica, w);
    if (rec->retired || host_permit(&facts) == HOST_PERMITTED)
        return false;
    if (q && fsm_queue_paused(q, facts.now_ms)) {
        explain_state(x, SITUATION(PAUSED), "does not start, because queue %s is paused", q->name);
        explain_suggest(x, "To resume the queue", ACTION(RESUME_QUEUE), q->name);
    }
    if (w->draining)
        explain_drain(x, SITUATION(PAUSED), "does not start,", w);
    if (facts.is_held)
        explain_state(x, SITUATION(PAUSED), "does not start, because %s",
                      host_permit_because(HOST_HELD));
    *ret_defers_boot = rec->boot_worker[0] != '\0' && w->abilities &&
                       words_have(w->abilities, ' ', "cron_waits", strlen("cron_waits"));
    return true;
}

static void state_placement(struct explanation *x, const Chronos__V1__ScheduleSpec *spec) {
    const char *warning = schedule_rpc_placement_warning(x->call, spec);

    if (cron_entry_is_retired(spec))
        explain_detail(x, "Its entry is no longer in %s, or its host no longer mirrors that file",
                       schedule_spec_label(spec, CRONTAB_FILE_LABEL));
    else if (warning)
        explain_state(x, SITUATION(NEEDS_ATTENTION), "cannot run: %s", warning);
}

static void state_next_run(struct explanation *x, const struct schedule_rpc_next *next,
                           const struct timetable *t) {
    const struct zone *zone = t ? timetable_zone(t) : NULL;
    const char *at = explain_time(x, next->run_ms);
    char local[PREVIEW_LOCAL_BYTES];

    if (zone && zone->tz) {
        preview_local(zone->tz, next->run_tick_s, local);
        at = explain_text(x, "%s (%s)", at, local);
    }
    if (next->run_ms != next->run_tick_s * 1000)
        at = explain_text(x, "%s for the tick of %s", at, explain_time(x, next->run_tick_s * 1000));
    explain_state(x, SITUATION(SCHEDULED), "runs next at %s%s", at,
                  next->is_moved                  ? ", moved from a skipped day"
                  : next->note == CRON_NOTE_MOVED ? ", " PREVIEW_NOTE_MOVED
                                                  : "");
}

/* States why there is no next run. @blocked means that an error or a pause already explains it. */
static void state_no_next_run(struct explanation *x,
                              const Chronos__Internal__V1__ScheduleRecord *rec,
                              const Chronos__V1__ScheduleSpec *spec, bool finished, bool blocked) {
    const char *after = schedule_rpc_after_text(spec, &x->call->api->scratch);

    if (finished && rec->max_runs > 0 && rec->runs_counted >= rec->max_runs)
        explain_state(x, SITUATION(FINISHED), "has finished: it reached its limit of %s",
                      explain_count(x, rec->max_runs, "run"));
    else if (finished)
        explain_state(x, SITUATION(FINISHED), "has finished: it has no future ticks");
    else if (spec->n_after > 0)
        explain_state(x, SITUATION(SCHEDULED), "runs %s", after ? after : "after other schedules");
    else if (rec->boot_worker[0] != '\0')
        explain_state(x, SITUATION(SCHEDULED), "runs after each boot of the host of worker %s",
                      rec->boot_worker);
    else if (!blocked && spec->n_cron > 0 && !cron_is_timeless(spec->cron[0]))
        explain_state(x, SITUATION(SCHEDULED),
                      "has no known next run, because its exclusions or calendars cover all ticks "
                      "that were examined");
    else if (!blocked)
        explain_state(x, SITUATION(SCHEDULED), "runs only when it is triggered");
    if (rec->consecutive_failures > 0 && schedule_rpc_is_manual(spec))
        explain_detail(x,
                       "To end the failure without a run, use \"chronos schedule acknowledge %s\"",
                       rec->name);
}

/* Adds a detail if future ticks were already decided because the cluster's clock was ahead. The
 * cluster withdraws those decisions within moments. */
static void add_clock_ahead(struct explanation *x, const struct fsm_schedule *s) {
    struct replica *r = x->call->api->replica;

    if (s->watermark_s * 1000 <= replica_wall(r).ms + WATERMARK_AHEAD_MS)
        return;
    explain_detail(x, "Its ticks up to %s were decided while the cluster's clock was ahead",
                   explain_time(x, s->watermark_s * 1000));
}

/* ---- ticks and runs -------------------------------------------------------------------------- */

/* If the oldest open run belongs to a workflow, states which step holds it up and returns true. */
static bool state_open_workflow(struct explanation *x,
                                const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct api *a = x->call->api;
    struct record_job job;
    uint64_t holder;
    bool awaits;

    if (rec->n_open_runs == 0 ||
        fsm_read_job_flat(replica_fsm(a->replica), rec->open_runs[0], &a->scratch, &job) != 0 ||
        job.run_first == 0)
        return false;
    holder = explain_run_holder(x, job.run_first);
    if (holder == 0)
        return false;
    awaits = fsm_approval_is_open(fsm_job_find(replica_fsm(a->replica), holder));
    explain_state(x, awaits ? SITUATION(AWAITING_APPROVAL) : SITUATION(RUNNING),
                  "has an unfinished run, %s, which is %s %s", explain_id(x, job.run_first),
                  awaits ? "waiting for approval at" : "at", explain_step(x, holder));
    explain_held_by(x, holder);
    if (rec->open_runs[rec->n_open_runs - 1] >= job.run_first + job.run_jobs)
        explain_detail(x, "Later runs are also unfinished");
    return true;
}

static void add_open_runs(struct explanation *x, const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct api *a = x->call->api;
    Chronos__Internal__V1__JobRecord *job;
    const struct fsm_job *j;

    if (rec->n_open_runs == 0)
        return;
    if (redact_read_job(x->call, rec->open_runs[0], &a->scratch, &job) == 0)
        explain_detail(x, "Run %s was created at %s and is still %s",
                       explain_id(x, rec->open_runs[0]), explain_time(x, job->created_at_ms),
                       job->state != CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING ? "pending"
                       : progress_is_stopping(a->replica, rec->open_runs[0])
                           ? "cleaning up; a drain or shutdown is stopping it"
                           : "running");
    j = fsm_job_find(replica_fsm(a->replica), rec->open_runs[0]);
    if (j && !explain_is_running(j))
        explain_held_by(x, j->seq);
    if (rec->n_open_runs > 1)
        explain_detail(x, "In total, %zu %s are unfinished", rec->n_open_runs,
                       rec->on_each ? "jobs" : "runs");
}

/* Returns a clause that can follow "was skipped because". */
static const char *skip_reason(struct explanation *x, const Chronos__Internal__V1__TickRecord *t) {
    struct record_job job;

    if (redact_hides_upstream(x->call, t->after))
        return "of an upstream schedule that this token cannot see";
    if (t->awaited_approval &&
        fsm_read_job_flat(explain_fsm(x), t->job_seq, &x->call->api->scratch, &job) == 0)
        return explain_text(x, "run %s was waiting for approval", explain_id(x, job.run_first));
    if (t->reason == REASON(OVERLAP) && t->job_seq != 0)
        return explain_text(x, "run %s had not finished", explain_id(x, t->job_seq));
    if (t->reason == REASON(NOT_FOLLOWED) && t->job_seq == 0)
        return explain_text(x, "%s did not run for that tick", t->after);
    if (t->reason == REASON(NOT_FOLLOWED))
        return explain_text(x, "of the outcome of run %s of %s", explain_id(x, t->job_seq),
                            t->after);
    return t->drained ? "its worker was drained" : tick_reason_because(t->reason);
}

/* Names the first of the @count workers that have no job in a run, if there are any. */
static void add_omitted(struct explanation *x, char *const *ids, size_t ids_count, uint32_t count,
                        const char *why) {
    const char *names = "";

    for (size_t i = 0; i < ids_count; i++)
        names = explain_text(x, "%s%s%s", names, i > 0 ? ", " : "", ids[i]);
    if (count > ids_count)
        names = explain_text(x, "%s and %zu more", names, count - ids_count);
    if (count > 0)
        explain_detail(x, "That run has no job for %s, which %s %s", names,
                       count == 1 ? "was" : "were", why);
}

static void add_omitted_workers(struct explanation *x, const Chronos__Internal__V1__TickRecord *t) {
    Chronos__V1__TickOutcome o = CHRONOS__V1__TICK_OUTCOME__INIT;

    if (schedule_rpc_skipped_workers(explain_fsm(x), t, &x->call->api->scratch, &o) == -ENOMEM) {
        x->out_of_memory = true;
        return;
    }
    add_omitted(x, o.skipped_worker_ids, o.n_skipped_worker_ids, o.skipped_workers,
                "still busy with an earlier run");
    add_omitted(x, o.lost_worker_ids, o.n_lost_worker_ids, o.lost_workers, "lost or stopped");
    add_omitted(x, o.drained_worker_ids, o.n_drained_worker_ids, o.drained_workers, "drained");
}

static void add_last_tick(struct explanation *x, const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct api *a = x->call->api;
    Chronos__Internal__V1__TickRecord *t;
    const char *at;

    if (rec->next_ordinal <= rec->first_ordinal ||
        fsm_read_tick(replica_fsm(a->replica), rec->seq, rec->next_ordinal - 1, &a->scratch, &t) !=
            0)
        return;
    at = explain_time(x, MAX(t->last_tick_s, t->tick_s) * 1000);
    if (t->waiting && t->job_seq == 0)
        explain_detail(x, "The last tick, %s, is waiting for its turn", at);
    else if (t->waiting)
        explain_detail(x, "The last tick, %s, is waiting for run %s to finish", at,
                       explain_id(x, t->job_seq));
    else if (t->fired)
        explain_detail(x, "The last tick, %s, created run %s", at, explain_id(x, t->job_seq));
    else if (t->reason == REASON(UNRECORDED))
        explain_detail(x, "The last tick, %s, has no record, and may or may not have run", at);
    else
        explain_detail(x, "The last tick, %s, was skipped because %s", at, skip_reason(x, t));
    add_omitted_workers(x, t);
}

/* Describes the last of the @n @runs if its command was skipped, and counts the skipped runs in a
 * row. */
static bool add_skipped_runs(struct explanation *x,
                             const Chronos__Internal__V1__ScheduleRecord *rec,
                             const struct fsm_run *runs, size_t n) {
    struct api *a = x->call->api;
    Chronos__Internal__V1__JobRecord *job;
    size_t i = n;

    for (; i > 0 && runs[i - 1].jobs == 1 && schedule_rpc_sees_run(x->call, rec, &runs[i - 1]) &&
           redact_read_job(x->call, runs[i - 1].job_seq, &a->scratch, &job) == 0 &&
           convert_skip_reason(job)[0];
         i--)
        if (i == n)
            explain_detail(x, "The last run, %s, was skipped at %s because %s",
                           explain_id(x, runs[i - 1].job_seq),
                           explain_time(x, runs[i - 1].ended_ms), convert_skip_reason(job));
    if (n - i > 1)
        explain_detail(x, "At least %zu runs in a row have been skipped since %s", n - i,
                       explain_time(x, runs[i].ended_ms));
    return i < n;
}

/* Describes @run, whose output ended with @last_line. @title introduces its id. The actions for a
 * failure are omitted unless @suggests is true. */
static void add_run(struct explanation *x, const Chronos__Internal__V1__ScheduleRecord *rec,
                    const struct fsm_run *run, const char *title, struct slice last_line,
                    bool suggests) {
    const char *id = explain_id(x, run->job_seq), *at = explain_time(x, run->ended_ms);
    const bool visible = schedule_rpc_sees_run(x->call, rec, run);
    struct record_job job = {0};
    bool has_descendants;
    char *line;

    if (visible && redact_read_job_flat(x->call, run->job_seq, &x->call->api->scratch, &job) == 0 &&
        job.run_first > 0) {
        id = explain_id(x, job.run_first);
        if (run->state != CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED) {
            at = explain_text(x, "%s in %s", at, explain_step(x, run->job_seq));
            if (suggests)
                explain_suggest_rerun(x, job.run_first);
        }
    }
    has_descendants = fsm_failed_with_child(&job) || fsm_family_of(&job).schedule != 0;
    if (fsm_family_of(&job).schedule != 0)
        title = explain_text(x, "The batch of the run for %s", explain_time(x, run->tick_s * 1000));
    if (run->state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED) {
        explain_cause(x, "%s, %s, failed at %s: %s", title, id, at,
                      explain_failure(x, run->reason, run->exit_code, run->term_signal));
        if (suggests && has_descendants)
            explain_failed_descendant(x, run->job_seq);
        if (suggests && job.output_bytes > 0 && !has_descendants)
            explain_suggest(
                x, run->own_values ? "To see its output" : "To see the output of the last run",
                ACTION(SHOW_OUTPUT), explain_id(x, run->job_seq));
        else if (suggests && job.spec.len > 0) /* the job has not been removed */
            explain_suggest(x, "To see its job", ACTION(SHOW_JOB), explain_id(x, run->job_seq));
        if (suggests && job.own_values && job.run_first == 0 && record_is_open_failure(&job))
            explain_suggest(x, "To run it again", ACTION(RETRY_JOB), id);
    } else {
        explain_detail(x, "%s, %s, %s at %s", title, id,
                       run->state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED ? "completed"
                       : fsm_run_is_rejected(run)                                ? "was rejected"
                                                                                 : "was cancelled",
                       at);
    }
    if (!visible) {
        explain_detail(x, "This token cannot see the job of that run");
        return;
    }
    if (redact_last_line(x->call, run->job_seq, &last_line, &x->call->api->scratch) < 0)
        x->out_of_memory = true;
    line = message_text(run->reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START ||
                                job.member_error.len > 0
                            ? job.failure_message
                            : last_line,
                        &x->call->api->scratch);
    if (!line || words_summary(words_without_colours(line))[0] == '\0')
        return;
    if (failure_needs_message(run->reason))
        explain_cause(x, "Error: %s", line);
    else if (run->reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_MEMBERS)
        explain_cause(x, "Its %s: %s", job.run_first > 0 ? "items" : "members", line);
    else if (run->state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED)
        explain_cause(x, "Last line of output: %s", line);
    else
        explain_detail(x, "Last line of output: %s", line);
}

/* Describes the newest open failure and returns true, unless it is the job @last or there is none.
 */
static bool add_open_failure(struct explanation *x,
                             const Chronos__Internal__V1__ScheduleRecord *rec, uint64_t last) {
    struct api *a = x->call->api;
    struct record_job job;
    uint64_t seq = 0;
    const int r = rec->open_failures > 0 ? schedule_rpc_newest_failure(x->call, rec, &seq) : 0;

    if (r == -ENOMEM)
        x->out_of_memory = true;
    if (seq == 0 || seq == last ||
        fsm_read_job_flat(replica_fsm(a->replica), seq, &a->scratch, &job) != 0)
        return false;
    add_run(x, rec,
            &(struct fsm_run){.job_seq = seq,
                              .state = CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED,
                              .reason = (Chronos__V1__FailureReason) job.failure_reason,
                              .exit_code = job.exit_code,
                              .term_signal = job.term_signal,
                              .ended_ms = job.finished_at_ms,
                              .own_values = true},
            "The newest open failure",
            fsm_run_line(job.failure_reason, job.failure_message, job.output_tail),
            /* suggests= */ true);
    return true;
}

static void add_runs(struct explanation *x, const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    const size_t n = fsm_schedule_runs(rec, runs);
    const bool has_actions = add_open_failure(x, rec, n > 0 ? runs[n - 1].job_seq : 0);

    if (n > 0 && !add_skipped_runs(x, rec, runs, n))
        add_run(x, rec, &runs[n - 1], "The last run",
                slice_of(rec->last_line.data, rec->last_line.len), !has_actions);
}

/* Names the run that the schedule is failing for, unless that is the last run. */
static void add_earlier_failure(struct explanation *x,
                                const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    const size_t n = rec->consecutive_failures > 0 ? fsm_schedule_runs(rec, runs) : 0;
    const struct fsm_run *run = NULL;

    for (size_t i = 0; i < n; i++)
        if (runs[i].state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED && !runs[i].own_values)
            run = i + 1 < n ? &runs[i] : NULL;
    if (!run)
        return;
    explain_cause(x, "%s, %s, failed at %s: %s",
                  run->began_ms == 0 &&
                          run->reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_MEMBERS
                      ? "The batch of a run"
                      : "An earlier run",
                  explain_id(x, run->job_seq), explain_time(x, run->ended_ms),
                  explain_failure(x, run->reason, run->exit_code, run->term_signal));
    explain_failed_descendant(x, run->job_seq);
}

static void add_last_success(struct explanation *x,
                             const Chronos__Internal__V1__ScheduleRecord *rec) {
    const int64_t at_ms = fsm_schedule_last_success_ms(rec);

    if (at_ms != 0)
        explain_detail(x, "The last success was at %s", explain_time(x, at_ms));
    else if (rec->fired + rec->skipped > 0)
        explain_detail(x, "No successful run is recorded");
}

static void add_authors(struct explanation *x, const Chronos__Internal__V1__ScheduleRecord *rec) {
    if (rec->created_by[0] != '\0')
        explain_detail(x, "The schedule was created by %s at %s", rec->created_by,
                       explain_time(x, rec->created_at_ms));
    if (rec->updated_by[0] != '\0' && rec->updated_at_ms != rec->created_at_ms)
        explain_detail(x, "The schedule was last changed by %s at %s", rec->updated_by,
                       explain_time(x, rec->updated_at_ms));
}

/* Explains the name if it is that of no visible schedule, but of a deleted one. Returns 0 if it has
 * done so, FSM_READ_NOT_FOUND if not, or a negative error. */
static int explain_deleted(struct explanation *x, const char *name) {
    struct api *a = x->call->api;
    Chronos__V1__DeletedSchedule *d;
    const struct fsm_schedule *s;
    size_t count;
    int r = fsm_schedule_find(replica_fsm(a->replica), slice_of_text(name), &s);

    if (r < 0 || (r == 0 && access_sees_name(a, access_token(x->call), name)))
        return FSM_READ_NOT_FOUND;
    r = deleted_rpc_find(x->call, name, &a->scratch, &d, &count);
    if (r != 0)
        return r;
    x->subject = d->name;
    explain_state(x, SITUATION(DELETED), "was deleted%s at %s", d->pruned ? " by a prune" : "",
                  explain_time(x, d->deleted_at_ms));
    if (d->deleted_by[0] != '\0')
        explain_detail(x, "The deletion was requested by %s", d->deleted_by);
    if (d->pruned && d->owner->name[0] != '\0')
        explain_detail(x, "It is restored if its owner, %s, declares it again", d->owner->name);
    explain_detail(x, "It can be restored until %s%s", explain_time(x, d->restorable_until_ms),
                   d->paused ? ", and is then still paused" : "");
    if (count > 1)
        explain_detail(x, "%zu deleted schedules have this name; this one has the id %" PRIu64,
                       count, d->id);
    explain_suggest(x, "To restore it", ACTION(RESTORE_SCHEDULE), d->name);
    return 0;
}

bool explain_schedule(struct explanation *x, const char *name) {
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__V1__ScheduleSpec *spec;
    const struct fsm_schedule *s;
    struct schedule_rpc_pause pause;
    struct schedule_rpc_next next;
    struct api *a = x->call->api;
    struct errtext e = {0};
    const char *error;
    bool open_workflow, is_stopped, is_deferred = false;
    const int r = explain_deleted(x, name);

    if (r < 0)
        api_fail_read(x->call, "a deleted schedule", r);
    if (r <= 0)
        return r == 0;
    if (schedule_rpc_find(x->call, name, &s, &rec) != 0 ||
        schedule_rpc_definition(x->call, rec, &spec, &t, &e) != 0)
        return false;
    if (schedule_rpc_pause_of(a, s, rec, &a->scratch, &pause) < 0)
        return api_fail_memory(x->call);
    if (t && timetable_zone(t) && !timetable_zone(t)->tz)
        e = timetable_zone(t)->error;
    error = rec->alarm[0] != '\0' ? rec->alarm : e.s;
    schedule_rpc_next(a, s, rec, spec, t, &next);

    x->subject = rec->name;
    if (error[0] != '\0') {
        explain_state(x, SITUATION(CANNOT_FIRE), "cannot fire: %s", error);
        explain_suggest(x, "To see its definition", ACTION(SHOW_SCHEDULE), rec->name);
    }
    is_stopped = state_host(x, s, rec, spec, &is_deferred);
    state_pause(x, s, &pause);
    if (is_deferred)
        explain_detail(x, "If it has not started since its host booted, it starts when that ends");
    if (!rec->retired)
        state_problems(x, s, rec);
    state_placement(x, spec);
    open_workflow = state_open_workflow(x, rec);
    if (next.run_ms != 0 && (!is_stopped || pause.until_ms > 0))
        state_next_run(x, &next, t);
    else
        state_no_next_run(x, rec, spec, next.finished,
                          error[0] != '\0' || pause.paused || is_stopped || next.awaits_last);
    if (rec->postponed_s != 0)
        explain_detail(x,
                       next.finished
                           ? "The postponed run of %s will not happen before the schedule's end"
                           : "The run of %s is postponed until its next run",
                       explain_time(x, rec->postponed_s * 1000));
    add_clock_ahead(x, s);
    if (!open_workflow)
        add_open_runs(x, rec);
    if (rec->n_buffered > 0)
        explain_detail(x, "%zu buffered tick%s waiting %s", rec->n_buffered,
                       rec->n_buffered == 1 ? " is" : "s are",
                       rec->n_open_runs > 0 ? "to run" : "for the end of the pause");
    add_last_tick(x, rec);
    add_earlier_failure(x, rec);
    add_runs(x, rec);
    add_last_success(x, rec);
    add_authors(x, rec);
    if (rec->n_open_runs > 0 && access_sees_number(a, access_token(x->call), rec->open_runs[0]))
        explain_suggest(x, "To check the unfinished run", ACTION(EXPLAIN_JOB),
                        explain_id(x, rec->open_runs[0]));
    explain_suggest(x, "To see its history", ACTION(SHOW_HISTORY), rec->name);
    return true;
}
