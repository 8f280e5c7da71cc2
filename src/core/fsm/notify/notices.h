/* Who is told of what happens, and the messages that are still to be sent. Part of core/fsm/fsm.h;
 * include that.
 *
 * An event and its messages are made by the same entry, so neither is there without the other. Each
 * notifier has a queue of its own, of which the oldest message is sent until it is settled. Thread:
 * the loop. */
#pragma once

#include "base/arena.h"
#include "base/bytes.h"

#include "chronos/internal/v1/notify.pb-c.h"

#define FSM_NOTIFIERS_MAX 32
#define FSM_NOTIFIER_NAME_BYTES_MAX 64
#define FSM_NOTIFIER_ADDRESS_BYTES_MAX 2048
#define FSM_NOTIFIER_SECRET_BYTES_MAX 128
#define FSM_NOTICES_MAX 200 /* that wait for one notifier; a new one pushes out the oldest */
#define FSM_NOTICES_LEVEL 3
#define FSM_NOTICE_LINES 20 /* of output, and never more bytes than */
#define FSM_NOTICE_OUTPUT_BYTES_MAX 6000
#define FSM_NOTICE_KEEP_MS (3LL * 24 * 3600 * 1000)    /* then it is given up */
#define FSM_NOTICE_SECRET_KEEP_MS (24LL * 3600 * 1000) /* an old secret signs for so long */
#define FSM_NOTIFY_TO_MAX 8

struct fsm;

/* NoticeRecord.event. The names are those of NotifyRule.when. */
enum fsm_notice_event {
    FSM_NOTICE_BROKEN = 1,
    FSM_NOTICE_FIXED,
    FSM_NOTICE_MISSED,
    FSM_NOTICE_LATE,
    FSM_NOTICE_LONG,
    FSM_NOTICE_FINISHED,
    FSM_NOTICE_TEST,
    FSM_NOTICE_STILL, /* broken: a reminder */
};

/* SetNotifier.action */
enum fsm_notifier_action {
    FSM_NOTIFIER_CREATE = 1,
    FSM_NOTIFIER_DELETE,
    FSM_NOTIFIER_TEST,
    FSM_NOTIFIER_SECRET,
    FSM_NOTIFIER_RULE,
};

/* SettleNoticesItem.outcome */
enum fsm_notice_outcome {
    FSM_NOTICE_DELIVERED = 1,
    FSM_NOTICE_FAILED,
    FSM_NOTICE_REFUSED,
    FSM_NOTICE_GONE,
};

/* What of a notifier is in memory. */
struct fsm_notifier {
    uint64_t number;
    const char *name;
    uint64_t first, next;           /* of its notices: first = next: none waits */
    int64_t try_ms;                 /* the first may be sent; less the sum of clock steps */
    bool off;                       /* its receiver wants none any more */
    bool failing;                   /* the last try was in vain */
    bool only_named;                /* told only of what a rule names it for */
    struct fsm_notifier *following; /* all, by name */
};

const struct fsm_notifier *fsm_notifier_first(const struct fsm *f); /* then ->following */
const struct fsm_notifier *fsm_notifier_find(const struct fsm *f, const char *name);
/* Records, unpacked into @arena. 0, FSM_READ_NOT_FOUND, ERR_CORRUPT, -ENOMEM, kv. */
int fsm_read_notifier(struct fsm *f, uint64_t number, struct arena *arena,
                      Chronos__Internal__V1__NotifierRecord **ret) _must_check_;
int fsm_read_notice(struct fsm *f, uint64_t notifier, uint64_t notice, struct arena *arena,
                    Chronos__Internal__V1__NoticeRecord **ret) _must_check_;
/* The cluster's rule, an encoded chronos.v1.NotifyRule; empty: there is none. Borrowed until the
 * next apply. */
struct slice fsm_notify_rule(const struct fsm *f);
/* Whether @rule is one that can be kept: words that are known, at most so many. */
bool fsm_notify_rule_ok(struct slice rule);
