/* See longer_pause.h. */
#include "core/fsm/longer_pause.h"

#include <errno.h>

bool fsm_pause_is_longer(int64_t end_ms, int64_t until_ms, int64_t now_ms) {
    return until_ms != 0 && (end_ms == 0 || end_ms > MAX(until_ms, now_ms));
}

int longer_pause_decide(struct fsm *f, const struct apply *a, struct stored_pause current,
                        int64_t until_ms, bool keep_longer) {
    const char *reason;

    f->output.stop.continues =
        current.paused && (current.until_ms == 0 || current.until_ms > a->now_ms);
    if (!current.paused || !fsm_pause_is_longer(current.until_ms, until_ms, a->now_ms))
        return 0;
    reason = arena_printf(&f->arena, "%.*s", (int) current.reason.len,
                          current.reason.len > 0 ? (const char *) current.reason.data : "");
    if (!reason)
        return -ENOMEM;
    f->output.longer_pause =
        (struct fsm_longer_pause){.reason = reason,
                                  .until_ms = current.until_ms,
                                  .kept = keep_longer && f->feature_level >= FSM_KEEP_PAUSE_LEVEL};
    return 0;
}

void pause_note_end(struct fsm *f, const struct apply *a, bool paused, int64_t until_ms) {
    if (paused)
        f->output.stop.until_ms = until_ms == 0 ? a->now_ms : MIN(until_ms, a->now_ms);
}
