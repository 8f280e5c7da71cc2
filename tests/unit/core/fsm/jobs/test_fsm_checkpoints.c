/* Goal: a checkpoint is fenced and numbered, is inherited by a retry with the same inputs, and is
 * deleted with its job.
 * Method: commands are applied to a state machine with one polling worker and tasks that may
 * start only once. The invariants include that each checkpoint belongs to a job. */
#include "unit/core/fsm/fsm_fixture.h"

#include "core/fsm/record.h"
#include "lib/job/job_id.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "unit/base/nth_memory.h"

static struct fixture x;

static uint64_t token_of(uint64_t seq) {
    return fixture_read_job(&x, seq)->fencing_token;
}

/* The state machine does not decode a checkpoint, so any text can stand for one. */
static enum fsm_code save(uint64_t seq, uint64_t token, uint64_t number, const char *text) {
    Chronos__Internal__V1__UpdateJobStatus item = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    item.job_seq = seq;
    item.fencing_token = token;
    item.outcome = O(SAVED);
    item.save_number = number;
    item.checkpoint = (ProtobufCBinaryData){.data = (uint8_t *) pb_text(text), .len = strlen(text)};
    return fixture_do(&x, COMMAND(UPDATE_JOB_STATUS, item, x.now_ms));
}

static void assert_saved(uint64_t seq, const char *text) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = 1 << 20};
    struct record_job rec;
    struct slice saved;

    assert_int_equal(fsm_read_job_flat(x.f, seq, &arena, &rec), 0);
    assert_int_equal(fsm_read_checkpoint(x.f, seq, &rec, &arena, &saved), 0);
    assert_true(slice_is(saved, text));
    fsm_check_invariants(x.f);
}

static void assign(uint64_t seq) {
    assert_int_equal(fixture_assign(&x, seq, "a", 1), FSM_OK);
}

static void report(uint64_t seq, Chronos__V1__AttemptOutcome outcome) {
    assert_int_equal(fixture_update(&x, seq, token_of(seq), outcome), FSM_OK);
}

static void cancel_running(uint64_t seq) {
    fixture_ok(&x, cmd_cancel(seq, x.now_ms));
    report(seq, O(CANCELLED));
}

static int set_up(uint32_t level) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;

    fixture_init(&x, NULL);
    x.now_ms = 1000000;
    fixture_ok(&x, cmd_set_feature_level(level, x.now_ms));
    item.worker_id = pb_text("a");
    item.incarnation = item.directory = item.poll_hash = item.slots = 1;
    item.tasks = task.name = pb_text("t");
    item.applied_index = fsm_applied_index(x.f);
    fixture_ok(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms));
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    fixture_ok(&x, cmd_submit_spec(&spec, 1, x.now_ms));
    assign(1);
    return 0;
}

static int at_level_7(_unused_ void **state) {
    return set_up(7);
}

static int at_level_8(_unused_ void **state) {
    return set_up(8);
}

static int tear_down(_unused_ void **state) {
    fixture_end(&x);
    return 0;
}

static void test_only_a_greater_number_overwrites(_unused_ void **state) {
    assert_int_equal(save(1, token_of(1), 0, "invalid"), FSM_OK);
    assert_saved(1, "");
    assert_int_equal(save(1, token_of(1), 2, "second"), FSM_OK);
    fixture_restart(&x);
    assert_int_equal(save(1, token_of(1), 1, "first"), FSM_OK);
    assert_int_equal(save(1, token_of(1), 2, "again"), FSM_OK);
    assert_saved(1, "second");
    assert_int_equal(save(1, token_of(1), 3, ""), FSM_OK);
    assert_int_equal(save(1, token_of(1), 2, "second"), FSM_OK);
    assert_saved(1, "");
}

static void test_snoozed_attempt_is_fenced(_unused_ void **state) {
    const uint64_t old = token_of(1);

    assert_int_equal(save(1, old, 5, "old"), FSM_OK);
    report(1, O(SNOOZED));
    assert_int_equal(save(1, old, 6, "late"), FSM_STALE);
    assign(1);
    assert_int_equal(save(1, old, 7, "late"), FSM_STALE);
    assert_saved(1, "old");
    assert_int_equal(save(1, token_of(1), 1, "new"), FSM_OK);
    assert_saved(1, "new");
}

static void test_completion_deletes_it(_unused_ void **state) {
    assert_int_equal(save(1, token_of(1), 1, "half"), FSM_OK);
    report(1, O(COMPLETED));
    assert_int_equal(save(1, token_of(1), 2, "late"), FSM_STALE);
    assert_saved(1, "");
}

