/* The functions of notify/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- notifiers.c, notices.c -------------------- */

/* Queues the notifications for a finished job that is not a run of a schedule. */
int notices_job_ended(struct fsm *f, struct apply *a, uint64_t seq,
                      const struct record_job *rec) _must_check_;
/* Queues notifications for an event. @events is a mask of the event types (1 << enum
 * fsm_notice_event) that it can be reported as; the first one that the effective rule asks for is
 * used. @x describes the event, except for its type, timestamp and id. @schedule_rule is the
 * NotifyRule of the schedule concerned, or empty. @before_ms is the time of the previous failure if
 * the schedule is still failing, and otherwise 0. */
int notices_add(struct fsm *f, struct apply *a, struct record_notice *x, unsigned events,
                struct slice schedule_rule, int64_t before_ms) _must_check_;
/* Returns the tail of @output that fits into a notification. */
struct slice notices_last_lines(struct slice output);
