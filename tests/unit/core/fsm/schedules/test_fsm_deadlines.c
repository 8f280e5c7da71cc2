/* What a schedule promises of its runs: judged once each, at the right moment.
 * Method: runs that begin and end at chosen instants, a DueJobs whenever the state machine asks for
 * one, the state opened anew after each step; then the history says what was kept. */
#include "lib/schedule/delay.h"
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define MINUTE_MS 60000LL
#define TICK_S 6000LL
#define KEPT DEADLINE_KEPT
#define BROKEN DEADLINE_BROKEN
#define NONE DEADLINE_NONE

struct bench {
    struct fixture x;
    uint64_t seq;
    unsigned judged; /* DueJobs that were asked for */
};

static void bench_init(struct bench *b, const struct put_args *p) {
    *b = (struct bench){0};
    steps_begin_at(&b->x, 3);
    b->seq = steps_put(&b->x, p);
}

/* The clock goes on to @ms after the tick; what is due on the way is done when it is due. */
static void wait_until(struct bench *b, int64_t ms) {
    int64_t to_ms = TICK_S * 1000 + ms;

    fixture_restart(&b->x);
    while (fsm_due_ms(b->x.f) <= to_ms) {
        int64_t due_ms = fsm_due_ms(b->x.f);

        b->x.now_ms = MAX(b->x.now_ms, due_ms);
        assert_int_equal(fixture_do(&b->x, cmd_due(b->x.now_ms)), FSM_OK);
        assert_true(fsm_due_ms(b->x.f) > due_ms);
        b->judged++;
        fixture_restart(&b->x);
    }
    b->x.now_ms = to_ms;
}

static const Chronos__Internal__V1__TickRecord *line(struct bench *b, int back) {
    const Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__Internal__V1__TickRecord *t = NULL;

    fixture_restart(&b->x);
    arena_clear(&b->x.arena);
    rec = steps_record(&b->x, b->seq, &b->x.arena);
    assert_int_equal(
        fsm_read_tick(b->x.f, b->seq, rec->next_ordinal - 1 - (uint64_t) back, &b->x.arena, &t), 0);
    return t;
}

/* Of the newest line but @back. */
static void assert_promises(struct bench *b, int back, int start, int finish, int length) {
    unsigned p = line(b, back)->promises;

    assert_int_equal(fsm_deadline(p, DEADLINE_START), start);
    assert_int_equal(fsm_deadline(p, DEADLINE_FINISH), finish);
    assert_int_equal(fsm_deadline(p, DEADLINE_LENGTH), length);
}

/* How many open runs are late by the record. */
static size_t late(struct bench *b) {
    struct fsm_run runs[10];

    arena_clear(&b->x.arena);
    return fsm_schedule_late(steps_record(&b->x, b->seq, &b->x.arena), runs, ARRAY_LEN(runs));
}

/* Goal: for all ways in which a run can go, each promise has the outcome that it should have, and
 * has it when it should. Times are minutes after the tick; -1: never. */
static void test_outcomes(void **state) {
    static const struct {
        int begins, ends;
        enum ending how;
        int start, finish, length;
    } cases[] = {
        /* promised: begins within 10, ends within 60, takes 30 */
        {0, 5, SUCCESS, KEPT, KEPT, KEPT},      {0, 5, FAILURE, KEPT, KEPT, KEPT},
        {10, 40, SUCCESS, KEPT, KEPT, KEPT},    {11, 20, SUCCESS, BROKEN, KEPT, KEPT},
        {5, 36, SUCCESS, KEPT, KEPT, BROKEN},   {40, 61, SUCCESS, BROKEN, BROKEN, KEPT},
        {5, 70, SUCCESS, KEPT, BROKEN, BROKEN}, {5, 6, CANCEL, KEPT, NONE, NONE},
        {5, 40, CANCEL, KEPT, NONE, BROKEN},    {5, 100, CANCEL, KEPT, BROKEN, BROKEN},
    };
    const struct put_args p = {.name = "s",
                               .start_within_ms = 10 * MINUTE_MS,
                               .finish_within_ms = 60 * MINUTE_MS,
                               .longer_than_ms = 30 * MINUTE_MS};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct bench b;
        uint64_t job;

        bench_init(&b, &p);
        job = steps_tick(&b.x, b.seq, TICK_S)->job_seq;
        wait_until(&b, cases[i].begins * MINUTE_MS);
        assert_int_equal(late(&b), cases[i].begins > 10);
        (void) steps_run_job(&b.x, job);
        wait_until(&b, cases[i].ends * MINUTE_MS);
        steps_end_job(&b.x, job, cases[i].how);
        assert_promises(&b, 0, cases[i].start, cases[i].finish, cases[i].length);
        assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
        assert_int_equal(late(&b), 0);
        fixture_end(&b.x);
    }
}

