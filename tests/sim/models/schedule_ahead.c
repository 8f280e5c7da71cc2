/* Schedule model: the state left by a clock that was ahead, and how RewindSchedules corrects it.
 * See schedule_model.h. */
#include "sim/models/schedule_model.h"

#include <string.h>

/* ---- ticks that ran: at most eight ranges, newest first -------------------------------------- */

bool model_has_run(const struct model_schedule *s, int64_t tick_s) {
    for (size_t i = 0; i < s->ran_count; i++)
        if (s->ran[i].from_s <= tick_s && tick_s <= s->ran[i].to_s)
            return true;
    return false;
}

static void drop(struct model_schedule *s, size_t i) {
    s->ran_count--;
    memmove(s->ran + i, s->ran + i + 1, (s->ran_count - i) * sizeof(s->ran[0]));
}

/* Inserts the range @x; the array has space for one extra. On overflow, merges the two oldest
 * adjacent ranges that do not include @x and do not straddle the watermark, so that upcoming ticks
 * are not marked as run. */
static void put(struct model_schedule *s, struct model_ran x) {
    size_t at = 0, older, newer;

    while (at < s->ran_count && s->ran[at].from_s > x.from_s)
        at++;
    memmove(s->ran + at + 1, s->ran + at, (s->ran_count - at) * sizeof(s->ran[0]));
    s->ran[at] = x;
    s->ran_count++;
    if (s->ran_count <= MODEL_RAN_MAX)
        return;
    older = s->ran_count - 1;
    while (older == at || older - 1 == at ||
           (s->ran[older].to_s <= s->watermark_s && s->watermark_s < s->ran[older - 1].from_s))
        older--;
    newer = older - 1;
    s->ran[newer].from_s = s->ran[older].from_s;
    drop(s, older);
}

static void add(struct model_schedule *s, int64_t before_s, int64_t tick_s) {
    size_t i = 0;

    if (model_has_run(s, tick_s))
        return;
    while (i < s->ran_count && s->ran[i].from_s > tick_s)
        i++;
    if (i < s->ran_count && s->ran[i].to_s == before_s)
        s->ran[i].to_s = tick_s;
    else
        put(s, (struct model_ran){.from_s = tick_s, .to_s = tick_s});
}

void model_ran(struct schedule_model *m, struct model_schedule *s, int64_t tick_s) {
    if (m->level >= 2)
        add(s, s->watermark_s, tick_s);
}

void model_ran_not(struct model_schedule *s, int64_t tick_s) {
    for (size_t i = 0; i < s->ran_count; i++) {
        struct model_ran x = s->ran[i];

        if (tick_s < x.from_s || tick_s > x.to_s)
            continue;
        if (x.from_s == x.to_s) {
            drop(s, i);
        } else if (tick_s == x.from_s) {
            s->ran[i].from_s++;
        } else {
            s->ran[i].to_s = tick_s - 1;
            if (tick_s < x.to_s)
                put(s, (struct model_ran){.from_s = tick_s + 1, .to_s = x.to_s});
        }
        return;
    }
}

void model_withdraw_line(struct schedule_model *m, struct model_schedule *s, struct model_line *l) {
    s->skipped -= l->count;
    model_health_line(m, s, l, true);
    l->reason = l->cause = TICK_REASON(WITHDRAWN);
    l->job_seq = l->after = 0;
    l->promises = l->seen = 0;
    l->drained = false;
    l->decided_at_ms = m->now_ms;
    l->steps_ms = m->steps_ms;
    l->news = true;
}

/* ---- rewinding ------------------------------------------------------------------------------- */

void model_rewind(struct schedule_model *m, struct model_schedule *s) {
    int64_t now_s = m->now_ms / 1000, to_s = now_s, owed_s = 0;
    bool withdrawn = false;

    if (!s || s->watermark_s <= now_s || s->host != 0)
        return;
    sim_count(m->world, SIM_STAT_SCHEDULES_REWOUND);
    model_touch(m, &s->pause);
    for (uint64_t i = s->next_ordinal - 1; i >= s->first_ordinal; i--) {
        struct model_line *l = model_line_at(s, i);

        if (model_is_manual(l->cause) || l->reason == TICK_REASON(WITHDRAWN))
            continue;
        if (l->generation != s->generation || l->last_tick_s <= now_s) {
            owed_s = l->reason == TICK_REASON(POSTPONED) ? l->tick_s : 0;
            break;
        }
        if (l->fired) {
            if (!model_has_run(s, l->tick_s))
                add(s, -1, l->tick_s);
            continue;
        }
        to_s = MIN(to_s, l->tick_s - 1);
        model_withdraw_line(m, s, l);
        withdrawn = true;
    }
    s->watermark_s = s->clear_s = to_s;
    if (withdrawn && (s->postponed_s == 0 || s->postponed_s > to_s))
        s->postponed_s = owed_s;
    if (withdrawn)
        model_follow_note(m, (struct model_news){.seq = s->seq, .withdrawn = true, .tick_s = to_s});
}
