/* Goal: the reports that a Celery worker needs have their effect from feature levels 7 and 8 on.
 * Method: commands are applied to a state machine with one polling worker and two tasks. */
#include "unit/core/fsm/fsm_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define STATE(name) CHRONOS__V1__JOB_STATE__JOB_STATE_##name
#define OUTCOME(name) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##name
#define REASON(name) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##name

static struct fixture x;
static struct arena arena;

static void ok(struct bytes *command) {
    assert_int_equal(fixture_do(&x, command), FSM_OK);
}

static const Chronos__Internal__V1__JobRecord *record(uint64_t seq) {
    Chronos__Internal__V1__JobRecord *rec = NULL;

    assert_int_equal(fsm_read_job(x.f, seq, &arena, &rec), 0);
    return rec;
}

static enum fsm_code report(uint64_t seq, Chronos__V1__AttemptOutcome outcome) {
    return fixture_update(&x, seq, record(seq)->fencing_token, outcome);
}

/* Assigns the jobs 1 and 2 to the worker "a". */
static int set_up(uint32_t level, const char *abilities) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;

    arena_init(&arena, 1 << 20);
    fixture_init(&x, NULL);
    x.now_ms = 1000000;
    ok(cmd_set_feature_level(level, x.now_ms));
    item.worker_id = pb_text("a");
    item.incarnation = item.directory = item.poll_hash = 1;
    item.tells_gone = true;
    item.abilities = pb_text(abilities);
    item.slots = 2;
    item.tasks = task.name = pb_text("t");
    item.applied_index = fsm_applied_index(x.f);
    ok(COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms));
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    for (uint64_t seq = 1; seq <= 2; seq++) {
        ok(cmd_submit_spec(&spec, 100, x.now_ms));
        assert_int_equal(fixture_assign(&x, seq, "a", 1), FSM_OK);
    }
    return 0;
}

static int at_level_6(void **state) {
    (void) state;
    return set_up(6, "");
}

static int at_level_7(void **state) {
    (void) state;
    return set_up(7, FSM_RECEIPT_WORD);
}

static int with_receipts(void **state) {
    (void) state;
    return set_up(8, FSM_RECEIPT_WORD);
}

static int without_receipts(void **state) {
    (void) state;
    return set_up(8, "");
}

static int tear_down(void **state) {
    (void) state;
    fsm_check_invariants(x.f);
    fixture_done(&x);
    arena_done(&arena);
    return 0;
}

static void test_loss_fails_only_the_started_job(void **state) {
    (void) state;
    assert_int_equal(report(1, OUTCOME(STARTED)), FSM_OK);
    assert_int_equal(report(1, OUTCOME(STARTED)), FSM_OK);
    assert_int_equal(record(1)->state, STATE(RUNNING));
    ok(cmd_lose("a", 1, x.now_ms));
    assert_int_equal(record(1)->state, STATE(FAILED));
    assert_int_equal(record(1)->failure_reason, REASON(WORKER_LOST));
    assert_int_equal(record(2)->state, STATE(PENDING));
    assert_int_equal(report(2, OUTCOME(STARTED)), FSM_STALE);
}

static void test_repeated_start_succeeds_until_a_retry(void **state) {
    (void) state;
    assert_int_equal(report(1, OUTCOME(STARTED)), FSM_OK);
    ok(cmd_lose("a", 1, x.now_ms));
    assert_int_equal(report(1, OUTCOME(STARTED)), FSM_OK);
    ok(cmd_retry(1, x.now_ms));
    assert_int_equal(report(1, OUTCOME(STARTED)), FSM_STALE);
}

static void test_next_attempt_has_not_started(void **state) {
    const uint64_t old_token = record(1)->fencing_token;

    (void) state;
    assert_int_equal(report(1, OUTCOME(STARTED)), FSM_OK);
    assert_int_equal(report(1, OUTCOME(RELEASED)), FSM_OK);
    assert_int_equal(fixture_assign(&x, 1, "a", 1), FSM_OK);
    assert_int_equal(fixture_update(&x, 1, old_token, OUTCOME(STARTED)), FSM_STALE);
    ok(cmd_lose("a", 1, x.now_ms));
    assert_int_equal(record(1)->state, STATE(PENDING));
}

static void test_start_is_rejected_below_level_7(void **state) {
    (void) state;
    assert_int_equal(report(1, OUTCOME(STARTED)), FSM_REFUSED);
    assert_false(record(1)->start_recorded);
}

static void test_unrepeatable_job_is_not_retried(void **state) {
    Chronos__Internal__V1__UpdateJobStatus item = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    (void) state;
    item.outcome = OUTCOME(CANCELLED);
    item.reason = REASON(START);
    for (item.job_seq = 1; item.job_seq <= 2; item.job_seq++) {
        item.fencing_token = record(item.job_seq)->fencing_token;
        item.unrepeatable = item.job_seq == 1;
        ok(COMMAND(UPDATE_JOB_STATUS, item, x.now_ms));
        assert_int_equal(record(item.job_seq)->state, STATE(CANCELLED));
    }
    assert_int_equal(fixture_do(&x, cmd_retry(1, x.now_ms)),
                     fsm_feature_level(x.f) < 7 ? FSM_OK : FSM_REFUSED);
    ok(cmd_retry(2, x.now_ms));
}

static void test_unconfirmed_attempt_is_requeued(void **state) {
    const uint64_t old_token = record(2)->fencing_token;

    (void) state;
    assert_true(record(1)->awaits_receipt);
    assert_int_equal(report(1, OUTCOME(RECEIVED)), FSM_OK);
    assert_int_equal(report(1, OUTCOME(RECEIVED)), FSM_OK);
    assert_false(record(1)->awaits_receipt || record(1)->start_recorded);
    ok(cmd_lose("a", 1, x.now_ms));
    assert_int_equal(record(1)->lost_attempts, 1);
    assert_int_equal(record(2)->state, STATE(PENDING));
    assert_int_equal(record(2)->lost_attempts, 0);
    assert_false(record(2)->loss_excused);
    assert_int_equal(fixture_update(&x, 2, old_token, OUTCOME(RECEIVED)), FSM_STALE);
}

static void test_attempt_awaits_no_receipt(void **state) {
    (void) state;
    assert_false(record(1)->awaits_receipt);
    assert_int_equal(report(1, OUTCOME(RECEIVED)),
                     fsm_feature_level(x.f) < 8 ? FSM_REFUSED : FSM_OK);
}

#define TEST(name, setup) cmocka_unit_test_setup_teardown(name, setup, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(test_loss_fails_only_the_started_job, at_level_7),
        TEST(test_loss_fails_only_the_started_job, with_receipts),
        TEST(test_unconfirmed_attempt_is_requeued, with_receipts),
        TEST(test_attempt_awaits_no_receipt, without_receipts),
        TEST(test_attempt_awaits_no_receipt, at_level_7),
        TEST(test_repeated_start_succeeds_until_a_retry, at_level_7),
        TEST(test_next_attempt_has_not_started, at_level_7),
        TEST(test_start_is_rejected_below_level_7, at_level_6),
        TEST(test_unrepeatable_job_is_not_retried, at_level_6),
        TEST(test_unrepeatable_job_is_not_retried, at_level_7),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
