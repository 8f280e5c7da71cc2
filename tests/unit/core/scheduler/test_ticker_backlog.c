/* Whatever was missed: a turn of the loop does no more than its share, a new leader goes on where
 * the last one stood, and who is not behind does not wait.
 *
 * Work is counted in searches, not timed: ticker_world asserts WORLD_TURN_STEPS_MAX for every turn
 * of every test here. */
#include "unit/core/scheduler/ticker_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define DAY_S 86400LL
#define MISSED_ONCE CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_ONCE
#define MISSED_ALL CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_ALL
#define MISSED_SKIP CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_SKIP

static const struct outage {
    const char *cron;
    const char *exclude[2];
    const char *zone;
    int64_t days;
    Chronos__V1__MissedPolicy missed;
    int64_t jitter_ms;
    size_t schedules;
} outages[] = {
    {"* * * * *", {0}, "", 45, MISSED_SKIP, 0, 50},
    {"* * * * *", {0}, "Europe/Berlin", 365, MISSED_ONCE, 0, 1000},
    {"* * * * * *", {"10-20 * * * *", "* * * * 0"}, "Europe/Berlin", 365, MISSED_ONCE, 0, 10},
    {"* * * * * *", {"@every 7s", "0 0 * * * *"}, "Europe/Berlin", 365, MISSED_SKIP, 0, 3},
    {"*/5 * * * * *", {"* 9-17 * * *"}, "", 7305, MISSED_ONCE, 900, 20}, /* a clock 20 years off */
    {"* * * * * *", {0}, "Europe/Berlin", 7305, MISSED_ALL, 0, 5},
    {"@every 1s", {0}, "", 7305, MISSED_ALL, 0, 50},
    {"0 0 29 2 *", {"* * * * 1-6"}, "Europe/Berlin", 7305, MISSED_ONCE, 60000, 1000},
};

static void define(struct world *w, const struct outage *o) {
    for (size_t i = 0; i < w->n; i++) {
        struct schedule *s = &w->schedules[i];

        while (s->spec.n_exclude < ARRAY_LEN(o->exclude) && o->exclude[s->spec.n_exclude]) {
            s->exclude[s->spec.n_exclude] = (char *) (uintptr_t) o->exclude[s->spec.n_exclude];
            s->spec.n_exclude++;
        }
        s->spec.time_zone = (char *) (uintptr_t) o->zone;
        s->spec.missed = o->missed;
        s->spec.jitter_ms = o->jitter_ms;
        world_define(w, i, o->cron);
        ticker_turn(w->t);
    }
}

/* All ticks of @s since the outage began, counted by its timetable. */
static uint64_t ticks_of(const struct world *w, const struct schedule *s) {
    struct timetable *t = NULL;
    struct timetable_run run;
    uint32_t steps = 0;

    assert_int_equal(timetable_new(&s->spec, w->zones, &t, NULL), 0);
    (void) timetable_count(t, T0, s->state.watermark_s, UINT32_MAX, &steps, &run);
    (void) timetable_unref(t);
    return run.count;
}

static uint64_t outcomes_of(const struct schedule *s) {
    uint64_t n = 0;

    for (size_t i = 0; i < s->count; i++)
        n += s->outcomes[i].count;
    return n;
}

/* Goal: after any outage every tick has its outcome after few turns, also when leaders change all
 * the time; then the next ones are on time.
 * Method: each case once with one leader and once with a new one after every third plan. */
static void test_outages(void **state) {
    (void) state;
    for (size_t k = 0; k < 2 * ARRAY_LEN(outages); k++) {
        const struct outage *o = &outages[k / 2];
        bool steady = k % 2 == 0;
        struct world w;
        size_t turns = 0;

        ticker_world_init(&w, o->schedules);
        define(&w, o);
        w.now_ms = (T0 + o->days * DAY_S) * 1000;
        world_lead(&w);
        for (; ticker_next_due_ms(w.t) <= w.now_ms; turns++) {
            (void) world_plan_once(&w, false);
            if (!steady && turns % 3 == 2)
                world_lead(&w);
            assert_true(turns < 1000);
        }
        print_message("%s, %lld days, %zu schedules, %s: %zu turns of at most %u searches\n",
                      o->cron, (long long) o->days, w.n, steady ? "one leader" : "many leaders",
                      turns, w.turn_steps_max);
        world_run_until(&w, w.now_ms + 200000);
        for (size_t i = 0; i < w.n; i++) {
            const struct schedule *s = &w.schedules[i];

            assert_int_equal(outcomes_of(s), ticks_of(&w, s));
            for (size_t n = 0; n < s->count && o->missed != MISSED_ALL; n++)
                if (s->outcomes[n].first_s * 1000 > w.now_ms - 200000)
                    assert_int_equal(s->outcomes[n].reason,
                                     CHRONOS__V1__TICK_REASON__TICK_REASON_ON_TIME);
        }
        ticker_world_done(&w);
    }
}

