/* Writes the entries of level 6 for the runs of schedules and their notifications. */
#include "golden/level_6/level_6.h"

/* A run is cancelled, and its failed retry is reported. The buffered run after it keeps its caller
 * and is skipped. */
void write_runs(struct writer *w) {
    const uint64_t seq = write_schedule(w, "sync", NULL, /* on_each= */ false);
    uint64_t first, retry;

    write_skip(w, write_trigger(w, seq, NULL)->job_seq, "the lock sync.lock was held");
    assert_int_equal(schedule(w, seq)->skipped_runs, 0); /* skips count only after a success */
    write_attempt(w, write_trigger(w, seq, NULL)->job_seq, "");
    first = write_trigger(w, seq, NULL)->job_seq;
    assert_int_equal(write_trigger(w, seq, NULL)->job_seq, 0);
    put_ok(w, "cancel_run", cmd_cancel(first, w->now_ms));
    assert_string_equal(last_tick(w, seq)->started_by, "root");
    assert_string_equal(job(w, first + 1)->submitted_by, "root");
    write_skip(w, first + 1, "the lock sync.lock was held");
    assert_int_equal(job(w, first + 1)->state, S(CANCELLED));
    assert_true(job(w, first + 1)->command_skipped);
    write_deliveries(w);
    retry = put_job(w, "retry_cancelled", cmd_retry(first, w->now_ms));
    write_attempt(w, retry, NULL);
    assert_true(failure_notice(w, retry)->single_run);
    assert_int_equal(schedule(w, seq)->skipped_runs, 1);
    assert_int_not_equal(schedule(w, seq)->skipped_since_ms, 0);
}

/* Five skipped runs that span a day are reported as a lack of success. */
void write_skipped_day(struct writer *w) {
    const uint64_t seq = write_schedule(w, "locked", NULL, /* on_each= */ false);

    write_attempt(w, write_trigger(w, seq, NULL)->job_seq, "");
    write_deliveries(w);
    for (int i = 1; i <= 5; i++) {
        w->now_ms += 6LL * 3600 * 1000;
        write_skip(w, write_trigger(w, seq, NULL)->job_seq, "the lock sync.lock was held");
        assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, i == 5);
    }
}

/* A pause drops a postponed tick, which keeps its cause. */
void write_postponed(struct writer *w) {
    const struct tick_args tick = {w->now_ms / 1000 + 1, 0, 0, R_(POSTPONED)};
    const uint64_t seq = write_schedule(w, "dropped", NULL, /* on_each= */ false);

    put_ok(w, "pause", cmd_pause_schedule("dropped", true, 0, "", w->now_ms));
    w->now_ms += 2000;
    put_ok(w, "tick_dropped", cmd_ticks(seq, 1, tick.tick_s, &tick, 1, w->now_ms));
    assert_int_equal(last_tick(w, seq)->reason, R_(SKIPPED_DAY));
    assert_int_equal(last_tick(w, seq)->cause, R_(POSTPONED));
}

/* A run on each worker names the lost workers. Another schedule is deleted during such a run, and
 * the failures before and after the deletion are reported. */
void write_on_each(struct writer *w) {
    uint64_t seq = write_schedule(w, "fleet", NULL, /* on_each= */ true), first, failed;

    (void) write_trigger(w, seq, NULL);
    assert_int_not_equal(last_tick(w, seq)->lost_workers, 0);
    assert_non_null(strstr(last_tick(w, seq)->lost_worker_ids, "stopped "));
    seq = write_schedule(w, "deleted", NULL, /* on_each= */ true);
    first = write_trigger(w, seq, NULL)->job_seq;
    failed = write_pinned_failure(w, first, WORKER);
    write_deliveries(w);
    put_ok(w, "delete_running", cmd_delete_schedule("deleted", 0, false, w->now_ms));
    (void) failure_notice(w, failed);
    write_deliveries(w);
    (void) failure_notice(w, write_pinned_failure(w, first, "host"));
}

/* The output of a run goes to the recipients of its queue, unless its schedule has been deleted. */
void write_deleted_output(struct writer *w) {
    Chronos__Internal__V1__SetNotifier set = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    const uint64_t seq = write_schedule(w, "prints", NULL, /* on_each= */ false);

    set.action = FSM_NOTIFIER_RULE;
    set.queue = pb_text("team-*");
    set.rule = pb_binary("\x2a\x04" NOTIFIER); /* output_to */
    put_ok(w, "set_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
    for (int deleted = 0; deleted <= 1; deleted++) {
        Chronos__Internal__V1__UpdateJobStatus end =
            write_start(w, write_trigger(w, seq, NULL)->job_seq, WORKER);

        if (deleted)
            put_ok(w, "delete_running", cmd_delete_schedule("prints", 0, false, w->now_ms));
        write_deliveries(w);
        end.output_tail = pb_binary("17 orders\n");
        write_end(w, end, "");
        assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, !deleted);
    }
    set.rule = pb_binary("\x0a\x04" NOTIFIER);
    put_ok(w, "set_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
}

/* Three runs with their own values fail. The first is retried, and the second is dismissed. The
 * notification of the third stays queued, so no delivery may follow. */
void write_own_values(struct writer *w) {
    Chronos__Internal__V1__DismissJobsItem dismiss = CHRONOS__INTERNAL__V1__DISMISS_JOBS_ITEM__INIT;
    const uint64_t seq = write_schedule(w, "export", PARAMS("1"), /* on_each= */ false);
    const Chronos__Internal__V1__AuditRecord *audit = write_trigger(w, seq, PARAMS("2"));
    const Chronos__Internal__V1__NoticeRecord *notice;
    uint64_t third;

    assert_string_equal(audit->values, "DAY=2\n");
    assert_true(job(w, audit->job_seq)->own_values);
    write_attempt(w, audit->job_seq, NULL);
    write_attempt(w, put_job(w, "retry_own_values", cmd_retry(audit->job_seq, w->now_ms)), "");
    dismiss.job_seq = write_trigger(w, seq, PARAMS("3"))->job_seq;
    write_attempt(w, dismiss.job_seq, NULL);
    put_ok(w, "dismiss", COMMAND_OF(DISMISS_JOBS, DismissJobs, dismiss, w->now_ms));
    assert_int_equal(schedule(w, seq)->open_failures, 0);
    write_deliveries(w);
    third = write_trigger(w, seq, PARAMS("4"))->job_seq;
    write_attempt(w, third, NULL);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 0);
    assert_int_equal(schedule(w, seq)->open_failures, 1);
    assert_int_equal(schedule(w, seq)->open_failures_since_ms, w->now_ms);
    notice = failure_notice(w, third);
    assert_true(notice->single_run);
    assert_string_equal(notice->started_by, "root");
    assert_non_null(notice->params);
}
