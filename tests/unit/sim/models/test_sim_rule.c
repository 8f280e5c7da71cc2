/* The simulator's oracle of ticks over long times.
 * Goal: counting by hours, and finding the next tick by them, is the same as asking every second,
 * also where clocks are set, a schedule begins or ends, and an interval divides no hour. Method:
 * definitions of all forms that the worlds have, ranges of days around changes of the clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "sim/models/schedule_model.h"

#define RANGE_S (5 * 86400)
#define RANGES 12

static char text[][32] = {"*/1 * * * * *",      "*/5 0-29 * * * *", "*/2 0-59 2-2 * * *",
                          "*/1 0-59 1-3 * * *", "@every 7s/3s",     "@every 60s/17s",
                          "@every 3s",          "@manual"};

static struct rule rule_of(struct rng *rng, size_t form, int64_t near_s) {
    static char zone[] = "Sim/Central", utc[] = "UTC", exclude[] = "*/2 * * * *";
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    char *crons[] = {text[form], text[rng_below(rng, ARRAY_LEN(text))]}, *excludes[] = {exclude};
    struct rule r;

    spec.cron = crons;
    spec.n_cron = 1 + rng_chance(rng, 400);
    spec.exclude = excludes;
    spec.n_exclude = rng_chance(rng, 300);
    spec.time_zone = rng_chance(rng, 700) ? zone : utc;
    spec.dst = (Chronos__V1__DstPolicy) rng_below(rng, 3);
    spec.start_ms = rng_chance(rng, 200) ? (near_s + 70000) * 1000 + 500 : 0;
    spec.end_ms = rng_chance(rng, 200) ? (near_s + 200000) * 1000 + 500 : 0;
    assert_true(rule_read(&spec, &r));
    return r;
}

static void check_range(const struct rule *r, int64_t from_s, int64_t to_s) {
    uint64_t count = 0;
    int64_t first = RULE_NEVER;

    for (int64_t at = from_s; at <= to_s; at++) {
        if (!rule_is_tick(r, at))
            continue;
        first = MIN(first, at);
        count++;
    }
    assert_int_equal(rule_count(r, from_s, to_s), count);
    assert_int_equal(rule_next(r, from_s - 1, to_s), first);
}

static void test_long_ranges(void **state) {
    static const int64_t changes_s[] = {1711846800, 1729990800, 1700000000};
    struct rng rng = rng_seed(7);

    (void) state;
    for (size_t form = 0; form < ARRAY_LEN(text); form++)
        for (size_t i = 0; i < RANGES; i++) {
            int64_t from_s =
                changes_s[i % ARRAY_LEN(changes_s)] - (int64_t) rng_below(&rng, RANGE_S);
            struct rule r = rule_of(&rng, form, from_s);

            check_range(&r, from_s, from_s + (int64_t) rng_below(&rng, RANGE_S));
        }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_long_ranges)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
