/* Turns events into notifications, and decides which notifiers receive them.
 *
 * An event produces one notification for each selected notifier. They all share one id, which
 * consists of the log index and the event's position within that entry. Thread: the loop. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/queues/queues_shared.h"
#include "core/fsm/store.h"

#include <errno.h>

#define TRY_SOONER_MS (5LL * 60 * 1000)
#define BIT(event) (1U << FSM_NOTICE_##event)

int fsm_read_notice(struct fsm *f, uint64_t notifier, uint64_t notice, struct arena *arena,
                    Chronos__Internal__V1__NoticeRecord **ret) {
    uint8_t key[NOTICE_KEY_BYTES];

    ASSERT(ret);
    return store_read_record(f, notices_key(notifier, notice, key),
                             &chronos__internal__v1__notice_record__descriptor, arena,
                             (ProtobufCMessage **) (void *) ret);
}

/* ---- notification queues --------------------------------------------------------------------- */

int notices_drop(struct fsm *f, struct record_notifier *rec) {
    uint8_t key[NOTICE_KEY_BYTES];
    struct overlay_entry *e;
    int r = store_open(f, notices_key(rec->number, rec->first, key), &e);

    ASSERT(rec->first < rec->next);
    if (r < 0)
        return r;
    if (!e->exists)
        return ERR_CORRUPT;
    store_delete(f, e);
    rec->first++;
    rec->tries = 0;
    return 0;
}

/* Appends the notification encoded in f->notify.notice to the queue of @n. */
static int add_to(struct fsm *f, struct apply *a, struct fsm_notifier *n) {
    const struct buf *notice = &f->notify.notice;
    int64_t now_ms = a->now_ms - f->clock_steps_ms;
    struct overlay_entry *e, *mine;
    uint8_t key[NOTICE_KEY_BYTES];
    struct record_notifier rec;
    int r = notifiers_open(f, a, n, &rec, &e);

    if (r == 0 && rec.next - rec.first == FSM_NOTICES_MAX) {
        rec.lost++;
        r = notices_drop(f, &rec);
    }
    if (r == 0)
        r = store_create(f, notices_key(rec.number, rec.next, key), &mine);
    if (r == 0)
        r = store_put(f, mine, slice_of(notice->data, notice->len));
    if (r < 0)
        return r;
    rec.next++;
    /* Shorten a long backoff: the receiver may have recovered, and there is a new event to
     * report. */
    rec.try_ms = MIN(rec.try_ms, MAX(rec.tried_ms + TRY_SOONER_MS, now_ms));
    return notifiers_put(f, n, &rec, e);
}

static int encode(struct fsm *f, struct apply *a, struct record_notice *x) {
    x->at_ms = a->now_ms;
    x->clock_steps_ms = f->clock_steps_ms;
    x->index = a->index;
    x->ordinal = a->notices++;
    return record_encode(&record_shape_notice, x, &f->notify.notice);
}

int notices_queue(struct fsm *f, struct apply *a, struct fsm_notifier *n, struct record_notice *x) {
    int r = encode(f, a, x);

    return r < 0 ? r : add_to(f, a, n);
}

/* ---- rules ----------------------------------------------------------------------------------- */

/* Reads the rule of the queue @name. The rule is copied into the arena, because the record is only
 * borrowed from the store. */
static int queue_rule(struct fsm *f, struct apply *a, struct slice name, struct notify_rule *ret) {
    const struct fsm_queue *q = name.len > 0 ? bytesmap_get(&f->queues, name) : NULL;
    struct overlay_entry *e;
    struct record_queue rec;
    void *copy;
    int r;

    *ret = (struct notify_rule){0};
    if (!q || !q->limits.notifies)
        return 0;
    r = queue_record_open(f, a, q, &rec, &e);
    if (r < 0)
        return r;
    copy = arena_memdup(&f->arena, rec.notify.data, rec.notify.len);
    if (!copy)
        return -ENOMEM;
    return notify_rule_read(slice_of(copy, rec.notify.len), ret) ? 0 : ERR_CORRUPT;
}

