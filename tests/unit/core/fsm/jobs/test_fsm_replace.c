/* UNIQUE_CONFLICT_REPLACE in the state machine, at the boundaries that the simulator rarely
 * reaches. Method: commands are applied one by one at chosen times, and the state machine is
 * reopened from its store after each submit. */
#include "core/fsm/record.h"
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define HOUR_MS (3600LL * 1000)

static struct fixture x;

static int at_level_4(void **state) {
    (void) state;
    steps_begin_at(&x, 4);
    x.queue = "q";
    return 0;
}

static int at_level_5(void **state) {
    (void) at_level_4(state);
    fixture_set_level(&x, 5);
    return 0;
}

static int tear_down(void **state) {
    (void) state;
    fixture_end(&x);
    return 0;
}

/* A job that replaces the holder of the unique key @key. */
#define REPLACING(...) JOB(.on_conflict = CONFLICT(REPLACE), .unique = __VA_ARGS__)

/* Submits @j, restarts the state machine, and returns the number of the job. */
static uint64_t add_and_restart(struct job_args j) {
    const uint64_t seq = fixture_add_job(&x, j);

    fixture_restart(&x);
    return seq;
}

/* Only the numbers in the returned record are valid. */
static struct record_job record_of(uint64_t seq) {
    _cleanup_(arena_done) struct arena arena = {0};
    struct record_job rec;

    arena_init(&arena, 1 << 20);
    assert_int_equal(fsm_read_job_flat(x.f, seq, &arena, &rec), 0);
    return rec;
}

static unsigned holds_of(uint64_t seq) {
    return fsm_job_find(x.f, seq)->holds;
}

static void test_successor_starts_after_any_end(void **state) {
    (void) state;
    for (enum ending how = SUCCESS; how <= CANCEL; how++) {
        uint64_t started = add_and_restart(REPLACING("K")), first, second;

        (void) steps_run_job(&x, started);
        first = add_and_restart(REPLACING("K"));
        second = add_and_restart(REPLACING("K"));
        assert_int_equal(record_of(first).replaced_by, second);
        assert_int_equal(record_of(second).replaces, first);
        assert_int_equal(holds_of(second), FSM_HOLD_KEY);
        steps_end_job(&x, started, how);
        assert_true(x.out->jobs_released);
        (void) steps_run_to_end(&x, second, SUCCESS);
    }
}

static void test_delay_restarts_up_to_the_limit(void **state) {
    const struct job_args j = REPLACING("K", .delay_ms = 1000, .max_delay_ms = 2500);
    const int64_t start_ms = x.now_ms, ends_ms[] = {1000, 1900, 2500};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(ends_ms); i++) {
        x.now_ms = start_ms + (int64_t) i * 900;
        assert_int_equal(record_of(add_and_restart(j)).wait_until_ms, start_ms + ends_ms[i]);
    }
    x.now_ms = start_ms + 2499;
    assert_int_equal(holds_of(add_and_restart(j)), FSM_HOLD_TIME);
    x.now_ms++;
    (void) steps_run_job(&x, add_and_restart(j));
    assert_int_equal(record_of(add_and_restart(j)).wait_until_ms,
                     x.now_ms + 1000); /* a new chain */
}

static void test_replacement_keeps_its_place(void **state) {
    uint64_t newest;

    (void) state;
    (void) add_and_restart(REPLACING("K"));
    x.now_ms++;
    (void) add_and_restart(JOB(0));
    x.now_ms++;
    (void) add_and_restart(REPLACING("K"));
    newest = add_and_restart(REPLACING("K"));
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, newest);
}

