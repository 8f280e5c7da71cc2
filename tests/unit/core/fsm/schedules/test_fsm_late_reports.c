/* The durations of attempts whose reports are late.
 *
 * Goal: from level 8 on, the durations of jobs and runs exclude the delay, their timestamps do not
 * change, and a wrong clock on the worker never shortens a duration. Method: jobs run for RUN_MS,
 * and the test chooses when their reports arrive and which times they contain. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define RUN_MS 7000
#define DELAY_MS 60000

static struct fixture x;

/* Reports that @job has run for @ran_ms, and has ended @ago_ms before the cluster's present. */
static void report(uint64_t job, enum ending how, int64_t ran_ms, int64_t ago_ms) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    u.job_seq = job;
    u.fencing_token = fsm_job_find(x.f, job)->fencing_token;
    u.outcome = how == SUCCESS ? O(COMPLETED) : O(FAILED);
    u.reason = how == SUCCESS ? FAILURE_REASON(UNSPECIFIED) : FAILURE_REASON(EXIT_CODE);
    u.ran_ms = ran_ms;
    u.finished_at_ms = x.now_ms - ago_ms;
    fixture_ok(&x, COMMAND(UPDATE_JOB_STATUS, u, x.now_ms));
}

static uint64_t run_late(uint64_t job, enum ending how) {
    (void) steps_run_job(&x, job);
    x.now_ms += RUN_MS + DELAY_MS;
    report(job, how, RUN_MS, DELAY_MS);
    return job;
}

static uint64_t fire(uint64_t schedule) {
    return steps_tick(&x, schedule, x.now_ms / 1000 + 60)[0].job_seq;
}

static size_t read_runs(uint64_t schedule, struct fsm_run ret[FSM_SCHEDULE_RUNS_MAX]) {
    fixture_restart(&x);
    return fsm_schedule_runs(steps_record(&x, schedule, &x.arena), ret);
}

static void test_clocks(_unused_ void **state) {
    static const struct {
        uint32_t level;
        int64_t ran_ms, ago_ms, delay_ms;
    } cases[] = {
        {8, RUN_MS, DELAY_MS, DELAY_MS},
        {7, RUN_MS, DELAY_MS, 0},
        {8, RUN_MS, DELAY_MS + 500000, DELAY_MS},    /* the worker's clock is behind */
        {8, RUN_MS, DELAY_MS - 300, DELAY_MS - 300}, /* it is ahead */
        {8, 1, DELAY_MS, DELAY_MS},                  /* it was set back during the attempt */
        {8, INT64_MAX, DELAY_MS, 0},                 /* it was set forward */
        {8, -1, DELAY_MS, 0},
        {8, RUN_MS, FSM_LATE_REPORT_MS - 1, 0},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint64_t job;

        steps_begin_at(&x, cases[i].level);
        job = fixture_add_job(&x, JOB(.max_attempts = 1));
        (void) steps_run_job(&x, job);
        x.now_ms += RUN_MS + DELAY_MS;
        report(job, SUCCESS, cases[i].ran_ms, cases[i].ago_ms);
        assert_int_equal(fixture_read_job(&x, job)->report_delay_ms, cases[i].delay_ms);
        assert_int_equal(fixture_read_job(&x, job)->finished_at_ms, x.now_ms);
        fixture_end(&x);
    }
}

/* The delay belongs to the attempt, and not to a job that is cancelled while it awaits a retry. */
static void test_earlier_attempt(_unused_ void **state) {
    const Chronos__Internal__V1__JobRecord *rec;
    uint64_t job;

    steps_begin_at(&x, FSM_LATE_REPORT_LEVEL);
    job = run_late(fixture_add_job(&x, JOB(.max_attempts = 1, .retry = true)), FAILURE);
    fixture_ok(&x, cmd_cancel(job, x.now_ms));
    rec = fixture_read_job(&x, job);
    assert_int_equal(rec->earlier->items[0]->report_delay_ms, DELAY_MS);
    assert_int_equal(rec->report_delay_ms, 0);
    fixture_end(&x);
}

/* A punctual run lies between late ones. The last run is completed by a manual retry. */
static void test_runs(_unused_ void **state) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    uint64_t schedule, job;

    steps_begin_at(&x, FSM_LATE_REPORT_LEVEL);
    schedule = steps_put(&x, &(struct put_args){.name = "s"});
    (void) run_late(fire(schedule), SUCCESS);
    (void) steps_run_job(&x, job = fire(schedule));
    x.now_ms += RUN_MS;
    steps_end_job(&x, job, SUCCESS);
    job = steps_run_to_end(&x, fire(schedule), FAILURE);
    fixture_ok(&x, cmd_retry(job, x.now_ms));
    (void) run_late(fixture_newest_job(&x), SUCCESS);
    assert_int_equal(read_runs(schedule, runs), 3);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(fsm_run_duration_ms(&runs[i]), RUN_MS);
    assert_int_equal(runs[2].ended_ms, x.now_ms);
    assert_int_equal(fsm_schedule_usual_ms(runs, 3), RUN_MS);
    fixture_end(&x);
}

/* A run of several jobs lasts until its slowest job has ended, whichever report arrives last. */
static void test_several_jobs(_unused_ void **state) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    uint64_t schedule, job;

    steps_begin_at(&x, FSM_LATE_REPORT_LEVEL);
    assert_int_equal(fixture_register(&x, "w2", 2, 10), FSM_OK);
    schedule = steps_put(&x, &(struct put_args){.name = "s", .on_each = true});
    (void) steps_run_job(&x, job = fire(schedule));
    assert_int_equal(fixture_assign(&x, job + 1, "w2", 2), FSM_OK);
    x.now_ms += 2 * RUN_MS;
    steps_end_job(&x, job + 1, SUCCESS);
    x.now_ms += DELAY_MS - RUN_MS;
    report(job, SUCCESS, RUN_MS, DELAY_MS);
    assert_int_equal(read_runs(schedule, runs), 1);
    assert_int_equal(fsm_run_duration_ms(&runs[0]), 2 * RUN_MS);
    fixture_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_clocks),
        cmocka_unit_test(test_earlier_attempt),
        cmocka_unit_test(test_runs),
        cmocka_unit_test(test_several_jobs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
