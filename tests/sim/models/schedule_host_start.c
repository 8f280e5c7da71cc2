/* Schedule model: the ticks that a host decides itself (ADR-0088). See schedule_model.h. */
#include "sim/models/schedule_model.h"

#include "sim/checkers/checker_model.h"

#include <string.h>

#define FAILURE(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x
#define GRACE_MS 60000 /* for a report */
#define FRESH_MS 60000 /* a pause of all schedules is attributed to runs up to this age */
#define AHEAD_S_MAX 300

typedef Chronos__Internal__V1__RecordHostTicksItem host_item;

/* ---- who starts a schedule ------------------------------------------------------------------- */

void model_host_end(struct schedule_model *m, struct model_schedule *s) {
    sim_count(m->world, SIM_STAT_HOST_STARTS_ENDED);
    s->host = 0;
    s->paused_at_ms = 0;
    s->watermark_s = MIN(s->watermark_s, m->now_ms / 1000 + AHEAD_S_MAX);
    s->clear_s = MIN(s->clear_s, s->watermark_s);
}

void schedule_model_host_gone(struct schedule_model *m, const struct jm_worker *w, bool ends) {
    for (struct model_schedule *s = m->first; s && !w->tasks[0]; s = s->next) {
        if (s->host != jm_text_hash(w->id))
            continue;
        model_touch(m, &s->pause);
        s->silent_ms = INT64_MIN;
        if (ends)
            model_host_end(m, s);
    }
}

bool model_host_may_be_silent(const struct schedule_model *m, const struct model_schedule *s) {
    return s->host != 0 && m->now_ms - m->steps_ms >= s->silent_ms;
}

/* ---- the history ----------------------------------------------------------------------------- */

static bool covers(const struct model_line *l, int64_t tick_s) {
    return l->tick_s <= tick_s && tick_s <= l->last_tick_s && l->trigger == 0 &&
           l->reason != TICK_REASON(WITHDRAWN);
}

/* Returns the ordinal of the line that already has @x. Otherwise returns that of the cluster's
 * outcome for its tick, or 0. A run hides the newer lines in which the tick did not run. */
static uint64_t find_line(struct model_schedule *s, const host_item *x) {
    uint64_t below = s->next_ordinal, found = 0;

    if (!x->resent && x->tick_s > x->from_s && x->watermark_s != x->from_s)
        return 0;
    for (int fired = 1; fired >= 0; fired--) {
        for (uint64_t i = below - 1; i >= s->first_ordinal; i--) {
            const struct model_line *l = model_line_at(s, i);

            if (l->fired != fired || !covers(l, x->last_tick_s))
                continue;
            below = i;
            if (!model_is_manual(l->cause) && (x->run == 0 || l->host_run == x->run))
                return i;
            if (!model_is_manual(l->cause) && l->host_run == 0 && found == 0)
                found = i;
        }
    }
    return found;
}

/* Returns true if @x may repeat a record that has left the history. */
static bool is_forgotten(struct model_schedule *s, const host_item *x) {
    return x->resent && x->last_tick_s <= x->from_s && s->first_ordinal > 1 &&
           x->last_tick_s < model_line_at(s, s->first_ordinal)->tick_s;
}

/* Removes the tick of @x from @l. Returns true if @l has no other tick. */
static bool retract(struct schedule_model *m, struct model_schedule *s, struct model_line *l,
                    const host_item *x) {
    struct model_line one = *l;

    one.count = 1;
    *(l->fired ? &s->fired : &s->skipped) -= 1;
    model_health_line(m, s, &one, /* withdrawn= */ true);
    l->news = true;
    if (--l->count == 0)
        return true;
    if (l->tick_s == x->tick_s)
        l->tick_s = MIN(MAX(x->following_s, x->tick_s + 1), l->last_tick_s);
    else if (l->last_tick_s == x->tick_s)
        l->last_tick_s = l->count == 1 ? l->tick_s : MAX(x->tick_s - 60, l->tick_s);
    return false;
}