static void test_assignment_reaches_the_replacement(void **state) {
    const uint64_t incarnation = fsm_worker_find(x.f, WORKER)->incarnation;
    const uint64_t planned = add_and_restart(REPLACING("K"));
    uint64_t newest;

    (void) state;
    (void) add_and_restart(REPLACING("K", .delay_ms = 1000));
    assert_int_equal(fixture_assign(&x, planned, WORKER, incarnation), FSM_NOT_PENDING);
    newest = add_and_restart(REPLACING("K"));
    assert_int_equal(fixture_assign(&x, planned, WORKER, incarnation), FSM_OK);
    assert_int_equal(fsm_job_find(x.f, newest)->state, S(RUNNING));
    (void) add_and_restart(REPLACING("K"));
    assert_int_equal(fixture_assign(&x, planned, WORKER, incarnation), FSM_NOT_PENDING);
}

static void test_rejections(void **state) {
    const uint64_t plain = add_and_restart(JOB(.unique = "K"));
    const uint64_t dependent = add_and_restart(JOB(.after = plain));
    uint64_t newest;

    (void) state;
    assert_int_equal(fixture_try_job(&x, REPLACING("K"))->code, FSM_UNIQUE_TAKEN);
    assert_int_equal(fixture_do(&x, cmd_cancel(dependent, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_try_job(&x, REPLACING("K", .queue = "other"))->code, FSM_UNIQUE_TAKEN);
    newest = add_and_restart(REPLACING("K"));
    assert_int_equal(fixture_try_job(&x, JOB(.after = plain))->code, FSM_REFUSED);
    assert_int_equal(fixture_try_job(&x, JOB(.after = newest))->code, FSM_REFUSED);
    assert_int_equal(fixture_do(&x, cmd_retry(plain, x.now_ms)), FSM_REFUSED);
}

/* A manual retry has an old input, so it must not displace a newer one. */
static void test_retry_replaces_nothing(void **state) {
    const uint64_t failed = add_and_restart(REPLACING("K"));
    uint64_t newest;

    (void) state;
    (void) steps_run_to_end(&x, failed, FAILURE);
    newest = add_and_restart(REPLACING("K"));
    assert_int_equal(fixture_do(&x, cmd_retry(failed, x.now_ms)), FSM_EXISTING);
    assert_non_null(fsm_job_find(x.f, newest));
}

static uint64_t run(struct job_args j, enum ending how) {
    return steps_run_to_end(&x, add_and_restart(j), how);
}

static enum fsm_code retry(uint64_t seq) {
    return fixture_do(&x, cmd_retry(seq, x.now_ms));
}

static void test_only_the_last_input_is_retried(void **state) {
    const uint64_t first = run(REPLACING("K"), FAILURE);
    const uint64_t second = run(REPLACING("K"), FAILURE);
    const uint64_t cancelled = run(REPLACING("C"), CANCEL);
    const uint64_t recovered = run(REPLACING("R"), FAILURE);

    (void) state;
    (void) run(REPLACING("K", .queue = "other"), SUCCESS);
    (void) run(REPLACING("C"), SUCCESS);
    (void) run(JOB(.unique = "R"), SUCCESS);
    assert_true(record_of(first).dismissed && record_of(recovered).dismissed);
    assert_false(record_of(second).dismissed);
    assert_int_equal(retry(first), FSM_REFUSED);
    assert_int_equal(retry(cancelled), FSM_REFUSED);
    assert_int_equal(retry(recovered), FSM_REFUSED);
    assert_int_equal(retry(second), FSM_OK);
}

static void test_cancelled_successor_hides_no_failure(void **state) {
    const uint64_t started = add_and_restart(REPLACING("K"));
    uint64_t successor;

    (void) state;
    (void) steps_run_job(&x, started);
    successor = add_and_restart(REPLACING("K"));
    assert_int_equal(fixture_do(&x, cmd_cancel(successor, x.now_ms)), FSM_OK);
    steps_end_job(&x, started, FAILURE);
    assert_false(record_of(started).dismissed);
    assert_int_equal(retry(successor), FSM_OK);
    successor = x.out->results[0].job_seq;
    (void) steps_run_to_end(&x, successor, SUCCESS);
    assert_true(record_of(started).dismissed);
    assert_int_equal(retry(started), FSM_REFUSED);
}

static void test_cancelled_replacement_hides_no_failure(void **state) {
    const uint64_t failed = run(REPLACING("K"), FAILURE);
    const uint64_t cancelled = run(REPLACING("K"), CANCEL);

    (void) state;
    (void) add_and_restart(REPLACING("K"));
    assert_int_equal(fixture_do(&x, cmd_cancel(add_and_restart(REPLACING("K")), x.now_ms)), FSM_OK);
    assert_false(record_of(failed).dismissed);
    assert_int_equal(retry(cancelled), FSM_REFUSED);
    assert_int_equal(retry(failed), FSM_OK);
}

static void test_retry_of_older_input_keeps_the_newer(void **state) {
    const uint64_t failed = run(REPLACING("K"), FAILURE);
    const uint64_t cancelled = run(REPLACING("K"), CANCEL);
    uint64_t again;

    (void) state;
    assert_int_equal(retry(failed), FSM_OK);
    again = x.out->results[0].job_seq;
    (void) steps_run_to_end(&x, again, SUCCESS);
    assert_int_equal(retry(cancelled), FSM_OK);
}

static void test_other_timeouts_start_again(void **state) {
    struct job_args j = REPLACING("K", .queue_timeout_ms = HOUR_MS);

    (void) state;
    (void) add_and_restart(j);
    x.now_ms += 3000;
    j.queue_timeout_ms = j.total_timeout_ms = 2000;
    (void) add_and_restart(j);
    assert_int_equal(fsm_due_ms(x.f), x.now_ms + 2000);
    j.delay_ms = 5000; /* the timeouts of a delayed job have not started */
    (void) add_and_restart(j);
    assert_int_equal(fsm_due_ms(x.f), x.now_ms + 5000);
}

static void test_replacement_keeps_its_timeouts(void **state) {
    const struct job_args jobs[] = {REPLACING("Q", .queue_timeout_ms = 2500),
                                    REPLACING("T", .total_timeout_ms = 2500)};

    (void) state;
    for (size_t k = 0; k < ARRAY_LEN(jobs); k++) {
        const int64_t start_ms = x.now_ms;
        uint64_t seq = 0;

        for (int i = 0; i < 3; i++, x.now_ms += 1000)
            seq = add_and_restart(jobs[k]);
        assert_int_equal(fsm_due_ms(x.f), start_ms + 2500);
        assert_int_equal(fixture_do(&x, cmd_due(x.now_ms)), FSM_OK);
        assert_int_equal(record_of(seq).state, S(FAILED));
    }
}

/* A cancellation of pending jobs can be overtaken by an assignment. */
static void test_only_pending_is_cancelled(void **state) {
    Chronos__Internal__V1__CancelJobItem item = CHRONOS__INTERNAL__V1__CANCEL_JOB_ITEM__INIT;
    Chronos__Internal__V1__CancelJob body = CHRONOS__INTERNAL__V1__CANCEL_JOB__INIT;
    Chronos__Internal__V1__LogCommand c = LOG_COMMAND(CANCEL_JOB, cancel_job, &body);
    Chronos__Internal__V1__CancelJobItem *items[] = {&item};

    (void) state;
    body.items = items;
    body.n_items = 1;
    item.only_pending = true;
    item.job_seq = add_and_restart(REPLACING("K"));
    (void) steps_run_job(&x, item.job_seq);
    assert_int_equal(fixture_do(&x, fixture_encode(&c, x.now_ms)), FSM_NOT_PENDING);
    assert_false(record_of(item.job_seq).cancel_requested);
    item.job_seq = add_and_restart(REPLACING("K"));
    assert_int_equal(fixture_do(&x, fixture_encode(&c, x.now_ms)), FSM_OK);
}

/* The next job of the key would otherwise find a record that names a missing job. */
static void test_removal_forgets_the_last_input(void **state) {
    const uint64_t failed = run(REPLACING("K"), FAILURE);
    Chronos__Internal__V1__SetRetention rules = CHRONOS__INTERNAL__V1__SET_RETENTION__INIT;

    (void) state;
    rules.ended_ms = rules.failed_ms = 1000;
    assert_int_equal(fixture_do(&x, cmd_retention(&rules, x.now_ms)), FSM_OK);
    x.now_ms += HOUR_MS;
    assert_int_equal(fixture_do(&x, cmd_remove(failed, x.now_ms)), FSM_OK);
    assert_int_equal(retry(run(REPLACING("K"), FAILURE)), FSM_OK);
}

static void test_replacement_keeps_the_ready_time(void **state) {
    const int64_t start_ms = x.now_ms;
    uint64_t seq;

    (void) state;
    for (int i = 0; i < 3; i++, x.now_ms += 1000) {
        seq = add_and_restart(REPLACING("K"));
        assert_int_equal(fsm_job_find(x.f, seq)->ready_ms, start_ms);
    }
    seq = add_and_restart(REPLACING("K", .delay_ms = 1000));
    x.now_ms += 1000;
    assert_int_equal(fixture_do(&x, cmd_due(x.now_ms)), FSM_OK);
    assert_int_equal(fsm_job_find(x.f, seq)->ready_ms, x.now_ms);
}

static size_t count_removable(void) {
    struct fsm_old_jobs old;

    assert_int_equal(fsm_look_for_old(x.f, 1, UINT64_MAX, (struct fsm_excess){0}, x.now_ms, &old),
                     0);
    return old.count;
}

static void test_replaced_job_is_kept_for_an_hour(void **state) {
    const uint64_t keyed = add_and_restart(REPLACING("K", .idempotency_key = "mine"));
    const uint64_t replaced = add_and_restart(REPLACING("K"));
    const uint64_t cancelled = add_and_restart(REPLACING("K"));

    (void) state;
    assert_int_equal(fixture_do(&x, cmd_cancel(cancelled, x.now_ms)), FSM_OK);
    x.now_ms += HOUR_MS - 1;
    assert_int_equal(count_removable(), 0);
    assert_int_equal(fixture_do(&x, cmd_remove(replaced, x.now_ms)), FSM_REFUSED);
    x.now_ms++;
    assert_int_equal(count_removable(), 1);
    assert_int_equal(fixture_do(&x, cmd_remove(replaced, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_remove(keyed, x.now_ms)), FSM_REFUSED);
    assert_int_equal(fixture_do(&x, cmd_remove(cancelled, x.now_ms)), FSM_REFUSED);
}

/* Release 0.4.0 treats an unknown conflict rule as the default. */
static void test_level_4_is_unchanged(void **state) {
    const uint64_t holder = add_and_restart(REPLACING("K"));

    (void) state;
    assert_int_equal(fixture_try_job(&x, REPLACING("K"))->code, FSM_EXISTING);
    assert_int_equal(fixture_try_job(&x, JOB(.after = holder))->code, FSM_OK);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_successor_starts_after_any_end, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_delay_restarts_up_to_the_limit, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_replacement_keeps_its_place, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_assignment_reaches_the_replacement, at_level_5,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_rejections, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_retry_replaces_nothing, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_only_the_last_input_is_retried, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_cancelled_successor_hides_no_failure, at_level_5,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_cancelled_replacement_hides_no_failure, at_level_5,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_replacement_keeps_its_timeouts, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_retry_of_older_input_keeps_the_newer, at_level_5,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_other_timeouts_start_again, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_only_pending_is_cancelled, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_removal_forgets_the_last_input, at_level_5, tear_down),
        cmocka_unit_test_setup_teardown(test_replacement_keeps_the_ready_time, at_level_5,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_replaced_job_is_kept_for_an_hour, at_level_5,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_level_4_is_unchanged, at_level_4, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