/* Goal: a schedule that is not behind fires on time while others work off years, and one of those
 * can be removed meanwhile. */
static void test_others_do_not_wait(void **state) {
    const struct outage huge = {
        "* * * * * *", {"@every 7s", "@every 11s"}, "Europe/Berlin", 365, MISSED_SKIP, 0, 40};
    struct schedule *s;
    struct world w;

    (void) state;
    ticker_world_init(&w, huge.schedules + 1);
    define(&w, &huge);
    s = &w.schedules[huge.schedules];
    s->spec.n_exclude = 0;
    w.now_ms = (T0 + huge.days * DAY_S) * 1000;
    s->state.watermark_s = w.now_ms / 1000;
    world_define(&w, huge.schedules, "@every 1s");
    world_lead(&w);
    for (size_t turn = 0; turn < 300; turn++) { /* each takes 5 ms */
        (void) world_plan_once(&w, false);
        w.now_ms += 5;
        if (turn == 100)
            ticker_remove(w.t, 1);
    }
    assert_true(w.schedules[1].state.watermark_s < w.now_ms / 1000 - DAY_S); /* still behind */
    assert_int_equal(s->count, 1);
    assert_int_equal(s->outcomes[0].reason, CHRONOS__V1__TICK_REASON__TICK_REASON_ON_TIME);
    assert_true(s->outcomes[0].at_ms - s->outcomes[0].first_s * 1000 < 1000);
    ticker_world_done(&w);
}

static void put_many(struct world *w, uint64_t count) {
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    char name[32], expr[64], *cron[] = {expr};

    spec.name = name;
    spec.cron = cron;
    spec.n_cron = 1;
    for (uint64_t i = 0; i < count; i++) {
        struct ticker_definition d = {.seq = i + 1, .generation = 1, .spec = &spec};

        (void) snprintf(name, sizeof(name), "schedule-%llu", (unsigned long long) i);
        (void) snprintf(expr, sizeof(expr), i % 3 ? "H H * * *" : "H %d 1 * mon", (int) (i % 24));
        spec.time_zone = (char *) (uintptr_t) (i % 2 ? "Europe/Berlin" : "");
        d.state.watermark_s = T0;
        if (ticker_share_used(w->t))
            ticker_turn(w->t);
        assert_int_equal(ticker_put(w->t, &d), 0);
    }
}

/* Goal: a million schedules cost little memory; and a change of their zone, of the clock, or of the
 * leader is worked off in turns as well. Method: bounds are generous. */
static void test_million_schedules(void **state) {
    enum { N = 1000000 };
    struct ticker_stats st;
    struct world w;
    size_t turns;

    (void) state;
    ticker_world_init(&w, 0);
    put_many(&w, N);
    (void) world_refresh(&w);
    w.now_ms = (T0 + 2) * 1000;
    world_lead(&w);
    assert_true(ticker_next_due_ms(w.t) > T0 * 1000); /* there is nothing to prepare */
    ticker_stats(w.t, &st);
    print_message("1,000,000 schedules: %zu B each (%zu timetables)\n", st.bytes / N,
                  st.timetables);
    assert_int_equal(st.schedules, N);
    assert_true(st.bytes / N < 300);

    w.fake[0].replaced++;
    assert_int_equal(zones_refresh(w.zones), 1);
    ticker_zones_changed(w.t);
    turns = world_refresh(&w);
    assert_true(turns > 50);
    print_message("their zone changed: %zu turns of at most %u searches\n", turns,
                  w.turn_steps_max);

    w.now_ms += 365 * DAY_S * 1000; /* all of them are late; some of it is lost */
    for (turns = 0; turns < 20; turns++) {
        Chronos__Internal__V1__ScheduleTicks **items = NULL;
        size_t n = 0;
        uint64_t id = 0;

        ticker_turn(w.t);
        arena_clear(&w.arena);
        assert_int_equal(ticker_plan(w.t, (struct wall){w.now_ms}, &w.arena, &items, &n, &id), 0);
        assert_true(n > 10);
        if (turns % 2 == 0)
            ticker_plan_done(w.t, id, (struct wall){w.now_ms}, NULL, NULL);
        ticker_stats(w.t, &st);
        assert_true(st.turn_steps <= WORLD_TURN_STEPS_MAX);
    }
    w.now_ms -= 364 * DAY_S * 1000;
    ticker_turn(w.t);
    ticker_clock_back(w.t, (struct wall){w.now_ms});
    ticker_reset(w.t, (struct wall){w.now_ms});
    ticker_stats(w.t, &st);
    assert_true(st.turn_steps <= WORLD_TURN_STEPS_MAX);
    assert_true(world_refresh(&w) > 10);
    assert_true(ticker_next_due_ms(w.t) <= w.now_ms); /* what was lost is due again */
    ticker_world_done(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_outages),
        cmocka_unit_test(test_others_do_not_wait),
        cmocka_unit_test(test_million_schedules),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
