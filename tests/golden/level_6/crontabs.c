/* Writes the entries of level 6 for the crontab entries that their host starts. */
#include "golden/level_6/level_6.h"

/* The host reports a tick that the cluster has already decided with @reason. The run takes over the
 * cluster's job, or replaces the line of the history. */
static void write_decided_tick(struct writer *w, uint64_t seq, int reason) {
    Chronos__Internal__V1__RecordHostTicksItem item = host_report(w, seq, 1, R_(ON_TIME));
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    const struct tick_args tick = {item.tick_s, 0, 0, reason};
    const uint64_t run = fsm_next_seq(w->x.f);

    put_ok(w, "tick", cmd_ticks(seq, 1, tick.tick_s, &tick, 1, w->now_ms));
    put_expecting(w, "host_stale", FSM_STALE,
                  COMMAND_OF(RECORD_HOST_TICKS, RecordHostTicks, item, w->now_ms));
    item.from_s = item.tick_s;
    end.outcome = O(COMPLETED);
    item.result = &end;
    assert_int_equal(put_report(w, "host_decided_tick", item), run);
    assert_int_equal(job(w, run)->state, S(COMPLETED));
    assert_int_equal(last_tick(w, seq)->host_run, item.run);
}

/* The host takes a schedule over and returns it, first by a report and then by a downgrade. It
 * takes the schedule again and is lost. Finally, a report is overdue. */
void write_host_handover(struct writer *w) {
    const uint64_t seq = write_schedule(w, "silent", NULL, /* on_each= */ false);
    Chronos__Internal__V1__RecordHostTicksItem item;

    write_worker(w, registration("cron", "cron"));
    write_decided_tick(w, seq, R_(ON_TIME));
    write_decided_tick(w, seq, R_(MISSED));
    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    assert_string_equal(schedule(w, seq)->host, "cron");
    item = host_report(w, seq, 0, 0);
    item.by_host = false;
    (void) put_report(w, "host_returns", item);
    assert_string_equal(schedule(w, seq)->host, "");
    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    write_worker(w, registration("cron", "pam"));
    assert_string_equal(schedule(w, seq)->host, "");
    write_worker(w, registration("cron", "cron"));
    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    put_ok(w, "lose_cron", cmd_lose("cron", 1, w->now_ms));
    assert_true(schedule(w, seq)->host_silent);
    write_worker(w, registration("cron", "cron"));
    (void) put_report(w, "host_reconnects", host_report(w, seq, 0, 0));
    assert_false(schedule(w, seq)->host_silent);
    write_due(w, 62000);
    assert_true(schedule(w, seq)->host_silent);
}

/* The host reports a run twice, its result, ticks without runs, and a run during a pause. */
void write_host_runs(struct writer *w) {
    const Chronos__V1__TickReason reasons[] = {R_(MISSED), R_(HELD), R_(UNRECORDED)};
    const uint64_t seq = write_schedule(w, "entry", NULL, /* on_each= */ false);
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__Internal__V1__RecordHostTicksItem item;
    uint64_t run;

    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    item = host_report(w, seq, 1, R_(ON_TIME));
    run = put_report(w, "host_run", item);
    assert_int_equal(job(w, run)->host_attempt, 1);
    assert_int_equal(job(w, run)->host_entry, item.entry);
    assert_int_equal(job(w, run)->host_run, item.run);
    item.from_s = item.watermark_s;
    item.resent = true;
    assert_int_equal(put_report(w, "host_resent", item), run);
    end.job_seq = run;
    end.fencing_token = job(w, run)->fencing_token;
    end.outcome = O(COMPLETED);
    end.finished_at_ms = w->now_ms + 100;
    w->now_ms += 200;
    item.schedule_seq = 0;
    item.result = &end;
    (void) put_report(w, "host_result", item);
    assert_int_equal(job(w, run)->finished_at_ms, end.finished_at_ms);
    for (size_t i = 0; i < ARRAY_LEN(reasons); i++) {
        item = host_report(w, seq, 2, reasons[i]);
        item.quiet = reasons[i] == R_(MISSED);
        (void) put_report(w, "host_range", item);
        assert_int_equal(last_tick(w, seq)->reason, reasons[i]);
    }
    put_ok(w, "pause", cmd_pause_schedule("entry", true, 0, "", w->now_ms));
    assert_int_equal(schedule(w, seq)->paused_at_ms, w->now_ms);
    run = put_report(w, "host_run_in_pause", host_report(w, seq, 1, R_(ON_TIME)));
    assert_int_equal(last_tick(w, seq)->reason, R_(PAUSE_UNSEEN));
    write_worker(w, registration("cron", "cron"));
    assert_int_equal(job(w, run)->state, S(RUNNING));
    item = host_report(w, seq, 0, 0);
    item.paused_until_ms = -1;
    (void) put_report(w, "host_confirms_pause", item);
    assert_int_equal(schedule(w, seq)->host_paused_until_ms, -1);
    assert_int_equal(schedule(w, seq)->host_next_s, item.next_s);
    assert_int_not_equal(schedule(w, seq)->host_due_ms, 0);
}
