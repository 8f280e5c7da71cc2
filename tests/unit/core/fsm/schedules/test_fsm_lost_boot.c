/* The @reboot entries of a host that is declared lost.
 *
 * Goal: from level 8 on, their runs are cancelled, so that their schedules do not keep failing on
 * the host's replacement. Neither cancellations nor a stall leave a daemon unhealthy permanently.
 * Method: one schedule has runs, and its worker is declared lost, cancels them or starts them late.
 */
#include "lib/schedule/cron_entry.h"
#include "unit/core/fsm/schedule_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

static struct fixture x;

static void register_host(uint64_t directory) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text("w1");
    item.incarnation = item.directory = directory;
    item.start = item.hello = item.node_id = item.slots = 1;
    item.tells_gone = true;
    fixture_ok(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms));
}

static void begin(uint32_t level, const char *label) {
    Chronos__Internal__V1__PutSchedule put = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__JobSpec__LabelsEntry entry = CHRONOS__V1__JOB_SPEC__LABELS_ENTRY__INIT;
    Chronos__V1__JobSpec__LabelsEntry *labels = &entry;
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;
    uint8_t packed[128];

    fixture_begin(&x, (struct fixture_setup){.now_ms = 1000000, .level = level});
    register_host(1);
    entry.key = pb_text(label);
    job.labels = &labels;
    job.n_labels = 1;
    job.host = put.boot_worker = pb_text("w1");
    put.job = (ProtobufCBinaryData){chronos__v1__job_spec__pack(&job, packed), packed};
    put.name = pb_text("daemon");
    put.queue = pb_text("default");
    put.overlap = P_(ALLOW);
    put.create = true;
    put.max_attempts = 1;
    fixture_ok(&x, COMMAND(PUT_SCHEDULE, put, x.now_ms));
}

static void assign(uint64_t job, uint64_t incarnation) {
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;

    item.job_seq = job;
    item.worker_id = pb_text("w1");
    item.worker_incarnation = incarnation;
    item.lost_after_ms = item.lease_ms = 60000;
    fixture_ok(&x, COMMAND_OF(ASSIGN_JOB, AssignJob, item, x.now_ms));
}

/* Creates a run, and returns its job. It runs in @incarnation, or stays pending if that is 0. */
static uint64_t start_run(uint64_t incarnation) {
    uint64_t job;

    x.now_ms += 1000;
    fixture_ok(&x, cmd_run_schedule("daemon", R_(TRIGGER), NULL, 0, /* ignore_overlap= */ false,
                                    NULL, NULL, x.now_ms));
    job = fixture_newest_job(&x);
    if (incarnation != 0)
        assign(job, incarnation);
    return job;
}

static void declare_lost(const char *worker) {
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;

    item.worker_id = pb_text(worker);
    item.declared = true;
    fixture_ok(&x, COMMAND_OF(LOSE_WORKER, LoseWorker, item, x.now_ms));
}

static void test_run_is_cancelled(_unused_ void **state) {
    static const struct {
        uint32_t level;
        const char *label;
        bool fails;
    } cases[] = {
        {8, CRONTAB_ENTRY_LABEL, false}, {7, CRONTAB_ENTRY_LABEL, true}, {8, "team", true}};

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (uint64_t incarnation = 0; incarnation <= 1; incarnation++) {
            uint64_t job;

            begin(cases[i].level, cases[i].label);
            job = start_run(incarnation);
            fixture_ok(&x, cmd_lose("w1", 1, x.now_ms));
            declare_lost("w1");
            assert_int_equal(x.out->results[0].pinned_jobs, cases[i].fails && incarnation == 0);
            fixture_restart(&x);
            assert_int_equal(fixture_read_job(&x, job)->state,
                             cases[i].fails ? S(FAILED) : S(CANCELLED));
            assert_int_equal(fsm_schedule_first(x.f)->broken, cases[i].fails);
            fixture_end(&x);
        }
    }
}

