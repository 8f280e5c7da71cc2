/* The functions of notify/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* A decoded chronos.v1.NotifyRule. A zero field means "inherit" until notify_rule_finish() applies
 * the defaults. */
struct notify_rule {
    struct slice to[FSM_NOTIFY_TO_MAX]; /* borrowed */
    size_t to_count;                    /* after notify_rule_finish(), 0 means all notifiers */
    struct slice output_to[FSM_NOTIFY_TO_MAX]; /* borrowed */
    size_t output_to_count;
    unsigned when;           /* bit mask of 1 << enum fsm_notice_event */
    bool has_default_events; /* no rule has set `when` */
    uint32_t after;
    int64_t remind_ms;    /* after notify_rule_finish(), 0 means no reminders */
    int32_t queue_alarms; /* a chronos.v1.QueueAlarmPolicy */
};

/* ---- notifiers.c, notices.c -------------------- */

/* Returns 1 if a notifier has a value that is sealed with the data key @id, 0 if none has, or a
 * negative error. */
int notifiers_use_key(struct fsm *f, uint64_t id) _must_check_;
/* Returns the notifier @name, or NULL. */
struct fsm_notifier *notifiers_find(const struct fsm *f, struct slice name);
/* Must be called when the rule of a queue or of a pattern changes. */
void notifiers_forget_assignments(struct fsm *f);
/* Returns the encoded rule of exactly this queue @pattern, or an empty slice (queue_rules.c). */
struct slice queue_rules_get(const struct fsm *f, struct slice pattern);
/* Applies a Reseal item that names a notifier (apply_set_notifier.c). */
int notifiers_reseal(struct fsm *f, struct apply *a, const struct item_reseal *s,
                     struct fsm_result *res) _must_check_;
/* Queues the notifications for a finished job that has no schedule to report it. */
int notices_job_ended(struct fsm *f, struct apply *a, uint64_t seq,
                      const struct record_job *rec) _must_check_;
/* Queues the output event for any finished job, if it has printed something. */
int notices_job_output(struct fsm *f, struct apply *a, uint64_t seq,
                       const struct record_job *rec) _must_check_;
/* Queues the request for a decision on the approval step @rec, which has just opened. */
int notices_approval(struct fsm *f, struct apply *a, uint64_t seq,
                     const struct record_job *rec) _must_check_;
/* Gets the effective rule for an event in @queue. @schedule_rule is the NotifyRule of the schedule
 * concerned, or empty. */
int notices_rule(struct fsm *f, struct apply *a, struct slice queue, struct slice schedule_rule,
                 struct notify_rule *ret) _must_check_;
/* Returns the first of @events, a mask of 1 << enum fsm_notice_event, that @rule asks for, or 0. */
int32_t notices_pick(const struct notify_rule *rule, unsigned events);
/* Queues @x for the recipients of @rule, unless x->event is 0. Sets its timestamp and id. Returns 1
 * if it has a recipient, 0 if not, or a negative error. */
int notices_send(struct fsm *f, struct apply *a, const struct notify_rule *rule,
                 struct record_notice *x) _must_check_;
/* Queues @x once for each notifier that one of the @count @rules selects. If @owner is not NULL, a
 * notifier that it does not select gets no details of the job or the queue. Returns the same. */
int notices_queue_by_rules(struct fsm *f, struct apply *a, const struct notify_rule *const *rules,
                           size_t count, const struct notify_rule *owner,
                           struct record_notice *x) _must_check_;
/* Returns true if @notifier is among the recipients that @r names. */
bool notify_rule_names(const struct notify_rule *r, const char *notifier);

/* Returns the value of NoticeRecord.holder for an event in @queue. */
uint64_t notices_holder(const struct fsm *f, struct slice queue);
/* Returns true if no notifier has a queued or a collected notice. */
bool notices_are_idle(const struct fsm *f);
