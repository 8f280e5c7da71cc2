/* Schedule model: runs that do not happen. See schedule_model.h.
 *
 * The model does not predict the entry at which a schedule stalls. It checks bounds instead:
 *
 * - A schedule whose ticks have been due for long enough without a success must be failing.
 * - A schedule must not be stalled before the shortest grace period has passed.
 * - Each failure is reported at most once to each notifier, apart from reminders, and at least once
 *   if a rule asks for it.
 *
 * While a schedule cannot be stalled, schedule_health.c predicts its notifications exactly. */
#include "sim/models/schedule_model.h"

#include "sim/checkers/checker_model.h"

#define GRACE_MS 30000
#define TICKS_IGNORED                                                                              \
    3 /* after a pause, the state machine may start to count a few ticks later                     \
       */
#define TICKS_OVERDUE 8
#define ANY_STREAK UINT64_MAX

static int64_t now_of(const struct schedule_model *m) {
    return m->now_ms - m->steps_ms;
}

/* ---- runs that are overdue ------------------------------------------------------------------- */

static int64_t allowed_ms(const struct model_schedule *s) {
    return MAX(MAX(GRACE_MS + s->stall.scale_up_ms, 2 * s->stall.longest_ms),
               MAX(s->promises.start_ms, s->promises.finish_ms));
}

static bool is_overdue(const struct model_schedule *s) {
    return !s->retired && s->stall.ticks >= TICKS_OVERDUE && s->stall.age_ms >= allowed_ms(s);
}

static void count_tick(const struct schedule_model *m, struct model_schedule *s) {
    if (++s->stall.ticks <= TICKS_IGNORED)
        s->stall.since_ms = now_of(m);
    s->stall.age_ms = now_of(m) - s->stall.since_ms;
}

void model_stall_excuse(struct model_schedule *s) {
    s->stall.ticks = 0;
}

/* A dependent schedule is held up by an overdue upstream schedule, or by its own open run. */
static void count_for_dependents(const struct schedule_model *m, const struct model_schedule *s) {
    for (struct model_schedule *d = m->first; d; d = d->next) {
        if (d->before_count != 1 || d->before[0] != s->seq)
            continue;
        if ((is_overdue(s) || d->open_count > 0) && d->max_runs == 0 && d->rule.end_ms == 0 &&
            d->when != CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED &&
            d->rule.start_ms == 0)
            count_tick(m, d);
        else
            model_stall_excuse(d);
    }
}

void model_stall_line(struct schedule_model *m, struct model_schedule *s,
                      const struct model_line *l) {
    bool manual = model_is_manual(l->cause);

    if (m->level < MODEL_STALL_LEVEL || (l->by_host && !l->fired) ||
        (!l->fired && l->reason != TICK_REASON(OVERLAP) && !model_is_missed(l->reason)))
        return;
    if (s->stall.first_ms == 0)
        s->stall.first_ms = now_of(m);
    if (model_follows(s) && (l->fired || l->reason != TICK_REASON(OVERLAP))) {
        model_stall_excuse(s);
    } else if (!model_follows(s) && !manual) {
        count_tick(m, s);
        count_for_dependents(m, s);
    }
}

/* ---- notifications --------------------------------------------------------------------------- */

static void remember_streak(struct schedule_model *m, const struct model_schedule *s,
                            uint64_t streak) {
    uint64_t key = jm_message_key(m->index, FSM_NOTICE_BROKEN, jm_text_hash(s->name));
    uint64_t known = (uint64_t) (uintptr_t) u64map_get(&m->streak_at, key);

    /* An entry that ends one failure and begins another may report either. */
    streak = known != 0 && known != streak ? ANY_STREAK : streak;
    if (u64map_put(&m->streak_at, key, (void *) (uintptr_t) streak) < 0)
        m->world->no_memory = true;
}

static bool has_reminders(const struct schedule_model *m, const struct model_schedule *s) {
    const struct jm_audience a = model_audience(m, s);

    for (size_t i = 0; i < a.count; i++)
        if (a.rules[i].remind_ms > 0)
            return true;
    return false;
}

void model_stall_permit(struct schedule_model *m, struct model_schedule *s) {
    struct model_stall *x = &s->stall;

    if (m->level < MODEL_STALL_LEVEL)
        return;
    if (x->streak == 0)
        x->streak = ++m->streaks;
    if (s->alarmed && x->first_ms == 0)
        x->first_ms = now_of(m);
    x->possible = x->possible || model_follows(s) ||
                  (x->first_ms != 0 && now_of(m) - x->first_ms >= GRACE_MS);
    if (!x->possible || !sim_has(m->world, SIM_NOTIFICATIONS))
        return;
    model_permit(m, s, FSM_NOTICE_BROKEN);
    remember_streak(m, s, has_reminders(m, s) ? ANY_STREAK : x->streak);
}

void model_stall_may_end(struct schedule_model *m, struct model_schedule *s) {
    model_stall_excuse(s);
    for (struct model_schedule *d = m->first; d; d = d->next)
        if (d->before_count == 1 && d->before[0] == s->seq)
            model_stall_excuse(d);
    if (s->stall.possible)
        model_permit(m, s, FSM_NOTICE_FIXED);
    s->stall.streak = 0;
    model_stall_permit(m, s);
}

