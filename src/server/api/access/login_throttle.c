#include "server/api/access/login_throttle.h"

#define FORGET_NS (60 * NS_PER_S)
#define WAIT_MS_MIN 1000ULL
#define DOUBLINGS_MAX 8U /* the longest wait is about four minutes */

static size_t row_of(uint64_t origin) {
    return (size_t) ((origin * 0x9e3779b97f4a7c15ULL) >> 56) % LOGIN_THROTTLE_ROWS;
}

uint64_t login_throttle_wait_ms(const struct login_throttle *g, uint64_t origin, struct mono now) {
    const struct guess *row = g->table[row_of(origin)];

    for (size_t i = 0; i < LOGIN_THROTTLE_PLACES; i++)
        if (row[i].origin == origin && !mono_reached(now, row[i].until))
            return mono_diff_ns(row[i].until, now) / NS_PER_MS + 1;
    return 0;
}

/* Returns the entry of @origin in @row, or else the entry that has been idle the longest. */
static struct guess *place_of(struct guess *row, uint64_t origin) {
    struct guess *quietest = row;

    for (size_t i = 0; i < LOGIN_THROTTLE_PLACES; i++) {
        if (row[i].origin == origin)
            return &row[i];
        if (row[i].until.ns < quietest->until.ns)
            quietest = &row[i];
    }
    return quietest;
}

uint32_t login_throttle_note(struct login_throttle *g, uint64_t origin, struct mono now) {
    struct guess *x = place_of(g->table[row_of(origin)], origin);

    if (x->origin != origin ||
        (mono_reached(now, x->until) && mono_diff_ns(now, x->until) > FORGET_NS))
        *x = (struct guess){.origin = origin};
    x->count++;
    x->until = now;
    if (x->count >= LOGIN_THROTTLE_FREE)
        x->until =
            mono_add_ms(now, WAIT_MS_MIN << MIN(x->count - LOGIN_THROTTLE_FREE, DOUBLINGS_MAX));
    return x->count;
}
