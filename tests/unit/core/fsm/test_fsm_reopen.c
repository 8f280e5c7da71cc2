/* A state machine that is reopened from its store equals the live one.
 *
 * Goal: the comparison names a difference, and the differences that once existed stay fixed.
 * Method: the fixture compares whenever it closes a state machine, so most
 * tests here only have to build the situation. */
#include "unit/core/fsm/schedule_fixture.h"

#include "core/fsm/fsm_state.h"
#include "sim/checkers/reopen.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define HELLO_INIT CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT

/* ---- the check itself ------------------------------------------------------------------------ */

static void test_difference_is_named(void **state) {
    struct fsm_job *j;
    struct errtext why;
    struct fixture x;

    (void) state;
    fixture_world(&x, 1, 3, 3);
    j = seqmap_get(&x.f->jobs, 2);
    j->attempt++;
    assert_int_equal(reopen_check(x.f, &why), REOPEN_DIFFERENT);
    assert_string_equal(why.s, "fsm.jobs[2].attempt differs");
    j->attempt--;
    assert_int_equal(fsm_written_index(x.f), 0); /* the check has written nothing */
    assert_int_equal(kv_mem_unflushed(x.kv), 0);
    fixture_done(&x);
}

/* ---- differences that once existed ----------------------------------------------------------- */

static struct bytes *hello(const struct fixture *x, const char *id,
                           Chronos__Internal__V1__RegisterWorkerItem item) {
    Chronos__Internal__V1__RegisterWorkerItem__LabelsEntry label =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__LABELS_ENTRY__INIT;
    Chronos__Internal__V1__RegisterWorkerItem__LabelsEntry *labels = &label;

    label.key = label.value = pb_text("x");
    item.labels = &labels;
    item.n_labels = 1;
    item.worker_id = pb_text(id);
    item.slots = 1;
    item.node_id = 1;
    return COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x->now_ms);
}

/* After a restore, a new process of a known worker registers through a node that has not yet seen
 * the upgrade. The registration is rejected, and must not mark the worker as lost in memory only.
 */
static void test_rejected_registration(void **state) {
    Chronos__Internal__V1__RegisterWorkerItem item = HELLO_INIT;
    struct fixture x;

    (void) state;
    fixture_world(&x, 1, 1, 3);
    x.f->begun_index = item.applied_index = fsm_applied_index(x.f);
    fixture_set_level(&x, FSM_FEATURE_LEVEL_MAX);
    item.incarnation = 8;
    assert_int_equal(fixture_do(&x, hello(&x, "w1", item)), FSM_STALE);
    assert_false(fsm_worker_find(x.f, "w1")->lost);
    fixture_done(&x);
}

static void submit_key(struct fixture *x, int number) {
    char key[16];

    (void) snprintf(key, sizeof(key), "k%d", number);
    fixture_ok(x, cmd_submit("spec", key, "hash", 1, x->now_ms));
}

/* Moves the time back by @ms, although the clocks of the cluster claim to have moved ahead. */
static void turn_back(struct fixture *x, int64_t ms) {
    fixture_ok(x, cmd_step_clock(ms, x->now_ms));
}

/* A reused idempotency key leaves a stale entry in the live queue only. If time moves back, that
 * entry is no longer expired, and must not delay the removal of the keys behind it. */
static void test_stale_key_entry(void **state) {
    enum { REMOVED_AT_ONCE = 18, REUSED, YOUNGER };
    uint8_t digests[2][16];

    (void) state;
    for (int reopen = 0; reopen < 2; reopen++) {
        struct fixture x;

        fixture_begin(&x, (struct fixture_setup){.level = FSM_FEATURE_LEVEL_MAX});
        for (int i = 1; i <= REUSED; i++)
            submit_key(&x, i);
        turn_back(&x, 10000);
        submit_key(&x, YOUNGER);
        x.now_ms += FSM_IDEMPOTENCY_KEEP_MS + 10000;
        submit_key(&x, REUSED);
        turn_back(&x, 5000);
        assert_int_equal(fsm_write_back(x.f), 0);
        if (reopen)
            fixture_reopen(&x);
        assert_int_equal(fixture_submit(&x, 1), FSM_OK);
        fsm_digest(x.f, digests[reopen]);
        fixture_done(&x);
    }
    assert_memory_equal(digests[0], digests[1], sizeof(digests[0]));
}

/* A worker may report its abilities only when it repeats its registration. The planner's cached
 * matches must not survive that. */