void model_stall_ended(struct schedule_model *m, struct model_schedule *s) {
    s->stall.possible = model_follows(s);
    s->stall.first_ms = now_of(m); /* other runs may still be open */
    s->reported = false;
}

static bool is_limited(const struct schedule_model *m, uint64_t queue_hash) {
    const struct jm_queue *q = jm_find_queue(m->job_model, queue_hash);

    return q && (q->paused || q->rate_starts > 0 || q->key_rate_starts > 0 || q->max_running > 0 ||
                 q->per_key > 0);
}

static bool has_paused_task(const struct schedule_model *m, const struct model_schedule *s) {
    for (size_t i = 0; m->job_model->queues && i < s->open_count; i++)
        if (jm_task_paused(m->job_model, job_model_find(m->job_model, s->open[i])))
            return true;
    return false;
}

/* Returns true if the queue of @s or of one of its unfinished steps is paused or has a limit. */
static bool has_limited_queue(const struct schedule_model *m, const struct model_schedule *s) {
    for (size_t i = 0; m->job_model->queues && s->graph.count > 0 && i < s->open_count; i++)
        if (is_limited(m, job_model_find(m->job_model, s->open[i])->queue_hash))
            return true;
    return (s->graph.count == 0 || m->level < JM_WHOLE_RUN_LEVEL) && is_limited(m, s->queue_hash);
}

void model_stall_command_done(struct schedule_model *m, bool clock_was_set) {
    for (struct model_schedule *s = m->first; s; s = s->next) {
        s->stall.scale_up_ms = m->job_model->scale_up_ms_max;
        if (clock_was_set || model_paused(m, s, m->now_ms) || has_limited_queue(m, s) ||
            has_paused_task(m, s) || model_awaits_approval(m, s) ||
            model_host_may_be_silent(m, s)) {
            model_stall_excuse(s);
            for (struct model_schedule *d = m->first; d; d = d->next)
                if (d->before_count == 1 && d->before[0] == s->seq)
                    model_stall_excuse(d);
        }
        for (size_t i = 0; i < s->waits_count; i++)
            s->waits[i].may_be_waived |= model_awaits_approval(m, s);
        /* The stall of an @reboot entry can end while its run continues. */
        if (m->level >= JM_LOST_BOOT_LEVEL && s->is_entry && s->boot_worker != 0)
            model_stall_may_end(m, s);
        model_stall_permit(m, s);
        model_health_report(m, s);
    }
}

/* ---- comparison with the nodes --------------------------------------------------------------- */

/* Checks that a failure which a rule asks for is marked as reported. */
static void check_reported(struct schedule_model *m, struct sim_node *n, struct model_schedule *s,
                           const struct fsm_schedule *v) {
    const struct jm_audience a = model_audience(m, s);

    for (size_t i = 0; i < a.count && v->unreported && !m->job_model->notify_unknown; i++)
        if (jm_notify_wanted(m->job_model, &a.rules[i], FSM_NOTICE_BROKEN) &&
            s->failures + v->stalled >= a.rules[i].after)
            sim_fail(m->world, "node %u: schedule %s is failing, and no notification is sent",
                     n->slot + 1, s->name);
}

void checker_stall(struct schedule_model *m, struct sim_node *n, struct model_schedule *s,
                   const struct fsm_schedule *v) {
    if (v->stalled && !s->stall.possible)
        sim_fail(m->world, "node %u: schedule %s is stalled before any grace period has passed",
                 n->slot + 1, s->name);
    if (is_overdue(s) && !v->broken)
        sim_fail(m->world,
                 "node %u: schedule %s looks healthy after %llu ticks in %lld ms without a success",
                 n->slot + 1, s->name, (unsigned long long) s->stall.ticks,
                 (long long) s->stall.age_ms);
    if (is_overdue(s) && s->stall.counted != s->stall.streak) {
        s->stall.counted = s->stall.streak;
        sim_count(m->world, model_follows(s) ? SIM_STAT_DEPENDENTS_OVERDUE : SIM_STAT_OVERDUE);
    }
    if (!s->retired)
        check_reported(m, n, s, v);
}

void checker_stall_message(struct schedule_model *m, unsigned to, const struct jm_message *x) {
    uint64_t streak = (uint64_t) (uintptr_t) u64map_get(
        &m->streak_at, jm_message_key(x->index, x->event, x->subject));
    uint64_t key = streak * JM_NOTIFIERS + to, first;

    if (streak == 0 || streak == ANY_STREAK)
        return;
    first = (uint64_t) (uintptr_t) u64map_get(&m->streak_reports, key);
    if (first != 0 && first != x->index)
        sim_fail(m->world, "notifier %s: the entries %llu and %llu report the same failure",
                 jm_notifier_names[to], (unsigned long long) first, (unsigned long long) x->index);
    else if (u64map_put(&m->streak_reports, key, (void *) (uintptr_t) x->index) < 0)
        m->world->no_memory = true;
    sim_count(m->world, SIM_STAT_STALL_NOTICES);
}
