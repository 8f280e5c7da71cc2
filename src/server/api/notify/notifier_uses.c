#include "server/api/notify/notifier_uses.h"

#include "core/fsm/notify/notices.h"
#include "core/fsm/queues/queues.h"
#include "core/fsm/record.h"
#include "core/fsm/schedules/schedules.h"

#define ARENA_BYTES ((size_t) 16 * 1024 * 1024)

/* Returns true if the names in the repeated @field of @message select @n and no other notifier. */
static bool depends_on(const struct fsm *f, const struct fsm_notifier *n, struct slice message,
                       uint32_t field) {
    struct wire_reader names = wire_reader_of(message);
    bool is_named = false;
    struct slice name;

    while (wire_next_bytes(&names, field, &name) == 0) {
        is_named = is_named || slice_is(name, n->name);
        for (const struct fsm_notifier *x = fsm_notifier_first(f); x; x = x->following)
            if (x != n && !x->off && slice_is(name, x->name))
                return false;
    }
    return is_named;
}

static int find_in_queues(struct fsm *f, const struct fsm_notifier *n, struct arena *arena,
                          struct errtext *ret_rule) {
    struct wire_reader patterns = wire_reader_of(fsm_notify_queue_rules(f));
    struct wire_field x;

    while (wire_next(&patterns, &x) == 0) {
        const struct slice queue = wire_find(x.bytes, FIELD_QUEUE_NOTIFY_RULE_QUEUE);

        if (depends_on(f, n, wire_find(x.bytes, FIELD_QUEUE_NOTIFY_RULE_RULE),
                       FIELD_NOTIFY_RULE_TO))
            return errtext_fail(ret_rule, 1,
                                "the queues %.*s (\"chronos notify rule --queue PATTERN --to "
                                "NOTIFIER\")",
                                (int) queue.len, (const char *) queue.data);
    }
    for (const struct fsm_queue *q = NULL; (q = fsm_queue_next_kept(f, q));) {
        Chronos__Internal__V1__QueueRecord *rec;
        const int r = q->limits.notifies ? fsm_read_queue(f, q->name, arena, &rec) : 1;

        if (r < 0)
            return r;
        if (r == 0 &&
            depends_on(f, n, slice_of(rec->notify.data, rec->notify.len), FIELD_NOTIFY_RULE_TO))
            return errtext_fail(ret_rule, 1,
                                "the queue %s (\"chronos queue set %s --notify-to NOTIFIER\")",
                                q->name, q->name);
        arena_clear(arena);
    }
    return 0;
}

static int find_in_schedule(const struct fsm *f, const struct fsm_notifier *n,
                            const Chronos__Internal__V1__ScheduleRecord *rec,
                            struct errtext *ret_rule) {
    const struct slice spec = slice_of(rec->spec.data, rec->spec.len);
    struct wire_reader steps = wire_reader_of(spec);
    struct record_step step;

    if (depends_on(f, n, wire_find(spec, FIELD_SCHEDULE_SPEC_NOTIFY), FIELD_NOTIFY_RULE_TO))
        return errtext_fail(ret_rule, 1,
                            "the schedule %s (\"chronos schedule update %s --notify-to NOTIFIER\")",
                            rec->name, rec->name);
    while (rec->workflow && record_next_step(&steps, &step, NULL) == 0)
        if (depends_on(f, n, wire_find(step.job, FIELD_JOB_SPEC_APPROVAL),
                       FIELD_APPROVAL_NOTIFY_TO))
            return errtext_fail(ret_rule, 1, "an approval step of the workflow %s (notify_to)",
                                rec->name);
    return 0;
}

int notifier_uses_find(struct fsm *f, const struct fsm_notifier *n, struct errtext *ret_rule) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    const struct fsm_notifier *other = fsm_notifier_first(f);
    int r;

    while (other && (other == n || other->off || other->only_named))
        other = other->following;
    if (!other)
        return 0;
    if (depends_on(f, n, fsm_notify_rule(f), FIELD_NOTIFY_RULE_TO))
        return errtext_fail(ret_rule, 1, "the cluster (\"chronos notify rule --to NOTIFIER\")");
    r = find_in_queues(f, n, &arena, ret_rule);
    for (const struct fsm_schedule *s = fsm_schedule_first(f); r == 0 && s; s = s->next) {
        Chronos__Internal__V1__ScheduleRecord *rec;

        arena_clear(&arena);
        r = fsm_read_schedule(f, s->seq, &arena, &rec);
        r = r == 0 ? find_in_schedule(f, n, rec, ret_rule) : MIN(r, 0);
    }
    return r;
}
