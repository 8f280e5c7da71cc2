/* Jobs that wait for an instant, in the state machine: who is held, until when, and what happens
 * then. Method: commands applied one by one, the state opened anew in between. */
#include "unit/core/fsm/schedule_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define HOUR_MS 3600000LL

static const struct fixture_setup setup = {.level = 2, .slots = 1000};

/* DueJobs at @now_ms; whether something was due. */
static bool due(struct fixture *x, int64_t now_ms) {
    x->now_ms = now_ms;
    assert_int_equal(fixture_do(x, cmd_due(now_ms)), FSM_OK);
    fsm_check_invariants(x->f);
    return x->out->results[0].changed;
}

/* Goal: a job with a time is given to nobody before it, also by an assignment that is made too
 * early, and others pass it; at its time it is ready, in its old place, and the scheduler is told.
 */
static void test_waits(void **state) {
    struct fixture x;
    int64_t t;
    uint64_t at, later, now;

    (void) state;
    fixture_begin(&x, setup);
    t = x.now_ms;
    assert_true(fsm_due_ms(x.f) == INT64_MAX);
    later = fixture_add_job(&x, JOB(.delay_ms = 2 * HOUR_MS));
    at = fixture_add_job(&x, JOB(.run_at_ms = t + HOUR_MS));
    now = fixture_add_job(&x, JOB(.run_at_ms = t - HOUR_MS)); /* an instant that is over */
    assert_true(fsm_due_ms(x.f) == t + HOUR_MS);
    fixture_restart(&x);
    assert_true(fsm_due_ms(x.f) == t + HOUR_MS);
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, now);
    assert_null(order_next(&fsm_ready_queues_next(x.f, x.now_ms)->line));
    assert_int_equal(fixture_assign(&x, at, "w1", 7), FSM_NOT_PENDING);
    assert_false(due(&x, t + HOUR_MS - 1));
    assert_false(x.out->jobs_released);
    assert_true(due(&x, t + HOUR_MS));
    assert_true(x.out->jobs_released);
    assert_int_equal(x.out->events_count, 0);
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, at);
    assert_int_equal(order_next(&fsm_ready_queues_next(x.f, x.now_ms)->line)->tie, now);
    fixture_restart(&x);
    assert_int_equal(fixture_assign(&x, at, "w1", 7), FSM_OK);
    assert_int_equal(fixture_assign(&x, later, "w1", 7), FSM_NOT_PENDING);
    assert_true(due(&x, t + 2 * HOUR_MS));
    assert_int_equal(fixture_assign(&x, later, "w1", 7), FSM_OK);
    assert_true(fsm_due_ms(x.f) == INT64_MAX);
    fixture_end(&x);
}

/* Goal: when the clock is set, a delay is as long as it was, and an instant is what it was. */
static void test_clock_is_set(void **state) {
    struct fixture x;
    int64_t t;
    uint64_t at, delayed;

    (void) state;
    fixture_begin(&x, setup);
    t = x.now_ms;
    delayed = fixture_add_job(&x, JOB(.delay_ms = 2 * HOUR_MS));
    at = fixture_add_job(&x, JOB(.run_at_ms = t + 3 * HOUR_MS));
    x.now_ms = t + HOUR_MS; /* no time has passed */
    assert_int_equal(fixture_do(&x, cmd_step_clock(HOUR_MS, x.now_ms)), FSM_OK);
    fixture_restart(&x);
    assert_true(fsm_due_ms(x.f) == t + 3 * HOUR_MS); /* both now */
    x.now_ms = t - HOUR_MS;
    assert_int_equal(fixture_do(&x, cmd_step_clock(-2 * HOUR_MS, x.now_ms)), FSM_OK);
    assert_true(fsm_due_ms(x.f) == t + HOUR_MS);
    assert_true(due(&x, t + HOUR_MS));
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, delayed);
    assert_null(order_next(&fsm_ready_queues_next(x.f, x.now_ms)->line));
    assert_true(due(&x, t + 3 * HOUR_MS));
    assert_int_equal(order_next(&fsm_ready_queues_next(x.f, x.now_ms)->line)->tie, at);
    fixture_end(&x);
}

/* Goal: one entry does a bounded part of what is due, the earliest first, and the next goes on. */
static void test_many_at_once(void **state) {
    struct fixture x;
    int64_t t;

    (void) state;
    fixture_begin(&x, setup);
    t = x.now_ms;
    for (int i = 0; i <= FSM_DUE_MAX; i++)
        (void) fixture_add_job(&x, JOB(.run_at_ms = t + HOUR_MS - i));
    assert_true(due(&x, t + 2 * HOUR_MS));
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq,
                     2); /* the first job is the last that is due */
    assert_true(fsm_due_ms(x.f) == t + HOUR_MS);
    assert_true(due(&x, t + 2 * HOUR_MS));
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, 1);
    assert_false(due(&x, t + 2 * HOUR_MS));
    fixture_end(&x);
}

/* Goal: a held job is cancelled at once, like any other that waits; the one that is left is found
 * when the state is opened, however many have ended behind it. */
static void test_cancel(void **state) {
    struct fixture x;
    uint64_t kept;

    (void) state;
    fixture_begin(&x, setup);
    kept = fixture_add_job(&x, JOB(.delay_ms = HOUR_MS));
    for (int i = 0; i < 50; i++)
        assert_int_equal(
            fixture_do(&x, cmd_cancel(fixture_add_job(&x, JOB(.delay_ms = 2 + i % 7)), x.now_ms)),
            FSM_OK);
    assert_int_equal(x.out->events[0].to, CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED);
    assert_true(fsm_due_ms(x.f) == x.now_ms + HOUR_MS);
    fixture_restart(&x);
    assert_non_null(fsm_job_find(x.f, kept));
    assert_true(due(&x, x.now_ms + HOUR_MS));
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, kept);
    fixture_end(&x);
}

/* Goal: while an older release may be a member, nothing of this is in the state. */
static void test_level_one(void **state) {
    struct fixture x;

    (void) state;
    fixture_begin(&x, (struct fixture_setup){.level = 1, .slots = 1000});
    assert_int_equal(fixture_add_job(&x, JOB(.run_at_ms = x.now_ms + HOUR_MS)), 1);
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, 1);
    assert_true(fsm_due_ms(x.f) == INT64_MAX);
    fixture_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_waits),        cmocka_unit_test(test_clock_is_set),
        cmocka_unit_test(test_many_at_once), cmocka_unit_test(test_cancel),
        cmocka_unit_test(test_level_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
