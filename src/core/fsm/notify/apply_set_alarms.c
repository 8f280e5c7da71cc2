/* SetAlarms: records that a cluster alarm was raised or cleared, and queues the notification.
 *
 * Alarms are observed by the leader and are not replicated. The state only remembers which alarms
 * were reported, so that a new leader neither repeats them nor forgets to report their end. An
 * alarm that no notifier would receive is not recorded, so it is reported once there is one.
 *
 * From level 8 on, the alarm of a queue also goes to the recipients that the rule of that queue, or
 * of its pattern, names. They get it like a failure, and its end like a recovery. From level 9
 * on, a rule can turn that off. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/store.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/notify.pb-c.h"

#define ALARMS_RAISED_MAX (2 * FSM_WORKERS_MAX + 1000)

static const uint8_t alarms_key[] = {ALARMS_KEY, 'a', 'l', 'a', 'r', 'm', 's'};

int fsm_read_alarms(struct fsm *f, struct arena *arena, Chronos__Internal__V1__AlarmsRecord **ret) {
    ASSERT(ret);
    return store_read_record(f, slice_of(alarms_key, sizeof(alarms_key)),
                             &chronos__internal__v1__alarms_record__descriptor, arena,
                             (ProtobufCMessage **) (void *) ret);
}

/* Returns true if the finished @rule sends one of the @events to at least one notifier. */
static bool sends(const struct fsm *f, const struct notify_rule *rule, unsigned events) {
    if (!(rule->when & events) || notify_rule_names(rule, "none"))
        return false;
    for (const struct fsm_notifier *n = f->notify.first; n; n = n->following)
        if (notify_rule_selects(f, rule, n))
            return true;
    return false;
}

/* Gets the cluster's rule. Returns true if it sends alarms to at least one notifier. */
static bool rule_for_alarms(const struct fsm *f, struct notify_rule *ret) {
    if (!notify_rule_read(fsm_notify_rule(f), ret))
        return false;
    notify_rule_finish(f, ret);
    return sends(f, ret, 1U << FSM_NOTICE_ALARM);
}

/* Completes @rule, which is the own rule of @queue. Returns true if it sends the start or the end
 * of an alarm to at least one notifier. Recipients are not inherited from the cluster's rule. */
static bool rule_for_queue(const struct fsm *f, struct slice queue, bool raised,
                           struct notify_rule *rule) {
    struct notify_rule next;

    if (!queue_rules_inherit(f, queue, rule) || rule->to_count == 0)
        return false;
    if (notify_rule_read(fsm_notify_rule(f), &next))
        notify_rule_inherit(rule, &next);
    if (f->feature_level >= FSM_ALARM_ASIDE_LEVEL &&
        rule->queue_alarms == CHRONOS__V1__QUEUE_ALARM_POLICY__QUEUE_ALARM_POLICY_OFF)
        return false;
    notify_rule_finish(f, rule);
    return sends(f, rule,
                 1U << FSM_NOTICE_ALARM | 1U << (raised ? FSM_NOTICE_BROKEN : FSM_NOTICE_FIXED));
}

bool fsm_queue_alarms_wanted(struct fsm *f, const char *queue, struct arena *arena) {
    const struct fsm_queue *q = fsm_queue_find(f, queue);
    Chronos__Internal__V1__QueueRecord *rec;
    struct notify_rule rule = {0};

    if (q && q->limits.notifies &&
        (fsm_read_queue(f, queue, arena, &rec) != 0 ||
         !notify_rule_read(slice_of(rec->notify.data, rec->notify.len), &rule)))
        return false;
    return rule_for_queue(f, slice_of_text(queue), /* raised= */ true, &rule);
}

bool fsm_alarms_wanted(const struct fsm *f) {
    struct notify_rule rule;

    return rule_for_alarms(f, &rule);
}

static bool is_text(struct slice s, size_t max) {
    return text_cut(s, max).len == s.len;
}

static int put_alarm(struct buf *out, struct slice encoded) {
    int r = buf_reserve(out, 15 + encoded.len);

    if (r == 0)
        out->len =
            (size_t) (wire_put_bytes(out->data + out->len, FIELD_ALARMS_RECORD_ALARMS, encoded) -
                      out->data);
    return r;
}

