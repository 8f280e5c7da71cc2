/* The order in which lost ticks run.
 *
 * Goal: they run one at a time under every overlap policy, are not starved by the schedule's own
 * runs, and have no queue timeout.
 * Method: one schedule gets lost and regular ticks. The store is reopened whenever a run ends. */
#include "unit/core/fsm/schedule_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static struct fixture x;
static int64_t ticks_s[] = {100, 200, 300};

static const struct fsm_schedule *schedule(void) {
    return fsm_schedule_first(x.f);
}

static void begin(Chronos__V1__OverlapPolicy overlap, bool on_each) {
    Chronos__Internal__V1__PutSchedule put = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;
    uint8_t packed[32];

    fixture_begin(&x, (struct fixture_setup){.now_ms = 1000000, .level = FSM_LOST_TICKS_LEVEL});
    fixture_ok(&x, cmd_register("w1", 1, 4, 1, NULL, 0, x.now_ms));
    job.queue_timeout_ms = 60000;
    put.job = (ProtobufCBinaryData){chronos__v1__job_spec__pack(&job, packed), packed};
    put.name = pb_text("dump");
    put.queue = pb_text("default");
    put.overlap = overlap;
    put.on_each = on_each;
    put.create = true;
    put.max_attempts = 1;
    fixture_ok(&x, COMMAND(PUT_SCHEDULE, put, x.now_ms));
}

/* Runs ticks_s as lost ticks, and returns the newest job. */
static uint64_t run_lost(bool ignore_overlap) {
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = 1 << 20};
    Chronos__Internal__V1__ScheduleRecord *rec;

    assert_int_equal(fsm_read_schedule(x.f, schedule()->seq, &arena, &rec), 0);
    run.name = rec->name;
    run.reason = R_(BACKFILL);
    run.version = rec->version;
    run.lost_at_ordinal = rec->next_ordinal;
    run.tick_s = ticks_s;
    run.n_tick_s = ARRAY_LEN(ticks_s);
    run.ignore_overlap = ignore_overlap;
    fixture_ok(&x, COMMAND(RUN_SCHEDULE, run, x.now_ms));
    return fixture_newest_job(&x);
}

/* Starts a regular tick, and returns its job. */
static uint64_t tick(void) {
    const struct tick_args t = {x.now_ms / 1000 + 1, 0, 0, R_(ON_TIME)};

    x.now_ms += 1000;
    fixture_ok(&x, cmd_ticks(schedule()->seq, schedule()->generation, t.tick_s, &t, 1, x.now_ms));
    assert_int_equal(fixture_read_job(&x, fixture_newest_job(&x))->tick_s, t.tick_s);
    return fixture_newest_job(&x);
}

/* Ends the run @job, checks the number of ticks that still wait, and returns the newest job. */
static uint64_t end_run(uint64_t job, uint32_t buffered) {
    fixture_restart(&x);
    fixture_ok(&x, cmd_cancel(job, x.now_ms));
    assert_int_equal(schedule()->buffered, buffered);
    return fixture_newest_job(&x);
}

static void test_one_at_a_time(_unused_ void **state) {
    for (int policy = P_(SKIP); policy <= P_(ALLOW); policy++) {
        for (int on_each = 0; on_each <= 1; on_each++) {
            uint64_t job;

            begin((Chronos__V1__OverlapPolicy) policy, on_each);
            job = run_lost(/* ignore_overlap= */ false);
            for (size_t i = 0; i < ARRAY_LEN(ticks_s); i++) {
                assert_int_equal(schedule()->open_runs, 1);
                assert_int_equal(fixture_read_job(&x, job)->tick_s, ticks_s[i]);
                assert_int_equal(fixture_read_job(&x, job)->queue_until_ms, 0);
                job = end_run(job, i == 0);
            }
            fixture_end(&x);
        }
    }
}

static void test_concurrent_backfills(_unused_ void **state) {
    begin(P_(ALLOW), /* on_each= */ false);
    assert_int_equal(fixture_read_job(&x, run_lost(/* ignore_overlap= */ true))->queue_until_ms, 0);
    assert_int_equal(schedule()->open_runs, 3);
    fixture_ok(&x, cmd_run_schedule("dump", R_(BACKFILL), ticks_s, ARRAY_LEN(ticks_s),
                                    /* ignore_overlap= */ false, NULL, NULL, x.now_ms));
    assert_int_equal(schedule()->open_runs, 6);
    assert_int_not_equal(fixture_read_job(&x, fixture_newest_job(&x))->queue_until_ms, 0);
    fixture_end(&x);
}

static void test_regular_ticks(_unused_ void **state) {
    uint64_t lost, first, second;

    begin(P_(ALLOW), /* on_each= */ false);
    lost = run_lost(/* ignore_overlap= */ false);
    first = tick();
    assert_int_not_equal(fixture_read_job(&x, first)->queue_until_ms, 0);
    (void) end_run(lost, 2);
    lost = end_run(first, 1);

    /* From here on, the regular runs overlap, so the schedule is never idle. */
    first = tick();
    second = tick();
    (void) end_run(first, 1);
    (void) end_run(lost, 1);
    (void) tick();
    assert_int_equal(fixture_read_job(&x, end_run(second, 0))->tick_s, ticks_s[2]);
    fixture_end(&x);
}

static void test_removed_entry(_unused_ void **state) {
    Chronos__Internal__V1__PutSchedule put = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    uint64_t lost;

    begin(P_(ALLOW), /* on_each= */ false);
    lost = run_lost(/* ignore_overlap= */ false);
    put.name = pb_text("dump");
    put.queue = pb_text("default");
    put.overlap = P_(ALLOW);
    put.max_attempts = 1;
    put.retired = true;
    fixture_ok(&x, COMMAND(PUT_SCHEDULE, put, x.now_ms));
    assert_int_equal(end_run(lost, 0), lost);
    fixture_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_at_a_time),
        cmocka_unit_test(test_concurrent_backfills),
        cmocka_unit_test(test_regular_ticks),
        cmocka_unit_test(test_removed_entry),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
