/* Jobs that are tried again after a failure, those whose time is over, and those that are run again
 * by hand. Method: commands applied one by one, the state opened anew in between. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define AE(x) CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_##x
#define MINUTE_MS 60000LL

struct bench {
    struct fixture x;
    Chronos__V1__JobSpec spec;
    Chronos__V1__Retry retry;
};

static void bench_init(struct bench *b) {
    *b = (struct bench){0};
    fixture_begin(&b->x, (struct fixture_setup){.level = 2, .slots = 100});
    chronos__v1__job_spec__init(&b->spec);
    chronos__v1__retry__init(&b->retry);
    b->spec.retry = &b->retry;
}

static void start(struct bench *b, uint64_t seq) {
    assert_int_equal(fixture_assign(&b->x, seq, "w1", 7), FSM_OK);
}

static enum fsm_code report(struct bench *b, uint64_t seq, uint64_t token,
                            Chronos__V1__AttemptOutcome outcome, Chronos__V1__FailureReason reason,
                            int exit_code) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    u.job_seq = seq;
    u.fencing_token = token;
    u.outcome = outcome;
    u.reason = reason;
    u.exit_code = exit_code;
    u.started = true;
    u.output_bytes = 5;
    return fixture_do(&b->x, COMMAND(UPDATE_JOB_STATUS, u, b->x.now_ms));
}

/* Its attempt begins and fails so. */
static void fail_by(struct bench *b, uint64_t seq, Chronos__V1__FailureReason reason, int code) {
    start(b, seq);
    assert_int_equal(
        report(b, seq, fsm_job_find(b->x.f, seq)->fencing_token, O(FAILED), reason, code), FSM_OK);
}

/* The next instant comes. */
static void wait(struct bench *b) {
    assert_true(fsm_due_ms(b->x.f) != INT64_MAX);
    b->x.now_ms = MAX(fsm_due_ms(b->x.f), b->x.now_ms);
    assert_int_equal(fixture_do(&b->x, cmd_due(b->x.now_ms)), FSM_OK);
}

static void assert_near(int64_t got_ms, int64_t want_ms) {
    if (got_ms < want_ms - want_ms / 10 || got_ms > want_ms + want_ms / 10)
        fail_msg("waits %lld ms, must be %lld or up to a tenth more or less", (long long) got_ms,
                 (long long) want_ms);
}

/* Goal: a failed job waits, is tried again and fails for good after its last try; each wait is
 * twice the one before, up to the cap; what failed stays readable. */
static void test_tries(void **state) {
    static const int64_t waits_ms[] = {10000, 20000, 40000, 80000, 160000, 300000, 300000};
    struct bench b;
    uint64_t seq;

    (void) state;
    bench_init(&b);
    b.retry.times = ARRAY_LEN(waits_ms);
    seq = fixture_add_spec(&b.x, &b.spec);
    for (size_t i = 0; i < ARRAY_LEN(waits_ms); i++) {
        fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), (int) i + 1);
        assert_int_equal(b.x.out->events[0].to, S(PENDING));
        fixture_restart(&b.x);
        assert_int_equal(fixture_assign(&b.x, seq, "w1", 7), FSM_NOT_PENDING);
        assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, waits_ms[i]);
        assert_int_equal(fixture_read_job(&b.x, seq)->failures, i + 1);
        assert_int_equal(fixture_read_job(&b.x, seq)->failure_reason, 0);
        wait(&b);
    }
    fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 9);
    assert_null(fsm_job_find(b.x.f, seq));
    assert_int_equal(fixture_read_job(&b.x, seq)->state, S(FAILED));
    assert_int_equal(fixture_read_job(&b.x, seq)->exit_code, 9);
    assert_int_equal(fixture_read_job(&b.x, seq)->failures, ARRAY_LEN(waits_ms) + 1);
    assert_int_equal(fixture_read_job(&b.x, seq)->lost_attempts, 0);
    assert_int_equal(fixture_read_job(&b.x, seq)->earlier->n_items, ARRAY_LEN(waits_ms));
    assert_int_equal(fixture_read_job(&b.x, seq)->earlier->items[2]->end, AE(FAILED));
    assert_int_equal(fixture_read_job(&b.x, seq)->earlier->items[2]->failure_reason,
                     FAILURE_REASON(EXIT_CODE));
    assert_int_equal(fixture_read_job(&b.x, seq)->earlier->items[2]->exit_code, 3);
    assert_int_equal(fixture_read_job(&b.x, seq)->earlier->items[2]->output_bytes, 5);
    assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
    fixture_end(&b.x);
}

