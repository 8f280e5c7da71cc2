/* RecordHostTicks, in the cases that test_sim_hosts.c does not check. */
#include "unit/core/fsm/schedule_fixture.h"

#include "lib/schedule/health.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define START_S 1800000000LL

static struct fixture x;

static const struct fsm_schedule *schedule(void) {
    return fsm_schedule_first(x.f);
}

static void register_host(uint64_t start, const char *abilities) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text("w1");
    item.incarnation = item.start = start;
    item.directory = item.hello = item.node_id = item.slots = 1;
    item.abilities = pb_text(abilities);
    fixture_ok(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms));
}

/* Returns an item that reports a run for @tick_s, or that takes the schedule over if that is 0. */
static Chronos__Internal__V1__RecordHostTicksItem report(int64_t tick_s) {
    Chronos__Internal__V1__RecordHostTicksItem item =
        CHRONOS__INTERNAL__V1__RECORD_HOST_TICKS_ITEM__INIT;
    Chronos__Internal__V1__ScheduleRecord *rec;

    assert_int_equal(fsm_read_schedule(x.f, schedule()->seq, &x.arena, &rec), 0);
    item.worker_id = pb_text("w1");
    item.registered_index = fsm_worker_find(x.f, "w1")->registered_index;
    item.schedule_seq = rec->seq;
    item.version = rec->version;
    item.from_s = rec->watermark_s;
    item.watermark_s = MAX(tick_s, rec->watermark_s);
    item.next_s = item.watermark_s + 60;
    item.by_host = true;
    item.count = tick_s != 0;
    item.tick_s = item.last_tick_s = tick_s;
    item.run = tick_s * 1000;
    item.reason = R_(ON_TIME);
    return item;
}

static enum fsm_code record(Chronos__Internal__V1__RecordHostTicksItem item) {
    return fixture_do(&x, COMMAND_OF(RECORD_HOST_TICKS, RecordHostTicks, item, x.now_ms));
}

static int begin(_unused_ void **state) {
    fixture_begin(&x, (struct fixture_setup){.now_ms = START_S * 1000,
                                             .node_level = FSM_HOST_START_LEVEL,
                                             .level = FSM_HOST_START_LEVEL});
    register_host(1, "cron");
    fixture_ok(&x, cmd_put_schedule(&(struct put_args){.name = "s"}, x.now_ms));
    assert_int_equal(record(report(0)), FSM_OK);
    return 0;
}

static int end(_unused_ void **state) {
    fixture_end(&x);
    return 0;
}

static void test_runs_take_no_slot_and_are_recorded_once(_unused_ void **state) {
    Chronos__Internal__V1__RecordHostTicksItem first = report(START_S + 60);

    x.now_ms += 120000;
    assert_int_equal(record(first), FSM_OK);
    assert_int_equal(record(first), FSM_STALE);
    assert_int_equal(record(report(START_S + 120)), FSM_OK);
    first = report(START_S + 60);
    first.resent = true;
    assert_int_equal(record(first), FSM_OK);
    fixture_restart(&x);
    assert_int_equal(fsm_jobs_count(x.f, S(RUNNING)), 2);
    assert_int_equal(fsm_worker_slots_used(fsm_worker_find(x.f, "w1"), false), 0);
}

static void test_withdrawal_does_not_cancel_a_reported_run(_unused_ void **state) {
    const struct fsm_job *j;

    assert_int_equal(record(report(START_S + 60)), FSM_OK);
    j = fsm_worker_find(x.f, "w1")->first_job;
    assert_int_equal(fixture_do(&x, cmd_update(j->seq, j->fencing_token, O(CANCELLED),
                                               FAILURE_REASON(START), x.now_ms)),
                     FSM_STALE);
    assert_int_equal(fsm_jobs_count(x.f, S(RUNNING)), 1);
}

static void test_invalid_item_changes_nothing(_unused_ void **state) {
    Chronos__Internal__V1__RecordHostTicksItem item = report(START_S + 60);

    item.count = 2;
    assert_int_equal(record(item), FSM_REFUSED);
    assert_int_equal(schedule()->watermark_s, START_S);
}

static void test_overdue_report_is_not_healthy(_unused_ void **state) {
    (void) fixture_do(&x, cmd_due(x.now_ms += 119000));
    assert_int_equal(schedule()->health, HEALTH_REASON(NONE));
    (void) fixture_do(&x, cmd_due(x.now_ms += 2000));
    assert_int_equal(schedule()->health, HEALTH_REASON(NOT_REPORTED));
    assert_false(schedule()->broken);
    assert_int_equal(record(report(START_S + 60)), FSM_OK);
    assert_int_equal(schedule()->health, HEALTH_REASON(NONE));
}

static void test_older_worker_returns_the_schedule(_unused_ void **state) {
    assert_int_not_equal(schedule()->host, 0);
    register_host(2, "pam");
    assert_int_equal(schedule()->host, 0);
    assert_int_equal(record(report(0)), FSM_STALE);
}

/* Goal: only the ticker clears an alarm, and it ignores the schedules that a host starts. */
static void test_host_ends_the_alarm_of_the_ticker(_unused_ void **state) {
    register_host(2, "pam");
    fixture_ok(&x, cmd_schedule_alarm(schedule()->seq, "unknown time zone", x.now_ms));
    assert_true(schedule()->alarmed);
    register_host(3, "cron");
    assert_int_equal(record(report(0)), FSM_OK);
    assert_false(schedule()->alarmed);
    fixture_ok(&x, cmd_schedule_alarm(schedule()->seq, "unknown time zone", x.now_ms));
    assert_false(schedule()->alarmed);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_runs_take_no_slot_and_are_recorded_once, begin, end),
        cmocka_unit_test_setup_teardown(test_withdrawal_does_not_cancel_a_reported_run, begin, end),
        cmocka_unit_test_setup_teardown(test_invalid_item_changes_nothing, begin, end),
        cmocka_unit_test_setup_teardown(test_overdue_report_is_not_healthy, begin, end),
        cmocka_unit_test_setup_teardown(test_older_worker_returns_the_schedule, begin, end),
        cmocka_unit_test_setup_teardown(test_host_ends_the_alarm_of_the_ticker, begin, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
