/* Counts the job starts of a queue for its rate limit.
 *
 * The period is divided into 31 slots, and the last 32 slots are kept. The window therefore always
 * covers a whole period, and the limit is never exceeded in any period. The cost is that a start is
 * counted for up to about 3% longer than the period. Times are log entry timestamps minus the sum
 * of all clock steps, so setting the clock does not affect them. Pure. */
#include "core/fsm/queues/queues_internal.h"

int64_t queue_rate_slot_ms(int64_t period_ms) {
    return MAX((period_ms + FSM_QUEUE_RATE_SLOTS - 2) / (FSM_QUEUE_RATE_SLOTS - 1), (int64_t) 1);
}

static int64_t width_ms(const struct fsm_queue_limits *l) {
    return queue_rate_slot_ms(l->rate_period_ms);
}

static uint32_t *part(struct fsm_queue_rate *r, int64_t slot) {
    /* 32 is a power of two, so this also works for negative slots. */
    return &r->starts[(uint64_t) slot % FSM_QUEUE_RATE_SLOTS];
}

/* Advances the window to @slot, and clears the slots that drop out of it. */
static void move_to(struct fsm_queue_rate *r, int64_t slot) {
    if (slot - r->slot >= FSM_QUEUE_RATE_SLOTS) {
        memset(r->starts, 0, sizeof(r->starts));
        r->slot = slot;
    }
    while (r->slot < slot)
        *part(r, ++r->slot) = 0;
}

static uint64_t sum(const struct fsm_queue_rate *r) {
    uint64_t n = 0;

    for (size_t i = 0; i < FSM_QUEUE_RATE_SLOTS; i++)
        n += r->starts[i];
    return n;
}

uint64_t queue_rate_left(const struct fsm_queue *q, int64_t at_ms, int64_t *ret_again_ms) {
    struct fsm_queue_rate r = q->rate;
    int64_t width = width_ms(&q->limits);
    int64_t slot;
    uint64_t used;

    ASSERT(q->limits.rate_starts > 0);
    *ret_again_ms = 0;
    move_to(&r, MAX(at_ms, (int64_t) 0) / width);
    used = sum(&r);
    if (used < q->limits.rate_starts)
        return q->limits.rate_starts - used;
    slot = r.slot - FSM_QUEUE_RATE_SLOTS; /* expire slots, oldest first, until a start is allowed */
    while (used >= q->limits.rate_starts)
        used -= *part(&r, ++slot);
    *ret_again_ms = (slot + FSM_QUEUE_RATE_SLOTS) * width;
    return 0;
}

void queue_rate_add(struct fsm_queue *q, int64_t at_ms) {
    move_to(&q->rate, MAX(at_ms, (int64_t) 0) / width_ms(&q->limits));
    (*part(&q->rate, q->rate.slot))++;
}

void queue_rate_change(struct fsm_queue *q, const struct fsm_queue_limits *to, int64_t at_ms) {
    uint64_t started;

    if (q->limits.rate_starts > 0)
        move_to(&q->rate, MAX(at_ms, (int64_t) 0) / width_ms(&q->limits));
    started = q->limits.rate_starts > 0 ? sum(&q->rate) : 0;
    q->rate = (struct fsm_queue_rate){0};
    if (to->rate_starts == 0)
        return;
    q->rate.slot = MAX(at_ms, (int64_t) 0) / width_ms(to);
    *part(&q->rate, q->rate.slot) = (uint32_t) MIN(started, (uint64_t) UINT32_MAX);
}
