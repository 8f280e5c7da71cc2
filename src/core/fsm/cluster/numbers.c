#include "core/fsm/cluster/numbers.h"

static uint64_t number_at(int64_t ms) {
    return (uint64_t) (ms - NUMBERS_FIRST_MS) * NUMBERS_PER_MS;
}

int64_t numbers_seen_ms(const struct numbers_known *known) {
    uint64_t ms = known->greatest / NUMBERS_PER_MS;

    ASSERT(known->greatest <= INT64_MAX);
    return MAX(known->stamp_ms, NUMBERS_FIRST_MS + (int64_t) ms);
}

int numbers_begin(const struct numbers_known *known, struct wall now, bool sure, uint64_t *ret) {
    uint64_t first;

    ASSERT(ret);
    if (now.ms <= NUMBERS_FIRST_MS ||
        now.ms - NUMBERS_FIRST_MS >= (int64_t) (NUMBERS_MAX / NUMBERS_PER_MS))
        return NUMBERS_CLOCK_BEYOND;
    first = number_at(now.ms);
    if (!sure && (first <= known->greatest || now.ms < known->stamp_ms - NUMBERS_SKEW_MS))
        return NUMBERS_CLOCK_BEHIND;
    /* This is reached only if the operator has confirmed the clock, so an earlier restore must have
     * used a clock that was ahead. Adding the two values gives a number above all known ones that
     * still increases each time the same backup is restored. */
    if (first <= known->greatest)
        first += known->greatest;
    if (first >= NUMBERS_MAX)
        return NUMBERS_CLOCK_BEYOND;
    *ret = first;
    return 0;
}