/* The raised alarms, divided into the one that an item names and the others. */
struct split {
    bool found;
    struct record_raised_alarm alarm; /* if found; it borrows from the record */
    struct buf others;                /* an encoded AlarmsRecord */
    size_t others_count;
};

static int split(struct slice record, const struct item_set_alarms *s, struct split *ret) {
    struct wire_reader alarms = wire_reader_of(record);
    struct wire_field field;
    int r;

    while ((r = wire_next(&alarms, &field)) == 0) {
        struct record_raised_alarm one;

        if (record_decode(&record_shape_raised_alarm, field.bytes, &one, NULL) < 0)
            return ERR_CORRUPT;
        if (slice_equal(one.name, s->name) && slice_equal(one.subject, s->subject)) {
            ret->found = true;
            ret->alarm = one;
            continue;
        }
        ret->others_count++;
        r = put_alarm(&ret->others, field.bytes);
        if (r < 0)
            return r;
    }
    return r == WIRE_END ? 0 : ERR_CORRUPT;
}

/* Returns the record of the alarm that @s raises. */
static struct record_raised_alarm raised_by(const struct fsm *f, const struct apply *a,
                                            const struct item_set_alarms *s) {
    struct record_raised_alarm x = {.name = s->name, .subject = s->subject, .since_ms = a->now_ms};

    if (f->feature_level >= FSM_QUEUE_ALARM_LEVEL) {
        x.queue = text_cut(s->queue, FSM_QUEUE_BYTES_MAX);
        x.task = text_cut(s->task, SCHEMA_TASK_NAME_BYTES_MAX);
        x.queue_only = s->queue_only;
    }
    return x;
}

static int change(struct fsm *f, struct apply *a, const struct item_set_alarms *s,
                  struct overlay_entry *e, struct split *now) {
    const struct record_raised_alarm raised = s->raised ? raised_by(f, a, s) : now->alarm;
    struct record_notice x = {.event = s->raised ? FSM_NOTICE_ALARM : FSM_NOTICE_ALARM_CLEARED,
                              .alarm = s->name,
                              .alarm_subject = s->subject,
                              .queue = raised.queue,
                              .task = raised.task,
                              .message = text_cut(s->text, FSM_MESSAGE_BYTES_MAX),
                              .broken_since_ms = now->alarm.since_ms};
    struct notify_rule of_cluster, of_queue;
    const struct notify_rule *rules[2];
    size_t count = 0;
    int r = x.queue.len > 0 ? fsm_detach(f, &x.queue) : 0;

    if (r == 0 && x.task.len > 0)
        r = fsm_detach(f, &x.task);
    if (r == 0)
        r = notices_queue_rule(f, a, x.queue, &of_queue);
    if (r < 0)
        return r;
    if (!raised.queue_only && rule_for_alarms(f, &of_cluster))
        rules[count++] = &of_cluster;
    if (rule_for_queue(f, x.queue, s->raised, &of_queue))
        rules[count++] = &of_queue;
    if (s->raised && (count == 0 || now->others_count >= ALARMS_RAISED_MAX))
        return 0;
    if (s->raised)
        r = record_encode(&record_shape_raised_alarm, &raised, &f->encode);
    if (r == 0 && s->raised)
        r = put_alarm(&now->others, slice_of(f->encode.data, f->encode.len));
    if (r == 0 && now->others.len == 0)
        store_delete(f, e);
    else if (r == 0)
        r = store_put(f, e, slice_of(now->others.data, now->others.len));
    if (r == 0 && count > 0)
        r = notices_queue_by_rules(f, a, rules, count, /* owner= */ NULL, &x);
    return MIN(r, 0);
}

int apply_set_alarms(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_set_alarms *s = item;
    struct split now = {0};
    struct overlay_entry *e;
    int r;

    if (s->name.len == 0 || !is_text(s->name, FSM_ALARM_NAME_BYTES_MAX) ||
        !is_text(s->subject, FSM_ALARM_SUBJECT_BYTES_MAX))
        return refuse(res, "the alarm's name or subject is invalid");
    buf_init(&now.others, FSM_RECORD_BYTES_MAX);
    r = store_open(f, slice_of(alarms_key, sizeof(alarms_key)), &e);
    if (r == 0 && e->exists)
        r = split(overlay_value(e), s, &now);
    if (r == 0 && now.found != s->raised)
        r = change(f, a, s, e, &now);
    buf_done(&now.others);
    return r;
}