/* Goal: who asks for retries and says nothing of them has three tries; with its own waits, up to
 * its own cap, or the first one when that is longer. */
static void test_defaults(void **state) {
    static const struct {
        int64_t delay_ms, max_delay_ms, first_ms, second_ms;
        uint32_t factor_milli;
    } cases[] = {
        {0, 0, 10000, 20000, 0},
        {1000, 0, 1000, 1500, 1500},
        {1000, 1200, 1000, 1200, 0},
        {6 * MINUTE_MS, 0, 6 * MINUTE_MS, 6 * MINUTE_MS, 0},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct bench b;
        uint64_t seq;

        bench_init(&b);
        b.retry.delay_ms = cases[i].delay_ms;
        b.retry.max_delay_ms = cases[i].max_delay_ms;
        b.retry.factor_milli = cases[i].factor_milli;
        seq = fixture_add_spec(&b.x, &b.spec);
        fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 1);
        assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, cases[i].first_ms);
        wait(&b);
        fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 1);
        assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, cases[i].second_ms);
        wait(&b);
        fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 1);
        assert_int_equal(fixture_read_job(&b.x, seq)->state, S(FAILED));
        fixture_end(&b.x);
    }
}

/* Goal: with a jitter, the delays fill the range that it selects, and never exceed the maximum. */
static void test_jitter(void **state) {
    static const struct {
        int64_t delay_ms, above_ms;
        uint32_t jitter_milli;
    } cases[] = {{10000, 0, 1000}, {10000, 7500, 250}, {1, 0, 1000}, {1, 0, 1}};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const int64_t quarter_ms = (cases[i].delay_ms - cases[i].above_ms) / 4;
        int64_t least_ms = INT64_MAX, most_ms = 0;
        struct bench b;

        bench_init(&b);
        b.retry.delay_ms = b.retry.max_delay_ms = cases[i].delay_ms;
        b.retry.jitter_milli = cases[i].jitter_milli;
        for (int job = 0; job < 40; job++) {
            const uint64_t seq = fixture_add_spec(&b.x, &b.spec);
            int64_t ms;

            fail_by(&b, seq, FAILURE_REASON(SIGNAL), 0);
            ms = fixture_read_job(&b.x, seq)->wait_until_ms - b.x.now_ms;
            least_ms = MIN(least_ms, ms);
            most_ms = MAX(most_ms, ms);
        }
        assert_in_range(least_ms, cases[i].above_ms + 1, cases[i].above_ms + 1 + quarter_ms);
        assert_in_range(most_ms, cases[i].delay_ms - quarter_ms, cases[i].delay_ms);
        fixture_end(&b.x);
    }
}

/* Goal: jobs that fail together do not come back together. */
static void test_spread(void **state) {
    struct bench b;
    int64_t first_ms = 0;
    unsigned other = 0;

    (void) state;
    bench_init(&b);
    for (int i = 0; i < 20; i++) {
        uint64_t seq = fixture_add_spec(&b.x, &b.spec);
        int64_t ms;

        fail_by(&b, seq, FAILURE_REASON(SIGNAL), 0);
        ms = fixture_read_job(&b.x, seq)->wait_until_ms - b.x.now_ms;
        assert_near(ms, 10000);
        first_ms = first_ms ? first_ms : ms;
        other += ms != first_ms;
    }
    assert_true(other > 10);
    fixture_end(&b.x);
}

/* Goal: who is tried again and who is not, after one failure. */
static void test_which(void **state) {
    static const struct {
        bool asked;
        uint32_t final[2];
        Chronos__V1__FailureReason reason;
        int exit_code;
        Chronos__V1__JobState to;
    } cases[] = {
        {false, {0}, FAILURE_REASON(EXIT_CODE), 1, S(FAILED)},
        {false,
         {0},
         FAILURE_REASON(EXIT_CODE),
         75,
         S(FAILED)}, /* it means nothing without retries */
        {true, {0}, FAILURE_REASON(EXIT_CODE), 1, S(PENDING)},
        {true, {2, 200}, FAILURE_REASON(EXIT_CODE), 1, S(PENDING)},
        {true, {2, 200}, FAILURE_REASON(EXIT_CODE), 200, S(FAILED)},
        {true, {75, 2}, FAILURE_REASON(EXIT_CODE), 75, S(PENDING)},
        {true, {0}, FAILURE_REASON(SIGNAL), 0, S(PENDING)},
        {true, {0}, FAILURE_REASON(TIMEOUT), 0, S(PENDING)},
        {true, {0}, FAILURE_REASON(START), 0, S(FAILED)},
        {true, {0}, FAILURE_REASON(OUT_OF_MEMORY), 0, S(FAILED)},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct bench b;
        uint64_t seq;

        bench_init(&b);
        b.spec.retry = cases[i].asked ? &b.retry : NULL;
        b.retry.final_exit_codes = (uint32_t *) (uintptr_t) cases[i].final;
        b.retry.n_final_exit_codes = cases[i].final[0] ? 2 : 0;
        seq = fixture_add_spec(&b.x, &b.spec);
        fail_by(&b, seq, cases[i].reason, cases[i].exit_code);
        if (fixture_read_job(&b.x, seq)->state != cases[i].to)
            fail_msg("case %zu: state %d, must be %d", i, fixture_read_job(&b.x, seq)->state,
                     cases[i].to);
        fixture_end(&b.x);
    }
}

