/* Schedule model: requested ticks, and the values that triggers pass to dependent schedules. See
 * schedule_model.h. */
#include "sim/models/schedule_model.h"

#include <string.h>

bool model_is_catch_up(const struct schedule_model *m, const struct model_schedule *s, int cause) {
    return m->level >= MODEL_REQUESTED_LEVEL && s->rule.missed == MISSED_IS(ALL) &&
           (cause == TICK_REASON(CATCH_UP) || cause == TICK_REASON(FAILOVER));
}

bool model_is_requested(const struct schedule_model *m, const struct model_wait *x) {
    return m->level >= MODEL_REQUESTED_LEVEL && (x->requested || x->cause == TICK_REASON(BACKFILL));
}

void model_check_not_run(struct schedule_model *m, const struct model_schedule *s,
                         const struct model_wait *x, int reason) {
    if (reason == TICK_REASON(OVERLAP) && model_is_requested(m, x))
        sim_fail(m->world, "schedule %s: the overlap policy drops the requested tick %lld", s->name,
                 (long long) x->tick_s);
}

void model_check_open_runs(struct schedule_model *m, const struct model_schedule *s,
                           const char *event) {
    for (size_t i = 0; i < s->open_count; i++) {
        const struct model_job *j = u64map_get(&m->jobs, s->open[i]);

        if (j && j->requested)
            sim_fail(m->world, "schedule %s: %s while the requested tick %lld runs", s->name, event,
                     (long long) j->tick_s);
    }
}

size_t model_requested_waits(const struct schedule_model *m, const struct model_schedule *s) {
    size_t n = 0;

    for (size_t i = 0; i < s->waits_count; i++)
        n += model_is_requested(m, &s->waits[i]);
    return n;
}

bool model_runs_request(const struct model_schedule *s) {
    return s->open_count > 0 && s->open[0] <= s->requested_job;
}

bool model_keeps_time_order(const struct model_schedule *s) {
    return s->overlap == OVERLAP_IS(BUFFER_ALL) || s->rule.missed == MISSED_IS(ALL);
}

int64_t model_global_pause(const struct schedule_model *m) {
    const bool is_on = m->pause.on && (m->pause.until_ms == 0 || m->pause.until_ms > m->now_ms);

    return is_on ? m->pause.resumed_ms + 1 : 0;
}

void model_hold_requests(struct model_schedule *s) {
    for (size_t i = 0; i < s->waits_count; i++)
        s->waits[i].despite_pause = false;
}

struct model_wait *model_next_wait(struct schedule_model *m, struct model_schedule *s) {
    const int64_t global = model_global_pause(m);
    struct model_wait *regular = NULL, *request = NULL;

    for (size_t i = s->waits_count; i > 0; i--) {
        struct model_wait *x = &s->waits[i - 1];

        if (!model_is_requested(m, x))
            regular = x;
        else if (m->work.on || (s->pause.on && !x->despite_pause) ||
                 (global != 0 && x->despite_global != global))
            sim_count(m->world, SIM_STAT_REQUESTS_HELD);
        else if (!request || x->tick_s <= request->tick_s)
            request = x;
    }
    if (!regular || !request)
        return regular ? regular : request;
    sim_count(m->world, SIM_STAT_REQUESTS_MEET_REGULAR);
    if (model_keeps_time_order(s))
        return request->tick_s <= regular->tick_s ? request : regular;
    return regular == s->waits || s->requested_last ? regular : request;
}

bool model_accepts_backfill(const struct schedule_model *m, const struct model_schedule *s,
                            const Chronos__Internal__V1__RunSchedule *r) {
    for (size_t i = 0; i < r->n_tick_s; i++) {
        if (model_runs_request(s) && s->requested_tick_s == r->tick_s[i])
            return false;
        for (size_t k = 0; k < s->waits_count; k++)
            if (s->waits[k].tick_s == r->tick_s[i] && model_is_requested(m, &s->waits[k]))
                return false;
    }
    return r->ignore_overlap || s->waits_count + r->n_tick_s <= FSM_SCHEDULE_BUFFERED_MAX;
}

struct jm_result model_cancel_backfill(struct schedule_model *m,
                                       const Chronos__Internal__V1__CancelBackfill *x) {
    struct model_schedule *s = model_by_name(m, x->name);

    if (!s)
        return (struct jm_result){.code = FSM_NOT_FOUND};
    model_touch(m, &s->pause);
    model_drop_some(m, s, MODEL_DROP_REQUESTED, TICK_REASON(CANCELLED));
    model_settle(m, s);
    if (s->open_count + s->waits_count == 0)
        model_stall_excuse(s);
    return (struct jm_result){.code = FSM_OK, .schedule_seq = s->seq};
}

void model_pass_values(struct schedule_model *m, const Chronos__Internal__V1__RunSchedule *r) {
    for (size_t i = 0; i < r->n_dependents; i++) {
        struct model_schedule *s = schedule_model_find(m, r->dependents[i]->schedule_seq);
        struct model_values *x;

        if (!s)
            continue;
        model_touch(m, &s->pause);
        x = &s->inherited[s->inherited_count++ % ARRAY_LEN(s->inherited)];
        s->forgotten_trigger = x->trigger;
        *x = (struct model_values){m->index, jm_params_hash(r->dependents[i]->params)};
    }
}

bool model_inherit(const struct model_schedule *s, uint64_t trigger, uint64_t *ret_params_hash) {
    *ret_params_hash = 0;
    for (size_t i = 0; trigger != 0 && i < ARRAY_LEN(s->inherited); i++)
        if (s->inherited[i].trigger == trigger) {
            *ret_params_hash = s->inherited[i].params_hash;
            return *ret_params_hash != 0;
        }
    return trigger == 0 || trigger > s->forgotten_trigger;
}
