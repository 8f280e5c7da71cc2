/* Writes the entries of level 7 for the health of a schedule that runs on each worker. */
#include "golden/level_7/level_7.h"

static const char *const IDS[] = {"each-a", "each-b", "each-c"};

/* Runs the schedule @seq. Bit i of @present says that IDS[i] gets a job, and bit i of @failing that
 * this job fails. Returns the first job. */
static uint64_t write_run(struct writer *w, uint64_t seq, unsigned present, unsigned failing) {
    const uint64_t first = write_trigger(w, seq, NULL)->job_seq;
    uint64_t next = first;

    for (size_t i = 0; i < ARRAY_LEN(IDS); i++)
        if (present >> i & 1)
            write_end(w, write_start(w, next++, IDS[i]), failing >> i & 1 ? NULL : "");
    assert_int_equal(schedule(w, seq)->n_open_runs, 0);
    return first;
}

static void write_drain(struct writer *w, const char *id, bool on) {
    put_ok(w, on ? "drain" : "undrain", cmd_drain(0, id, on, 3600000, w->now_ms));
}

/* Neither a run nor a retry ends the failure on a drained or lost worker. The absence of a healthy
 * worker does not delay the recovery, and neither does a forgotten worker. */
void write_level_7_each(struct writer *w) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__JobSpec job_spec = shell_spec();
    Chronos__Internal__V1__RegisterWorkerItem__LabelsEntry label =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__LABELS_ENTRY__INIT;
    Chronos__Internal__V1__RegisterWorkerItem__LabelsEntry *labels[] = {&label};
    uint64_t seq, run;

    label.key = pb_text("fleet");
    label.value = pb_text("web");
    for (size_t i = 0; i < ARRAY_LEN(IDS); i++) {
        Chronos__Internal__V1__RegisterWorkerItem item = registration(IDS[i], "");

        item.labels = labels;
        item.n_labels = 1;
        write_worker(w, item);
    }
    spec.name = pb_text("patch");
    job_spec.require = pb_text("fleet=web");
    m.overlap = P_(SKIP);
    m.on_each = true;
    seq = put_definition(w, m, spec, job_spec);

    (void) write_run(w, seq, 07, 04);
    write_drain(w, "each-c", true);
    (void) write_run(w, seq, 03, 0);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 1);
    run = write_run(w, seq, 03, 01);
    write_end(w, write_start(w, put_job(w, "retry", cmd_retry(run, w->now_ms)), "each-a"), "");
    assert_int_not_equal(schedule(w, seq)->consecutive_failures, 0);
    write_drain(w, "each-c", false);
    write_drain(w, "each-b", true);
    (void) write_run(w, seq, 05, 0);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 0);

    (void) write_run(w, seq, 05, 04);
    put_ok(w, "lose", cmd_lose("each-c", 1, w->now_ms));
    (void) write_run(w, seq, 01, 0);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 1);
    put_ok(w, "forget", cmd_forget("each-c", w->now_ms));
    (void) write_run(w, seq, 01, 0);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 0);
    (void) write_run(w, seq, 01, 01);
    assert_string_equal(schedule(w, seq)->failing_workers, "each-a ");
}