static struct model_line line_of(const struct schedule_model *m, const host_item *x) {
    return (struct model_line){.tick_s = x->tick_s,
                               .last_tick_s = x->last_tick_s,
                               .count = x->count,
                               .cause = (int) x->reason,
                               .reason = (int) x->reason,
                               .fired = x->run > 0,
                               .by_host = true,
                               .quiet = x->quiet,
                               .drained = x->drained && m->job_model->level >= FSM_STOPS_LEVEL,
                               .host_run = x->run};
}

/* ---- runs and ranges ------------------------------------------------------------------------- */

/* Returns true if no attempt of the cluster's job @j can have run. */
static bool has_not_run(const struct jm_job *j, const struct jm_worker *w) {
    if (j->removed || j->host_attempt != 0 || j->failures > 0 || j->run)
        return false;
    if (j->state < JM_STATE(COMPLETED))
        return j->state == JM_STATE(PENDING) || j->worker == w;
    return j->state == JM_STATE(CANCELLED) || j->failure_reason == FAILURE(START) ||
           j->failure_reason == FAILURE(QUEUE_TIMEOUT) || j->failure_reason == FAILURE(WORKER_LOST);
}

static bool ran_in_pause(const struct schedule_model *m, const struct model_schedule *s,
                         int64_t at_ms) {
    const bool in_own = s->paused_at_ms != 0 && at_ms >= s->paused_at_ms &&
                        (s->pause.on || at_ms < s->pause.resumed_ms);

    return model_paused(m, s, at_ms) && (in_own || (m->work.on && at_ms >= m->work_since_ms) ||
                                         (m->pause.on && m->now_ms - at_ms < FRESH_MS));
}

/* J41: a run that a host has started gets at most one job. */
static void note_run(struct schedule_model *m, const struct model_schedule *s, const host_item *x) {
    const uint64_t facts[] = {s->seq, (uint64_t) x->run, (uint64_t) x->tick_s};
    const uint64_t key = job_model_hash(facts, sizeof(facts));

    if (u64map_get(&m->runs, key))
        sim_fail(m->world, "schedule %s: the run %lld of its host is recorded twice", s->name,
                 (long long) x->run);
    (void) checker_remember(m->world, &m->runs, key, 1);
    sim_count(m->world, SIM_STAT_HOST_RUNS);
}

/* Returns the job of the run, or 0. */
static uint64_t record_run(struct schedule_model *m, struct model_schedule *s, const host_item *x,
                           const struct jm_worker *w) {
    const uint64_t ordinal = find_line(s, x);
    struct model_line *old = ordinal != 0 ? model_line_at(s, ordinal) : NULL, l = line_of(m, x);
    const struct jm_job *j =
        old && old->fired && !old->waiting ? job_model_find(m->job_model, old->job_seq) : NULL;
    const bool corrects = old && !old->waiting && (!j || has_not_run(j, w));
    uint64_t seq;

    (void) checker_remember(m->world, &m->runs, (uint64_t) x->run, 1);
    if (old ? old->host_run == x->run : is_forgotten(s, x))
        return old ? old->job_seq : 0;
    note_run(m, s, x);
    if (corrects && j && j->state < JM_STATE(COMPLETED)) {
        sim_count(m->world, SIM_STAT_HOST_TAKEOVERS);
        old->host_run = x->run;
        old->drained = l.drained;
        old->news = true;
        return j->seq;
    }
    if (corrects)
        sim_count(m->world, SIM_STAT_HOST_CORRECTIONS);
    l.replaces = corrects && retract(m, s, old, x) ? ordinal : 0;
    if (ran_in_pause(m, s, x->run))
        l.reason = TICK_REASON(PAUSE_UNSEEN);
    m->revising = corrects;
    seq = model_start_by_host(m, s, l);
    m->revising = false;
    return seq;
}

