/* Internal declarations for notification rules, notifiers and their queues. A "notice" is one
 * queued notification. Thread: the loop. */
#pragma once

#include "core/fsm/notify/notify_shared.h"

#define NOTICES_FALLBACK_LEVEL 10 /* a notifier that replaces a named one gets no output */
#define NOTICES_ASSIGNED_LEVEL 10 /* the notifier of some queues gets no output of the others */
#define NOTICES_PATTERNS_LEVEL 10 /* a queue inherits from every pattern that it matches */
#define NOTICES_MASKING_LEVEL 10  /* the leader stores the masked text before it sends a notice */
#define NOTICES_TURNS_LEVEL 10    /* the notices of a team pass the backlog of a larger one */
#define NOTIFIERS_KEY 'o'         /* first byte of a notifier record's key */
#define QUEUE_RULES_KEY "o**"
#define NOTICES_KEY 'x'
#define NOTICE_SUBJECTS_KEY 'y'
#define NOTICE_CAUSES_KEY 'Y'
#define ALARMS_KEY 'z'
#define NOTIFIER_KEY_BYTES 9
#define ROLLUP_KEY_BYTES 2
#define NOTICE_KEY_BYTES 17
/* The limit on tracked notices, which are exempt from FSM_NOTICES_MAX (see notice_queue.c). A queue
 * holds at most four of them per schedule or alarm, so this limit is reached only if the queue
 * covers more schedules than a cluster can hold at one time. */
#define NOTICES_TRACKED_MAX (5 * FSM_SCHEDULES_MAX)
#define NOTICE_HOLDERS_MAX 100 /* that one notifier distinguishes at a time */
/* Holders with less than their share may fill a queue up to this, instead of FSM_NOTICES_MAX. */
#define NOTICES_SHARED_MAX (5UL * FSM_NOTICES_MAX)
#define NOTICE_HOLDER_CIRCUITS 1 /* the holder of the events of all circuits */
#define NOTIFY_RULE_BYTES_MAX 1024
#define NOTIFY_NEVER 1U /* the bit for "none" in an event mask */

static inline struct slice notices_key(uint64_t notifier, uint64_t notice,
                                       uint8_t out[NOTICE_KEY_BYTES]) {
    out[0] = NOTICES_KEY;
    put_be64(out + 1, notifier);
    put_be64(out + 9, notice);
    return slice_of(out, NOTICE_KEY_BYTES);
}

static inline uint64_t notices_waiting(const struct record_notifier *rec) {
    return rec->next - rec->first - rec->holes;
}

/* Decodes @rule. Returns false if it is invalid. */
bool notify_rule_read(struct slice rule, struct notify_rule *ret) _must_check_;
void notify_rule_inherit(struct notify_rule *r, const struct notify_rule *from);
void notify_rule_finish(const struct fsm *f, struct notify_rule *r);
/* Returns true if the rule @r sends to the notifier @n. If the rule names no enabled notifier, it
 * sends to every enabled notifier that does not have only_named set. */
bool notify_rule_selects(const struct fsm *f, const struct notify_rule *r,
                         const struct fsm_notifier *n);
/* Returns true if the rule @r sends the output event to the notifier @n. */
bool notify_rule_sends_output(const struct fsm *f, const struct notify_rule *r,
                              const struct fsm_notifier *n);

/* Reads the rule of the queue @name, without inherited fields. Returns 0 or a negative error. */
int notices_queue_rule(struct fsm *f, struct apply *a, struct slice name,
                       struct notify_rule *ret) _must_check_;

/* ---- notifiers.c -------------------- */

/* Reads the record of @n. Its strings point into *ret_entry and are valid until the record is next
 * written. Returns 0 or a negative error. */
int notifiers_open(struct fsm *f, struct apply *a, const struct fsm_notifier *n,
                   struct record_notifier *ret, struct overlay_entry **ret_entry) _must_check_;
/* Writes @rec and updates @n from it. */
int notifiers_put(struct fsm *f, struct fsm_notifier *n, const struct record_notifier *rec,
                  struct overlay_entry *e) _must_check_;
/* Creates a notifier and writes its record. Returns 0 or a negative error. */
int notifiers_create(struct fsm *f, struct record_notifier *rec) _must_check_;
/* Deletes @n and all of its queued notifications. */
int notifiers_delete(struct fsm *f, struct apply *a, struct fsm_notifier *n) _must_check_;
int notifiers_set_rule(struct fsm *f, const char *key, struct buf *copy,
                       struct slice rule) _must_check_;