struct slice notices_last_lines(struct slice output) {
    size_t begin = output.len, lines = 0;

    if (begin > 0 && output.data[begin - 1] == '\n')
        begin--; /* the final newline does not start another line */
    while (begin > 0 && output.len - begin < FSM_NOTICE_OUTPUT_BYTES_MAX &&
           (output.data[begin - 1] != '\n' || ++lines < FSM_NOTICE_LINES))
        begin--;
    return slice_of(output.data + begin, output.len - begin);
}

int notices_rule(struct fsm *f, struct apply *a, struct slice queue, struct slice schedule_rule,
                 struct notify_rule *ret) {
    struct notify_rule next;
    int r;

    if (!notify_rule_read(schedule_rule, ret))
        return ERR_CORRUPT;
    r = queue_rule(f, a, queue, &next);
    if (r < 0)
        return r;
    notify_rule_inherit(ret, &next);
    if (!notify_rule_read(fsm_notify_rule(f), &next))
        return ERR_CORRUPT;
    notify_rule_inherit(ret, &next);
    notify_rule_finish(ret);
    return 0;
}

int32_t notices_pick(const struct notify_rule *rule, unsigned events) {
    return events & rule->when ? __builtin_ctz(events & rule->when) : 0;
}

int notices_send(struct fsm *f, struct apply *a, const struct notify_rule *rule,
                 struct record_notice *x) {
    bool told = false;
    int r;

    if (x->event == 0 || notify_rule_names(rule, "none"))
        return 0;
    x->output = notices_last_lines(x->output);
    r = encode(f, a, x);
    /* If the rule names no active notifier, fall back to all notifiers that are not only_named. */
    for (int all = 0; r == 0 && !told && all < 2; all++)
        for (struct fsm_notifier *n = f->notify.first; r == 0 && n; n = n->following)
            if (!n->off && (all ? !n->only_named : notify_rule_names(rule, n->name))) {
                told = true;
                r = add_to(f, a, n);
            }
    return r < 0 ? r : told;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* Sets *ret to true if @rec is the manual retry of a failed job, whose failure is already known. */
static int had_failed(struct fsm *f, struct apply *a, const struct record_job *rec, bool *ret) {
    struct record_job old;
    int r;

    *ret = false;
    if (rec->retry_of == 0)
        return 0;
    r = jobs_read_ended(f, a, rec->retry_of, &old);
    *ret = r == 0 && old.state == (int32_t) S_FAILED;
    return MIN(r, 0);
}

int notices_job_ended(struct fsm *f, struct apply *a, uint64_t seq, const struct record_job *rec) {
    unsigned events = BIT(FINISHED);
    struct record_job_spec named;
    struct notify_rule rule;
    struct record_notice x;
    bool was_broken;
    size_t at;
    int r;

    if (!f->notify.first)
        return 0;
    r = had_failed(f, a, rec, &was_broken);
    if (r < 0)
        return r;
    if (rec->state == (int32_t) S_FAILED && !was_broken)
        events |= BIT(BROKEN);
    if (rec->state == (int32_t) S_COMPLETED && was_broken)
        events |= BIT(FIXED);
    if (record_decode(&record_shape_job_spec, rec->spec, &named, &at) < 0)
        named = (struct record_job_spec){0}; /* an undecodable spec has no name */
    x = (struct record_notice){.queue = rec->queue,
                               .job_seq = seq,
                               .job_name = named.name,
                               .state = rec->state,
                               .attempt = rec->attempt,
                               .failure_reason = rec->failure_reason,
                               .exit_code = rec->exit_code,
                               .term_signal = rec->term_signal,
                               .message = rec->failure_message,
                               .output = rec->output_tail,
                               .worker = rec->worker_id};
    r = notices_rule(f, a, x.queue, (struct slice){0}, &rule);
    if (r < 0)
        return r;
    x.event = notices_pick(&rule, events);
    r = notices_send(f, a, &rule, &x);
    return MIN(r, 0);
}
