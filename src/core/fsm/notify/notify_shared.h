/* The functions of notify/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- notifiers.c, notices.c -------------------- */

/* The job of @rec, which is no schedule's, ends. */
int notices_job_ended(struct fsm *f, struct apply *a, uint64_t seq,
                      const struct record_job *rec) _must_check_;
/* Something has happened that can be told as one of @events, bits 1 << enum fsm_notice_event; @x
 * says what, but for event, stamp and id. @schedule_rule: NotifyRule of the schedule that it is
 * about; else empty. @before_ms: of one that is broken still, when it failed before; else 0.
 * Whoever is to be told gets the first of @events that he wants to hear of. */
int notices_add(struct fsm *f, struct apply *a, struct record_notice *x, unsigned events,
                struct slice schedule_rule, int64_t before_ms) _must_check_;
/* As much of the end of @output as a message has. */
struct slice notices_last_lines(struct slice output);
