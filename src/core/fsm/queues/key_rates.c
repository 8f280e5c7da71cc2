/* The rate limit for each limit key (QueueSettings.rate_per_key).
 *
 * A key that has started a job recently has a "window": a record with its starts, in buckets. The
 * starts within one slot of the period share a bucket, which has the time of the last of them. A
 * start therefore counts for at least one period, and at most about 3% longer. The buckets stay
 * valid when the period changes. All times are steady times.
 *
 * A prefetched attempt starts up to PREFETCH_WAIT_MS after its assignment, so its start is recorded
 * at that future time. If the attempt ends earlier, the start moves to the time of that end.
 * If the worker releases the attempt before it has started, the start is removed.
 *
 * Every start removes up to two expired windows. A window is never removed earlier, because its key
 * could then exceed the rate. If the table is full, keys without a window wait.
 *
 * Apply reads only the windows. fsm_lane.rate is each node's cached result, which closes the lane
 * until its next start is allowed. Thread: the loop. */
#include "core/fsm/queues/queues_internal.h"
#include "core/fsm/store.h"

#include <errno.h>
#include <stdlib.h>

/* The value of a record is the number of the job that started last (u64), followed by the buckets,
 * oldest first. A bucket is a time (i64) and a count (u32). All numbers are little-endian. */
#define HEADER_BYTES 8UL
#define BUCKET_BYTES 12UL
#define WINDOW_BUCKETS_MAX                                                                         \
    (2UL * FSM_QUEUE_RATE_SLOTS) /* no period is shorter than PREFETCH_WAIT_MS */
#define VALUE_BYTES_MAX (HEADER_BYTES + WINDOW_BUCKETS_MAX * BUCKET_BYTES)
#define PREFETCH_WAIT_MS 1000 /* see TaskAssignment.start_by_ms */
#define REMOVALS_PER_START 2
/* The lanes that one call reopens when the table has capacity. All of them would compete for it. */
#define ADMITTED_MAX 16

struct key_window {
    struct order_node by_expiry; /* at: when no start counts any more; tie: the last job */
    struct slice key, value;     /* of the record; they point into `bytes` */
    uint8_t bytes[];
};

/* The next value of a window. */
struct draft {
    uint8_t *end;
    uint8_t bytes[VALUE_BYTES_MAX + BUCKET_BYTES];
};

#define WINDOW_OF(n) CONTAINER_OF(n, struct key_window, by_expiry)
#define LANE_OF(n) CONTAINER_OF(n, struct fsm_lane, rate.node)

/* ---- windows --------------------------------------------------------------------------------- */

static int64_t bucket_ms(const uint8_t *bucket) {
    return (int64_t) get_le64(bucket);
}

static uint32_t bucket_starts(const uint8_t *bucket) {
    return get_le32(bucket + sizeof(int64_t));
}

static void put_bucket(uint8_t *bucket, int64_t at_ms, uint32_t starts) {
    put_le64(bucket, (uint64_t) at_ms);
    put_le32(bucket + sizeof(int64_t), starts);
}

/* Returns the first time at which @bucket no longer counts. Timestamps are rounded down, so it
 * counts for one more millisecond than the period. */
static int64_t expiry_ms(const uint8_t *bucket, int64_t period_ms) {
    return MIN(bucket_ms(bucket), INT64_MAX / 2) + period_ms + 1;
}

static struct slice queue_name_of(struct slice key) {
    return text_cut(record_key_name(key), FSM_QUEUE_BYTES_MAX);
}

static struct slice key_of(const struct fsm_lane *l, uint8_t out[RECORD_KEY_BYTES_MAX]) {
    return queues_lane_record_key(KEY_RATES_KEY, slice_of_text(l->queue->name),
                                  slice_of_text(l->key), out);
}

/* Returns the position in by_expiry of the window with this record. */
static struct order_node position_of(const struct fsm *f, struct slice key, struct slice value) {
    const struct fsm_queue *q = bytesmap_get(&f->queues, queue_name_of(key));
    const uint8_t *newest = value.data + value.len - BUCKET_BYTES;

    return (struct order_node){.at = expiry_ms(newest, q ? q->limits.key_rate_period_ms : 0),
                               .tie = get_le64(value.data)};
}

