/* Finds the schedules whose watermark, the time up to which their ticks are decided, lies in the
 * future. This happens after the clock was ahead, and such schedules must be rewound. */
#include "core/scheduler/ticker_internal.h"

#include <errno.h>

/* Adds the schedule @e to @p, the batch of schedules that one log entry will rewind, and stops
 * firing its ticks until that entry is applied. @e may still be in an earlier batch, but that batch
 * precedes @p in the log and so finishes first. */
static void hold(struct ticker *t, struct entry *e, struct plan *p) {
    heap_remove(&t->heap, e);
    e->plan = (uint32_t) p->id;
    p->items[p->items_count++] =
        (struct planned){.seq = e->seq, .base_s = e->watermark_s, .watermark_s = PLANNED_REWIND};
}

int ticker_ahead(struct ticker *t, int64_t now_s, size_t *io_at, size_t slice, uint64_t *ret,
                 size_t max, size_t *ret_count, uint64_t *ret_plan) {
    size_t end = MIN(*io_at + slice, t->by_seq.count), at = *io_at, n = 0;
    struct plan *p = NULL;

    ASSERT(max > 0);
    for (; at < end && n < max; at++) {
        struct entry *e = t->entries[at];

        if (e->watermark_s <= now_s)
            continue;
        if (!p && plan_new(t, max, &p) < 0)
            return -ENOMEM;
        hold(t, e, p);
        ret[n++] = e->seq;
    }
    if (p) {
        p->next = t->plans;
        t->plans = p;
        *ret_plan = p->id;
    }
    *io_at = at < t->by_seq.count ? at : 0;
    *ret_count = n;
    return 0;
}