/* Goal: lost workers and failures are counted apart, and after a cancel nothing is tried again. */
static void test_counts_apart(void **state) {
    struct bench b;
    uint64_t seq;

    (void) state;
    bench_init(&b);
    seq = fixture_add_spec(&b.x, &b.spec);
    start(&b, seq);
    assert_int_equal(fixture_do(&b.x, cmd_lose("w1", 7, b.x.now_ms)), FSM_OK);
    assert_int_equal(fixture_register(&b.x, "w1", 7, 100), FSM_OK);
    fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 1);
    wait(&b);
    fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 1);
    assert_int_equal(fixture_read_job(&b.x, seq)->lost_attempts, 1);
    assert_int_equal(fixture_read_job(&b.x, seq)->failures, 2);
    wait(&b);
    start(&b, seq);
    assert_int_equal(fixture_do(&b.x, cmd_cancel(seq, b.x.now_ms)), FSM_OK);
    assert_int_equal(report(&b, seq, fsm_job_find(b.x.f, seq)->fencing_token, O(FAILED),
                            FAILURE_REASON(EXIT_CODE), 1),
                     FSM_OK);
    assert_int_equal(fixture_read_job(&b.x, seq)->state, S(FAILED));
    fixture_end(&b.x);
}

/* Goal: who waits too long for a worker fails with a reason of its own; the time before it may
 * start does not count, and each wait has the whole time. */
static void test_queue_timeout(void **state) {
    struct bench b;
    uint64_t seq;
    int64_t t;

    (void) state;
    bench_init(&b);
    b.spec.queue_timeout_ms = MINUTE_MS;
    b.spec.delay_ms = 5 * MINUTE_MS;
    t = b.x.now_ms;
    seq = fixture_add_spec(&b.x, &b.spec);
    fixture_restart(&b.x);
    wait(&b);
    assert_true(b.x.now_ms == t + 5 * MINUTE_MS);
    assert_true(fsm_due_ms(b.x.f) == t + 6 * MINUTE_MS);
    fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 1);
    assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, 10000);
    wait(&b);
    fixture_restart(&b.x);
    assert_true(fsm_due_ms(b.x.f) == b.x.now_ms + MINUTE_MS);
    wait(&b);
    assert_int_equal(fixture_read_job(&b.x, seq)->state, S(FAILED));
    assert_int_equal(fixture_read_job(&b.x, seq)->failure_reason, FAILURE_REASON(QUEUE_TIMEOUT));
    assert_non_null(strstr(fixture_read_job(&b.x, seq)->failure_message, "queue_timeout"));
    assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
    fixture_end(&b.x);
}

/* Goal: when the whole time is over what runs is asked to end, and its end is a failure with a
 * reason of its own, however it comes; a result that came all the same counts. */
static void test_total_timeout(void **state) {
    static const struct {
        bool lost;
        Chronos__V1__AttemptOutcome outcome;
        Chronos__V1__JobState to;
        Chronos__V1__FailureReason reason;
    } cases[] = {
        {false, O(CANCELLED), S(FAILED), FAILURE_REASON(TOTAL_TIMEOUT)},
        {false, O(RELEASED), S(FAILED), FAILURE_REASON(TOTAL_TIMEOUT)},
        {true, O(CANCELLED), S(FAILED), FAILURE_REASON(TOTAL_TIMEOUT)},
        {false, O(COMPLETED), S(COMPLETED), FAILURE_REASON(UNSPECIFIED)},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct bench b;
        uint64_t seq, token;
        int64_t t;

        bench_init(&b);
        b.spec.total_timeout_ms = MINUTE_MS;
        t = b.x.now_ms;
        seq = fixture_add_spec(&b.x, &b.spec);
        start(&b, seq);
        token = fsm_job_find(b.x.f, seq)->fencing_token;
        fixture_restart(&b.x);
        wait(&b);
        assert_true(b.x.now_ms == t + MINUTE_MS);
        assert_true(b.x.out->events[0].cancel_requested);
        assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
        fixture_restart(&b.x);
        if (cases[i].lost)
            assert_int_equal(fixture_do(&b.x, cmd_lose("w1", 7, b.x.now_ms)), FSM_OK);
        assert_int_equal(report(&b, seq, token, cases[i].outcome, 0, 0), FSM_OK);
        assert_int_equal(report(&b, seq, token, cases[i].outcome, 0, 0), FSM_OK); /* repeated */
        assert_int_equal(fixture_read_job(&b.x, seq)->state, cases[i].to);
        assert_int_equal(fixture_read_job(&b.x, seq)->failure_reason, cases[i].reason);
        fixture_end(&b.x);
    }
}