static void test_late_abilities(void **state) {
    Chronos__Internal__V1__RegisterWorkerItem item = HELLO_INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct fixture x;
    uint64_t generation;

    (void) state;
    fixture_begin(&x, (struct fixture_setup){.level = FSM_FEATURE_LEVEL_MAX});
    item.incarnation = item.hello = 1;
    fixture_ok(&x, hello(&x, "w1", item));
    fixture_ok(&x, hello(&x, "w2", item));
    spec.user = pb_text("backup");
    fixture_ok(&x, cmd_submit_spec(&spec, 1, x.now_ms));
    generation = fsm_workers_generation(x.f);
    item.directory = item.start = 1;
    item.abilities = pb_text("user:backup");
    fixture_ok(&x, hello(&x, "w2", item));
    assert_int_not_equal(fsm_workers_generation(x.f), generation);
    fixture_done(&x);
}

static void fail_to_start(struct fixture *x, const char *worker) {
    assert_int_equal(fixture_assign(x, 1, worker, 1), FSM_OK);
    fixture_ok(x, cmd_update(1, fsm_applied_index(x->f), O(FAILED),
                             CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START, x->now_ms));
    assert_non_null(fsm_job_find(x->f, 1));
}

/* The record lists a worker that failed twice at its later position. */
static void test_repeated_start_failure(void **state) {
    static const char *const workers[] = {"w1", "w2", "w3"};
    struct fixture x;

    (void) state;
    fixture_begin(&x, (struct fixture_setup){.level = FSM_FEATURE_LEVEL_MAX});
    for (size_t i = 0; i < ARRAY_LEN(workers); i++)
        assert_int_equal(fixture_register(&x, workers[i], 1, 1), FSM_OK);
    assert_int_equal(fixture_submit(&x, 3), FSM_OK);
    fail_to_start(&x, "w1");
    fail_to_start(&x, "w2");
    fixture_ok(&x, cmd_drain(0, "w3", true, 1000, x.now_ms));
    assert_int_equal(fixture_assign(&x, 1, "w1", 1), FSM_OK);
    fixture_ok(&x, cmd_drain(0, "w3", false, 0, x.now_ms));
    fixture_ok(&x, cmd_update(1, fsm_job_find(x.f, 1)->fencing_token, O(FAILED),
                              CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START, x.now_ms));
    assert_int_equal(fsm_job_find(x.f, 1)->refusals->count, 2);
    fixture_done(&x);
}

/* A worker's old process is kept under another name while its job may still run. */
static void test_superseded_worker(void **state) {
    Chronos__Internal__V1__AssignJobItem assign = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;
    Chronos__Internal__V1__RegisterWorkerItem item = HELLO_INIT;
    struct fixture x;

    (void) state;
    fixture_begin(&x, (struct fixture_setup){.level = FSM_FEATURE_LEVEL_MAX});
    item.incarnation = item.directory = item.start = 1;
    item.tells_gone = true;
    fixture_ok(&x, hello(&x, "w1", item));
    assert_int_equal(fixture_submit(&x, 3), FSM_OK);
    assign.job_seq = assign.worker_incarnation = 1;
    assign.worker_id = pb_text("w1");
    assign.lease_ms = 15000;
    assign.lost_after_ms = 120000;
    fixture_ok(&x, COMMAND_OF(ASSIGN_JOB, AssignJob, assign, x.now_ms));
    fixture_ok(&x, cmd_lose("w1", 1, x.now_ms));
    fixture_ok(&x, cmd_hello_from("w1", 2, 2, 1, x.now_ms));
    assert_true(fsm_job_find(x.f, 1)->worker->apart);
    fixture_done(&x);
}

/* The age of the oldest audit record excludes the clock steps that preceded it. */
static void test_audit_after_clock_step(void **state) {
    struct fixture x;

    (void) state;
    fixture_begin(&x, (struct fixture_setup){.level = FSM_FEATURE_LEVEL_MAX});
    turn_back(&x, 10000);
    fixture_ok(&x, cmd_asked(cmd_pause_queue("mail", 0), "ann", "", "PauseQueue", x.now_ms));
    assert_int_equal(x.f->audit.oldest_ms, x.now_ms - 10000);
    fixture_done(&x);
}

/* A flush covers a background write only after another write, even if nothing has changed since. */
static void test_flush_after_background_write(_unused_ void **state) {
    struct fixture x;
    uint64_t applied;

    fixture_world(&x, 1, 1, 3);
    applied = fsm_applied_index(x.f);
    assert_int_equal(fsm_write_behind(x.f), 0);
    assert_int_equal(fsm_write_back(x.f), 0);
    assert_int_equal(x.kv->ops->flush(x.kv), 0);
    fixture_crash(&x, /* keep_unflushed= */ 0);
    assert_int_equal(fsm_applied_index(x.f), applied);
    fixture_done(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_difference_is_named),
        cmocka_unit_test(test_rejected_registration),
        cmocka_unit_test(test_stale_key_entry),
        cmocka_unit_test(test_late_abilities),
        cmocka_unit_test(test_repeated_start_failure),
        cmocka_unit_test(test_superseded_worker),
        cmocka_unit_test(test_audit_after_clock_step),
        cmocka_unit_test(test_flush_after_background_write),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