/* Goal: a run that never begins is judged at its deadlines, and cancelled then it stays so; one
 * that its queue gave up has not begun. */
static void test_never_begun(void **state) {
    const struct put_args p = {.name = "s",
                               .start_within_ms = 10 * MINUTE_MS,
                               .finish_within_ms = 60 * MINUTE_MS,
                               .longer_than_ms = 1};
    struct bench b;
    uint64_t job;

    (void) state;
    bench_init(&b, &p);
    job = steps_tick(&b.x, b.seq, TICK_S)->job_seq;
    wait_until(&b, 10 * MINUTE_MS);
    assert_promises(&b, 0, NONE, NONE, NONE);
    wait_until(&b, 10 * MINUTE_MS + 1);
    assert_promises(&b, 0, BROKEN, NONE, NONE);
    assert_int_equal(late(&b), 1);
    wait_until(&b, 1000 * MINUTE_MS);
    assert_promises(&b, 0, BROKEN, BROKEN, NONE);
    assert_int_equal(b.judged, 2);
    assert_int_equal(fixture_do(&b.x, cmd_cancel(job, b.x.now_ms)), FSM_OK);
    assert_promises(&b, 0, BROKEN, BROKEN, NONE);
    fixture_end(&b.x);
}

/* Goal: ticks that wait for an open run are judged while they wait, also when they never run; an
 * overlap breaks a promise at once; ticks that were not to run have no outcome. */
static void test_not_run(void **state) {
    struct put_args p = {.name = "s", .overlap = P_(BUFFER_ONE), .start_within_ms = 10 * MINUTE_MS};
    struct bench b;
    uint64_t job;

    (void) state;
    bench_init(&b, &p);
    job = steps_tick(&b.x, b.seq, TICK_S)->job_seq;
    (void) steps_run_job(&b.x, job);
    (void) steps_tick(&b.x, b.seq, TICK_S + 60);  /* waits */
    (void) steps_tick(&b.x, b.seq, TICK_S + 120); /* there is no room for it */
    assert_promises(&b, 0, BROKEN, NONE, NONE);
    assert_promises(&b, 1, NONE, NONE, NONE);
    arena_clear(&b.x.arena);
    assert_int_equal(steps_record(&b.x, b.seq, &b.x.arena)->missed, 1);
    wait_until(&b, 11 * MINUTE_MS + 1);
    assert_promises(&b, 1, BROKEN, NONE, NONE);
    assert_promises(&b, 2, KEPT, NONE, NONE);
    assert_int_equal(late(&b), 1);
    steps_end_job(&b.x, job, SUCCESS); /* and the waiting one begins */
    assert_promises(&b, 1, BROKEN, NONE, NONE);
    assert_int_equal(steps_pause(&b.x, "s", true, 0), FSM_OK);
    assert_int_equal(steps_tick_as(&b.x, b.seq, TICK_S + 5000, R_(ON_TIME)), FSM_OK);
    assert_promises(&b, 0, NONE, NONE, NONE);
    fixture_end(&b.x);
}

/* Goal: what counts is the instant at which a run is due, with its spread; runs by hand are judged
 * by their length alone; a clock that is set breaks no promise. */
static void test_moments(void **state) {
    const struct put_args p = {.name = "s",
                               .start_within_ms = MINUTE_MS,
                               .longer_than_ms = 5 * MINUTE_MS,
                               .spread_ms = 100 * MINUTE_MS};
    int64_t delay = delay_ms(p.spread_ms, 0, delay_name_hash(slice_of("s", 1)), TICK_S);
    struct bench b;
    uint64_t job;

    (void) state;
    assert_true(delay > MINUTE_MS);
    bench_init(&b, &p);
    b.x.now_ms = TICK_S * 1000 + delay;
    job = steps_tick(&b.x, b.seq, TICK_S)->job_seq;
    assert_true(fsm_due_ms(b.x.f) == TICK_S * 1000 + delay + MINUTE_MS + 1);
    b.x.now_ms += 1000 * MINUTE_MS;
    assert_int_equal(fixture_do(&b.x, cmd_step_clock(1000 * MINUTE_MS, b.x.now_ms)), FSM_OK);
    assert_true(fsm_due_ms(b.x.f) == TICK_S * 1000 + delay + 1001 * MINUTE_MS + 1);
    (void) steps_run_to_end(&b.x, job, SUCCESS);
    assert_promises(&b, 0, KEPT, NONE, KEPT);
    assert_int_equal(
        fixture_do(&b.x, cmd_run_schedule("s", R_(TRIGGER), NULL, 0, false, "", "", b.x.now_ms)),
        FSM_OK);
    job = b.x.out->ticks[0].job_seq;
    assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
    (void) steps_run_job(&b.x, job);
    assert_true(fsm_due_ms(b.x.f) == b.x.now_ms + 5 * MINUTE_MS + 1);
    b.x.now_ms += 5 * MINUTE_MS + 1;
    assert_int_equal(fixture_do(&b.x, cmd_due(b.x.now_ms)), FSM_OK);
    assert_promises(&b, 0, NONE, NONE, BROKEN);
    steps_end_job(&b.x, job, SUCCESS);
    fixture_end(&b.x);
}

