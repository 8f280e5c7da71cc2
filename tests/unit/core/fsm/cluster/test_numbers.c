#include "core/fsm/cluster/numbers.h"

#include "base/rand.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#define CLUSTERS_MAX 40
#define NOW_MS 1797000000000LL /* some day of 2026 */

/* One of a family: all come from backups of each other. */
struct cluster {
    uint64_t greatest;
    int64_t at_ms; /* when it had come so far */
};

/* As fast as a cluster can be, or hardly at all. */
static void grow(struct rng *rng, struct cluster *c, int64_t now_ms) {
    uint64_t most = (uint64_t) (now_ms - c->at_ms) * (NUMBERS_PER_MS - 1);

    c->greatest += rng_chance(rng, 300) ? most : rng_below(rng, most / 1000 + 1);
    c->at_ms = now_ms;
}

/* Goal: whichever backup of whichever cluster is restored, however often and soon, its numbers
 * begin above all that any cluster of the family has given by then; and so they stay within JSON's
 * reach. Method: 2,000 families. Milliseconds to years pass between restores; a backup may be as
 * old as the family; clusters go on after they were succeeded. Printed seed. */
static void test_never_again(void **state) {
    struct rng rng = rng_seed(41);
    uint64_t checked = 0;

    (void) state;
    print_message("seed 41\n");
    for (int family = 0; family < 2000; family++) {
        struct cluster living[CLUSTERS_MAX] = {{.greatest = 1, .at_ms = NOW_MS}};
        struct cluster backups[CLUSTERS_MAX] = {{.greatest = 1, .at_ms = NOW_MS}};
        int64_t now_ms = NOW_MS;

        for (size_t n = 1; n < CLUSTERS_MAX; n++) {
            const struct cluster *from = &backups[rng_below(&rng, n)];
            struct numbers_known known = {.greatest = from->greatest, .stamp_ms = from->at_ms};
            uint64_t first = 0;

            now_ms += 1 + (int64_t) rng_below(&rng, 1ULL << rng_below(&rng, 34));
            assert_int_equal(numbers_begin(&known, (struct wall){.ms = now_ms}, false, &first), 0);
            for (size_t i = 0; i < n; i++) {
                grow(&rng, &living[i], now_ms);
                assert_true(living[i].greatest < first);
                checked++;
            }
            assert_true(first < NUMBERS_MAX);
            living[n] = (struct cluster){.greatest = first, .at_ms = now_ms};
            backups[n] = living[rng_below(&rng, n + 1)];
        }
    }
    assert_true(checked > 1000000);
}

/* Goal: a clock that is behind what the state has seen is refused, unless a person vouches for it;
 * then numbers still grow from restore to restore of one backup. */
static void test_clock_behind(void **state) {
    const struct wall now = {.ms = NOW_MS};
    struct numbers_known known = {.greatest = 5000, .stamp_ms = NOW_MS + NUMBERS_SKEW_MS};
    uint64_t first = 0, second = 0;

    (void) state;
    assert_int_equal(numbers_begin(&known, now, false, &first), 0);
    known.stamp_ms++;
    assert_int_equal(numbers_begin(&known, now, false, &first), NUMBERS_CLOCK_BEHIND);
    assert_int_equal(numbers_seen_ms(&known), known.stamp_ms);
    assert_int_equal(numbers_begin(&known, now, true, &first), 0);
    assert_true(first > known.greatest);
    /* Made by a restore whose clock was a second ahead: its numbers say so. */
    known = (struct numbers_known){.greatest = first + 1000 * NUMBERS_PER_MS, .stamp_ms = NOW_MS};
    assert_int_equal(numbers_begin(&known, now, false, &first), NUMBERS_CLOCK_BEHIND);
    assert_int_equal(numbers_seen_ms(&known), NOW_MS + 1000);
    assert_int_equal(numbers_begin(&known, now, true, &first), 0);
    assert_int_equal(numbers_begin(&known, (struct wall){.ms = NOW_MS + 1}, true, &second), 0);
    assert_true(first > known.greatest);
    assert_true(second >= first + NUMBERS_PER_MS);
}

/* Goal: clocks at which there is no answer. */
static void test_clock_beyond(void **state) {
    const struct numbers_known known = {.greatest = 1};
    static const int64_t impossible[] = {
        INT64_MIN,
        -1,
        0,
        NUMBERS_FIRST_MS,
        NUMBERS_FIRST_MS + (int64_t) (NUMBERS_MAX / NUMBERS_PER_MS),
        INT64_MAX};
    uint64_t first = 0;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(impossible); i++)
        assert_int_equal(
            numbers_begin(&known, (struct wall){.ms = impossible[i]}, /* sure= */ true, &first),
            NUMBERS_CLOCK_BEYOND);
    assert_int_equal(first, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_never_again),
        cmocka_unit_test(test_clock_behind),
        cmocka_unit_test(test_clock_beyond),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
