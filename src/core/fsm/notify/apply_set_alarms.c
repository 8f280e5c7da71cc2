/* SetAlarms: records that a cluster alarm was raised or cleared, and queues the notification.
 *
 * Alarms are observed by the leader and are not replicated. The state only remembers which alarms
 * were reported, so that a new leader neither repeats them nor forgets to report their end. An
 * alarm that no notifier would receive is not recorded, so it is reported once there is one. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/store.h"

#define ALARMS_RAISED_MAX (2 * FSM_WORKERS_MAX + 1000)

static const uint8_t alarms_key[] = {ALARMS_KEY, 'a', 'l', 'a', 'r', 'm', 's'};

int fsm_read_alarms(struct fsm *f, struct arena *arena, Chronos__Internal__V1__AlarmsRecord **ret) {
    ASSERT(ret);
    return store_read_record(f, slice_of(alarms_key, sizeof(alarms_key)),
                             &chronos__internal__v1__alarms_record__descriptor, arena,
                             (ProtobufCMessage **) (void *) ret);
}

/* Gets the cluster's rule. Returns true if it sends alarms to at least one notifier. */
static bool rule_for_alarms(const struct fsm *f, struct notify_rule *ret) {
    if (!notify_rule_read(fsm_notify_rule(f), ret))
        return false;
    notify_rule_finish(ret);
    if (!(ret->when & 1U << FSM_NOTICE_ALARM) || notify_rule_names(ret, "none"))
        return false;
    for (const struct fsm_notifier *n = f->notify.first; n; n = n->following)
        if (notify_rule_selects(f, ret, n))
            return true;
    return false;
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
    int64_t since_ms;
    struct buf others; /* an encoded AlarmsRecord */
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
            ret->since_ms = one.since_ms;
            continue;
        }
        ret->others_count++;
        r = put_alarm(&ret->others, field.bytes);
        if (r < 0)
            return r;
    }
    return r == WIRE_END ? 0 : ERR_CORRUPT;
}

static int change(struct fsm *f, struct apply *a, const struct item_set_alarms *s,
                  struct overlay_entry *e, struct split *now) {
    const struct record_raised_alarm raised = {
        .name = s->name, .subject = s->subject, .since_ms = a->now_ms};
    struct record_notice x = {.event = s->raised ? FSM_NOTICE_ALARM : FSM_NOTICE_ALARM_CLEARED,
                              .alarm = s->name,
                              .alarm_subject = s->subject,
                              .message = text_cut(s->text, FSM_MESSAGE_BYTES_MAX),
                              .broken_since_ms = now->since_ms};
    struct notify_rule rule;
    bool wanted = rule_for_alarms(f, &rule);
    int r = 0;

    if (s->raised && (!wanted || now->others_count >= ALARMS_RAISED_MAX))
        return 0;
    if (s->raised)
        r = record_encode(&record_shape_raised_alarm, &raised, &f->encode);
    if (r == 0 && s->raised)
        r = put_alarm(&now->others, slice_of(f->encode.data, f->encode.len));
    if (r == 0 && now->others.len == 0)
        store_delete(f, e);
    else if (r == 0)
        r = store_put(f, e, slice_of(now->others.data, now->others.len));
    if (r == 0 && wanted)
        r = notices_send(f, a, &rule, &x);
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