/* Goal: the whole time counts the waits between tries, and no try is waited for that could not
 * begin any more: the job then has the failure that it had. */
static void test_total_over_tries(void **state) {
    struct bench b;
    uint64_t seq, waiting;

    (void) state;
    bench_init(&b);
    b.spec.total_timeout_ms = 25000;
    seq = fixture_add_spec(&b.x, &b.spec);
    waiting = fixture_add_spec(&b.x, &b.spec);
    fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 3);
    wait(&b);
    fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 4); /* 20 s more would be too late */
    assert_int_equal(fixture_read_job(&b.x, seq)->state, S(FAILED));
    assert_int_equal(fixture_read_job(&b.x, seq)->failure_reason, FAILURE_REASON(EXIT_CODE));
    wait(&b);
    assert_int_equal(fixture_read_job(&b.x, waiting)->failure_reason,
                     FAILURE_REASON(TOTAL_TIMEOUT));
    fixture_end(&b.x);
}

/* Goal: a job that failed is run again once, however often it is asked for; both say so. What has
 * not ended, has completed or is not known is refused. */
static void test_by_hand(void **state) {
    struct bench b;
    uint64_t seq, again, good;

    (void) state;
    bench_init(&b);
    b.spec.retry = NULL;
    b.spec.delay_ms = MINUTE_MS;
    seq = fixture_add_spec(&b.x, &b.spec);
    assert_int_equal(fixture_do(&b.x, cmd_retry(seq, b.x.now_ms)), FSM_REFUSED);
    wait(&b);
    fail_by(&b, seq, FAILURE_REASON(EXIT_CODE), 1);
    assert_int_equal(fixture_do(&b.x, cmd_retry(seq, b.x.now_ms)), FSM_OK);
    again = b.x.out->results[0].job_seq;
    assert_true(again > seq);
    fixture_restart(&b.x);
    b.x.now_ms += 48 * 60 * MINUTE_MS;
    assert_int_equal(fixture_do(&b.x, cmd_retry(seq, b.x.now_ms)), FSM_EXISTING);
    assert_int_equal(b.x.out->results[0].job_seq, again);
    assert_int_equal(fixture_read_job(&b.x, seq)->retried_as, again);
    assert_int_equal(fixture_read_job(&b.x, again)->retry_of, seq);
    assert_string_equal(fixture_read_job(&b.x, again)->queue, "default");
    assert_int_equal(fixture_read_job(&b.x, again)->max_attempts, 3);
    assert_int_equal(fsm_ready_queues_next(b.x.f, b.x.now_ms)->seq,
                     again); /* the delay was for the first time */
    fail_by(&b, again, FAILURE_REASON(EXIT_CODE), 1);
    assert_int_equal(fixture_do(&b.x, cmd_retry(again, b.x.now_ms)), FSM_OK);
    good = b.x.out->results[0].job_seq;
    start(&b, good);
    assert_int_equal(
        fixture_update(&b.x, good, fsm_job_find(b.x.f, good)->fencing_token, O(COMPLETED)), FSM_OK);
    assert_int_equal(fixture_do(&b.x, cmd_retry(good, b.x.now_ms)), FSM_REFUSED);
    assert_int_equal(fixture_do(&b.x, cmd_retry(77, b.x.now_ms)), FSM_NOT_FOUND);
    fixture_end(&b.x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tries),
        cmocka_unit_test(test_spread),
        cmocka_unit_test(test_jitter),
        cmocka_unit_test(test_defaults),
        cmocka_unit_test(test_which),
        cmocka_unit_test(test_counts_apart),
        cmocka_unit_test(test_queue_timeout),
        cmocka_unit_test(test_total_timeout),
        cmocka_unit_test(test_total_over_tries),
        cmocka_unit_test(test_by_hand),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
