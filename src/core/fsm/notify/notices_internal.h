/* Rules, notifiers and their queues, as the files of fsm/ share them. Thread: the loop. */
#pragma once

#include "core/fsm/notify/notify_shared.h"

#define NOTIFIERS_KEY 'o' /* of their records: first byte */
#define NOTICES_KEY 'x'
#define NOTIFIER_KEY_BYTES 9
#define NOTICE_KEY_BYTES 17
#define NOTIFY_RULE_BYTES_MAX 1024
#define NOTIFY_NEVER 1U /* the word "none" among the bits of events */

static inline struct slice notices_key(uint64_t notifier, uint64_t notice,
                                       uint8_t out[NOTICE_KEY_BYTES]) {
    out[0] = NOTICES_KEY;
    put_be64(out + 1, notifier);
    put_be64(out + 9, notice);
    return slice_of(out, NOTICE_KEY_BYTES);
}

/* A chronos.v1.NotifyRule. What is 0 is inherited, until notify_rule_finish(). */
struct notify_rule {
    struct slice to[FSM_NOTIFY_TO_MAX]; /* borrowed */
    size_t to_count;                    /* 0, in the end: all */
    unsigned when;                      /* bits, 1 << enum fsm_notice_event */
    uint32_t after;
    int64_t remind_ms; /* 0, in the end: never */
};

/* False: it cannot be. */
bool notify_rule_read(struct slice rule, struct notify_rule *ret) _must_check_;
void notify_rule_inherit(struct notify_rule *r, const struct notify_rule *from);
void notify_rule_finish(struct notify_rule *r);
bool notify_rule_names(const struct notify_rule *r, const char *notifier);

/* ---- notifiers.c -------------------- */

/* The record of @n, whose texts are in the entry until the next put. 0 or negative. */
int notifiers_open(struct fsm *f, struct apply *a, const struct fsm_notifier *n,
                   struct record_notifier *ret, struct overlay_entry **ret_entry) _must_check_;
/* Write it, and have it in memory. */
int notifiers_put(struct fsm *f, struct fsm_notifier *n, const struct record_notifier *rec,
                  struct overlay_entry *e) _must_check_;
/* 0 or -ENOMEM. */
int notifiers_create(struct fsm *f, struct record_notifier *rec) _must_check_;
/* With all its notices. */
int notifiers_delete(struct fsm *f, struct apply *a, struct fsm_notifier *n) _must_check_;
int notifiers_set_rule(struct fsm *f, struct slice rule) _must_check_;
struct fsm_notifier *notifiers_by_number(const struct fsm *f, uint64_t number);

/* ---- notices.c -------------------- */

/* The oldest of @rec goes. */
int notices_drop(struct fsm *f, struct record_notifier *rec) _must_check_;
/* @x waits for @n from now on. @x is completed; nothing happens when @n is off. */
int notices_queue(struct fsm *f, struct apply *a, struct fsm_notifier *n,
                  struct record_notice *x) _must_check_;

/* ---- for opening, checking and freeing the state -------------------- */

void notifiers_free_all(struct fsm *f);
/* Records whose keys begin with 'o', for fsm_open: 0, ERR_CORRUPT, -ENOMEM. */
int notifiers_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
/* Whether memory has what the record says; whether such a message is awaited; how many are. */
bool notifiers_match(const struct fsm *f, struct slice key, struct slice value);
bool notices_match(const struct fsm *f, struct slice key);
uint64_t notices_count(const struct fsm *f);
