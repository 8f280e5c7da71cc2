/* The backstop of health: a schedule without a success for several due ticks is not healthy
 * (ADR-0082).
 *
 * schedule_stall.c looks for causes and accepts deliberate ones. This file counts only outcomes, so
 * no limit, breaker, cancellation or pause of something else can hide a schedule. The only due
 * ticks that it ignores are those that pass while a run takes its normal time, or waits for an
 * approval, whose timeout is the limit, and the late or requested ticks that wait for their turn.
 * Skipped runs have their own, longer limit, unless an earlier run hangs. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/jobs/batch_view.h"
#include "lib/cron/cron.h"

#include <stdio.h>

#define TICKS_MAX 4 /* three that have passed, and the one that is now due */
#define CANCELLED_RUNS_MAX 3
#define SKIPPED_RUNS_MAX 5
#define SKIPPED_MS_MAX (24LL * 3600 * 1000)
#define HOLDER_MS_MIN (5LL * 60 * 1000) /* no shorter run counts as hanging */
#define ANCESTORS_MAX 64                /* bounds the search for a skipped day */

bool backstop_is_reached(const struct record_schedule *rec) {
    return rec->unsuccessful_ticks >= TICKS_MAX;
}

static int raise_unsuccessful_ticks(struct fsm *f, struct apply *a, uint64_t ticks) {
    const struct health_change c = health_unchanged(f, HEALTH_NO_SUCCESS);
    struct record_schedule *rec = &f->work->rec;
    const bool was_reached = backstop_is_reached(rec);

    rec->unsuccessful_ticks = MAX(rec->unsuccessful_ticks, ticks);
    if (was_reached || !backstop_is_reached(rec) || rec->consecutive_failures > 0 ||
        rec->stall != 0)
        return 0;
    return notices_health(f, a, &c);
}

/* Returns true if the schedule is expected to run the tick @o. */
static bool is_expected(const struct fsm *f, const struct apply *a, const struct outcome *o) {
    return f->feature_level >= FSM_BACKSTOP_LEVEL && !schedules_by_hand(o->cause) &&
           o->trigger == 0 && f->work->view->runs_left > 0 &&
           !schedule_paused_at(f, &f->work->rec, a->now_ms) &&
           !schedule_paused_at(f, &f->work->rec, o->last_tick_s * 1000);
}

/* Returns 1 if the oldest open run is running or has chosen to wait, as a snoozed job has.
 * Otherwise returns 0 or a negative error. */
static int is_working(struct fsm *f, const struct record_job *oldest) {
    const struct schedule_work *w = f->work;

    for (size_t i = 0; i < MIN(w->open_count, (size_t) MAX(oldest->run_jobs, 1U)); i++) {
        const struct fsm_job *j = seqmap_get(&f->jobs, w->open[i]);

        if (j && j->holds == FSM_HOLD_BATCH) {
            struct fsm_items items;
            int r = fsm_step_items(f, j->seq, &items);

            if (r < 0 || items.running > 0)
                return r < 0 ? r : 1;
        }
        if (j &&
            (j->state == CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING || j->holds == FSM_HOLD_CHILD ||
             (i == 0 && (j->holds & FSM_HOLD_TIME) &&
              oldest->failures + oldest->excused_failures == 0)))
            return 1;
    }
    return 0;
}

int backstop_tick_decided(struct fsm *f, struct apply *a, const struct outcome *o) {
    const struct schedule_work *w = f->work;
    const struct fsm_job *j = w->open_count > 0 ? seqmap_get(&f->jobs, w->open[0]) : NULL;
    struct overlay_entry *e;
    struct record_job oldest;
    int r;

    if (!is_expected(f, a, o) || !stall_tick_was_due(o) || schedule_awaits_approval(f) ||
        (o->waiting && (w->requested || requested_catch_up(f, o->cause))))
        return 0;
    if (j && !(o->fired && j->seq == o->job_seq) && health_cancelled_runs(&w->rec) == 0) {
        r = jobs_load(f, a, j, &oldest, &e);
        if (r == 0)
            r = is_working(f, &oldest);
        if (r < 0 || MIN(age_ms(f, a, oldest.created_at_ms, oldest.created_steps_ms),
                         age_ms(f, a, w->rec.approval_closed_ms, 0)) <
                         stall_normal_run_ms(&w->rec, /* is_working= */ r > 0))
            return MIN(r, 0);
    }
    return raise_unsuccessful_ticks(f, a, w->rec.unsuccessful_ticks + 1);
}

/* Returns 1 if a calendar of the schedule @seq has skipped or postponed @tick_s, 0 if not, or a
 * negative error. */
static int has_skipped_day(struct fsm *f, struct apply *a, uint64_t seq, int64_t tick_s) {
    struct record_schedule s;
    struct record_tick line;
    uint64_t ordinal;
    int r = schedules_peek(f, seq, &s);

    if (r == 0)
        r = history_find(f, a, &s, tick_s, /* trigger= */ 0, &line, &ordinal);
    if (r != 0)
        return MIN(r, 0);
    return line.reason == (int32_t) REASON(SKIPPED_DAY) ||
           line.reason == (int32_t) REASON(POSTPONED);
}

/* Does the same for all direct and indirect upstream schedules of f->work. Only those without
 * upstream schedules of their own can have calendars. */