/* Returns 1 if @n is assigned to some queues, 0 if not, or a negative error. It is assigned if the
 * rule of a queue, or of a pattern other than "*", names it. Only the first call after a change of
 * such a rule reads the rules. */
int notifiers_is_assigned(struct fsm *f, struct fsm_notifier *n) _must_check_;
/* Fills in the unset fields of @rule from the patterns that match @queue, starting with the
 * longest. Of two equally long patterns, the one that sorts last comes first. Below
 * NOTICES_PATTERNS_LEVEL, only the first applies. Returns false if a stored rule is invalid. */
bool queue_rules_inherit(const struct fsm *f, struct slice queue,
                         struct notify_rule *rule) _must_check_;
/* Replaces the rule of @pattern with the valid @rule, or deletes it if @rule is empty. */
int queue_rules_set(struct fsm *f, struct slice pattern, struct slice rule,
                    struct fsm_result *res) _must_check_;
struct fsm_notifier *notifiers_by_number(const struct fsm *f, uint64_t number);

/* ---- notice_queue.c -------------------- */

/* Fills in the timestamp, id and command of @x, and queues it for the notifiers that @rule selects.
 * Returns 1 if the rule selects any notifier, 0 if it selects none, or a negative error. */
int notices_queue_by_rule(struct fsm *f, struct apply *a, const struct notify_rule *rule,
                          struct record_notice *x) _must_check_;
/* Like notices_queue_by_rule(), for the one notifier @n. Returns 0 or a negative error. */
int notices_queue(struct fsm *f, struct apply *a, struct fsm_notifier *n,
                  struct record_notice *x) _must_check_;
/* Adds @x at the end of the queue, regardless of the queue's limit. */
int notices_append(struct fsm *f, struct record_notifier *rec,
                   const struct record_notice *x) _must_check_;
/* Reads the notice at position @at, which must exist. Its strings are borrowed until the next store
 * call. */
int notices_read(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                 struct record_notice *ret) _must_check_;
/* Deletes the notice at position @at, which is rec->first or rec->ahead. */
int notices_remove(struct fsm *f, struct record_notifier *rec, uint64_t at) _must_check_;
/* Replaces the text of the notice at @at with that of @masked, unless it has been replaced. */
int notices_store_masked(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                         struct slice masked) _must_check_;
/* Counts the events in the notice @x as lost, in the notifier record @rec. */
void notices_count_lost(const struct fsm *f, const struct apply *a, struct record_notifier *rec,
                        const struct record_notice *x);
/* Returns true if a failure of @x must not delay other notices. That holds for the alarm of a
 * queue, because it goes to receivers that have asked only for failures, and may never accept it.
 */
bool notice_steps_aside(const struct fsm *f, const struct record_notice *x);
/* Sets rec->ahead to the next notice that may overtake the earlier ones, or to 0. The notices up to
 * position @after have had their attempt since the last failure of the oldest. */
int notices_choose_ahead(struct fsm *f, struct record_notifier *rec, uint64_t after) _must_check_;
/* Sets rec->ahead if it is the turn of another holder. Call this after the oldest notice has been
 * delivered, when no other delivery is in progress. */
int notices_choose_turn(struct fsm *f, struct record_notifier *rec) _must_check_;

/* ---- notice_turns.c -------------------- */

/* Returns true if a full queue still accepts a notice of @holder, which has less than its share. */
bool notice_turns_admit(const struct fsm *f, const struct record_notifier *rec, uint64_t holder);
/* Enters @x, which is about to be stored at rec->next, in rec->holders. May change x->holder. */
int notice_turns_add(struct fsm *f, struct record_notifier *rec,
                     struct record_notice *x) _must_check_;
/* Removes the notice at @at, which has the fields @holder and @later, from rec->holders. */
int notice_turns_remove(struct fsm *f, struct record_notifier *rec, uint64_t at, uint64_t holder,
                        uint64_t later) _must_check_;
/* Sets rec->ahead to the notice of a smaller holder if that of the oldest notice has a backlog. */
int notice_turns_choose(struct fsm *f, struct record_notifier *rec) _must_check_;

/* ---- notice_group.c -------------------- */

#define NOTICE_SUBJECT_BYTES_MAX (2 + FSM_ALARM_NAME_BYTES_MAX + FSM_ALARM_SUBJECT_BYTES_MAX)

