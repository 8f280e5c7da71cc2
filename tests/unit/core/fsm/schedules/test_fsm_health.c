/* Whether a schedule is well: how its runs ended, and what did not run.
 * Method: runs that end one by one, the state opened anew after each step; what the record says is
 * compared with what was done. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define RUN_MS 7000

struct bench {
    struct fixture x;
    uint64_t seq; /* of the schedule */
    int64_t tick_s;
};

static void bench_init(struct bench *b, uint32_t level, const struct put_args *p) {
    *b = (struct bench){.tick_s = 2000};
    steps_begin_at(&b->x, level);
    b->seq = steps_put(&b->x, p);
}

static const Chronos__Internal__V1__ScheduleRecord *record(struct bench *b) {
    arena_clear(&b->x.arena);
    fixture_restart(&b->x);
    return steps_record(&b->x, b->seq, &b->x.arena);
}

/* How it stands, and that it is listed as broken when it is. */
static void assert_health(struct bench *b, uint64_t failures, int64_t since_ms, uint64_t missed) {
    const Chronos__Internal__V1__ScheduleRecord *rec = record(b);
    struct fsm_trouble t = {0};
    size_t pos = 0;
    int r;

    assert_int_equal(rec->consecutive_failures, failures);
    assert_int_equal(rec->broken_since_ms, since_ms);
    assert_int_equal(rec->missed, missed);
    while ((r = fsm_schedule_next_trouble(b->x.f, &pos, &t)) == 0 && t.broken_since_ms == 0)
        ;
    assert_int_equal(r, failures > 0 ? 0 : FSM_READ_NOT_FOUND);
    assert_int_equal(r == 0 ? t.broken_since_ms : 0, since_ms);
}

/* The newest run; the count of all that are known. */
static struct fsm_run newest(struct bench *b, size_t *ret_count) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    size_t n = fsm_schedule_runs(record(b), runs);

    if (ret_count)
        *ret_count = n;
    assert_true(n > 0);
    return runs[n - 1];
}

static uint64_t fire(struct bench *b) {
    b->tick_s += 60;
    return steps_tick(&b->x, b->seq, b->tick_s)[0].job_seq;
}

/* The next tick, whose run takes 7 s and ends so. */
static uint64_t run(struct bench *b, enum ending how) {
    uint64_t job = fire(b);

    (void) steps_run_job(&b->x, job);
    b->x.now_ms += RUN_MS;
    steps_end_job(&b->x, job, how);
    return job;
}

/* @job is run again and ends so. */
static uint64_t again(struct bench *b, uint64_t job, enum ending how) {
    uint64_t made;

    assert_int_equal(fixture_do(&b->x, cmd_retry(job, b->x.now_ms)), FSM_OK);
    made = b->x.out->results[0].job_seq;
    (void) steps_run_job(&b->x, made);
    b->x.now_ms += RUN_MS;
    steps_end_job(&b->x, made, how);
    return made;
}

/* Goal: runs that fail count in a row until one completes; a cancelled one says nothing. */
static void test_in_a_row(void **state) {
    const struct put_args p = {.name = "s"};
    struct fsm_run r;
    struct bench b;
    int64_t since_ms;
    uint64_t job;

    (void) state;
    bench_init(&b, 3, &p);
    assert_health(&b, 0, 0, 0);
    (void) run(&b, SUCCESS);
    assert_health(&b, 0, 0, 0);
    (void) run(&b, FAILURE);
    since_ms = b.x.now_ms;
    assert_health(&b, 1, since_ms, 0);
    (void) run(&b, CANCEL);
    assert_health(&b, 1, since_ms, 0);
    job = run(&b, LOSS);
    assert_health(&b, 2, since_ms, 0);
    r = newest(&b, NULL);
    assert_int_equal(r.job_seq, job);
    assert_int_equal(r.tick_s, b.tick_s);
    assert_int_equal(r.state, S(FAILED));
    assert_int_equal(r.reason, CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST);
    assert_int_equal(r.ended_ms - r.began_ms, RUN_MS);
    assert_int_equal(fixture_register(&b.x, WORKER, 1, 10), FSM_OK);
    (void) run(&b, SUCCESS);
    assert_health(&b, 0, 0, 0);
    fixture_end(&b.x);
}

/* Goal: a job that is tried again counts once, from the start of its first try to the end of the
 * last; what was given back before it had begun is no start. */