static int is_on_skipped_day(struct fsm *f, struct apply *a, int64_t tick_s) {
    uint64_t seqs[ANCESTORS_MAX] = {f->work->rec.seq};
    size_t count = 1;
    int r = 0;

    for (size_t i = 0; r == 0 && i < count; i++) {
        const struct schedule_links *l = links_of(f, seqs[i]);

        if (!l || l->before_count == 0)
            r = has_skipped_day(f, a, seqs[i], tick_s);
        for (size_t k = 0; l && k < l->before_count && count < ANCESTORS_MAX; k++) {
            size_t at = 0;

            while (at < count && seqs[at] != l->before[k])
                at++;
            if (at == count)
                seqs[count++] = l->before[k];
        }
    }
    return r;
}

int backstop_tick_held_up(struct fsm *f, struct apply *a, const struct outcome *o, uint64_t by) {
    const struct record_schedule *rec = &f->work->rec;
    struct record_schedule upstream;
    bool counts;
    int r;

    if (o->reason != (int32_t) REASON(NOT_FOLLOWED) || !is_expected(f, a, o) ||
        schedule_spec_of(rec->spec).when ==
            (int32_t) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED)
        return 0;
    r = schedules_peek(f, by, &upstream);
    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    /* The count follows that of the upstream schedule, which ignores the ticks that it need not
     * run. With several upstream schedules, a different one can fail each time, so that none has a
     * high count. A tick therefore also counts if this one has succeeded within two due ticks. */
    counts = upstream.unsuccessful_ticks > rec->unsuccessful_ticks ||
             schedule_paused_at(f, &upstream, o->last_tick_s * 1000) ||
             (links_of(f, rec->seq)->before_count > 1 && upstream.unsuccessful_ticks > 0 &&
              upstream.expected_ticks <= 2);
    if (!counts)
        return 0;
    /* The search reads whole histories, so it is omitted once it cannot prevent the warning. */
    r = backstop_is_reached(rec) ? 0 : is_on_skipped_day(f, a, o->last_tick_s);
    return r == 0 ? raise_unsuccessful_ticks(f, a, rec->unsuccessful_ticks + 1) : MIN(r, 0);
}

void backstop_run_completed(struct fsm *f, int64_t ended_ms) {
    if (f->feature_level < FSM_BACKSTOP_LEVEL)
        return;
    f->work->rec.unsuccessful_ticks = 0;
    f->work->rec.last_success_ms = ended_ms;
    f->work->rec.skipped_runs = 0;
    f->work->rec.skipped_since_ms = 0;
}

bool backstop_expects_no_success(const struct record_schedule *rec) {
    return rec->last_success_ms == 0;
}

/* Returns true if @rec has expressions, and none of them has two ticks within an hour. */
static bool has_rare_ticks(const struct record_schedule *rec) {
    struct wire_reader fields = wire_reader_of(rec->spec);
    char text[CRON_TEXT_BYTES_MAX];
    struct slice expression;
    bool is_rare = false;

    while (wire_next_bytes(&fields, FIELD_SCHEDULE_SPEC_CRON, &expression) == 0) {
        (void) snprintf(text, sizeof(text), "%.*s", (int) expression.len,
                        (const char *) expression.data);
        is_rare = cron_is_at_most_hourly(text);
        if (!is_rare)
            break;
    }
    return is_rare;
}

/* An entry that keeps a daemon running has frequent ticks, and its command has never completed. */
int backstop_find_hanging_run(struct fsm *f, struct apply *a, bool *ret) {
    struct schedule_work *w = f->work;
    const struct fsm_job *j = w->open_count > 0 ? seqmap_get(&f->jobs, w->open[0]) : NULL;
    struct overlay_entry *e;
    struct record_job oldest;
    int64_t normal_ms;
    int r;

    *ret = false;
    if (f->feature_level < FSM_UNLIMITED_LEVEL)
        return 0;
    if (!j || j->state != CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING ||
        (w->rec.longest_run_ms == 0 && !has_rare_ticks(&w->rec)))
        return 0;
    normal_ms =
        MAX(2 * w->rec.longest_run_ms, stall_normal_run_ms(&w->rec, /* is_working= */ true));
    r = jobs_load(f, a, j, &oldest, &e);
    *ret = r >= 0 && age_ms(f, a, oldest.created_at_ms, oldest.created_steps_ms) >=
                         MAX(HOLDER_MS_MIN, normal_ms);
    return MIN(r, 0);
}

int backstop_run_skipped(struct fsm *f, struct apply *a, int64_t ended_ms, bool is_blocked) {
    struct record_schedule *rec = &f->work->rec;
    const int64_t steady_ms = ended_ms - f->clock_steps_ms;

    if (backstop_expects_no_success(rec) && !is_blocked) {
        rec->unsuccessful_ticks = rec->skipped_runs = 0;
        rec->skipped_since_ms = 0;
        return 0;
    }
    if (!backstop_is_reached(rec))
        rec->unsuccessful_ticks = 0;
    if (rec->skipped_runs++ == 0)
        rec->skipped_since_ms = steady_ms;
    return is_blocked || (rec->skipped_runs >= SKIPPED_RUNS_MAX &&
                          steady_ms - rec->skipped_since_ms >= SKIPPED_MS_MAX)
               ? raise_unsuccessful_ticks(f, a, TICKS_MAX)
               : 0;
}

/* This also covers schedules that have only manual runs, and thus no due ticks. */
int backstop_run_cancelled(struct fsm *f, struct apply *a) {
    if (f->feature_level < FSM_BACKSTOP_LEVEL ||
        health_cancelled_runs(&f->work->rec) < CANCELLED_RUNS_MAX)
        return 0;
    return raise_unsuccessful_ticks(f, a, TICKS_MAX);
}
