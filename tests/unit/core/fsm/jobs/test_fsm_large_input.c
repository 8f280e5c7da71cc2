/* A task's large input, which has a record of its own from feature level 5 on.
 *
 * Goal: every reader gets the spec as it was submitted, a retry inherits it, and it is removed with
 * its job. Method: a state machine in memory, whose invariants include the input records. */
#include "unit/core/fsm/fsm_fixture.h"

#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/jobs/retention.h"
#include "core/fsm/record.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define INPUT_BYTES 20000

static uint8_t submitted[INPUT_BYTES + 100];
static size_t submitted_len;

/* Starts a cluster at @level, and submits a task with fields before and after its input. */
static void begin_with_task(struct fixture *x, uint32_t level) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    static char input[INPUT_BYTES + 1];

    fixture_begin(x, (struct fixture_setup){.node_level = 5, .level = level});
    task.name = pb_text("add");
    task.input = memset(input, '7', INPUT_BYTES);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    spec.queue = pb_text("default");
    spec.delay_ms = 5;
    submitted_len = chronos__v1__job_spec__pack(&spec, submitted);
    assert_int_equal(fixture_do(x, cmd_submit_spec(&spec, 1, x->now_ms)), FSM_OK);
    assert_int_equal(fixture_do(x, cmd_cancel(1, x->now_ms)), FSM_OK);
}

static int check_record(void *arg, uint64_t seq, const struct record_job *rec) {
    (void) seq;
    assert_true(slice_equal(rec->spec, slice_of(submitted, submitted_len)));
    ++*(int *) arg;
    return 0;
}

/* Checks every way to read the jobs 1 to @count, and returns the stored size of the last. */
static size_t check_jobs(struct fixture *x, int count) {
    struct buf stored = {.max = 1 << 20};
    uint8_t key[RECORD_JOB_KEY_BYTES];
    Chronos__Internal__V1__JobRecord *rec;
    struct record_job flat;
    struct arena a;
    int seen = 0;
    size_t bytes;

    arena_init(&a, 1 << 20);
    assert_int_equal(fsm_read_job(x->f, (uint64_t) count, &a, &rec), 0);
    assert_true(
        slice_equal(slice_of(rec->spec.data, rec->spec.len), slice_of(submitted, submitted_len)));
    assert_int_equal(fsm_read_job_flat(x->f, (uint64_t) count, &a, &flat), 0);
    (void) check_record(&seen, 0, &flat);
    assert_int_equal(fsm_scan_jobs(x->f, 1, true, &a, check_record, &seen), 0);
    assert_int_equal(seen, 1 + count);
    assert_int_equal(x->kv->ops->get(x->kv, record_job_key((uint64_t) count, key), &stored), 0);
    bytes = stored.len;
    buf_done(&stored);
    arena_done(&a);
    fsm_check_invariants(x->f);
    return bytes;
}

static void test_stored_apart_from_level_5(void **state) {
    (void) state;
    for (uint32_t level = 4; level <= 5; level++) {
        struct fsm_retention totals;
        struct fixture x;

        begin_with_task(&x, level);
        assert_int_equal(check_jobs(&x, 1) > INPUT_BYTES, level == 4);
        fsm_retention(x.f, &totals);
        assert_int_equal(totals.bytes, FSM_RETENTION_JOB_BYTES + submitted_len);
        fixture_done(&x);
    }
}

static void test_retry(void **state) {
    struct fixture x;

    (void) state;
    begin_with_task(&x, 5);
    assert_int_equal(fixture_do(&x, cmd_retry(1, x.now_ms)), FSM_OK);
    assert_in_range(check_jobs(&x, 2), 1, 200);
    fixture_reopen(&x);
    assert_true(slice_is(fsm_job_task(fsm_job_find(x.f, 2)), "add"));
    fixture_done(&x);
}

/* The input is read from the store after the job's record, into the same buffer. */
static void test_retry_keeps_rule_of_deleted_schedule(void **state) {
    const struct slice rule = slice_of_text("\x0a\x03ops");
    ProtobufCBinaryData inherited;
    struct overlay_entry *e;
    struct record_job rec;
    struct fixture x;

    (void) state;
    begin_with_task(&x, 5);
    assert_int_equal(jobs_open_ended(x.f, &(struct apply){0}, 1, &rec, &e), 0);
    rec.schedule_rule = rule;
    assert_int_equal(jobs_put_ended(x.f, &rec, e), 0);
    fixture_restart(&x);
    assert_int_equal(fixture_do(&x, cmd_retry(1, x.now_ms)), FSM_OK);
    inherited = fixture_read_job(&x, 2)->schedule_rule;
    assert_true(slice_equal(slice_of(inherited.data, inherited.len), rule));
    fixture_end(&x);
}

static void test_removal(void **state) {
    const Chronos__Internal__V1__SetRetention rules = {.ended_ms = 1000, .failed_ms = 1000};
    struct fixture x;

    (void) state;
    begin_with_task(&x, 5);
    assert_int_equal(fixture_do(&x, cmd_retention(&rules, x.now_ms)), FSM_OK);
    (void) check_jobs(&x, 1);
    assert_int_equal(fixture_do(&x, cmd_remove(1, x.now_ms + 1000)), FSM_OK);
    fixture_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_stored_apart_from_level_5),
        cmocka_unit_test(test_retry),
        cmocka_unit_test(test_retry_keeps_rule_of_deleted_schedule),
        cmocka_unit_test(test_removal),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
