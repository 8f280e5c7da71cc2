/* The rule for a timed pause that meets a longer pause of the same schedule, queue or task, or a
 * longer global pause.
 *
 * Apply decides it, because only the log orders two requests that reach different nodes. Thread:
 * the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* A pause that is stored, and may have expired. An end of 0 means that it is indefinite. */
struct stored_pause {
    bool paused;
    int64_t until_ms;
    struct slice reason;
};

/* Compares a request to pause until @until_ms with @current, and sets f->output.longer_pause if
 * that pause is longer. @keep_longer is the field of the command. The caller must leave the pause
 * unchanged if f->output.longer_pause.kept is then true. Returns 0 or -ENOMEM. */
int longer_pause_decide(struct fsm *f, const struct apply *a, struct stored_pause current,
                        int64_t until_ms, bool keep_longer) _must_check_;
/* Sets f->output.stop for a resume, given the fields of the stored pause. */
void pause_note_end(struct fsm *f, const struct apply *a, bool paused, int64_t until_ms);
