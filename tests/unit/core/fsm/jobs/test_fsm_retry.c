/* Jobs that are tried again after a failure, those whose time is over, and those that are run again
 * by hand. Method: commands applied one by one, the state opened anew in between. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define JS(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x
#define AO(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x
#define FR(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x
#define AE(x) CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_##x
#define MINUTE_MS 60000LL

struct bench {
    struct fixture x;
    struct arena arena;
    Chronos__V1__JobSpec spec;
    Chronos__V1__Retry retry;
};

static void begin(struct bench *b) {
    *b = (struct bench){0};
    arena_init(&b->arena, 1 << 20);
    fixture_init(&b->x, NULL);
    assert_int_equal(fixture_do(&b->x, cmd_set_feature_level(2, b->x.now_ms)), FSM_OK);
    assert_int_equal(fixture_register(&b->x, "w1", 7, 100), FSM_OK);
    chronos__v1__job_spec__init(&b->spec);
    chronos__v1__retry__init(&b->retry);
    b->spec.retry = &b->retry;
}

static void done(struct bench *b) {
    fsm_check_invariants(b->x.f);
    arena_done(&b->arena);
    fixture_done(&b->x);
}

static void restart(struct bench *b) {
    fsm_check_invariants(b->x.f);
    assert_int_equal(fsm_write_back(b->x.f), 0);
    fixture_reopen(&b->x);
}

static uint64_t submit(struct bench *b) {
    assert_int_equal(fixture_do(&b->x, cmd_submit_spec(&b->spec, 3, b->x.now_ms)), FSM_OK);
    return b->x.out->results[0].job_seq;
}

static const Chronos__Internal__V1__JobRecord *record(struct bench *b, uint64_t seq) {
    Chronos__Internal__V1__JobRecord *rec = NULL;

    arena_clear(&b->arena);
    assert_int_equal(fsm_read_job(b->x.f, seq, &b->arena, &rec), 0);
    return rec;
}

static void start(struct bench *b, uint64_t seq) {
    assert_int_equal(fixture_assign(&b->x, seq, "w1", 7), FSM_OK);
}

static enum fsm_code report(struct bench *b, uint64_t seq, uint64_t token,
                            Chronos__V1__AttemptOutcome outcome, Chronos__V1__FailureReason reason,
                            int exit_code) {
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    u.job_seq = seq;
    u.fencing_token = token;
    u.outcome = outcome;
    u.reason = reason;
    u.exit_code = exit_code;
    u.started = true;
    u.output_bytes = 5;
    c.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_UPDATE_JOB_STATUS;
    c.update_job_status = &u;
    return fixture_do(&b->x, fixture_encode(&c, b->x.now_ms));
}

/* Its attempt begins and fails so. */
static void fail_by(struct bench *b, uint64_t seq, Chronos__V1__FailureReason reason, int code) {
    start(b, seq);
    assert_int_equal(
        report(b, seq, fsm_job_find(b->x.f, seq)->fencing_token, AO(FAILED), reason, code), FSM_OK);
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
    begin(&b);
    b.retry.times = ARRAY_LEN(waits_ms);
    seq = submit(&b);
    for (size_t i = 0; i < ARRAY_LEN(waits_ms); i++) {
        fail_by(&b, seq, FR(EXIT_CODE), (int) i + 1);
        assert_int_equal(b.x.out->events[0].to, JS(PENDING));
        restart(&b);
        assert_int_equal(fixture_assign(&b.x, seq, "w1", 7), FSM_NOT_PENDING);
        assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, waits_ms[i]);
        assert_int_equal(record(&b, seq)->failures, i + 1);
        assert_int_equal(record(&b, seq)->failure_reason, 0);
        wait(&b);
    }
    fail_by(&b, seq, FR(EXIT_CODE), 9);
    assert_null(fsm_job_find(b.x.f, seq));
    assert_int_equal(record(&b, seq)->state, JS(FAILED));
    assert_int_equal(record(&b, seq)->exit_code, 9);
    assert_int_equal(record(&b, seq)->failures, ARRAY_LEN(waits_ms) + 1);
    assert_int_equal(record(&b, seq)->lost_attempts, 0);
    assert_int_equal(record(&b, seq)->earlier->n_items, ARRAY_LEN(waits_ms));
    assert_int_equal(record(&b, seq)->earlier->items[2]->end, AE(FAILED));
    assert_int_equal(record(&b, seq)->earlier->items[2]->failure_reason, FR(EXIT_CODE));
    assert_int_equal(record(&b, seq)->earlier->items[2]->exit_code, 3);
    assert_int_equal(record(&b, seq)->earlier->items[2]->output_bytes, 5);
    assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
    done(&b);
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

        begin(&b);
        b.retry.delay_ms = cases[i].delay_ms;
        b.retry.max_delay_ms = cases[i].max_delay_ms;
        b.retry.factor_milli = cases[i].factor_milli;
        seq = submit(&b);
        fail_by(&b, seq, FR(EXIT_CODE), 1);
        assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, cases[i].first_ms);
        wait(&b);
        fail_by(&b, seq, FR(EXIT_CODE), 1);
        assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, cases[i].second_ms);
        wait(&b);
        fail_by(&b, seq, FR(EXIT_CODE), 1);
        assert_int_equal(record(&b, seq)->state, JS(FAILED));
        done(&b);
    }
}