/* Adds a window to memory. Returns 0 or -ENOMEM. */
static int remember(struct fsm *f, struct slice key, struct slice value) {
    struct key_window *w = malloc(sizeof(*w) + key.len + value.len);

    if (!w)
        return -ENOMEM;
    w->key = slice_of(memcpy(w->bytes, key.data, key.len), key.len);
    w->value = slice_of(memcpy(w->bytes + key.len, value.data, value.len), value.len);
    if (bytesmap_put(&f->key_rates.by_key, w->key, w) < 0) {
        free(w);
        return -ENOMEM;
    }
    w->by_expiry = position_of(f, key, value);
    order_insert(&f->key_rates.by_expiry, &w->by_expiry);
    return 0;
}

static void forget(struct fsm *f, struct key_window *w) {
    order_remove(&f->key_rates.by_expiry, &w->by_expiry);
    (void) bytesmap_del(&f->key_rates.by_key, w->key);
    free(w);
}

void key_rates_free_all(struct fsm *f) {
    bytesmap_free_values(&f->key_rates.by_key);
}

int key_rates_load(struct fsm *f, struct slice key, struct slice value) {
    const struct order_node *next;
    struct order_node n;

    if (key.len > RECORD_KEY_BYTES_MAX || queue_name_of(key).len == 0 ||
        value.len <= HEADER_BYTES || value.len > VALUE_BYTES_MAX ||
        (value.len - HEADER_BYTES) % BUCKET_BYTES != 0)
        return ERR_CORRUPT;
    n = position_of(f, key, value);
    next = order_behind(&f->key_rates.by_expiry, n.at, n.tie - 1);
    return n.tie == 0 || (next && !order_before(&n, next)) ? ERR_CORRUPT : remember(f, key, value);
}

bool key_rates_match(const struct fsm *f, struct slice key, struct slice value) {
    const struct key_window *w = bytesmap_get(&f->key_rates.by_key, key);

    return w && slice_equal(w->value, value) && w->by_expiry.at == position_of(f, key, value).at;
}

void key_rates_change_period(struct fsm *f, const struct fsm_queue *q) {
    const struct bytesmap_slot *x;

    for (size_t pos = 0; (x = bytesmap_next(&f->key_rates.by_key, &pos));) {
        struct key_window *w = x->value;

        if (!slice_is(queue_name_of(w->key), q->name))
            continue;
        order_remove(&f->key_rates.by_expiry, &w->by_expiry);
        w->by_expiry = position_of(f, w->key, w->value);
        order_insert(&f->key_rates.by_expiry, &w->by_expiry);
    }
}

/* ---- the limit ------------------------------------------------------------------------------- */

static bool is_limited(const struct fsm_lane *l) {
    return l->key && l->queue->limits.key_rate_starts > 0;
}

/* Returns the time from which the table has capacity for another window. */
static int64_t capacity_ms(const struct fsm *f) {
    const struct key_rates *t = &f->key_rates;

    return t->by_key.count < f->options.rate_keys_max ? 0 : t->by_expiry.first->at;
}

uint32_t key_rates_left(const struct fsm *f, const struct fsm_lane *l, int64_t at_ms,
                        int64_t *ret_again_ms) {
    const struct fsm_queue_limits *limits = &l->queue->limits;
    uint8_t key[RECORD_KEY_BYTES_MAX];
    const struct key_window *w;
    uint32_t left = limits->key_rate_starts;

    *ret_again_ms = 0;
    if (!is_limited(l))
        return UINT32_MAX;
    w = bytesmap_get(&f->key_rates.by_key, key_of(l, key));
    if (!w)
        return capacity_ms(f) <= MAX(at_ms, (int64_t) 0) ? left : 0;
    for (size_t end = w->value.len; end > HEADER_BYTES && left > 0; end -= BUCKET_BYTES) {
        const uint8_t *bucket = w->value.data + end - BUCKET_BYTES;

        if (expiry_ms(bucket, limits->key_rate_period_ms) <= at_ms)
            break;
        left -= MIN(bucket_starts(bucket), left);
        *ret_again_ms = expiry_ms(bucket, limits->key_rate_period_ms);
    }
    return left;
}