static void test_tries(void **state) {
    const struct put_args p = {.name = "s", .max_attempts = 2};
    struct bench b;
    struct fsm_run r;
    uint64_t job, token;
    size_t count;
    int64_t began_ms;

    (void) state;
    bench_init(&b, 3, &p);
    job = fire(&b);
    token = steps_run_job(&b.x, job);
    b.x.now_ms += 1000;
    assert_int_equal(fixture_do(&b.x, cmd_release(job, token, false, b.x.now_ms)), FSM_OK);
    b.x.now_ms += 1000;
    began_ms = b.x.now_ms;
    (void) steps_run_job(&b.x, job);
    assert_int_equal(fixture_do(&b.x, cmd_lose(WORKER, 1, b.x.now_ms)), FSM_OK);
    assert_non_null(fsm_job_find(b.x.f, job));
    assert_health(&b, 0, 0, 0);
    assert_int_equal(fixture_register(&b.x, WORKER, 1, 10), FSM_OK);
    b.x.now_ms += 20000;
    /* The clock is set in between: that makes no run longer. */
    b.x.now_ms += 3600000;
    assert_int_equal(fixture_do(&b.x, cmd_step_clock(3600000, b.x.now_ms)), FSM_OK);
    (void) steps_run_job(&b.x, job);
    b.x.now_ms += RUN_MS;
    steps_end_job(&b.x, job, FAILURE);
    assert_health(&b, 1, b.x.now_ms, 0);
    r = newest(&b, &count);
    assert_int_equal(count, 1);
    assert_int_equal(r.began_ms, began_ms + 3600000);
    assert_int_equal(r.ended_ms - r.began_ms, 20000 + RUN_MS);
    fixture_end(&b.x);
}

/* Goal: 20 runs are known, the newest; what is usual is told by those that completed. */
static void test_known(void **state) {
    const struct put_args p = {.name = "s"};
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    struct bench b;
    size_t n;

    (void) state;
    bench_init(&b, 3, &p);
    for (int i = 0; i < 2; i++)
        (void) run(&b, SUCCESS);
    n = fsm_schedule_runs(record(&b), runs);
    assert_int_equal(fsm_schedule_usual_ms(runs, n), 0);
    for (int i = 0; i < 25; i++)
        (void) run(&b, i % 3 == 0 ? SUCCESS : FAILURE);
    n = fsm_schedule_runs(record(&b), runs);
    assert_int_equal(n, FSM_SCHEDULE_RUNS_MAX);
    for (size_t i = 1; i < n; i++)
        assert_int_equal(runs[i].tick_s, runs[i - 1].tick_s + 60);
    assert_int_equal(runs[n - 1].tick_s, b.tick_s);
    assert_int_equal(fsm_schedule_usual_ms(runs, n), RUN_MS);
    fixture_end(&b.x);
}

/* Goal: a failed run that is run again and completes has completed; who fails again has not failed
 * once more. */
static void test_run_again(void **state) {
    const struct put_args p = {.name = "s"};
    uint64_t first, second, third, made;
    int64_t second_ms, third_ms;
    struct bench b;

    (void) state;
    bench_init(&b, 3, &p);
    first = run(&b, FAILURE);
    second = run(&b, FAILURE);
    second_ms = b.x.now_ms;
    third = run(&b, FAILURE);
    third_ms = b.x.now_ms;
    made = again(&b, second, FAILURE);
    assert_int_equal(record(&b)->consecutive_failures, 3);
    (void) again(&b, first, SUCCESS);
    assert_health(&b, 2, second_ms, 0);
    (void) again(&b, made, SUCCESS);
    assert_health(&b, 1, third_ms, 0);
    made = again(&b, third, SUCCESS);
    assert_health(&b, 0, 0, 0);
    assert_int_equal(newest(&b, NULL).job_seq, made);
    assert_int_equal(newest(&b, NULL).first_job, third);
    assert_int_equal(newest(&b, NULL).state, S(COMPLETED));
    fixture_end(&b.x);
}

/* Goal: a run on several workers counts once, when the last has ended, and has failed when one job
 * has; each of those that failed must complete to mend it, before its end or behind it. */
static void test_each(void **state) {
    const struct put_args p = {.name = "s", .on_each = true};
    struct bench b;
    struct fsm_run r;
    uint64_t job;
    size_t count;

    (void) state;
    bench_init(&b, 3, &p);
    assert_int_equal(fixture_register(&b.x, "w2", 2, 10), FSM_OK);
    assert_int_equal(fixture_register(&b.x, "w3", 3, 10), FSM_OK);
    job = fire(&b);
    for (uint64_t i = 0; i < 3; i++) {
        char worker[3] = {'w', (char) ('1' + i), '\0'};

        assert_int_equal(fixture_assign(&b.x, job + i, worker, i + 1), FSM_OK);
    }
    steps_end_job(&b.x, job, FAILURE);
    steps_end_job(&b.x, job + 1, FAILURE);
    assert_health(&b, 0, 0, 0);
    (void) fixture_do(&b.x, cmd_retry(job, b.x.now_ms));
    assert_int_equal(fixture_assign(&b.x, job + 3, WORKER, 1), FSM_OK);
    steps_end_job(&b.x, job + 3, SUCCESS);
    b.x.now_ms += RUN_MS;
    steps_end_job(&b.x, job + 2, SUCCESS);
    assert_health(&b, 1, b.x.now_ms, 0);
    r = newest(&b, &count);
    assert_int_equal(count, 1);
    assert_int_equal(r.jobs, 3);
    assert_int_equal(r.bad, 1);
    assert_int_equal(r.ended_ms - r.began_ms, RUN_MS);
    (void) fixture_do(&b.x, cmd_retry(job + 1, b.x.now_ms));
    assert_int_equal(fixture_assign(&b.x, job + 4, "w2", 2), FSM_OK);
    steps_end_job(&b.x, job + 4, SUCCESS);
    assert_health(&b, 0, 0, 0);
    fixture_end(&b.x);
}