/* Goal: jobs that fail together do not come back together. */
static void test_spread(void **state) {
    struct bench b;
    int64_t first_ms = 0;
    unsigned other = 0;

    (void) state;
    begin(&b);
    for (int i = 0; i < 20; i++) {
        uint64_t seq = submit(&b);
        int64_t ms;

        fail_by(&b, seq, FR(SIGNAL), 0);
        ms = record(&b, seq)->wait_until_ms - b.x.now_ms;
        assert_near(ms, 10000);
        first_ms = first_ms ? first_ms : ms;
        other += ms != first_ms;
    }
    assert_true(other > 10);
    done(&b);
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
        {false, {0}, FR(EXIT_CODE), 1, JS(FAILED)},
        {false, {0}, FR(EXIT_CODE), 75, JS(FAILED)}, /* it means nothing without retries */
        {true, {0}, FR(EXIT_CODE), 1, JS(PENDING)},
        {true, {2, 200}, FR(EXIT_CODE), 1, JS(PENDING)},
        {true, {2, 200}, FR(EXIT_CODE), 200, JS(FAILED)},
        {true, {75, 2}, FR(EXIT_CODE), 75, JS(PENDING)},
        {true, {0}, FR(SIGNAL), 0, JS(PENDING)},
        {true, {0}, FR(TIMEOUT), 0, JS(PENDING)},
        {true, {0}, FR(START), 0, JS(FAILED)},
        {true, {0}, FR(OUT_OF_MEMORY), 0, JS(FAILED)},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct bench b;
        uint64_t seq;

        begin(&b);
        b.spec.retry = cases[i].asked ? &b.retry : NULL;
        b.retry.final_exit_codes = (uint32_t *) (uintptr_t) cases[i].final;
        b.retry.n_final_exit_codes = cases[i].final[0] ? 2 : 0;
        seq = submit(&b);
        fail_by(&b, seq, cases[i].reason, cases[i].exit_code);
        if (record(&b, seq)->state != cases[i].to)
            fail_msg("case %zu: state %d, must be %d", i, record(&b, seq)->state, cases[i].to);
        done(&b);
    }
}

/* Goal: lost workers and failures are counted apart, and after a cancel nothing is tried again. */
static void test_counts_apart(void **state) {
    struct bench b;
    uint64_t seq;

    (void) state;
    begin(&b);
    seq = submit(&b);
    start(&b, seq);
    assert_int_equal(fixture_do(&b.x, cmd_lose("w1", 7, b.x.now_ms)), FSM_OK);
    assert_int_equal(fixture_register(&b.x, "w1", 7, 100), FSM_OK);
    fail_by(&b, seq, FR(EXIT_CODE), 1);
    wait(&b);
    fail_by(&b, seq, FR(EXIT_CODE), 1);
    assert_int_equal(record(&b, seq)->lost_attempts, 1);
    assert_int_equal(record(&b, seq)->failures, 2);
    wait(&b);
    start(&b, seq);
    assert_int_equal(fixture_do(&b.x, cmd_cancel(seq, b.x.now_ms)), FSM_OK);
    assert_int_equal(
        report(&b, seq, fsm_job_find(b.x.f, seq)->fencing_token, AO(FAILED), FR(EXIT_CODE), 1),
        FSM_OK);
    assert_int_equal(record(&b, seq)->state, JS(FAILED));
    done(&b);
}

/* Goal: who waits too long for a worker fails with a reason of its own; the time before it may
 * start does not count, and each wait has the whole time. */