/* Starts @d with the buckets of @w that still count at @at_ms. @w may be NULL. */
static void draft_open(struct draft *d, const struct key_window *w, int64_t at_ms,
                       int64_t period_ms) {
    d->end = d->bytes + HEADER_BYTES;
    for (size_t at = HEADER_BYTES; w && at < w->value.len; at += BUCKET_BYTES)
        if (expiry_ms(w->value.data + at, period_ms) > at_ms)
            d->end = mempcpy(d->end, w->value.data + at, BUCKET_BYTES);
}

static void draft_remove(struct draft *d, uint8_t *bucket) {
    d->end -= BUCKET_BYTES;
    memmove(bucket, bucket + BUCKET_BYTES, (size_t) (d->end - bucket));
}

/* Adds @starts at the time @at_ms to @d. */
static void draft_add(const struct fsm *f, struct draft *d, int64_t at_ms, uint32_t starts,
                      int64_t period_ms) {
    const bool has_future = f->feature_level >= FSM_TASK_OPTIONS_LEVEL;
    const size_t buckets_max = has_future ? WINDOW_BUCKETS_MAX : FSM_QUEUE_RATE_SLOTS;
    const int64_t width_ms = queue_rate_slot_ms(period_ms);
    uint8_t *const first = d->bytes + HEADER_BYTES;
    uint8_t *next = d->end;

    while (has_future && next > first &&
           bucket_ms(next - BUCKET_BYTES) / width_ms > at_ms / width_ms)
        next -= BUCKET_BYTES;
    if (next > first && bucket_ms(next - BUCKET_BYTES) / width_ms >= at_ms / width_ms) {
        next -= BUCKET_BYTES;
        put_bucket(next, MAX(at_ms, bucket_ms(next)), starts + bucket_starts(next));
        return;
    }
    memmove(next + BUCKET_BYTES, next, (size_t) (d->end - next));
    put_bucket(next, at_ms, starts);
    d->end += BUCKET_BYTES;
    if (d->end > first + buckets_max * BUCKET_BYTES) { /* the period has changed */
        const uint32_t oldest = bucket_starts(first);

        draft_remove(d, first);
        put_bucket(first, bucket_ms(first), bucket_starts(first) + oldest);
    }
}

/* Replaces @w, which may be NULL, with @d as the window of @l. An empty one is removed. */
static int draft_store(struct fsm *f, const struct draft *d, struct fsm_lane *l, struct slice key,
                       struct key_window *w, int64_t at_ms) {
    const struct slice value = slice_of(d->bytes, (size_t) (d->end - d->bytes));
    struct overlay_entry *e;
    int r;

    if (w && slice_equal(w->value, value))
        return 0;
    if (w)
        forget(f, w);
    if (value.len == HEADER_BYTES) {
        key_rates_refresh(f, l, at_ms);
        return store_remove(f, key);
    }
    if ((r = remember(f, key, value)) < 0 || (r = store_open(f, key, &e)) < 0)
        return r;
    key_rates_refresh(f, l, at_ms);
    return store_put(f, e, value);
}

static int remove_expired(struct fsm *f, int64_t at_ms) {
    for (int i = 0; i < REMOVALS_PER_START; i++) {
        struct order_node *oldest = f->key_rates.by_expiry.first;
        int r;

        if (!oldest || oldest->at > at_ms)
            break;
        r = store_remove(f, WINDOW_OF(oldest)->key);
        if (r < 0)
            return r;
        forget(f, WINDOW_OF(oldest));
    }
    return 0;
}

int key_rates_started(struct fsm *f, const struct apply *a, const struct fsm_job *j,
                      int64_t *late_start_ms) {
    const int64_t at_ms = a->now_ms - f->clock_steps_ms;
    const int64_t period_ms = j->lane->queue->limits.key_rate_period_ms;
    uint8_t key_bytes[RECORD_KEY_BYTES_MAX];
    struct key_window *w;
    struct slice key;
    struct draft d;
    const int r = remove_expired(f, at_ms);

    if (r < 0 || !is_limited(j->lane))
        return r;
    if (late_start_ms) {
        ASSERT(f->feature_level >= FSM_TASK_OPTIONS_LEVEL);
        *late_start_ms = at_ms + PREFETCH_WAIT_MS;
    }
    key = key_of(j->lane, key_bytes);
    w = bytesmap_get(&f->key_rates.by_key, key);
    put_le64(d.bytes, j->seq);
    draft_open(&d, w, at_ms, period_ms);
    draft_add(f, &d, late_start_ms ? *late_start_ms : at_ms, 1, period_ms);
    return draft_store(f, &d, j->lane, key, w, at_ms);
}

