/* The problems that belong to a queue, so that an alert can go to its team. See metrics.h. */
#include "server/api/metrics/metrics.h"

#include "base/array.h"
#include "core/controllers/unmatched.h"
#include "core/node/controller.h"
#include "server/api/api_impl.h"
#include "server/api/schedules/schedule_rpc.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The labels of one problem. Unused bytes are zero. */
struct cause {
    char queue[FSM_QUEUE_BYTES_MAX + 1], name[FSM_ALARM_NAME_BYTES_MAX + 1];
    bool is_critical;
};

struct causes {
    struct cause *items; /* owned */
    size_t count, cap;
    struct metrics_text *text;
};

static void add(struct causes *c, const char *queue, const char *name,
                Chronos__V1__Severity severity) {
    struct cause x = {.is_critical = severity == SEVERITY(CRITICAL)};

    (void) snprintf(x.queue, sizeof(x.queue), "%s", queue);
    (void) snprintf(x.name, sizeof(x.name), "%s", name);
    if (ARRAY_RESERVE(c->items, c->cap, c->count + 1) < 0)
        c->text->error = -ENOMEM;
    else
        c->items[c->count++] = x;
}

static void add_alarm(void *arg, const struct alarm *x) {
    if (x->state != ALARM_UNKNOWN && x->queue[0])
        add(arg, x->queue, x->name, alarm_severity(x));
}

/* The reason of a schedule changes during one incident, so all reasons are one cause. */
static void add_schedule(void *arg, const char *queue, Chronos__V1__Severity severity) {
    add(arg, queue, "schedule", severity);
}

static int by_labels(const void *a, const void *b) {
    return memcmp(a, b, sizeof(struct cause));
}

void metrics_queue_causes(const struct api *a, struct metrics_text *t) {
    struct causes c = {.text = t};
    const struct alarm_sink sink = {.take = add_alarm, .arg = &c};

    replica_alarms(a->replica, &sink);
    unmatched_queues(a->replica, &sink);
    if (schedule_rpc_each_unhealthy(a->replica, add_schedule, &c) < 0)
        t->error = -ENOMEM;
    if (c.count > 0)
        qsort(c.items, c.count, sizeof(*c.items), by_labels);
    metrics_begin(t, "chronos_queue_health_causes");
    for (size_t first = 0, end = 0; first < c.count; first = end) {
        const struct cause *x = &c.items[first];

        while (end < c.count && by_labels(x, &c.items[end]) == 0)
            end++;
        metrics_value(t,
                      METRICS_LABELS("queue", x->queue, "cause", x->name, "severity",
                                     x->is_critical ? "critical" : "warning"),
                      end - first);
    }
    free(c.items);
}