static void test_queue_timeout(void **state) {
    struct bench b;
    uint64_t seq;
    int64_t t;

    (void) state;
    begin(&b);
    b.spec.queue_timeout_ms = MINUTE_MS;
    b.spec.delay_ms = 5 * MINUTE_MS;
    t = b.x.now_ms;
    seq = submit(&b);
    restart(&b);
    wait(&b);
    assert_true(b.x.now_ms == t + 5 * MINUTE_MS);
    assert_true(fsm_due_ms(b.x.f) == t + 6 * MINUTE_MS);
    fail_by(&b, seq, FR(EXIT_CODE), 1);
    assert_near(fsm_due_ms(b.x.f) - b.x.now_ms, 10000);
    wait(&b);
    restart(&b);
    assert_true(fsm_due_ms(b.x.f) == b.x.now_ms + MINUTE_MS);
    wait(&b);
    assert_int_equal(record(&b, seq)->state, JS(FAILED));
    assert_int_equal(record(&b, seq)->failure_reason, FR(QUEUE_TIMEOUT));
    assert_non_null(strstr(record(&b, seq)->failure_message, "queue_timeout"));
    assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
    done(&b);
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
        {false, AO(CANCELLED), JS(FAILED), FR(TOTAL_TIMEOUT)},
        {false, AO(RELEASED), JS(FAILED), FR(TOTAL_TIMEOUT)},
        {true, AO(CANCELLED), JS(FAILED), FR(TOTAL_TIMEOUT)},
        {false, AO(COMPLETED), JS(COMPLETED), FR(UNSPECIFIED)},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct bench b;
        uint64_t seq, token;
        int64_t t;

        begin(&b);
        b.spec.total_timeout_ms = MINUTE_MS;
        t = b.x.now_ms;
        seq = submit(&b);
        start(&b, seq);
        token = fsm_job_find(b.x.f, seq)->fencing_token;
        restart(&b);
        wait(&b);
        assert_true(b.x.now_ms == t + MINUTE_MS);
        assert_true(b.x.out->events[0].cancel_requested);
        assert_true(fsm_due_ms(b.x.f) == INT64_MAX);
        restart(&b);
        if (cases[i].lost)
            assert_int_equal(fixture_do(&b.x, cmd_lose("w1", 7, b.x.now_ms)), FSM_OK);
        assert_int_equal(report(&b, seq, token, cases[i].outcome, 0, 0), FSM_OK);
        assert_int_equal(report(&b, seq, token, cases[i].outcome, 0, 0), FSM_OK); /* repeated */
        assert_int_equal(record(&b, seq)->state, cases[i].to);
        assert_int_equal(record(&b, seq)->failure_reason, cases[i].reason);
        done(&b);
    }
}

/* Goal: the whole time counts the waits between tries, and no try is waited for that could not
 * begin any more: the job then has the failure that it had. */
static void test_total_over_tries(void **state) {
    struct bench b;
    uint64_t seq, waiting;

    (void) state;
    begin(&b);
    b.spec.total_timeout_ms = 25000;
    seq = submit(&b);
    waiting = submit(&b);
    fail_by(&b, seq, FR(EXIT_CODE), 3);
    wait(&b);
    fail_by(&b, seq, FR(EXIT_CODE), 4); /* 20 s more would be too late */
    assert_int_equal(record(&b, seq)->state, JS(FAILED));
    assert_int_equal(record(&b, seq)->failure_reason, FR(EXIT_CODE));
    wait(&b);
    assert_int_equal(record(&b, waiting)->failure_reason, FR(TOTAL_TIMEOUT));
    done(&b);
}

/* Goal: a job that failed is run again once, however often it is asked for; both say so. What has
 * not ended, has completed or is not known is refused. */
static void test_by_hand(void **state) {
    struct bench b;
    uint64_t seq, again, good;

    (void) state;
    begin(&b);
    b.spec.retry = NULL;
    b.spec.delay_ms = MINUTE_MS;
    seq = submit(&b);
    assert_int_equal(fixture_do(&b.x, cmd_retry(seq, b.x.now_ms)), FSM_REFUSED);
    wait(&b);
    fail_by(&b, seq, FR(EXIT_CODE), 1);
    assert_int_equal(fixture_do(&b.x, cmd_retry(seq, b.x.now_ms)), FSM_OK);
    again = b.x.out->results[0].job_seq;
    assert_true(again > seq);
    restart(&b);
    b.x.now_ms += 48 * 60 * MINUTE_MS;
    assert_int_equal(fixture_do(&b.x, cmd_retry(seq, b.x.now_ms)), FSM_EXISTING);
    assert_int_equal(b.x.out->results[0].job_seq, again);
    assert_int_equal(record(&b, seq)->retried_as, again);
    assert_int_equal(record(&b, again)->retry_of, seq);
    assert_string_equal(record(&b, again)->queue, "default");
    assert_int_equal(record(&b, again)->max_attempts, 3);
    assert_int_equal(fsm_ready_first(b.x.f)->seq, again); /* the delay was for the first time */
    fail_by(&b, again, FR(EXIT_CODE), 1);
    assert_int_equal(fixture_do(&b.x, cmd_retry(again, b.x.now_ms)), FSM_OK);
    good = b.x.out->results[0].job_seq;
    start(&b, good);
    assert_int_equal(
        fixture_update(&b.x, good, fsm_job_find(b.x.f, good)->fencing_token, AO(COMPLETED)),
        FSM_OK);
    assert_int_equal(fixture_do(&b.x, cmd_retry(good, b.x.now_ms)), FSM_REFUSED);
    assert_int_equal(fixture_do(&b.x, cmd_retry(77, b.x.now_ms)), FSM_NOT_FOUND);
    done(&b);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tries),         cmocka_unit_test(test_spread),
        cmocka_unit_test(test_defaults),      cmocka_unit_test(test_which),
        cmocka_unit_test(test_counts_apart),  cmocka_unit_test(test_queue_timeout),
        cmocka_unit_test(test_total_timeout), cmocka_unit_test(test_total_over_tries),
        cmocka_unit_test(test_by_hand),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