static void record_range(struct schedule_model *m, struct model_schedule *s, const host_item *x,
                         const struct jm_worker *w) {
    const uint64_t ordinal = find_line(s, x);
    struct model_line *old = ordinal != 0 ? model_line_at(s, ordinal) : NULL, l = line_of(m, x);
    const bool is_withdrawn = l.reason == TICK_REASON(HELD) ||
                              (l.reason == TICK_REASON(MISSED) && x->resent && m->level >= 8);

    if (old && l.count == 1 && is_withdrawn && old->fired && !old->waiting && old->host_run == 0 &&
        old->reason != TICK_REASON(HELD) && old->reason != TICK_REASON(MISSED) &&
        has_not_run(job_model_find(m->job_model, old->job_seq), w)) {
        old->reason = l.reason;
        old->drained = l.drained;
        old->news = true;
        model_health_line(m, s, &l, /* withdrawn= */ false);
    }
    if (old || is_forgotten(s, x))
        return;
    if (l.reason == TICK_REASON(MISSED) && model_paused(m, s, l.last_tick_s * 1000))
        l.reason = l.cause = TICK_REASON(PAUSED);
    (void) model_add_line(m, s, l);
}

/* Returns the job of the run in @x, or 0. */
static uint64_t record(struct schedule_model *m, struct model_schedule *s, const host_item *x,
                       const struct jm_worker *w) {
    uint64_t seq = 0;

    model_touch(m, &s->pause);
    if (x->run > 0)
        seq = record_run(m, s, x, w);
    else if (x->count > 0)
        record_range(m, s, x, w);
    if (x->run > 0 || x->count > 0)
        s->host_tick_s = MAX(s->host_tick_s, line_of(m, x).last_tick_s);
    s->watermark_s = s->clear_s = x->watermark_s;
    s->decided_at_ms = sim_now_ms(m->world);
    s->silent_ms = MAX(x->next_s * 1000, m->now_ms) - m->steps_ms + GRACE_MS;
    if (x->count == 0 && x->by_host && !s->retired) {
        s->host = jm_text_hash(w->id);
        model_set_alarmed(m, s, false);
    }
    if (s->host != 0 && x->count == 0 && !x->by_host)
        model_host_end(m, s);
    return seq;
}

struct jm_result model_record_host_ticks(struct schedule_model *m, const host_item *x) {
    struct job_model *jobs = m->job_model;
    struct jm_worker *w = (struct jm_worker *) (uintptr_t) job_model_worker(jobs, x->worker_id);
    struct model_schedule *s = schedule_model_find(m, x->schedule_seq);
    struct jm_result r = {.code = FSM_OK, .schedule_seq = x->schedule_seq};
    struct jm_job *j;

    arena_clear(&m->world->arena);
    if (!w || w->lost || w->registered_index != x->registered_index ||
        !jm_starts_entries(jobs, w->abilities) ||
        (x->schedule_seq != 0 && (!s || s->version != x->version || s->watermark_s != x->from_s))) {
        sim_count(m->world, SIM_STAT_HOST_REPORTS_STALE);
        return (struct jm_result){.code = FSM_STALE};
    }
    r.seq = s ? record(m, s, x, w) : x->result->job_seq;
    j = r.seq != 0 ? u64map_get(&jobs->jobs, r.seq) : NULL;
    if (j && s && j->state < JM_STATE(COMPLETED) && has_not_run(j, w))
        jm_start_by_host(jobs, j, w, x->run);
    if (j && j->by_host && j->worker == w && x->result)
        jm_finish_by_host(jobs, j, x->result);
    return r;
}

/* J41: a host may forget a run only if the log has it. */
void checker_host_run_acknowledged(struct world *w, int64_t run) {
    if (checker_model_at(w, w->checker.committed_count) &&
        !u64map_get(&w->checker.schedules->runs, (uint64_t) run))
        sim_fail(w, "the run %lld of a host is acknowledged, but no entry records it",
                 (long long) run);
}
