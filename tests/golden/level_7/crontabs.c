/* Writes the entries of level 7 for crontab entries during drains, pauses and reboots. */
#include "golden/level_7/level_7.h"

#include "lib/schedule/cron_entry.h"

#define HOST "cron" /* the worker of host_report() */
#define ABILITIES "cron cron_waits"

/* Creates the schedule of a mirrored entry of HOST, and returns its number. */
static uint64_t write_entry(struct writer *w, const char *name, bool at_boot) {
    Chronos__V1__ScheduleSpec__LabelsEntry label = CHRONOS__V1__SCHEDULE_SPEC__LABELS_ENTRY__INIT;
    Chronos__V1__JobSpec__LabelsEntry job_label = CHRONOS__V1__JOB_SPEC__LABELS_ENTRY__INIT;
    Chronos__V1__ScheduleSpec__LabelsEntry *labels[] = {&label};
    Chronos__V1__JobSpec__LabelsEntry *job_labels[] = {&job_label};
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    Chronos__V1__JobSpec job_spec = shell_spec();

    label.key = job_label.key = pb_text(CRONTAB_ENTRY_LABEL);
    label.value = job_label.value = pb_text("1");
    spec.name = pb_text(name);
    spec.labels = labels;
    job_spec.labels = job_labels;
    spec.n_labels = job_spec.n_labels = 1;
    job_spec.host = pb_text(HOST);
    m.overlap = P_(SKIP);
    if (at_boot) {
        m.boot_worker = job_spec.host;
    } else {
        retry.times = 1;
        retry.delay_ms = retry.max_delay_ms = retry.factor_milli = 1000;
        job_spec.retry = &retry;
        job_spec.queue_timeout_ms = 60000;
    }
    return put_definition(w, m, spec, job_spec);
}

static void write_drain(struct writer *w, bool on) {
    put_ok(w, on ? "drain_host" : "undrain_host", cmd_drain(0, HOST, on, 3600000, w->now_ms));
}

static void write_queue_resume(struct writer *w) {
    Chronos__Internal__V1__SetQueue queue = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    queue.name = pb_text(QUEUE);
    queue.fields = 1U << FIELD_SET_QUEUE_PAUSED;
    put_ok(w, "resume_queue", COMMAND(SET_QUEUE, queue, w->now_ms));
}

/* The cluster creates no job for a tick in a drain or in a pause of the queue. The host's record
 * keeps the end of each stop. A retry outlasts a drain, because it has no queue timeout. */
static void write_stops(struct writer *w) {
    const uint64_t seq = write_entry(w, "rotate", /* at_boot= */ false);
    uint64_t run;

    write_drain(w, true);
    assert_int_equal(write_tick(w, seq), 0);
    assert_int_equal(last_tick(w, seq)->reason, R_(HELD));
    assert_true(last_tick(w, seq)->drained);
    write_drain(w, false);
    assert_int_equal(worker(w, HOST)->resumed_ms, w->now_ms);
    put_ok(w, "pause_queue", cmd_pause_queue(QUEUE, w->now_ms));
    assert_int_equal(write_tick(w, seq), 0);
    assert_int_equal(last_tick(w, seq)->reason, R_(PAUSED));
    write_queue_resume(w);
    assert_int_equal(worker(w, HOST)->resumed_ms, w->now_ms);

    run = write_tick(w, seq);
    assert_int_not_equal(job(w, run)->queue_until_ms, 0);
    write_end(w, write_start(w, run, HOST), NULL);
    put_ok(w, "drain_node", cmd_drain(1, "", true, 3600000, w->now_ms));
    write_due(w, 2000);
    write_due(w, 120000);
    put_ok(w, "undrain_node", cmd_drain(1, "", false, 0, w->now_ms));
    assert_int_equal(worker(w, HOST)->resumed_ms, w->now_ms);
    write_end(w, write_start(w, run, HOST), "");
}

/* The host reports a drained tick for which the cluster has created a job. It then takes the
 * schedule over, and its held and drained ticks get separate lines. */
static void write_drained_ticks(struct writer *w) {
    const uint64_t seq = write_entry(w, "vacuum", /* at_boot= */ false);
    const uint64_t run = write_tick(w, seq);
    Chronos__Internal__V1__RecordHostTicksItem item;

    w->now_ms -= 1000; /* the report is about the same tick */
    item = host_report(w, seq, 1, R_(HELD));
    item.drained = true;
    (void) put_report(w, "host_drained_job", item);
    assert_int_equal(last_tick(w, seq)->job_seq, run);
    assert_true(last_tick(w, seq)->drained);
    put_ok(w, "cancel_run", cmd_cancel(run, w->now_ms));
    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    for (int drained = 0; drained <= 1; drained++) {
        item = host_report(w, seq, 2, R_(HELD));
        item.drained = drained;
        (void) put_report(w, "host_range", item);
        assert_int_equal(last_tick(w, seq)->count, 2);
        assert_int_equal(last_tick(w, seq)->drained, drained);
    }
}

/* Registers HOST after a new boot, in which it has lost all attempts. */
static void write_host_boot(struct writer *w) {
    Chronos__Internal__V1__RegisterWorkerItem item = registration(HOST, ABILITIES);

    w->now_ms += 2000;
    item.boot_id = (uint64_t) w->now_ms;
    item.others_gone = true;
    write_worker(w, item);
}

