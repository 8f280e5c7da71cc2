/* Which ticks of a schedule made a job, kept so that none makes another when the clock is set back.
 *
 * Few pairs of seconds are enough: as a rule every tick runs, and one pair's end moves. When there
 * are too many the oldest two become one. What lies between them would then not run again, which is
 * the lesser evil, and matters only if the clock goes back as far. Thread: the loop. */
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

/* How many begin at @tick_s or before. */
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

/* The next ticks to be decided lie between pair @i and the one behind it. */
static bool now_follows(const struct schedule_work *w, size_t i) {
    return w->ran[i].last_s <= w->rec.watermark_s && w->rec.watermark_s < w->ran[i + 1].first_s;
}

static void insert(struct schedule_work *w, size_t at, struct schedule_ran x) {
    if (w->ran_count == SCHEDULE_RAN_MAX) {
        size_t m = 0;

        /* The two oldest that have neither @x nor now between them. Across now they would silence
         * the schedule for as long as the clock was ahead. */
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
    /* Pairs may have become one across this tick while it was decided: each tick that was dropped
     * for it splits a pair. */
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