int key_rates_ended(struct fsm *f, const struct apply *a, struct fsm_lane *l, int64_t late_start_ms,
                    bool has_started) {
    const int64_t at_ms = a->now_ms - f->clock_steps_ms;
    const int64_t period_ms = l->queue->limits.key_rate_period_ms;
    uint8_t key_bytes[RECORD_KEY_BYTES_MAX], *bucket;
    struct key_window *w;
    struct slice key;
    struct draft d;

    if (!is_limited(l) || late_start_ms + (has_started ? 0 : period_ms) <= at_ms)
        return 0;
    key = key_of(l, key_bytes);
    w = bytesmap_get(&f->key_rates.by_key, key);
    draft_open(&d, w, at_ms, period_ms);
    for (bucket = d.bytes + HEADER_BYTES; bucket < d.end && bucket_ms(bucket) < late_start_ms;)
        bucket += BUCKET_BYTES;
    if (bucket == d.end) /* it has expired under a shorter period */
        return 0;
    memcpy(d.bytes, w->value.data, HEADER_BYTES);
    put_bucket(bucket, bucket_ms(bucket), bucket_starts(bucket) - 1);
    if (bucket_starts(bucket) == 0)
        draft_remove(&d, bucket);
    if (has_started)
        draft_add(f, &d, at_ms, 1, period_ms);
    return draft_store(f, &d, l, key, w, at_ms);
}

/* ---- lanes ----------------------------------------------------------------------------------- */

uint32_t key_rates_excess(const struct fsm_lane *l) {
    return l->ready - MIN(l->ready, l->rate.left);
}

void key_rates_leave(struct fsm_lane *l) {
    if (l->rate.tree)
        order_remove(l->rate.tree, &l->rate.node);
    l->rate.tree = NULL;
}

void key_rates_evaluate(struct fsm *f, struct fsm_lane *l, int64_t at_ms) {
    int64_t again_ms;

    key_rates_leave(l);
    l->queue->rate_limited -= key_rates_excess(l);
    l->rate.left = key_rates_left(f, l, at_ms, &again_ms);
    l->queue->rate_limited += key_rates_excess(l);
    if (again_ms == 0 && l->rate.left > 0)
        return;
    l->rate.tree = again_ms != 0 ? &f->key_rates.waking : &f->key_rates.waiting;
    l->rate.node = (struct order_node){.at = again_ms, .tie = ++f->turns};
    order_insert(l->rate.tree, &l->rate.node);
}

void key_rates_refresh(struct fsm *f, struct fsm_lane *l, int64_t at_ms) {
    key_rates_evaluate(f, l, at_ms);
    ready_queues_refresh_lane(f, l);
}

void fsm_key_rates_advance(struct fsm *f, int64_t now_ms) {
    const int64_t at_ms = now_ms - f->clock_steps_ms;
    const struct key_rates *t = &f->key_rates;

    while (t->waking.first && t->waking.first->at <= at_ms)
        key_rates_refresh(f, LANE_OF(t->waking.first), at_ms);
    for (int i = 0; i < ADMITTED_MAX && t->waiting.first && capacity_ms(f) <= at_ms; i++)
        key_rates_refresh(f, LANE_OF(t->waiting.first), at_ms);
}

int64_t key_rates_wake_ms(const struct fsm *f) {
    const struct key_rates *t = &f->key_rates;
    int64_t at_ms = t->waking.first ? t->waking.first->at : INT64_MAX;

    if (t->waiting.first)
        at_ms = MIN(at_ms, capacity_ms(f));
    return at_ms == INT64_MAX ? at_ms : at_ms + f->clock_steps_ms;
}

bool fsm_key_rates_are_full(const struct fsm *f) {
    return f->key_rates.waiting.first;
}
