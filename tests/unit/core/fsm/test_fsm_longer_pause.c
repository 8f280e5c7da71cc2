/* A timed pause that meets a longer one.
 *
 * Goal: with keep_longer, the longer pause keeps its end and its reason, and apply reports the
 * outcome in every case. Method: each case runs for a schedule, the global pause, a queue and a
 * task, and the state is reopened between the two pauses. */
#include "unit/core/fsm/schedule_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define NOW_MS 1800000000000LL
#define IN(seconds) (NOW_MS + (seconds) *1000LL)

enum object { SCHEDULE, ALL_SCHEDULES, QUEUE, TASK, OBJECTS };

static struct fixture x;

static void begin(uint32_t level) {
    fixture_begin(&x, (struct fixture_setup){.now_ms = NOW_MS, .level = level});
    fixture_ok(&x, cmd_put_schedule(&(struct put_args){.name = "s"}, x.now_ms));
}

static void set_pause(enum object o, int64_t until_ms, const char *reason, bool keep_longer) {
    Chronos__Internal__V1__PauseSchedule schedule = CHRONOS__INTERNAL__V1__PAUSE_SCHEDULE__INIT;
    Chronos__Internal__V1__SetQueue queue = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    schedule.name = pb_text(o == SCHEDULE ? "s" : "");
    queue.name = pb_text("q");
    queue.task = pb_text(o == TASK ? "t" : "");
    queue.fields = o == QUEUE ? QUEUE_SET_PAUSE : 0;
    schedule.on = queue.paused = true;
    schedule.until_ms = queue.paused_until_ms = until_ms;
    schedule.reason = queue.pause_reason = pb_text(reason);
    schedule.keep_longer = queue.keep_longer = keep_longer;
    fixture_ok(&x, o == QUEUE || o == TASK ? COMMAND(SET_QUEUE, queue, x.now_ms)
                                           : COMMAND(PAUSE_SCHEDULE, schedule, x.now_ms));
}

static void assert_pause(enum object o, int64_t until_ms, const char *reason) {
    const struct fsm_queue *q = fsm_queue_find(x.f, "q");
    Chronos__Internal__V1__ScheduleRecord *schedule;
    Chronos__Internal__V1__QueueRecord *queue;
    struct fsm_schedules_pause p;

    fsm_schedules_pause(x.f, &p);
    if (o == SCHEDULE) {
        assert_int_equal(fsm_read_schedule(x.f, fsm_schedule_first(x.f)->seq, &x.arena, &schedule),
                         0);
        p = (struct fsm_schedules_pause){schedule->paused, schedule->paused_until_ms,
                                         .reason = schedule->pause_reason};
    } else if (o == QUEUE) {
        assert_int_equal(fsm_read_queue(x.f, "q", &x.arena, &queue), 0);
        p = (struct fsm_schedules_pause){queue->paused, queue->paused_until_ms,
                                         .reason = queue->pause_reason};
    } else if (o == TASK) {
        const struct fsm_backlog *b = bytesmap_get(&q->tasks, slice_of_text("t"));

        p = (struct fsm_schedules_pause){b->paused, b->paused_until_ms, .reason = b->pause_reason};
    }
    assert_true(p.paused);
    assert_int_equal(p.until_ms, until_ms);
    assert_string_equal(p.reason, reason);
}

static void test_second_pause(_unused_ void **state) {
    static const struct {
        uint32_t level;
        int64_t first_ms, second_ms;
        bool keep_longer, is_longer, is_kept;
    } cases[] = {
        {8, 0, IN(10), true, true, true},        {8, IN(10) + 1, IN(10), true, true, true},
        {8, IN(10), IN(10), true, false, false}, {8, IN(10), IN(20), true, false, false},
        {8, IN(10), 0, true, false, false},      {8, 0, 0, true, false, false},
        {8, 0, IN(10), false, true, false},      {8, IN(20), IN(10), false, true, false},
        {7, 0, IN(10), true, true, false},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (enum object o = 0; o < OBJECTS; o++) {
            begin(cases[i].level);
            set_pause(o, cases[i].first_ms, "first", /* keep_longer= */ true);
            assert_null(x.out->longer_pause.reason);
            fixture_restart(&x);
            set_pause(o, cases[i].second_ms, "second", cases[i].keep_longer);
            assert_int_equal(x.out->longer_pause.kept, cases[i].is_kept);
            assert_int_equal(x.out->longer_pause.reason != NULL, cases[i].is_longer);
            if (cases[i].is_longer) {
                assert_string_equal(x.out->longer_pause.reason, "first");
                assert_int_equal(x.out->longer_pause.until_ms, cases[i].first_ms);
            }
            fixture_restart(&x);
            assert_pause(o, cases[i].is_kept ? cases[i].first_ms : cases[i].second_ms,
                         cases[i].is_kept ? "first" : "second");
            fixture_end(&x);
        }
    }
}

static void test_objects_are_independent(_unused_ void **state) {
    for (enum object longer = 0; longer < OBJECTS; longer++) {
        begin(FSM_KEEP_PAUSE_LEVEL);
        set_pause(longer, 0, "first", /* keep_longer= */ true);
        for (enum object o = 0; o < OBJECTS; o++) {
            set_pause(o, IN(10), "second", /* keep_longer= */ true);
            assert_pause(o, o == longer ? 0 : IN(10), o == longer ? "first" : "second");
        }
        fixture_end(&x);
    }
}

/* The request was valid when its node proposed it, but both ends have passed since. */
static void test_expired_pause_is_not_longer(_unused_ void **state) {
    for (enum object o = QUEUE; o <= TASK; o++) {
        begin(FSM_KEEP_PAUSE_LEVEL);
        set_pause(o, IN(20), "first", /* keep_longer= */ true);
        x.now_ms = IN(20);
        set_pause(o, IN(10), "second", /* keep_longer= */ true);
        assert_null(x.out->longer_pause.reason);
        fixture_end(&x);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_second_pause),
                                       cmocka_unit_test(test_objects_are_independent),
                                       cmocka_unit_test(test_expired_pause_is_not_longer)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
