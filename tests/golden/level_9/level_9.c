/* Writes the entries of the golden state at feature level 9, and asserts their effects.
 *
 * Each stored field of level 9 is set in at least one record when the level's last entry is
 * applied. */
#include "golden/state_steps.h"

#define NARROW_WORKER "narrow"
#define DAY_MS (24LL * 3600 * 1000)
#define POLICY(name) CHRONOS__V1__QUEUE_ALARM_POLICY__QUEUE_ALARM_POLICY_##name

/* Raises an alarm of QUEUE for @task. Returns true if it was queued for NOTIFIER. */
static bool write_task_alarm(struct writer *w, const char *task) {
    Chronos__Internal__V1__SetAlarmsItem alarm = CHRONOS__INTERNAL__V1__SET_ALARMS_ITEM__INIT;
    const uint64_t waiting = fsm_notifier_find(w->x.f, NOTIFIER)->waiting;

    alarm.name = pb_text("task_failing");
    alarm.subject = alarm.task = pb_text(task);
    alarm.queue = pb_text(QUEUE);
    alarm.raised = alarm.queue_only = true;
    put_ok(w, "set_queue_alarm", COMMAND_OF(SET_ALARMS, SetAlarms, alarm, w->now_ms));
    return fsm_notifier_find(w->x.f, NOTIFIER)->waiting > waiting;
}

static void write_failed_delivery(struct writer *w, uint64_t position) {
    const uint64_t number = fsm_notifier_find(w->x.f, NOTIFIER)->number;

    put_ok(w, "fail_delivery", cmd_settle(number, position, FSM_NOTICE_FAILED, 0, w->now_ms));
}

/* The failure of a job overtakes two alarms, and then has its own retry. */
static void write_overtaken_alarms(struct writer *w) {
    const struct fsm_notifier *n = fsm_notifier_find(w->x.f, NOTIFIER);

    write_deliveries(w);
    assert_true(write_task_alarm(w, "charge"));
    assert_true(write_task_alarm(w, "refund"));
    write_attempt(w, put_spec(w, "submit_failing", shell_spec()), NULL);
    for (uint64_t i = 0; i < 3; i++)
        write_failed_delivery(w, n->first + i);
    assert_int_equal(n->ahead, n->first + 2);
    assert_int_not_equal(n->ahead_try_ms, 0);
}

static void write_alarms_off(struct writer *w) {
    Chronos__Internal__V1__SetNotifier set = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *to[] = {pb_text(NOTIFIER)};
    uint8_t packed[32];

    rule.to = to;
    rule.n_to = 1;
    rule.queue_alarms = POLICY(OFF);
    set.action = FSM_NOTIFIER_RULE;
    set.queue = pb_text(QUEUE);
    set.rule = (ProtobufCBinaryData){chronos__v1__notify_rule__pack(&rule, packed), packed};
    (void) put_audited(w, "turn_alarms_off", "SetNotifyRule", COMMAND(SET_NOTIFIER, set, 0));
    assert_false(write_task_alarm(w, "cancel"));
}

/* The second registration that lacks an assignment requeues its job. */
static void write_undelivered(struct writer *w) {
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;

    write_worker(w, registration(NARROW_WORKER, ""));
    item.job_seq = put_spec(w, "submit_undelivered", shell_spec());
    item.worker_id = pb_text(NARROW_WORKER);
    item.worker_incarnation = 1;
    item.lost_after_ms = 60000;
    item.lease_ms = 15000;
    put_ok(w, "assign_undelivered", COMMAND_OF(ASSIGN_JOB, AssignJob, item, w->now_ms));
    write_worker(w, registration(NARROW_WORKER, ""));
    assert_int_equal(job(w, item.job_seq)->state, S(RUNNING));
    write_worker(w, registration(NARROW_WORKER, ""));
    assert_int_equal(job(w, item.job_seq)->state, S(PENDING));
}

/* A line of a history outlasts a month. */
static void write_old_history(struct writer *w) {
    const uint64_t seq = write_schedule(w, "monthly", NULL, /* on_each= */ false);

    (void) write_trigger(w, seq, NULL);
    w->now_ms += 31 * DAY_MS;
    (void) write_trigger(w, seq, NULL);
    assert_int_equal(schedule(w, seq)->next_ordinal - schedule(w, seq)->first_ordinal, 2);
}

/* Steps of the clock prolong the suspension of retention that the month without entries started. */
static void write_clock_steps(struct writer *w) {
    for (int i = 0; i < 2; i++) {
        w->now_ms += DAY_MS / 2 + 2000;
        put_ok(w, "step_clock_again", cmd_step_clock(2000, w->now_ms));
    }
    assert_int_equal(fsm_retention_suspended_ms(w->x.f, w->now_ms), DAY_MS);
}

/* Writes an idempotency key and the rate of a limit key, because the earlier ones have expired. */
static void write_short_lived(struct writer *w) {
    Chronos__V1__JobSpec spec = shell_spec();

    put_ok(w, "submit_keyed", cmd_submit("\x12\x04true", "key-9", "ffff", 1, w->now_ms));
    spec.limit_key = pb_text("tenant-1");
    write_attempt(w, put_spec(w, "submit_limited", spec), "");
}

void write_level_9(struct writer *w) {
    put_ok(w, "set_node_knows_9", cmd_set_node(1, 0xd1, "", "", 9, w->now_ms));
    put_ok(w, "set_other_node_knows_9", cmd_set_node(3, 0xd3, "", "", 9, w->now_ms));
    put_ok(w, "set_feature_level_9", cmd_set_feature_level(9, w->now_ms));
    write_old_history(w);
    write_clock_steps(w);
    write_level_9_corrections(w);
    write_level_9_controls(w);
    write_level_9_tasks(w);
    write_short_lived(w);
    write_overtaken_alarms(w);
    write_alarms_off(w);
    write_undelivered(w);
}