/* Goal: "3x" is three times what is usual, and nothing before that is known; an edit changes only
 * runs that are still to come. */
static void test_usual(void **state) {
    struct put_args p = {.name = "s", .longer_than_ms = -3000};
    struct bench b;
    uint64_t job;

    (void) state;
    bench_init(&b, &p);
    for (int i = 0; i < FSM_SCHEDULE_RUNS_USUAL; i++) {
        job = steps_tick(&b.x, b.seq, TICK_S + i * 600)->job_seq;
        (void) steps_run_job(&b.x, job);
        assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
        b.x.now_ms += (i + 1) * MINUTE_MS;
        steps_end_job(&b.x, job, SUCCESS);
        assert_promises(&b, 0, NONE, NONE, NONE);
    }
    job = steps_tick(&b.x, b.seq, TICK_S + 6000)->job_seq;
    (void) steps_run_job(&b.x, job);
    assert_true(fsm_due_ms(b.x.f) == b.x.now_ms + 6 * MINUTE_MS + 1);
    p = (struct put_args){.name = "s", .replace = true};
    (void) steps_put(&b.x, &p);
    assert_true(fsm_due_ms(b.x.f) == b.x.now_ms + 6 * MINUTE_MS + 1);
    b.x.now_ms += 6 * MINUTE_MS + 1;
    steps_end_job(&b.x, job, SUCCESS); /* before DueJobs was applied */
    assert_promises(&b, 0, NONE, NONE, BROKEN);
    fixture_end(&b.x);
}

/* Goal: a tick that waited and did not run keeps a line of its own. It may have broken a promise
 * while it waited, so later ticks with the same reason must not join it. */
static void test_waiting_tick_keeps_its_line(void **state) {
    struct put_args p = {.name = "s", .overlap = P_(BUFFER_ONE), .start_within_ms = 10 * MINUTE_MS};
    struct bench b;
    uint64_t job;

    (void) state;
    bench_init(&b, &p);
    job = steps_tick(&b.x, b.seq, TICK_S)->job_seq;
    (void) steps_run_job(&b.x, job);
    (void) steps_tick(&b.x, b.seq, TICK_S + 60);
    assert_int_equal(steps_pause(&b.x, "s", true, 0), FSM_OK);
    steps_end_job(&b.x, job, SUCCESS);
    (void) steps_tick(&b.x, b.seq, TICK_S + 120);
    assert_int_equal(line(&b, 0)->reason, R_(PAUSED));
    assert_int_equal(line(&b, 0)->count, 1);
    assert_int_equal(line(&b, 1)->reason, R_(PAUSED));
    fixture_end(&b.x);
}

/* Goal: if the history drops the line of a waiting tick, its new line shows the broken promise. */
static void test_waiting_tick_outlives_its_line(void **state) {
    struct put_args p = {.name = "s", .overlap = P_(BUFFER_ONE), .start_within_ms = MINUTE_MS};
    struct bench b;
    uint64_t job;

    (void) state;
    bench_init(&b, &p);
    job = steps_tick(&b.x, b.seq, TICK_S)->job_seq;
    (void) steps_run_job(&b.x, job);
    (void) steps_tick(&b.x, b.seq, TICK_S + 1);
    wait_until(&b, 2 * MINUTE_MS);
    for (int64_t i = 0; i < 60; i++) { /* two lines each */
        (void) steps_tick(&b.x, b.seq, TICK_S + 200 + i);
        assert_int_equal(fixture_do(&b.x, cmd_run_schedule("s", R_(TRIGGER), NULL, 0, false, "", "",
                                                           b.x.now_ms)),
                         FSM_OK);
    }
    steps_end_job(&b.x, job, SUCCESS);
    assert_int_equal(line(&b, 0)->tick_s, TICK_S + 1);
    assert_promises(&b, 0, BROKEN, NONE, NONE);
    fixture_end(&b.x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_outcomes),
        cmocka_unit_test(test_never_begun),
        cmocka_unit_test(test_not_run),
        cmocka_unit_test(test_moments),
        cmocka_unit_test(test_usual),
        cmocka_unit_test(test_waiting_tick_keeps_its_line),
        cmocka_unit_test(test_waiting_tick_outlives_its_line),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
