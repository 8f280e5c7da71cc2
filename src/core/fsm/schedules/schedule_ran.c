/* Records which ticks of a schedule created a job, so that none runs twice if the clock is set
 * back.
 *
 * The ticks are stored as a few ranges of seconds. Normally every tick runs, which just extends the
 * last range. If there are too many ranges, the two oldest are merged. The ticks between them then
 * count as having run, which is safer than running a tick twice and matters only if the clock goes
 * back that far. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

bool ran_read(struct schedule_work *w, struct slice packed) {
    struct wire_reader numbers = wire_reader_of(packed);
    uint64_t first, last;
    int r;

    w->ran_count = 0;
    while ((r = wire_next_varint(&numbers, &first)) == 0) {
        if (w->ran_count == SCHEDULE_RAN_MAX || wire_next_varint(&numbers, &last) != 0 ||
            last > INT64_MAX || first > last)
            return false;
        if (w->ran_count > 0 && (int64_t) first <= w->ran[w->ran_count - 1].last_s)
            return false;
        w->ran[w->ran_count++] =
            (struct schedule_ran){.first_s = (int64_t) first, .last_s = (int64_t) last};
    }
    return r >= 0;
}

void ran_pack(struct schedule_work *w) {
    uint8_t *p = w->ran_packed;

    for (size_t i = 0; i < w->ran_count; i++) {
        ASSERT(w->ran[i].first_s <= w->ran[i].last_s);
        p = wire_put_varint(p, (uint64_t) w->ran[i].first_s);
        p = wire_put_varint(p, (uint64_t) w->ran[i].last_s);
    }
    w->rec.ran_s = slice_of(w->ran_packed, (size_t) (p - w->ran_packed));
}

/* Returns the number of ranges that start at or before @tick_s. */
static size_t begun(const struct schedule_work *w, int64_t tick_s) {
    size_t n = 0;

    while (n < w->ran_count && w->ran[n].first_s <= tick_s)
        n++;
    return n;
}

bool ran_has(const struct schedule_work *w, int64_t tick_s) {
    size_t n = begun(w, tick_s);

    return n > 0 && tick_s <= w->ran[n - 1].last_s;
}

/* Returns true if the next ticks to be decided lie between the ranges @i and @i + 1. */
static bool now_follows(const struct schedule_work *w, size_t i) {
    return w->ran[i].last_s <= w->rec.watermark_s && w->rec.watermark_s < w->ran[i + 1].first_s;
}

static void insert(struct schedule_work *w, size_t at, struct schedule_ran x) {
    if (w->ran_count == SCHEDULE_RAN_MAX) {
        size_t m = 0;

        /* Merge the oldest two adjacent ranges that have neither @x nor the current time between
         * them. After the clock is set back, some ranges lie in the future. Merging across the
         * current time would mark all ticks up to those ranges as run, and so suppress them. */
        while (m + 1 == at || now_follows(w, m))
            m++;
        ASSERT(m + 1 < w->ran_count);
        w->ran[m].last_s = w->ran[m + 1].last_s;
        w->ran_count--;
        memmove(w->ran + m + 1, w->ran + m + 2, (w->ran_count - m - 1) * sizeof(w->ran[0]));
        at -= m < at;
    }
    memmove(w->ran + at + 1, w->ran + at, (w->ran_count - at) * sizeof(w->ran[0]));
    w->ran[at] = x;
    w->ran_count++;
}

void ran_add(struct schedule_work *w, int64_t before_s, int64_t tick_s) {
    size_t n = begun(w, tick_s);

    ASSERT(tick_s >= 0);
    /* The tick may already be covered. Dropping a waiting tick in favor of this one splits a range,
     * and that can force a merge of two other ranges across this tick. */
    if (ran_has(w, tick_s))
        return;
    if (n > 0 && w->ran[n - 1].last_s == before_s)
        w->ran[n - 1].last_s = tick_s;
    else
        insert(w, n, (struct schedule_ran){.first_s = tick_s, .last_s = tick_s});
}

void ran_remove(struct schedule_work *w, int64_t tick_s) {
    size_t n = begun(w, tick_s);
    struct schedule_ran *x = n > 0 ? &w->ran[n - 1] : NULL;
    struct schedule_ran rest;

    if (!x || tick_s > x->last_s)
        return;
    rest = (struct schedule_ran){.first_s = tick_s + 1, .last_s = x->last_s};
    if (x->first_s < tick_s) {
        x->last_s = tick_s - 1;
        if (rest.first_s <= rest.last_s)
            insert(w, n, rest);
    } else if (rest.first_s <= rest.last_s) {
        *x = rest;
    } else {
        w->ran_count--;
        memmove(x, x + 1, (w->ran_count - (n - 1)) * sizeof(*x));
    }
}
