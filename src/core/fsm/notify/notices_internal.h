/* Internal declarations for notification rules, notifiers and their queues. Thread: the loop. */
#pragma once

#include "core/fsm/notify/notify_shared.h"

#define NOTIFIERS_KEY 'o' /* first byte of a notifier record's key */
#define NOTICES_KEY 'x'
#define NOTIFIER_KEY_BYTES 9
#define NOTICE_KEY_BYTES 17
#define NOTIFY_RULE_BYTES_MAX 1024
#define NOTIFY_NEVER 1U /* the bit for "none" in an event mask */

static inline struct slice notices_key(uint64_t notifier, uint64_t notice,
                                       uint8_t out[NOTICE_KEY_BYTES]) {
    out[0] = NOTICES_KEY;
    put_be64(out + 1, notifier);
    put_be64(out + 9, notice);
    return slice_of(out, NOTICE_KEY_BYTES);
}

/* Decodes @rule. Returns false if it is invalid. */
bool notify_rule_read(struct slice rule, struct notify_rule *ret) _must_check_;
void notify_rule_inherit(struct notify_rule *r, const struct notify_rule *from);
void notify_rule_finish(struct notify_rule *r);
bool notify_rule_names(const struct notify_rule *r, const char *notifier);

/* ---- notifiers.c -------------------- */

/* Reads the record of @n. Its strings point into the overlay entry and are valid until the next
 * put. Returns 0 or a negative error. */
int notifiers_open(struct fsm *f, struct apply *a, const struct fsm_notifier *n,
                   struct record_notifier *ret, struct overlay_entry **ret_entry) _must_check_;
/* Writes @rec and updates @n from it. */
int notifiers_put(struct fsm *f, struct fsm_notifier *n, const struct record_notifier *rec,
                  struct overlay_entry *e) _must_check_;
/* Creates a notifier and writes its record. Returns 0 or a negative error. */
int notifiers_create(struct fsm *f, struct record_notifier *rec) _must_check_;
/* Deletes @n and all of its queued notifications. */
int notifiers_delete(struct fsm *f, struct apply *a, struct fsm_notifier *n) _must_check_;
int notifiers_set_rule(struct fsm *f, struct slice rule) _must_check_;
struct fsm_notifier *notifiers_by_number(const struct fsm *f, uint64_t number);

/* ---- notices.c -------------------- */

/* Deletes the oldest notification of @rec. */
int notices_drop(struct fsm *f, struct record_notifier *rec) _must_check_;
/* Fills in the timestamp and id of @x and queues it for @n, regardless of any rule. */
int notices_queue(struct fsm *f, struct apply *a, struct fsm_notifier *n,
                  struct record_notice *x) _must_check_;

/* ---- for opening, checking and freeing the state -------------------- */

void notifiers_free_all(struct fsm *f);
/* Loads a record whose key starts with 'o', for fsm_open. Returns 0, ERR_CORRUPT or -ENOMEM. */
int notifiers_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
/* Consistency checks. notifiers_match() returns true if memory matches the record. notices_match()
 * returns true if the notification @key is in its notifier's queue. notices_count() returns the
 * number of queued notifications. */
bool notifiers_match(const struct fsm *f, struct slice key, struct slice value);
bool notices_match(const struct fsm *f, struct slice key);
uint64_t notices_count(const struct fsm *f);
