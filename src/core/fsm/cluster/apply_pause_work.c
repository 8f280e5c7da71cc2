/* PauseWork: stops all job assignments and schedule runs until work is resumed.
 *
 * The pause is enforced at apply time, so an assignment that was planned before the pause but comes
 * after it in the log has no effect. Running jobs continue, and their results, losses and
 * cancellations are recorded as usual. */
#include "core/fsm/fsm_state.h"

int apply_pause_work(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_pause_work *s = item;
    struct slice reason = text_cut(s->reason, FSM_SCHEDULE_REASON_BYTES_MAX);
    struct work_pause *p = &f->work_pause;

    if (!s->on) {
        res->changed = p->paused;
        if (p->paused) {
            f->output.stop = (struct fsm_stop){.from_ms = p->since_ms, .until_ms = a->now_ms};
            *p = (struct work_pause){.resumed_ms = a->now_ms};
        }
    } else if (!p->paused || reason.len != p->reason_len ||
               (reason.len > 0 && memcmp(reason.data, p->reason, reason.len) != 0)) {
        res->changed = true;
        p->since_ms = p->paused ? p->since_ms : a->now_ms;
        p->paused = true;
        p->reason_len = reason.len;
        if (reason.len > 0)
            memcpy(p->reason, reason.data, reason.len);
        p->reason[reason.len] = '\0';
    }
    f->output.work_pause_changed = res->changed;
    return 0;
}
