/* Attempts that do not end their job: what is kept of them, and where the job goes that a worker
 * could not start. Method: commands applied one by one, the state opened anew in between. */
#include "unit/core/fsm/fsm_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define E(x) CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_##x

/* Workers w1 to w@workers of one slot, and job 1. */
static void begin_with_job(struct fixture *x, unsigned workers, uint32_t level,
                           uint32_t max_attempts) {
    char id[8];

    fixture_begin(x, (struct fixture_setup){.level = level});
    for (unsigned i = 1; i <= workers; i++) {
        (void) snprintf(id, sizeof(id), "w%u", i);
        assert_int_equal(fixture_register(x, id, 7, 1), FSM_OK);
    }
    assert_int_equal(fixture_submit(x, max_attempts), FSM_OK);
}

static void assign(struct fixture *x, const char *worker) {
    assert_int_equal(fixture_assign(x, 1, worker, 7), FSM_OK);
}

/* Its running attempt says that it could not start. */
static void refuse(struct fixture *x) {
    const struct fsm_job *j = fsm_job_find(x->f, 1);

    assert_non_null(j);
    assert_int_equal(
        fixture_do(x, cmd_update(1, j->fencing_token, O(FAILED), FAILURE_REASON(START), x->now_ms)),
        FSM_OK);
}

/* Goal: a job that a worker cannot start goes to the others, each once, and uses up none of its
 * attempts; when all have tried it fails with what the last one said. Method: a job that may be
 * started once, three workers, a restart after each step. */
static void test_goes_round(void **state) {
    struct fixture x;

    (void) state;
    begin_with_job(&x, 3, 2, 1);
    assign(&x, "w1");
    refuse(&x);
    fixture_restart(&x);
    assert_int_equal(fsm_job_find(x.f, 1)->state, S(PENDING));
    assert_int_equal(fsm_ready_queues_next(x.f, x.now_ms)->seq, 1);
    assert_non_null(fsm_ready_queues_next(x.f, x.now_ms)->refusals);
    assert_int_equal(fixture_assign(&x, 1, "w1", 7), FSM_WORKER_GONE);
    assign(&x, "w2");
    fixture_restart(&x); /* who refused is known while it runs, too */
    refuse(&x);
    assert_int_equal(fixture_assign(&x, 1, "w1", 7), FSM_WORKER_GONE);
    assert_int_equal(fixture_assign(&x, 1, "w2", 7), FSM_WORKER_GONE);
    assign(&x, "w3");
    refuse(&x);
    assert_null(fsm_job_find(x.f, 1));
    assert_int_equal(fixture_read_job(&x, 1)->state, S(FAILED));
    assert_int_equal(fixture_read_job(&x, 1)->failure_reason, FAILURE_REASON(START));
    assert_string_equal(fixture_read_job(&x, 1)->failure_message, "said so; tried on 3 workers");
    assert_int_equal(fixture_read_job(&x, 1)->attempt, 3);
    assert_int_equal(fixture_read_job(&x, 1)->lost_attempts, 0);
    assert_int_equal(fixture_read_job(&x, 1)->earlier->n_items, 2);
    fixture_end(&x);
}

/* Goal: nothing of that where it must not be: below level 2, after a cancel, when something had
 * been started, for other failures, with nobody else to try. */
