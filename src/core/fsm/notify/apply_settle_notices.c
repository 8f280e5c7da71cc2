/* SettleNotices: records the outcome of the leader's attempts to deliver notifications.
 *
 * The rules follow standardwebhooks.com: a 2xx status means delivered, 410 disables the notifier,
 * and anything else is retried with increasing delays. Only the oldest notification of a notifier
 * is ever sent, so an outcome for any other one comes from a previous leader and is ignored. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/store.h"

#define SECOND 1000LL
#define MINUTE (60 * SECOND)
#define HOUR (60 * MINUTE)
#define REFUSED_TRIES_MAX 3 /* tries for a notification that the receiver rejects */
#define WHY_BYTES_MAX 256

static const int64_t pauses_ms[] = {5 * SECOND, 5 * MINUTE, 30 * MINUTE, 2 * HOUR,  5 * HOUR,
                                    10 * HOUR,  14 * HOUR,  20 * HOUR,   24 * HOUR, 24 * HOUR};

/* Gets the creation time of the oldest notification of @rec, minus the sum of clock steps. */
static int made_at(struct fsm *f, const struct record_notifier *rec, int64_t *ret_ms) {
    uint8_t key[NOTICE_KEY_BYTES];
    struct record_notice x;
    struct slice value;
    size_t at = 0;
    int r = store_read(f, notices_key(rec->number, rec->first, key), &value);

    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    r = record_decode(&record_shape_notice, value, &x, &at);
    *ret_ms = x.at_ms - x.clock_steps_ms;
    return r < 0 ? ERR_CORRUPT : 0;
}

static int again(struct fsm *f, const struct item_settle *s, int64_t now_ms,
                 struct record_notifier *rec) {
    size_t last = ARRAY_LEN(pauses_ms) - 1;
    int64_t made_ms = 0;
    int r = made_at(f, rec, &made_ms);

    if (r < 0)
        return r;
    rec->error = text_cut(s->why, WHY_BYTES_MAX);
    if (rec->error.len == 0)
        rec->error = slice_of("failed", 6);
    rec->try_ms = now_ms + pauses_ms[MIN((size_t) rec->tries, last)];
    if (s->retry_after_ms > 0)
        rec->asked_ms = now_ms + MIN(s->retry_after_ms, 24 * HOUR);
    rec->tries++;
    if (now_ms - made_ms < FSM_NOTICE_KEEP_MS &&
        (s->outcome != (int32_t) FSM_NOTICE_REFUSED || rec->tries < REFUSED_TRIES_MAX))
        return 0;
    rec->lost++;
    rec->try_ms = now_ms + pauses_ms[0];
    return notices_drop(f, rec);
}

static int delivered(struct fsm *f, const struct apply *a, struct record_notifier *rec) {
    rec->delivered++;
    rec->delivered_at_ms = a->now_ms;
    rec->error = (struct slice){0};
    rec->try_ms = rec->asked_ms = 0;
    return notices_drop(f, rec);
}

static int switch_off(struct fsm *f, const struct item_settle *s, struct record_notifier *rec) {
    int r = 0;

    rec->off = true;
    rec->error = text_cut(s->why, WHY_BYTES_MAX);
    rec->lost += rec->next - rec->first;
    while (r == 0 && rec->first < rec->next)
        r = notices_drop(f, rec);
    return r;
}

int apply_settle_notices(struct fsm *f, struct apply *a, const void *item, struct slice raw,
                         struct fsm_result *res) {
    const struct item_settle *s = item;
    struct fsm_notifier *n = notifiers_by_number(f, s->notifier);
    int64_t now_ms = a->now_ms - f->clock_steps_ms;
    struct record_notifier rec;
    struct overlay_entry *e;
    int r;

    (void) raw;
    if (!n || n->first == n->next || n->first != s->notice) {
        res->code = FSM_STALE;
        return 0;
    }
    r = notifiers_open(f, a, n, &rec, &e);
    if (r < 0)
        return r;
    rec.tried_ms = now_ms;
    switch ((enum fsm_notice_outcome) s->outcome) {
    case FSM_NOTICE_DELIVERED:
        r = delivered(f, a, &rec);
        break;
    case FSM_NOTICE_FAILED:
    case FSM_NOTICE_REFUSED:
        r = again(f, s, now_ms, &rec);
        break;
    case FSM_NOTICE_GONE:
        r = switch_off(f, s, &rec);
        break;
    default:
        res->code = FSM_REFUSED;
        return 0;
    }
    return r < 0 ? r : notifiers_put(f, n, &rec, e);
}
