/* The ticker against an oracle that finds the ticks one by one. */
#include "unit/core/scheduler/ticker_world.h"
#include "unit/seed.h"
#include "unit/lib/cron/next_tick.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

/* ---- the oracle -------------------------------------------------------------------------------
 */

/* The ticks of @s in (@from, @until], one by one. */
static void check_complete(struct world *w, struct schedule *s, uint64_t seed) {
    struct timetable *tt = NULL;
    int64_t at = T0;

    assert_int_equal(timetable_new(&s->spec, w->zones, &tt, NULL), 0);
    for (size_t i = 0; i < s->count; i++) {
        const struct outcome *o = &s->outcomes[i];

        for (uint64_t k = 0; k < o->count; k++) {
            int64_t next = timetable_next_tick(tt, at, CRON_NEVER - 1);

            if (k == 0 && next != o->first_s)
                fail_msg("seed %llu, %s (%s): tick %lld has no outcome; the next one is of %lld",
                         (unsigned long long) seed, s->name, s->cron[0], (long long) next,
                         (long long) o->first_s);
            at = next;
        }
        if (at != o->last_s)
            fail_msg("seed %llu, %s (%s): a range counts wrongly", (unsigned long long) seed,
                     s->name, s->cron[0]);
    }
    /* And what is due has its outcome. */
    at = timetable_next_tick(tt, at, w->now_ms / 1000);
    if (at != CRON_NEVER && s->spec.missed != CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_ALL)
        assert_true(at * 1000 + timetable_delay_ms(tt, timetable_name_hash(s->name), at) >
                    w->now_ms);
    (void) timetable_unref(tt);
}

/* Goal: whatever happens, every tick has exactly one outcome, none before its time, and while there
 * is a leader with a steady clock none late.
 * Method: random schedules; leaders come and go, plans get lost or arrive late, clocks step to and
 * fro; then the record is compared with a plain enumeration of the ticks. */
static void random_walk(uint64_t seed) {
    static const char *const cron[] = {
        "@every 1s",  "@every 7s/3s", "*/5 * * * * *", "* * * * *", "H/3 * * * *",
        "30 2 * * *", "@hourly",      "0 0 1 1 *",     "@manual",   "15,45 8-18 * * mon-fri"};
    struct rng r = rng_seed(seed);
    struct world w;
    int64_t highest;

    ticker_world_init(&w, 12);
    highest = w.now_ms;
    for (size_t i = 0; i < w.n; i++) {
        struct schedule *s = &w.schedules[i];

        s->spec.missed = (Chronos__V1__MissedPolicy) rng_below(&r, 3);
        s->spec.dst = (Chronos__V1__DstPolicy) rng_below(&r, 3);
        s->spec.catchup_window_ms = (int64_t) rng_below(&r, 3) * 600000;
        s->spec.time_zone = (char *) (uintptr_t) (rng_below(&r, 2) ? "Europe/Berlin" : "");
        s->exclude[0] = (char *) (uintptr_t) "10-20 * * * *";
        s->spec.n_exclude = rng_below(&r, 3) == 0;
        if (rng_below(&r, 3) == 0)
            s->spec.jitter_ms = 900;
        world_define(&w, i, cron[rng_below(&r, ARRAY_LEN(cron))]);
    }
    world_lead(&w);
    for (int step = 0; step < 300; step++) {
        switch (rng_below(&r, 10)) {
        case 0: /* nobody leads for a while */
            w.now_ms += (int64_t) rng_below(&r, rng_below(&r, 4) ? 20000 : 20000000);
            world_lead(&w);
            break;
        case 1: /* the clock steps */
            w.now_ms += (int64_t) rng_below(&r, 600000) - 300000;
            break;
        case 2:
            (void) world_plan_once(&w, true);
            break;
        case 3: /* another leader's clock */
            w.now_ms += (int64_t) rng_below(&r, 4000) - 2000;
            world_lead(&w);
            break;
        default:
            world_run_until(&w, w.now_ms + (int64_t) rng_below(&r, 60000));
            break;
        }
        highest = MAX(highest, w.now_ms);
    }
    w.now_ms = highest;
    world_run_until(&w, highest + 200000);
    for (size_t i = 0; i < w.n; i++)
        check_complete(&w, &w.schedules[i], seed);
    ticker_world_done(&w);
}

static void test_random_walks(void **state) {
    uint64_t seed = test_seed();

    (void) state;
    for (uint64_t i = 0; i < 60; i++)
        random_walk(seed + i);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_walks),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