static void test_fails_at_once(void **state) {
    static const struct {
        unsigned workers;
        uint32_t level;
        bool cancelled;
        Chronos__V1__FailureReason reason;
        const char *message;
    } cases[] = {
        {2, 1, false, FAILURE_REASON(START), "said so"},
        {2, 2, true, FAILURE_REASON(START), "said so"},
        {2, 2, false, FAILURE_REASON(EXIT_CODE), "said so"},
        {1, 2, false, FAILURE_REASON(START), "said so; tried on 1 worker"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture x;

        begin_with_job(&x, cases[i].workers, cases[i].level, 3);
        assign(&x, "w1");
        if (cases[i].cancelled)
            assert_int_equal(fixture_do(&x, cmd_cancel(1, x.now_ms)), FSM_OK);
        assert_int_equal(fixture_do(&x, cmd_update(1, fsm_job_find(x.f, 1)->fencing_token,
                                                   O(FAILED), cases[i].reason, x.now_ms)),
                         FSM_OK);
        assert_int_equal(fixture_read_job(&x, 1)->state, S(FAILED));
        assert_int_equal(fixture_read_job(&x, 1)->failure_reason, cases[i].reason);
        assert_string_equal(fixture_read_job(&x, 1)->failure_message, cases[i].message);
        assert_null(fixture_read_job(&x, 1)->earlier);
        fixture_end(&x);
    }
}

/* Goal: a job does not wait for ever: when the workers that have not tried are lost or drained, one
 * that could not start it may have it again, and its word ends the job. */
static void test_nobody_left(void **state) {
    struct fixture x;

    (void) state;
    begin_with_job(&x, 3, 2, 3);
    assign(&x, "w1");
    refuse(&x);
    assert_int_equal(fixture_do(&x, cmd_lose("w2", 7, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_assign(&x, 1, "w1", 7), FSM_WORKER_GONE);
    assert_int_equal(fixture_do(&x, cmd_drain(0, "w3", true, 1000, x.now_ms)), FSM_OK);
    assign(&x, "w1");
    refuse(&x);
    assert_string_equal(fixture_read_job(&x, 1)->failure_message, "said so; tried on 1 worker");
    fixture_end(&x);
}

/* Goal: a job that asks for labels ends when the only other worker that has them is lost, though
 * one without them has never tried. Method: w1 refuses, w2 is lost, w1 says once more that it
 * cannot. */
static void test_nobody_left_with_labels(void **state) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    uint8_t bytes[64];
    struct fixture x;

    (void) state;
    begin_with_job(&x, 3, 2, 1);
    spec.require = pb_text("worker in (w1,w2)");
    assert_int_equal(
        fixture_do(&x, log_submit(slice_of(bytes, chronos__v1__job_spec__pack(&spec, bytes)), "")),
        FSM_OK);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(fixture_assign(&x, 2, "w3", 7), FSM_WORKER_GONE);
        assert_int_equal(fixture_assign(&x, 2, "w1", 7), FSM_OK);
        assert_int_equal(fixture_do(&x, cmd_update(2, fsm_job_find(x.f, 2)->fencing_token,
                                                   O(FAILED), FAILURE_REASON(START), x.now_ms)),
                         FSM_OK);
        if (i > 0)
            break;
        assert_int_equal(fixture_assign(&x, 2, "w1", 7), FSM_WORKER_GONE); /* w2 may do it */
        assert_int_equal(fixture_do(&x, cmd_lose("w2", 7, x.now_ms)), FSM_OK);
    }
    assert_int_equal(fixture_read_job(&x, 2)->state, S(FAILED));
    assert_int_equal(fixture_read_job(&x, 2)->failure_reason, FAILURE_REASON(START));
    fixture_end(&x);
}

/* Goal: no more than FSM_REFUSALS_MAX workers try. */
static void test_bounded(void **state) {
    struct fixture x;
    char id[8];

    (void) state;
    begin_with_job(&x, FSM_REFUSALS_MAX + 3, 2, 3);
    for (unsigned i = 1; i <= FSM_REFUSALS_MAX; i++) {
        assert_non_null(fsm_job_find(x.f, 1));
        (void) snprintf(id, sizeof(id), "w%u", i);
        assign(&x, id);
        refuse(&x);
    }
    assert_int_equal(fixture_read_job(&x, 1)->state, S(FAILED));
    assert_string_equal(fixture_read_job(&x, 1)->failure_message, "said so; tried on 8 workers");
    fixture_end(&x);
}

static void check_item(const Chronos__V1__EarlierAttempt *x, uint32_t attempt, const char *worker,
                       Chronos__V1__AttemptEnd end, const char *message) {
    assert_int_equal(x->attempt, attempt);
    assert_string_equal(x->worker_id, worker);
    assert_int_equal(x->end, end);
    assert_string_equal(x->message, message);
    assert_true(x->fencing_token > 0);
    assert_int_equal(x->finished_at_ms - x->started_at_ms, 250);
}

/* Goal: the record tells of each attempt where it was, when, and how it ended. */
static void test_kept(void **state) {
    const Chronos__Internal__V1__JobRecord *rec;
    struct fixture x;

    (void) state;
    begin_with_job(&x, 3, 2, 3);
    assign(&x, "w1");
    x.now_ms += 250;
    assert_int_equal(fixture_do(&x, cmd_lose("w1", 7, x.now_ms)), FSM_OK);
    assign(&x, "w2");
    x.now_ms += 250;
    assert_int_equal(
        fixture_do(&x, cmd_release(1, fsm_job_find(x.f, 1)->fencing_token, true, x.now_ms)),
        FSM_OK);
    assign(&x, "w3");
    x.now_ms += 250;
    refuse(&x);
    fixture_restart(&x);
    rec = fixture_read_job(&x, 1);
    assert_int_equal(rec->earlier->n_items, 3);
    check_item(rec->earlier->items[0], 1, "w1", E(LOST), "");
    check_item(rec->earlier->items[1], 2, "w2", E(RELEASED), "said so");
    check_item(rec->earlier->items[2], 3, "w3", E(REFUSED), "said so");
    assert_int_equal(rec->earlier->items[1]->output_bytes, 1000);
    fixture_end(&x);
}

/* Goal: of many attempts the newest stay, and whoever refused the job, once. Method: w1 refuses;
 * then w2 gives it back more often than there is room; at last w1 refuses again, since nobody else
 * is there, and before it says so w3 has come. */
static void test_kept_bounded(void **state) {
    const Chronos__Internal__V1__JobRecord *rec;
    const unsigned rounds = FSM_EARLIER_MAX + 5;
    struct fixture x;

    (void) state;
    begin_with_job(&x, 2, 2, 3);
    assign(&x, "w1");
    refuse(&x);
    for (unsigned i = 0; i < rounds; i++) {
        assign(&x, "w2");
        assert_int_equal(
            fixture_do(&x, cmd_release(1, fsm_job_find(x.f, 1)->fencing_token, false, x.now_ms)),
            FSM_OK);
    }
    rec = fixture_read_job(&x, 1);
    assert_int_equal(rec->earlier->n_items, FSM_EARLIER_MAX);
    assert_int_equal(rec->earlier->items[0]->end, E(REFUSED));
    assert_int_equal(rec->earlier->items[1]->attempt, rounds + 1 - (FSM_EARLIER_MAX - 2));
    assert_int_equal(rec->earlier->items[FSM_EARLIER_MAX - 1]->attempt, rounds + 1);
    assert_int_equal(fixture_do(&x, cmd_lose("w2", 7, x.now_ms)), FSM_OK);
    assign(&x, "w1");
    assert_int_equal(fixture_register(&x, "w3", 7, 1), FSM_OK);
    refuse(&x);
    rec = fixture_read_job(&x, 1);
    assert_int_equal(rec->state, S(PENDING));
    assert_int_equal(rec->earlier->n_items, FSM_EARLIER_MAX);
    assert_int_equal(rec->earlier->items[0]->end, E(RELEASED));
    assert_int_equal(rec->earlier->items[FSM_EARLIER_MAX - 1]->end, E(REFUSED));
    fixture_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_goes_round),   cmocka_unit_test(test_fails_at_once),
        cmocka_unit_test(test_nobody_left),  cmocka_unit_test(test_nobody_left_with_labels),
        cmocka_unit_test(test_bounded),      cmocka_unit_test(test_kept),
        cmocka_unit_test(test_kept_bounded),
    };

    return cmocka_run_group_tests_name("fsm_attempts", tests, NULL, NULL);
}