/* Does the same, and returns the boot's job of the schedule @seq. */
static uint64_t write_boot(struct writer *w, uint64_t seq) {
    write_host_boot(w);
    assert_int_equal(last_tick(w, seq)->tick_s, w->now_ms / 1000);
    assert_int_not_equal(last_tick(w, seq)->job_seq, 0);
    return last_tick(w, seq)->job_seq;
}

static void assert_stopped(struct writer *w, uint64_t run) {
    assert_int_equal(job(w, run)->state, S(CANCELLED));
    assert_true(job(w, run)->host_stopped);
}

/* An @reboot entry fails, and recovers when its host stops the next run. An interruption and a
 * crash also cancel a run. A boot gets its job during a pause, and despite the job of an earlier
 * boot. */
static void write_reboots(struct writer *w) {
    const uint64_t seq = write_entry(w, "daemon", /* at_boot= */ true);
    Chronos__Internal__V1__UpdateJobStatus end;
    uint64_t waiting;

    write_end(w, write_start(w, write_boot(w, seq), HOST), NULL);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 1);
    end = write_start(w, write_boot(w, seq), HOST);
    end.outcome = O(CANCELLED);
    end.reason = FAILURE_REASON(START);
    end.stopped = true;
    put_ok(w, "stop_daemon", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
    assert_stopped(w, end.job_seq);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 0);

    end = write_start(w, write_boot(w, seq), HOST);
    end.outcome = O(RELEASED);
    end.reason = FAILURE_REASON(INTERRUPTED);
    end.started = true;
    put_ok(w, "interrupt_daemon", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
    assert_stopped(w, end.job_seq);

    end = write_start(w, write_boot(w, seq), HOST);
    put_ok(w, "pause", cmd_pause_schedule("daemon", true, 0, "", w->now_ms));
    waiting = write_boot(w, seq);
    assert_stopped(w, end.job_seq);
    assert_int_equal(schedule(w, seq)->unsuccessful_ticks, 0);
    (void) write_boot(w, seq);
    assert_int_equal(job(w, waiting)->state, S(PENDING));
}

static uint64_t write_migrated_entry(struct writer *w) {
    Chronos__V1__ScheduleSpec__LabelsEntry label = CHRONOS__V1__SCHEDULE_SPEC__LABELS_ENTRY__INIT;
    Chronos__V1__ScheduleSpec__LabelsEntry *labels[] = {&label};
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__JobSpec job_spec = shell_spec();

    label.key = pb_text(CRONTAB_FILE_LABEL);
    label.value = pb_text("/etc/crontab");
    spec.name = pb_text("migrated");
    spec.labels = labels;
    spec.n_labels = 1;
    m.boot_worker = job_spec.host = pb_text(HOST);
    m.overlap = P_(ALLOW);
    return put_definition(w, m, spec, job_spec);
}

static void write_own_pause(struct writer *w, int64_t until_ms, const char *reason) {
    put_ok(w, "pause", cmd_pause_schedule("migrated", true, until_ms, reason, w->now_ms));
}

/* Two boots in a pause give a migrated entry one job, which also serves a later boot while it
 * waits. A trigger replaces a deferred boot, and its pending job serves the next one. A pause that
 * leaves the entry to cron drops a deferred boot. */
static void write_migrated_reboots(struct writer *w) {
    const uint64_t seq = write_migrated_entry(w);
    int64_t boot_s;
    uint64_t run;

    put_ok(w, "pause_work", cmd_pause_work(true, "", w->now_ms));
    write_host_boot(w);
    write_host_boot(w);
    boot_s = w->now_ms / 1000;
    write_own_pause(w, w->now_ms + 5000, "");
    put_ok(w, "resume_work", cmd_pause_work(false, "", w->now_ms));
    write_due(w, 4000);
    assert_int_equal(schedule(w, seq)->deferred_boot_s, boot_s);
    write_due(w, 1000);
    assert_int_equal(last_tick(w, seq)->tick_s, boot_s);
    run = last_tick(w, seq)->job_seq;
    assert_int_equal(write_boot(w, seq), run);
    assert_int_equal(last_tick(w, seq)->reason, R_(OVERLAP));
    assert_int_equal(schedule(w, seq)->fired, 1);
    write_end(w, write_start(w, run, HOST), "");

    write_own_pause(w, 0, "");
    write_host_boot(w);
    write_end(w, write_start(w, write_trigger(w, seq, NULL)->job_seq, HOST), "");
    assert_int_equal(schedule(w, seq)->deferred_boot_s, 0);
    run = write_trigger(w, seq, NULL)->job_seq;
    write_host_boot(w);
    write_end(w, write_start(w, run, HOST), "");
    assert_int_equal(schedule(w, seq)->deferred_boot_s, 0);
    write_host_boot(w);
    write_own_pause(w, 0, IMPORT_PAUSE_REASON);
    write_host_boot(w);
    assert_int_equal(schedule(w, seq)->deferred_boot_s, 0);
    assert_int_equal(last_tick(w, seq)->reason, R_(PAUSED));
    write_own_pause(w, 0, "");
    write_host_boot(w);
    assert_int_equal(schedule(w, seq)->deferred_boot_s, w->now_ms / 1000);
}

void write_level_7_crontabs(struct writer *w) {
    write_worker(w, registration(HOST, ABILITIES));
    write_stops(w);
    write_drained_ticks(w);
    write_reboots(w);
    write_migrated_reboots(w);
}
