/* RewindSchedules: moves back the watermark of each listed schedule if it lies in the future. The
 * watermark is the time up to which every tick has an outcome.
 *
 * If the clock was ahead and has been corrected, some ticks already have an outcome although they
 * are now in the future. Ticks that created a job, or will create one, keep their outcome. The
 * other ticks are decided again when they are due, so each tick has exactly one effective
 * outcome. */
#include "core/fsm/schedules/schedule_internal.h"

int apply_rewind_schedules(struct fsm *f, struct apply *a, const void *item,
                           struct fsm_result *res) {
    const struct item_rewind *s = item;
    struct fsm_schedule *view = u64map_get(&f->schedules, s->schedule_seq);
    int64_t now_s = a->now_ms / 1000, to_s = now_s;
    int r;

    res->schedule_seq = s->schedule_seq;
    if (!view) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    if (view->watermark_s <= now_s || view->host != 0) {
        res->code = FSM_STALE;
        return 0;
    }
    r = schedule_load(f, a, view);
    if (r == 0)
        r = history_rewind(f, a, now_s, &to_s);
    if (r < 0)
        return r;
    ASSERT(to_s < f->work->rec.watermark_s);
    f->work->rec.watermark_s = to_s;
    return schedule_store(f, a, FSM_SCHEDULE_STATE);
}