/* Goal: ticks that were to run and did not are counted until a run completes; those that were not
 * to run are none; what a clock ahead decided is taken back. */
static void test_missed(void **state) {
    const struct put_args p = {.name = "s"};
    struct bench b;

    (void) state;
    bench_init(&b, 3, &p);
    b.x.now_ms = 3000 * 1000;
    assert_int_equal(steps_tick_as(&b.x, b.seq, 2100, R_(MISSED)), FSM_OK);
    assert_int_equal(steps_tick_as(&b.x, b.seq, 2200, R_(WINDOW)), FSM_OK);
    assert_int_equal(steps_tick_as(&b.x, b.seq, 2300, R_(PAUSED)), FSM_OK);
    assert_health(&b, 0, 0, 2);
    b.tick_s = 3000;
    (void) run(&b, FAILURE);
    assert_health(&b, 1, b.x.now_ms, 2);
    (void) run(&b, SUCCESS);
    assert_health(&b, 0, 0, 0);
    b.x.now_ms = 9000 * 1000;
    assert_int_equal(steps_tick_as(&b.x, b.seq, 8000, R_(MISSED)), FSM_OK);
    assert_health(&b, 0, 0, 1);
    b.x.now_ms = 5000 * 1000;
    assert_int_equal(fixture_do(&b.x, cmd_step_clock(-4000 * 1000, b.x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&b.x, cmd_rewind(b.seq, b.x.now_ms)), FSM_OK);
    assert_health(&b, 0, 0, 0);
    fixture_end(&b.x);
}

/* Goal: the last line with anything in it is kept, of the newest run. */
static void test_last_line(void **state) {
    static const struct {
        const char *output, *line;
    } cases[] = {
        {"", ""},
        {"\n \n", ""},
        {"one", "one"},
        {"one\ntwo\n\n", "two"},
        {"one\r\ntwo \r\n", "two"},
        {"10 %\r50 %\r100 %\n", "100 %"},
        {"\xff\x01\n", "\xff"},
    };
    char longer[400];
    struct slice s;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        s = fsm_last_line(slice_of(cases[i].output, strlen(cases[i].output)));
        assert_int_equal(s.len, strlen(cases[i].line));
        if (s.len > 0)
            assert_memory_equal(s.data, cases[i].line, s.len);
    }
    for (size_t i = 0; i < sizeof(longer); i += 2)
        memcpy(longer + i, "\xc3\xa4", 2);
    s = fsm_last_line(slice_of(longer + 1, sizeof(longer) - 1));
    assert_in_range(s.len, FSM_SCHEDULE_LINE_BYTES_MAX - 2, FSM_SCHEDULE_LINE_BYTES_MAX);
    assert_int_equal(s.len % 2, 1);
}

/* Goal: below feature level 3 a record has nothing of this, so that nodes of both releases hold the
 * same; from then on it is filled in. */
static void test_older_level(void **state) {
    const struct put_args p = {.name = "s"};
    const Chronos__Internal__V1__ScheduleRecord *rec;
    struct bench b;
    uint64_t job;

    (void) state;
    bench_init(&b, 2, &p);
    b.x.now_ms = 3000 * 1000;
    assert_int_equal(steps_tick_as(&b.x, b.seq, 2100, R_(MISSED)), FSM_OK);
    b.tick_s = 3000;
    (void) run(&b, FAILURE);
    rec = record(&b);
    assert_int_equal(rec->n_runs + rec->consecutive_failures + rec->missed + rec->last_line.len, 0);
    job = fire(&b);
    (void) steps_run_job(&b.x, job);
    fixture_set_level(&b.x, 3);
    assert_health(&b, 0, 0, 0);
    b.x.now_ms += RUN_MS;
    steps_end_job(&b.x, job, SUCCESS);
    assert_int_equal(newest(&b, NULL).ended_ms - newest(&b, NULL).began_ms, RUN_MS);
    (void) run(&b, FAILURE);
    assert_health(&b, 1, b.x.now_ms, 0);
    fixture_end(&b.x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_in_a_row),  cmocka_unit_test(test_tries),
        cmocka_unit_test(test_known),     cmocka_unit_test(test_run_again),
        cmocka_unit_test(test_each),      cmocka_unit_test(test_missed),
        cmocka_unit_test(test_last_line), cmocka_unit_test(test_older_level),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
