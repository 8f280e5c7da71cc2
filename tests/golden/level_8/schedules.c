/* Writes the entries of level 8 for completed and lost ticks, late reports and absent hosts. */
#include "golden/level_8/level_8.h"

#define NEW_WORKER "current"
#define RUN_MS 2000
#define DELAY_MS 30000

/* A run on a worker without the capability "last_tick" does not advance the completed ticks. */
static void write_completed_ticks(struct writer *w) {
    const uint64_t seq = write_schedule(w, "incremental", NULL, /* on_each= */ false);
    int64_t completed_s = 0;
    uint64_t run;

    for (int i = 0; i < 3; i++) {
        run = write_tick(w, seq);
        assert_int_equal(job(w, run)->last_completed_s, completed_s);
        write_end(w, write_start(w, run, NEW_WORKER), "");
        completed_s = job(w, run)->tick_s;
    }
    write_attempt(w, run = write_tick(w, seq), "");
    assert_int_equal(schedule(w, seq)->incomplete_s, job(w, run)->tick_s);
    assert_int_equal(fsm_schedule_last_completed_s(w->x.f, schedule(w, seq)), completed_s);
}

/* A timed pause keeps a longer one. Its two lost ticks then run in order, and only once. */
static void write_lost_ticks(struct writer *w) {
    Chronos__Internal__V1__PauseSchedule pause = CHRONOS__INTERNAL__V1__PAUSE_SCHEDULE__INIT;
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    int64_t ticks_s[2];
    uint64_t seq, first, regular;

    spec.name = pause.name = run.name = pb_text("interrupted");
    m.overlap = P_(ALLOW);
    seq = put_definition(w, m, spec, shell_spec());
    put_ok(w, "pause", cmd_pause_schedule(spec.name, true, 0, "", w->now_ms));
    pause.on = pause.keep_longer = true;
    pause.until_ms = w->now_ms + 1;
    put_ok(w, "pause_briefly", COMMAND(PAUSE_SCHEDULE, pause, w->now_ms));
    for (size_t i = 0; i < ARRAY_LEN(ticks_s); i++) {
        assert_int_equal(write_tick(w, seq), 0);
        ticks_s[i] = last_tick(w, seq)->last_tick_s;
    }
    put_ok(w, "resume", cmd_pause_schedule(spec.name, false, 0, "", w->now_ms));
    run.reason = R_(BACKFILL);
    run.version = schedule(w, seq)->version;
    run.lost_at_ordinal = schedule(w, seq)->next_ordinal;
    run.tick_s = ticks_s;
    run.n_tick_s = ARRAY_LEN(ticks_s);
    put_ok(w, "run_lost", COMMAND(RUN_SCHEDULE, run, w->now_ms));
    assert_int_equal(schedule(w, seq)->n_buffered, 1);
    put_expecting(w, "run_lost_again", FSM_VERSION_MISMATCH, COMMAND(RUN_SCHEDULE, run, w->now_ms));

    /* The second tick also waits for a regular run that starts during the first. */
    first = schedule(w, seq)->open_runs[0];
    assert_true(job(w, first)->lost_tick);
    regular = write_tick(w, seq);
    write_attempt(w, first, "");
    assert_int_equal(schedule(w, seq)->buffered[0]->lost_after_job, regular);
    assert_true(schedule(w, seq)->buffered[0]->extended);
}

/* Runs the job @seq, whose report arrives DELAY_MS late. @result is that of write_end(). */
static void write_late_attempt(struct writer *w, uint64_t seq, const char *result) {
    Chronos__Internal__V1__UpdateJobStatus end = write_start(w, seq, NEW_WORKER);

    end.ran_ms = RUN_MS;
    end.finished_at_ms = w->now_ms + RUN_MS;
    w->now_ms = end.finished_at_ms + DELAY_MS;
    write_end(w, end, result);
}

static void write_late_reports(struct writer *w) {
    const struct put_args flow = {.name = "late", .steps = "a", .job = "\x12\x04true"};
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    uint64_t seq, run;

    put_ok(w, "put_workflow", cmd_put_schedule(&flow, w->now_ms));
    seq = w->x.out->results[0].schedule_seq;
    write_late_attempt(w, run = write_tick(w, seq), "");
    assert_int_equal(job(w, run)->report_delay_ms, DELAY_MS);
    assert_int_equal(job(w, run)->run_summary->report_delay_ms, DELAY_MS);
    assert_int_equal(fsm_schedule_runs(schedule(w, seq), runs), 1);
    assert_int_equal(fsm_run_duration_ms(&runs[0]), RUN_MS);

    retry.times = 1;
    retry.delay_ms = retry.max_delay_ms = retry.factor_milli = 1000;
    spec.retry = &retry;
    write_late_attempt(w, run = put_spec(w, "submit_retried", spec), NULL);
    assert_int_equal(job(w, run)->earlier->items[0]->report_delay_ms, DELAY_MS);
}

static void write_drained_worker(struct writer *w) {
    const uint64_t seq = write_schedule(w, "upgrade", NULL, /* on_each= */ true);

    put_ok(w, "drain", cmd_drain(0, NEW_WORKER, true, 3600000, w->now_ms));
    (void) write_trigger(w, seq, NULL);
    assert_int_not_equal(last_tick(w, seq)->drained_workers, 0);
    assert_non_null(strstr(last_tick(w, seq)->drained_worker_ids, NEW_WORKER " "));
}

/* The host of the @reboot entry of level 7 is declared lost, which cancels its waiting job. */
static void write_lost_host(struct writer *w) {
    Chronos__Internal__V1__LoseWorkerItem lose = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    uint64_t run;

    put_ok(w, "resume", cmd_pause_schedule("daemon", false, 0, "", w->now_ms));
    run = schedule(w, w->x.out->results[0].schedule_seq)->open_runs[0];
    put_ok(w, "lose", cmd_lose("cron", 1, w->now_ms));
    lose.worker_id = pb_text("cron");
    lose.declared = true;
    put_ok(w, "declare_lost", COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
    assert_int_equal(job(w, run)->state, S(CANCELLED));
}

void write_level_8_schedules(struct writer *w) {
    write_worker(w, registration(NEW_WORKER, "edition:2 last_tick workflows"));
    write_completed_ticks(w);
    write_lost_ticks(w);
    write_late_reports(w);
    write_drained_worker(w);
    write_lost_host(w);
}
