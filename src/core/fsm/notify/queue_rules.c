/* The notification rules for queue patterns. They share one record, in which they are ordered by
 * the time of their last change. Thread: the loop. */
#include "core/fsm/notify/notices_internal.h"

#include "base/patterns.h"

#include <errno.h>

#define RULES_MAX 200

struct slice fsm_notify_queue_rules(const struct fsm *f) {
    return slice_of(f->notify.queue_rules.data, f->notify.queue_rules.len);
}

static struct slice pattern_of(const struct wire_field *entry) {
    return wire_find(entry->bytes, FIELD_QUEUE_NOTIFY_RULE_QUEUE);
}

struct slice queue_rules_get(const struct fsm *f, struct slice pattern) {
    struct wire_field entry;

    for (struct wire_reader r = wire_reader_of(fsm_notify_queue_rules(f));
         wire_next(&r, &entry) == 0;)
        if (slice_equal(pattern_of(&entry), pattern))
            return wire_find(entry.bytes, FIELD_QUEUE_NOTIFY_RULE_RULE);
    return (struct slice){0};
}

static bool precedes(struct slice a, struct slice b) {
    return a.len != b.len ? a.len > b.len : memcmp(a.data, b.data, a.len) > 0;
}

bool queue_rules_inherit(const struct fsm *f, struct slice queue, struct notify_rule *rule) {
    struct {
        struct slice pattern, rule;
    } matches[RULES_MAX];
    struct wire_field entry;
    struct notify_rule next;
    size_t count = 0;

    for (struct wire_reader r = wire_reader_of(fsm_notify_queue_rules(f));
         queue.len > 0 && wire_next(&r, &entry) == 0;) {
        const struct slice p = pattern_of(&entry);
        size_t at;

        if (p.len == 0 || !patterns_cover(p, ' ', queue))
            continue;
        if (count == RULES_MAX)
            return false;
        for (at = count++; at > 0 && precedes(p, matches[at - 1].pattern); at--)
            matches[at] = matches[at - 1];
        matches[at].pattern = p;
        matches[at].rule = wire_find(entry.bytes, FIELD_QUEUE_NOTIFY_RULE_RULE);
    }
    for (size_t i = 0; i < count && (i == 0 || f->feature_level >= NOTICES_PATTERNS_LEVEL); i++) {
        if (!notify_rule_read(matches[i].rule, &next))
            return false;
        notify_rule_inherit(rule, &next);
    }
    return true;
}

int queue_rules_set(struct fsm *f, struct slice pattern, struct slice rule,
                    struct fsm_result *res) {
    const struct slice old = fsm_notify_queue_rules(f);
    uint8_t own[FSM_QUEUE_BYTES_MAX + NOTIFY_RULE_BYTES_MAX + 16], *end;
    uint8_t *all = arena_alloc(&f->arena, old.len + sizeof(own) + 16), *at = all;
    struct wire_field entry;
    size_t count = rule.len > 0;

    if (!all)
        return -ENOMEM;
    for (struct wire_reader r = wire_reader_of(old); wire_next(&r, &entry) == 0;) {
        if (slice_equal(pattern_of(&entry), pattern))
            continue;
        at = wire_put_bytes(at, entry.number, entry.bytes);
        count++;
    }
    if (count > RULES_MAX || pattern.len > FSM_QUEUE_BYTES_MAX)
        return refuse(res, "queue: at most 200 patterns of up to 128 bytes can have a rule");
    if (rule.len > 0) {
        end = wire_put_bytes(own, FIELD_QUEUE_NOTIFY_RULE_QUEUE, pattern);
        end = wire_put_bytes(end, FIELD_QUEUE_NOTIFY_RULE_RULE, rule);
        at = wire_put_bytes(at, FIELD_LIST_NOTIFIERS_RESPONSE_QUEUE_RULES,
                            slice_of(own, (size_t) (end - own)));
    }
    notifiers_forget_assignments(f);
    return notifiers_set_rule(f, QUEUE_RULES_KEY, &f->notify.queue_rules,
                              slice_of(all, (size_t) (at - all)));
}