static void test_retry_resumes_unless_from_start(_unused_ void **state) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;

    fixture_ok(&x, cmd_cancel(1, x.now_ms));
    assert_int_equal(save(1, token_of(1), 9, "stopping"), FSM_OK);
    report(1, O(CANCELLED));
    fixture_restart(&x);
    fixture_ok(&x, cmd_retry(1, x.now_ms));
    assert_saved(2, "stopping");
    assign(2);
    assert_int_equal(save(2, token_of(2), 1, "further"), FSM_OK);
    cancel_running(2);
    item.retry_of = 2;
    item.from_start = true;
    fixture_ok(&x, COMMAND_OF(SUBMIT_JOB, SubmitJob, item, x.now_ms));
    assert_saved(1, "stopping");
    assert_saved(2, "further");
    assert_saved(3, "");
}

/* Submits a task that depends on the jobs from 1 to @count. */
static void submit_after(size_t count, Chronos__V1__DependencyRule when) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    char ids[2][JOB_ID_BYTES_MAX], *after[] = {ids[0], ids[1]};

    job_id_format(1, ids[0]);
    job_id_format(2, ids[1]);
    task.name = pb_text("t");
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    spec.after = after;
    spec.n_after = count;
    spec.when = when;
    fixture_ok(&x, cmd_submit_spec(&spec, 1, x.now_ms));
}

static void test_retry_with_other_upstream_job_starts_over(_unused_ void **state) {
    submit_after(1, CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_DONE);
    cancel_running(1);
    assign(2);
    assert_int_equal(save(2, token_of(2), 1, "without"), FSM_OK);
    cancel_running(2);
    fixture_ok(&x, cmd_retry(2, x.now_ms));
    assert_saved(3, "without");
    fixture_ok(&x, cmd_cancel(3, x.now_ms));
    fixture_ok(&x, cmd_retry(1, x.now_ms));
    fixture_ok(&x, cmd_retry(3, x.now_ms));
    assert_saved(5, "");
}

static void test_late_upstream_job_deletes_it(_unused_ void **state) {
    submit_after(0, CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS);
    submit_after(2, CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED);
    cancel_running(1);
    assign(3);
    assert_int_equal(save(3, token_of(3), 1, "one"), FSM_OK);
    report(3, O(SNOOZED));
    assign(3);
    assert_saved(3, "one");
    fixture_ok(&x, cmd_cancel(2, x.now_ms));
    assert_int_equal(save(3, token_of(3), 1, "still one"), FSM_OK);
    report(3, O(SNOOZED));
    fixture_restart(&x);
    assign(3);
    assert_saved(3, "");
    assert_int_equal(save(3, token_of(3), 1, "two"), FSM_OK);
    report(3, O(SNOOZED));
    fixture_restart(&x);
    assign(3);
    assert_saved(3, "two");
}

static void test_retention_counts_and_removes_it(_unused_ void **state) {
    const Chronos__Internal__V1__SetRetention rules = {.ended_ms = 1000, .failed_ms = 1000};
    static char large[FSM_CHECKPOINT_ENCODED_MAX + 2];

    memset(large, '7', sizeof(large) - 1);
    assert_int_equal(save(1, token_of(1), 1, large + 1), FSM_OK);
    assert_int_equal(save(1, token_of(1), 2, large), FSM_REFUSED);
    cancel_running(1);
    assert_saved(1, large + 1);
    assert_true(fixture_read_job(&x, 1)->bytes > FSM_CHECKPOINT_ENCODED_MAX);
    fixture_ok(&x, cmd_retention(&rules, x.now_ms));
    fixture_ok(&x, cmd_remove(1, x.now_ms + 1000));
    fsm_check_invariants(x.f);
}

static int read_scenario(void *arg) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = 1 << 20};
    struct slice saved;
    int r = fsm_read_checkpoint(x.f, 1, arg, &arena, &saved);

    assert_true(r < 0 || slice_is(saved, "half"));
    return r;
}

static void test_read_without_memory(_unused_ void **state) {
    struct record_job rec = {0};

    assert_int_equal(save(1, token_of(1), 1, "half"), FSM_OK);
    rec.checkpoint_bytes = fixture_read_job(&x, 1)->checkpoint_bytes;
    fixture_restart(&x);
    assert_true(nth_memory_loop(read_scenario, &rec) >= 1);
}

static void test_save_is_rejected_below_level_8(_unused_ void **state) {
    assert_int_equal(save(1, token_of(1), 1, "early"), FSM_REFUSED);
    assert_saved(1, "");
}

#define TEST(name, setup) cmocka_unit_test_setup_teardown(name, setup, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(test_only_a_greater_number_overwrites, at_level_8),
        TEST(test_snoozed_attempt_is_fenced, at_level_8),
        TEST(test_completion_deletes_it, at_level_8),
        TEST(test_retry_resumes_unless_from_start, at_level_8),
        TEST(test_retry_with_other_upstream_job_starts_over, at_level_8),
        TEST(test_late_upstream_job_deletes_it, at_level_8),
        TEST(test_retention_counts_and_removes_it, at_level_8),
        TEST(test_read_without_memory, at_level_8),
        TEST(test_save_is_rejected_below_level_8, at_level_7),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