static void test_old_installation_ends_no_failure(_unused_ void **state) {
    char superseded[FSM_WORKER_NAME_BYTES_MAX + 1];
    uint64_t old_job, new_job;

    begin(FSM_LOST_BOOT_LEVEL, CRONTAB_ENTRY_LABEL);
    old_job = start_run(1);
    fixture_ok(&x, cmd_lose("w1", 1, x.now_ms));
    register_host(2);
    new_job = start_run(2);
    fixture_ok(&x, cmd_update(new_job, fixture_read_job(&x, new_job)->fencing_token, O(FAILED),
                              FAILURE_REASON(EXIT_CODE), x.now_ms));
    (void) snprintf(superseded, sizeof(superseded), "%s", fsm_worker_apart(x.f, "w1", 1)->id);
    declare_lost(superseded);
    assert_int_equal(fixture_read_job(&x, old_job)->state, S(CANCELLED));
    assert_true(fsm_schedule_first(x.f)->broken);
    fixture_end(&x);
}

/* Reports that the host has cancelled the running job @job, which it has @stopped or not started.
 */
static void cancel_by_host(uint64_t job, bool stopped) {
    Chronos__Internal__V1__UpdateJobStatus item = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    item.job_seq = job;
    item.fencing_token = fixture_read_job(&x, job)->fencing_token;
    item.outcome = O(CANCELLED);
    item.reason = FAILURE_REASON(START);
    item.stopped = stopped;
    fixture_ok(&x, COMMAND(UPDATE_JOB_STATUS, item, x.now_ms));
}

/* Two shutdowns have stopped the daemon, and a third run is cancelled. */
static void test_cancellations_raise_no_warning(_unused_ void **state) {
    enum cause { WITHDRAWN, DECLARED_LOST, BY_USER };
    static const struct {
        uint32_t level;
        enum cause cause;
        bool warns;
    } cases[] = {
        {8, WITHDRAWN, false}, {7, WITHDRAWN, true}, {8, DECLARED_LOST, false}, {8, BY_USER, true}};

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint64_t job;

        begin(cases[i].level, CRONTAB_ENTRY_LABEL);
        cancel_by_host(start_run(1), /* stopped= */ true);
        cancel_by_host(start_run(1), /* stopped= */ true);
        job = start_run(cases[i].cause != DECLARED_LOST);
        if (cases[i].cause == BY_USER)
            fixture_ok(&x, cmd_cancel(job, x.now_ms));
        if (cases[i].cause == DECLARED_LOST) {
            fixture_ok(&x, cmd_lose("w1", 1, x.now_ms));
            declare_lost("w1");
        } else {
            cancel_by_host(job, /* stopped= */ false);
        }
        assert_int_equal(fixture_read_job(&x, job)->state, S(CANCELLED));
        assert_int_equal(fsm_schedule_first(x.f)->health != 0, cases[i].warns);
        fixture_end(&x);
    }
}

static void pass(int64_t seconds) {
    const int64_t until_ms = x.now_ms + seconds * 1000;

    fixture_restart(&x);
    while (fsm_due_ms(x.f) <= until_ms) {
        x.now_ms = MAX(x.now_ms, fsm_due_ms(x.f));
        fixture_ok(&x, cmd_due(x.now_ms));
    }
    x.now_ms = until_ms;
}

/* The run waits for longer than the grace period, and then starts. */
static void test_stall_ends_while_daemon_runs(_unused_ void **state) {
    static const struct {
        uint32_t level;
        const char *label;
        bool stays;
    } cases[] = {
        {8, CRONTAB_ENTRY_LABEL, false}, {7, CRONTAB_ENTRY_LABEL, true}, {8, "team", true}};

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint64_t job;

        begin(cases[i].level, cases[i].label);
        job = start_run(0);
        pass(3600);
        assert_true(fsm_schedule_first(x.f)->broken);
        assign(job, 1);
        pass(60);
        assert_int_equal(fsm_schedule_first(x.f)->broken, cases[i].stays);
        pass(3600);
        assert_int_equal(fsm_schedule_first(x.f)->broken, cases[i].stays);
        fixture_end(&x);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_run_is_cancelled),
                                       cmocka_unit_test(test_old_installation_ends_no_failure),
                                       cmocka_unit_test(test_cancellations_raise_no_warning),
                                       cmocka_unit_test(test_stall_ends_while_daemon_runs)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
