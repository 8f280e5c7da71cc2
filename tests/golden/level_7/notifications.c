/* Writes the entries of level 7 for the order, the recipients and the recoveries of notifications.
 */
#include "golden/level_7/level_7.h"

#define POLLER "mailer"
#define OWNER "owner" /* the notifier that the rules of schedules name */

/* Returns the queued notification of @notifier at @position, which counts from 0. */
static Chronos__Internal__V1__NoticeRecord *queued(struct writer *w, const char *notifier,
                                                   uint64_t position) {
    const struct fsm_notifier *n = fsm_notifier_find(w->x.f, notifier);
    Chronos__Internal__V1__NoticeRecord *rec;

    assert_int_equal(fsm_read_notice(w->x.f, n->number, n->first + position, &w->x.arena, &rec), 0);
    return rec;
}

/* Triggers the schedule @seq with its own values, and fails the run. Returns its job. */
static uint64_t write_own_failure(struct writer *w, uint64_t seq) {
    const uint64_t run = write_trigger(w, seq, PARAMS("2"))->job_seq;

    write_attempt(w, run, NULL);
    write_deliveries(w);
    return run;
}

static void write_dismissal(struct writer *w, uint64_t run) {
    Chronos__Internal__V1__DismissJobsItem item = CHRONOS__INTERNAL__V1__DISMISS_JOBS_ITEM__INIT;

    item.job_seq = run;
    put_ok(w, "dismiss", COMMAND_OF(DISMISS_JOBS, DismissJobs, item, w->now_ms));
}

/* A schedule recovers when its last open failure is dismissed or removed, or when the retry of that
 * failure is cancelled. If a run with the defaults has failed too, the recovery stays due. */
static void write_recoveries(struct writer *w) {
    const uint64_t seq = write_schedule(w, "report", PARAMS("1"), /* on_each= */ false);
    uint64_t run;

    write_dismissal(w, write_own_failure(w, seq));
    assert_int_equal(queued(w, NOTIFIER, 0)->event, FSM_NOTICE_FIXED);
    run = put_job(w, "retry_own_values", cmd_retry(write_own_failure(w, seq), w->now_ms));
    assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, 0);
    put_ok(w, "cancel_retry", cmd_cancel(run, w->now_ms));
    assert_int_equal(queued(w, NOTIFIER, 0)->event, FSM_NOTICE_FIXED);
    write_attempt(w, write_trigger(w, seq, NULL)->job_seq, NULL);
    write_dismissal(w, write_own_failure(w, seq));
    assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, 0);
    assert_true(schedule(w, seq)->recovery_due);
}

static void write_removed_failure(struct writer *w) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    uint64_t seq, run;

    spec.name = pb_text("brief");
    m.overlap = P_(SKIP);
    m.params = pb_binary(PARAMS("1"));
    m.keep_runs_max = 1;
    seq = put_definition(w, m, spec, shell_spec());
    run = write_own_failure(w, seq);
    write_attempt(w, write_trigger(w, seq, NULL)->job_seq, "");
    write_deliveries(w);
    w->now_ms += 2000;
    put_ok(w, "remove_failure", cmd_remove(run, w->now_ms));
    assert_int_equal(queued(w, NOTIFIER, 0)->event, FSM_NOTICE_FIXED);
}

/* Creates a schedule whose rule names OWNER, triggers it, and returns the run's first job. */
static uint64_t write_owned_run(struct writer *w, const char *name, bool on_each) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *to[] = {pb_text(OWNER)};

    rule.to = to;
    rule.n_to = 1;
    spec.name = pb_text(name);
    spec.notify = &rule;
    m.overlap = P_(SKIP);
    m.on_each = on_each;
    return write_trigger(w, put_definition(w, m, spec, shell_spec()), NULL)->job_seq;
}

/* Asserts that only OWNER has a notification, which is about the job @seq, and delivers it. */
static void write_owner_delivery(struct writer *w, uint64_t seq, enum fsm_notice_event event) {
    const struct fsm_notifier *n = fsm_notifier_find(w->x.f, OWNER);

    assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, 0);
    assert_int_equal(queued(w, OWNER, 0)->job_seq, seq);
    assert_int_equal(queued(w, OWNER, 0)->event, event);
    assert_true(event != FSM_NOTICE_BROKEN || queued(w, OWNER, 0)->output.len > 0);
    put_ok(w, "settle", cmd_settle(n->number, n->first, FSM_NOTICE_DELIVERED, 0, w->now_ms));
}

/* The rule of a deleted schedule applies to its open run, to the retry of that run, and to a job of
 * a run on each worker that had failed before the deletion. */
static void write_inherited_rule(struct writer *w) {
    uint64_t run;

    put_ok(w, "set_notifier", cmd_set_notifier(FSM_NOTIFIER_CREATE, OWNER, NULL, w->now_ms));
    run = write_owned_run(w, "owned", /* on_each= */ false);
    put_ok(w, "delete_running", cmd_delete_schedule("owned", 0, false, w->now_ms));
    write_deliveries(w);
    write_attempt(w, run, NULL);
    write_owner_delivery(w, run, FSM_NOTICE_BROKEN);
    run = put_job(w, "retry_orphan", cmd_retry(run, w->now_ms));
    assert_int_not_equal(job(w, run)->schedule_rule.len, 0);
    write_attempt(w, run, "");
    write_owner_delivery(w, run, FSM_NOTICE_FIXED);
    run = write_pinned_failure(w, write_owned_run(w, "owned-fleet", /* on_each= */ true), WORKER);
    put_ok(w, "delete_running", cmd_delete_schedule("owned-fleet", 0, false, w->now_ms));
    write_owner_delivery(w, run, FSM_NOTICE_BROKEN);
}

/* A task fails and recovers. Closing the rollup of the recovery first sends the earlier failure. */
static void write_rollup_order(struct writer *w) {
    Chronos__Internal__V1__SettleNoticesItem item =
        CHRONOS__INTERNAL__V1__SETTLE_NOTICES_ITEM__INIT;
    const struct fsm_rollup *rollups = fsm_rollups(w->x.f);
    Chronos__V1__Task task;
    const Chronos__V1__JobSpec spec = task_spec(&task, "send");
    const uint64_t failed = put_spec(w, "submit_task", spec);

    write_poller(w, POLLER);
    write_end(w, write_start(w, failed, POLLER), NULL);
    write_end(w, write_start(w, put_job(w, "retry_task", cmd_retry(failed, w->now_ms)), POLLER),
              "");
    while (rollups[item.rollup].last_index != fsm_applied_index(w->x.f))
        assert_true(++item.rollup < FSM_ROLLUPS_MAX);
    item.rollup_since_ms = rollups[item.rollup++].since_ms;
    put_ok(w, "close_rollup", COMMAND_OF(SETTLE_NOTICES, SettleNotices, item, w->now_ms));
    assert_int_equal(queued(w, NOTIFIER, 0)->event, FSM_NOTICE_BROKEN);
    assert_int_equal(queued(w, NOTIFIER, 1)->event, FSM_NOTICE_FIXED);
    write_end(w, write_start(w, put_spec(w, "submit_task", spec), POLLER), NULL);
}

void write_level_7_notifications(struct writer *w) {
    write_recoveries(w);
    write_removed_failure(w);
    write_inherited_rule(w);
    write_rollup_order(w);
}