/* Returns true if @x reports the failure or the recovery of a schedule or an alarm. */
bool notice_is_state_change(const struct record_notice *x);
/* Returns a key for the schedule or the alarm that @x is about, or an empty slice. */
struct slice notice_subject(const struct record_notice *x, uint8_t out[NOTICE_SUBJECT_BYTES_MAX]);
/* Reads the next member of a group from @members. Returns false at the end. */
bool notice_next_member(struct wire_reader *members, struct record_notice *ret);
/* Finds a queued notice with which @x may be grouped. Sets *ret_at to its position, or to 0 if
 * there is none. */
int notice_find_group(struct fsm *f, const struct record_notifier *rec,
                      const struct record_notice *x, uint64_t *ret_at) _must_check_;
/* Adds @x to the grouped notice @group. The new list of members is encoded in @members, which
 * group->members then points to. */
int notice_join_group(struct fsm *f, struct record_notice *group, const struct record_notice *x,
                      struct buf *members) _must_check_;

/* ---- notice_cause.c -------------------- */

/* Queues the held groups that must precede @x: all for a test, and for a state change the one with
 * an earlier change of its schedule. @rec is the record of @n, which the caller must write. */
int notice_causes_release(struct fsm *f, struct fsm_notifier *n, struct record_notifier *rec,
                          const struct record_notice *x) _must_check_;
/* Holds @x if another schedule has recently had its cause. Returns 1 if it has taken @x, 0 if @x
 * must be queued instead, or a negative error. */
int notice_causes_add(struct fsm *f, const struct apply *a, struct fsm_notifier *n,
                      struct record_notifier *rec, const struct record_notice *x) _must_check_;
/* Applies an item of SettleNotices that names a cause of a notifier. */
int notice_causes_close(struct fsm *f, struct apply *a, const struct item_settle *s,
                        struct fsm_result *res) _must_check_;
/* Deletes all periods of @n, and counts their events as lost in @rec. */
int notice_causes_drop(struct fsm *f, const struct apply *a, struct fsm_notifier *n,
                       struct record_notifier *rec) _must_check_;
/* The functions of the record kind NOTICE_CAUSES_KEY. The notifiers must be loaded first. */
int notice_causes_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
bool notice_causes_match(const struct fsm *f, struct slice key, struct slice value);
uint64_t notice_causes_count(const struct fsm *f);

/* ---- notice_rollup.c -------------------- */

/* Adds the event @x to the rollup of its task. Returns 1 if it was added, 0 if it must be queued
 * instead, or a negative error. */
int rollups_add(struct fsm *f, const struct apply *a, const struct record_notice *x) _must_check_;
/* Applies an item of SettleNotices that names a rollup. */
int rollups_close(struct fsm *f, struct apply *a, const struct item_settle *s,
                  struct fsm_result *res) _must_check_;
/* These are notifiers_load() and notifiers_match() for a key of ROLLUP_KEY_BYTES. */
int rollups_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
bool rollups_match(const struct fsm *f, struct slice key, struct slice value);

/* ---- notice_command.c -------------------- */

/* Sets x->command and x->host from the job or the schedule that @x is about. Both strings are
 * stored in @text. */
int notice_add_command(struct fsm *f, struct record_notice *x, struct buf *text) _must_check_;

/* Encodes in @out, and returns, the RunParams that an approval request shows for @params. Of
 * undeclared variables, it has only the first names, and the name "..." stands for the others. */
struct slice notice_request_params(struct slice params, uint8_t out[RECORD_PARAMS_BRIEF_BYTES]);

#define NOTICE_PARAMS_OMITTED_BYTES 32
/* Encodes in @out, and returns, a RunParams whose only name, "...", stands for omitted names. */
struct slice notice_params_omitted(uint8_t out[NOTICE_PARAMS_OMITTED_BYTES]);

/* ---- for opening, checking and freeing the state -------------------- */

void notifiers_free_all(struct fsm *f);
/* Loads a record whose key starts with 'o', for fsm_open. Returns 0, ERR_CORRUPT or -ENOMEM. */
int notifiers_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
/* Consistency checks. notifiers_match() returns true if the notifier in memory matches its record.
 * notices_match() returns true if the notice with @key lies within its notifier's queue.
 * notice_subjects_match() checks the same for the notice that the subject record @value refers to.
 * notices_count() returns the number of queued notices. */
bool notifiers_match(const struct fsm *f, struct slice key, struct slice value);
bool notices_match(const struct fsm *f, struct slice key, struct slice value);
bool notice_subjects_match(const struct fsm *f, struct slice key, struct slice value);
uint64_t notices_count(const struct fsm *f);
