/* The queue of a notifier from feature level 4 on.
 *
 * Goal: a storm is grouped, state changes survive a full queue in bounded space, a rejected
 * notification is kept without blocking others, an alarm is reported once, and the alarm of a
 * queue delays nothing. Method: commands are applied by hand, and the queue is then drained as a
 * receiver would drain it. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define MINUTE (60 * 1000LL)

typedef Chronos__Internal__V1__NoticeRecord notice;

static const struct fsm_notifier *ops(const struct fixture *x) {
    return fsm_notifier_find(x->f, "ops");
}

static void set(struct fixture *x, enum fsm_notifier_action action,
                const Chronos__V1__NotifyRule *rule) {
    assert_int_equal(fixture_do(x, cmd_set_notifier(action, "ops", rule, x->now_ms)), FSM_OK);
}

static void begin_at(struct fixture *x, uint32_t level) {
    steps_begin_at(x, level);
    set(x, FSM_NOTIFIER_CREATE, NULL);
}

static void begin_with_notifier(struct fixture *x) {
    begin_at(x, 4);
}

/* The invariants fail if deleting the notifier leaves any of its records behind. */
static void end(struct fixture *x) {
    fixture_restart(x);
    set(x, FSM_NOTIFIER_DELETE, NULL);
    fixture_restart(x);
    fixture_done(x);
}

static uint64_t fail_spec(struct fixture *x, const Chronos__V1__JobSpec *spec) {
    uint64_t seq;

    assert_int_equal(fixture_do(x, cmd_submit_spec(spec, 1, x->now_ms)), FSM_OK);
    seq = x->out->results[0].job_seq;
    (void) steps_run_to_end(x, seq, FAILURE);
    return seq;
}

static uint64_t fail_job(struct fixture *x) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;

    return fail_spec(x, &spec);
}

static void run_schedule(struct fixture *x, uint64_t seq, enum ending how) {
    uint64_t job = steps_tick(x, seq, x->now_ms / 1000 + 60)[0].job_seq;

    (void) steps_run_to_end(x, job, how);
}

static void set_alarm(struct fixture *x, unsigned node, bool raised) {
    Chronos__Internal__V1__SetAlarmsItem item = CHRONOS__INTERNAL__V1__SET_ALARMS_ITEM__INIT;
    char subject[32];

    (void) snprintf(subject, sizeof(subject), "node %u", node);
    item.name = pb_text("dead");
    item.subject = subject;
    item.raised = raised;
    assert_int_equal(fixture_do(x, COMMAND_OF(SET_ALARMS, SetAlarms, item, x->now_ms)), FSM_OK);
}

/* Returns the notice at @position, and records @outcome for it. */
static notice *settle(struct fixture *x, uint64_t position, enum fsm_notice_outcome outcome) {
    notice *ret;

    arena_clear(&x->arena);
    assert_int_equal(fsm_read_notice(x->f, ops(x)->number, position, &x->arena, &ret), 0);
    assert_int_equal(fixture_do(x, cmd_settle(ops(x)->number, position, outcome, 0, x->now_ms)),
                     FSM_OK);
    return ret;
}

static notice *deliver(struct fixture *x) {
    return settle(x, ops(x)->first, FSM_NOTICE_DELIVERED);
}

/* From level 10 on, a notifier that replaces the one that a rule names gets no command. */
static void test_replacement_gets_no_text(void **state) {
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    char *name;

    (void) state;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    spec.shell = pb_text("salaries");
    rule.to = &name;
    rule.n_to = 1;
    for (uint32_t level = 9; level <= 10; level++) {
        struct fixture x;

        begin_at(&x, level);
        for (int is_named = 0; is_named <= 1; is_named++) {
            name = pb_text(is_named ? "ops" : "deleted");
            set(&x, FSM_NOTIFIER_RULE, &rule);
            (void) fail_spec(&x, &spec);
            assert_string_equal(deliver(&x)->command, is_named || level == 9 ? "salaries" : "");
        }
        end(&x);
    }
}

static void test_storm_is_grouped(void **state) {
    const struct put_args p = {.name = "backup"};
    unsigned failures = 0, of_schedule = 0;
    bool seen[700] = {false};
    struct fixture x;

    (void) state;
    begin_with_notifier(&x);
    for (unsigned i = 0; i < 600; i++) {
        if (i == 300)
            run_schedule(&x, steps_put(&x, &p), FAILURE);
        (void) fail_job(&x);
    }
    fixture_restart(&x);
    assert_in_range(ops(&x)->waiting, 13, 30);
    assert_int_equal(ops(&x)->lost, 0);
    for (unsigned i = 0; ops(&x)->waiting > 0; i++) {
        const notice *m = deliver(&x);

        assert_true(i >= 10 || m->more == 0); /* a short backlog is not grouped */
        assert_int_equal(m->more, m->members ? m->members->n_events : 0);
        of_schedule += m->schedule[0] != '\0';
        for (size_t k = 0; !m->schedule[0] && k <= m->more; k++, failures++) {
            uint64_t seq = k == 0 ? m->job_seq : m->members->events[k - 1]->job_seq;

            assert_false(seen[seq]);
            seen[seq] = true;
        }
    }
    assert_int_equal(failures, 600);
    assert_int_equal(of_schedule, 1);
    end(&x);
}

/* Fills the queue with notifications that cannot be grouped. */
static void fill(struct fixture *x) {
    while (ops(x)->waiting < FSM_NOTICES_MAX)
        set(x, FSM_NOTIFIER_TEST, NULL);
}

static void test_full_queue_keeps_state_changes(void **state) {
    const struct put_args p = {.name = "flaky"};
    uint64_t counts[FSM_NOTICE_ALARM_CLEARED + 1] = {0}, seq;
    int last = 0;
    struct fixture x;

    (void) state;
    begin_with_notifier(&x);
    seq = steps_put(&x, &p);
    fill(&x);
    (void) fail_job(&x);
    assert_int_equal(ops(&x)->lost, 1);
    assert_true(ops(&x)->lost_ms > 0);
    for (unsigned i = 0; i < 101; i++)
        run_schedule(&x, seq, i % 2 == 0 ? FAILURE : SUCCESS);
    for (unsigned node = 1; node <= 300; node++)
        set_alarm(&x, node, /* raised= */ true);
    for (unsigned i = 0; i < 5; i++)
        set(&x, FSM_NOTIFIER_TEST, NULL);
    assert_int_equal(ops(&x)->lost_ms, 0);
    assert_int_equal(ops(&x)->waiting, FSM_NOTICES_MAX + 2 + 300 + 1);
    fixture_restart(&x);
    while (ops(&x)->waiting > 0) {
        const notice *m = deliver(&x);

        counts[m->event] += 1 + m->more;
        last = m->schedule[0] ? m->event : last;
    }
    assert_int_equal(counts[FSM_NOTICE_BROKEN], 51);
    assert_int_equal(counts[FSM_NOTICE_FIXED], 50);
    assert_int_equal(counts[FSM_NOTICE_ALARM], 300);
    assert_int_equal(last, FSM_NOTICE_BROKEN);
    assert_int_equal(ops(&x)->lost, 1);
    fill(&x);
    set_alarm(&x, 1, /* raised= */ false); /* leaves a tracked notice for the deletion */
    end(&x);
}

/* A new event must not join a group that is queued before its subject's previous change. */
static void test_groups_keep_the_order_of_a_subject(void **state) {
    int last = 0;
    struct fixture x;

    (void) state;
    begin_with_notifier(&x);
    for (unsigned node = 1; node <= 20; node++)
        set_alarm(&x, node, /* raised= */ true);
    assert_true(ops(&x)->waiting < 20);
    set_alarm(&x, 1, /* raised= */ false);
    set_alarm(&x, 1, /* raised= */ true);
    while (ops(&x)->waiting > 0)
        last = deliver(&x)->event;
    assert_int_equal(last, FSM_NOTICE_ALARM);
    end(&x);
}

static void test_rejected_is_kept_and_overtaken(void **state) {
    uint64_t first, second, third;
    struct fixture x;

    (void) state;
    begin_with_notifier(&x);
    set_alarm(&x, 1, /* raised= */ true);
    first = fail_job(&x);
    set_alarm(&x, 1, /* raised= */ false);
    second = fail_job(&x);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(ops(&x)->ahead, 0);
        (void) settle(&x, ops(&x)->first, FSM_NOTICE_REFUSED);
    }
    assert_int_equal(settle(&x, ops(&x)->ahead, FSM_NOTICE_REFUSED)->job_seq, first);
    assert_int_equal(settle(&x, ops(&x)->ahead, FSM_NOTICE_DELIVERED)->job_seq, second);
    assert_int_equal(ops(&x)->ahead, 0); /* the end of the alarm waits for its start */
    fixture_restart(&x);
    third = fail_job(&x);
    assert_int_equal(settle(&x, ops(&x)->ahead, FSM_NOTICE_DELIVERED)->job_seq, third);
    for (unsigned i = 0; i < 10; i++) {
        x.now_ms += 60 * MINUTE;
        (void) settle(&x, ops(&x)->first, FSM_NOTICE_REFUSED);
    }
    assert_int_equal(settle(&x, ops(&x)->ahead, FSM_NOTICE_DELIVERED)->job_seq, first);
    assert_int_equal(ops(&x)->waiting, 2);
    assert_int_equal(ops(&x)->lost, 0);
    fixture_restart(&x);
    x.now_ms += FSM_NOTICE_KEEP_MS;
    (void) settle(&x, ops(&x)->first, FSM_NOTICE_REFUSED);
    assert_int_equal(ops(&x)->lost, 1);
    assert_true(ops(&x)->lost_ms > 0);
    assert_int_equal(deliver(&x)->event, FSM_NOTICE_ALARM_CLEARED);
    assert_int_equal(ops(&x)->first, ops(&x)->next);
    end(&x);
}

static void test_alarm_is_reported_once(void **state) {
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *when[] = {pb_text("broken")};
    struct fixture x;

    (void) state;
    begin_with_notifier(&x);
    rule.when = when;
    rule.n_when = 1;
    set(&x, FSM_NOTIFIER_RULE, &rule);
    set_alarm(&x, 1, /* raised= */ true);
    set_alarm(&x, 2, /* raised= */ false);
    assert_int_equal(ops(&x)->waiting, 0);
    when[0] = pb_text("alarm");
    set(&x, FSM_NOTIFIER_RULE, &rule);
    for (unsigned i = 0; i < 4; i++) {
        set_alarm(&x, 1, /* raised= */ i < 2);
        fixture_restart(&x);
    }
    assert_int_equal(ops(&x)->waiting, 2);
    assert_int_equal(deliver(&x)->event, FSM_NOTICE_ALARM);
    assert_string_equal(deliver(&x)->alarm_subject, "node 1");
    end(&x);

    steps_begin_at(&x, 3);
    assert_int_equal(fixture_do(&x, cmd_set_notifier(FSM_NOTIFIER_RULE, "", &rule, x.now_ms)),
                     FSM_REFUSED);
    steps_end(&x);
}

static void test_command(void **state) {
    char *argv[] = {pb_text("echo"), pb_text("it's"), pb_text(""), pb_text("a b")};
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Command command = CHRONOS__V1__COMMAND__INIT;
    char script[FSM_NOTICE_COMMAND_BYTES_MAX + 10] = "";
    const notice *m;
    struct fixture x;

    (void) state;
    begin_with_notifier(&x);
    command.argv = argv;
    command.n_argv = ARRAY_LEN(argv);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND;
    spec.command = &command;
    (void) fail_spec(&x, &spec);
    assert_string_equal(deliver(&x)->command, "echo 'it'\\''s' '' 'a b'");
    memset(script, 'x', sizeof(script) - 1);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    spec.shell = script;
    (void) fail_spec(&x, &spec);
    m = deliver(&x);
    assert_int_equal(strlen(m->command), FSM_NOTICE_COMMAND_BYTES_MAX);
    assert_string_equal(m->command + FSM_NOTICE_COMMAND_BYTES_MAX - 4, "x...");
    end(&x);
}

/* A cancellation causes the event "finished", and needs no worker. */
static uint64_t cancel_task(struct fixture *x, unsigned name) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    char text[16];
    uint64_t seq;

    (void) snprintf(text, sizeof(text), "t%u", name);
    task.name = text;
    task.input = pb_text("\"confidential\"");
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    assert_int_equal(fixture_do(x, cmd_submit_spec(&spec, 1, x->now_ms)), FSM_OK);
    seq = x->out->results[0].job_seq;
    assert_int_equal(fixture_do(x, cmd_cancel(seq, x->now_ms)), FSM_OK);
    return seq;
}

static enum fsm_code close_rollup(struct fixture *x, uint32_t slot, int64_t since_ms) {
    Chronos__Internal__V1__SettleNoticesItem item =
        CHRONOS__INTERNAL__V1__SETTLE_NOTICES_ITEM__INIT;

    item.rollup = slot + 1;
    item.rollup_since_ms = since_ms;
    x->now_ms += 1000;
    return fixture_do(x, COMMAND_OF(SETTLE_NOTICES, SettleNotices, item, x->now_ms));
}

static void begin_with_finished(struct fixture *x) {
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *when = pb_text("finished");

    begin_with_notifier(x);
    rule.when = &when;
    rule.n_when = 1;
    set(x, FSM_NOTIFIER_RULE, &rule);
}

static void test_rollup_periods(void **state) {
    struct fixture x;

    (void) state;
    begin_with_finished(&x);
    for (unsigned period = 0; period < 2; period++) {
        uint64_t first = cancel_task(&x, 0);
        int64_t since_ms = fsm_rollups(x.f)[0].since_ms;
        const notice *m;

        for (unsigned i = 0; i < 300; i++)
            (void) cancel_task(&x, 0);
        fixture_restart(&x);
        assert_int_equal(ops(&x)->waiting, 0);
        assert_int_equal(fsm_rollups(x.f)[0].has_sent, period);
        assert_int_equal(close_rollup(&x, 0, since_ms), FSM_OK);
        assert_int_equal(close_rollup(&x, 0, since_ms), FSM_STALE);
        m = deliver(&x);
        assert_int_equal(m->job_seq, first);
        assert_int_equal(m->more, 300);
        assert_string_equal(m->command, "task t0");
    }
    assert_int_equal(close_rollup(&x, 0, fsm_rollups(x.f)[0].since_ms), FSM_OK);
    assert_int_equal(fsm_rollups(x.f)[0].subject, 0);
    assert_int_equal(close_rollup(&x, 0, 0), FSM_STALE);
    assert_int_equal(close_rollup(&x, FSM_ROLLUPS_MAX, 0), FSM_STALE);
    assert_int_equal(ops(&x)->waiting, 0);
    end(&x);
}

/* The tasks without a slot form a backlog, in which the rollups must keep their counts. */
static void test_more_tasks_than_rollups(void **state) {
    const unsigned tasks = FSM_ROLLUPS_MAX + 20;
    uint64_t events = 0;
    struct fixture x;

    (void) state;
    begin_with_finished(&x);
    for (unsigned i = 0; i < 3 * tasks; i++)
        (void) cancel_task(&x, i % tasks);
    for (uint32_t i = 0; i < FSM_ROLLUPS_MAX; i++) {
        assert_int_equal(close_rollup(&x, i, fsm_rollups(x.f)[i].since_ms), FSM_OK);
        if (i % 10 == 0)
            (void) cancel_task(&x, tasks);
    }
    while (ops(&x)->waiting > 0) {
        const notice *m = deliver(&x);

        assert_true(!m->members || m->members->n_events == m->more);
        events += 1 + m->more;
    }
    assert_int_equal(events, 3 * tasks + FSM_ROLLUPS_MAX / 10);
    end(&x);
}

/* ---- alarms of queues ------------------------------------------------------------------------ */

#define POLICY(name) CHRONOS__V1__QUEUE_ALARM_POLICY__QUEUE_ALARM_POLICY_##name

/* Raises or clears an alarm of the queue "mail". Returns the position of its notice, or 0. */
static uint64_t set_task_alarm(struct fixture *x, unsigned task, bool raised) {
    Chronos__Internal__V1__SetAlarmsItem item = CHRONOS__INTERNAL__V1__SET_ALARMS_ITEM__INIT;
    const uint64_t position = ops(x)->next;
    char subject[32];

    (void) snprintf(subject, sizeof(subject), "task %u", task);
    item.name = pb_text("task_failing");
    item.subject = subject;
    item.queue = pb_text("mail");
    item.raised = raised;
    assert_int_equal(fixture_do(x, COMMAND_OF(SET_ALARMS, SetAlarms, item, x->now_ms)), FSM_OK);
    return ops(x)->next > position ? position : 0;
}

static uint64_t queue_failure(struct fixture *x) {
    (void) fail_job(x);
    return ops(x)->next - 1;
}

static void assert_ahead(const struct fixture *x, uint64_t position, int64_t wait_ms) {
    assert_int_equal(ops(x)->ahead, position);
    assert_int_equal(MAX(ops(x)->ahead_try_ms - x->now_ms, (int64_t) 0), wait_ms);
}

static void test_alarm_of_a_queue_steps_aside(void **state) {
    static const enum fsm_notice_outcome outcomes[] = {FSM_NOTICE_FAILED, FSM_NOTICE_REFUSED};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(outcomes); i++) {
        uint64_t alarm, other, cleared, job, later;
        struct fixture x;

        begin_at(&x, FSM_ALARM_ASIDE_LEVEL);
        alarm = set_task_alarm(&x, 1, /* raised= */ true);
        other = set_task_alarm(&x, 2, /* raised= */ true);
        cleared = set_task_alarm(&x, 1, /* raised= */ false);
        job = queue_failure(&x);
        (void) settle(&x, alarm, outcomes[i]);
        assert_ahead(&x, other, 0);
        (void) settle(&x, other, outcomes[i]);
        assert_ahead(&x, job, 0); /* the end of an alarm does not overtake its start */
        (void) settle(&x, job, FSM_NOTICE_DELIVERED);
        assert_ahead(&x, 0, 0);

        /* A new notice is sent at once, and before the retries of other alarms. */
        job = queue_failure(&x);
        assert_ahead(&x, job, 0);
        (void) settle(&x, job, FSM_NOTICE_DELIVERED);
        later = set_task_alarm(&x, 3, /* raised= */ true);
        (void) settle(&x, later, outcomes[i]);
        (void) settle(&x, alarm, outcomes[i]);
        job = queue_failure(&x);
        (void) settle(&x, other, outcomes[i]);
        assert_ahead(&x, job, 0);
        (void) settle(&x, job, FSM_NOTICE_DELIVERED);

        /* An abandoned alarm causes no pause, and the others are still delivered. */
        x.now_ms += FSM_NOTICE_KEEP_MS;
        (void) settle(&x, alarm, outcomes[i]);
        assert_int_equal(ops(&x)->lost, 1);
        assert_true(ops(&x)->try_ms <= x.now_ms);
        (void) settle(&x, other, FSM_NOTICE_DELIVERED);
        (void) settle(&x, cleared, FSM_NOTICE_DELIVERED);
        (void) settle(&x, later, FSM_NOTICE_DELIVERED);
        assert_int_equal(ops(&x)->waiting, 0);
        end(&x);
    }
}

/* The notices after an alarm have the order and the retries that they would have without it. */
static void test_retries_after_an_alarm(void **state) {
    uint64_t alarm, first, second;
    struct fixture x;

    (void) state;
    begin_at(&x, FSM_ALARM_ASIDE_LEVEL);
    alarm = set_task_alarm(&x, 1, /* raised= */ true);
    for (unsigned i = 0; i < 5; i++)
        (void) settle(&x, alarm, FSM_NOTICE_FAILED);
    first = queue_failure(&x);
    second = queue_failure(&x);
    (void) settle(&x, first, FSM_NOTICE_FAILED);
    assert_ahead(&x, first, 5000);
    (void) settle(&x, alarm, FSM_NOTICE_FAILED);
    fixture_restart(&x);
    assert_ahead(&x, first, 5000);
    (void) settle(&x, first, FSM_NOTICE_FAILED);
    assert_ahead(&x, first, 5 * MINUTE);
    (void) settle(&x, first, FSM_NOTICE_FAILED);
    assert_ahead(&x, first, 30 * MINUTE);
    (void) queue_failure(&x);
    assert_in_range(ops(&x)->ahead_try_ms, x.now_ms, x.now_ms + 5 * MINUTE);
    set(&x, FSM_NOTIFIER_TEST, NULL);
    assert_ahead(&x, first, 0);
    (void) settle(&x, first, FSM_NOTICE_DELIVERED);
    (void) settle(&x, second, FSM_NOTICE_REFUSED);
    assert_ahead(&x, second, 5000);
    (void) settle(&x, second, FSM_NOTICE_REFUSED);
    assert_ahead(&x, second + 1, 0);

    /* Retry-After applies to all notices. */
    assert_int_equal(
        fixture_do(&x, cmd_settle(ops(&x)->number, alarm, FSM_NOTICE_FAILED, MINUTE, x.now_ms)),
        FSM_OK);
    assert_ahead(&x, second + 1, MINUTE);
    end(&x);
}

/* A failed alarm does not end the overtaking of a rejected notice, and many alarms hide nothing. */
static void test_alarms_between_notices(void **state) {
    uint64_t rejected, job;
    struct fixture x;

    (void) state;
    begin_at(&x, FSM_ALARM_ASIDE_LEVEL);
    rejected = queue_failure(&x);
    (void) settle(&x, rejected, FSM_NOTICE_REFUSED);
    (void) settle(&x, rejected, FSM_NOTICE_REFUSED);
    for (unsigned task = 0; task < 500; task++)
        (void) settle(&x, set_task_alarm(&x, task, /* raised= */ true), FSM_NOTICE_FAILED);
    job = queue_failure(&x);
    assert_ahead(&x, job, 0);
    end(&x);
}

/* Alarms of the cluster keep their place, and below level 9 so do those of queues. */
static void test_other_alarms_keep_their_place(void **state) {
    (void) state;
    for (uint32_t level = FSM_QUEUE_ALARM_LEVEL; level <= FSM_ALARM_ASIDE_LEVEL; level++) {
        struct fixture x;

        begin_at(&x, level);
        if (level < FSM_ALARM_ASIDE_LEVEL)
            (void) set_task_alarm(&x, 1, /* raised= */ true);
        else
            set_alarm(&x, 1, /* raised= */ true);
        (void) queue_failure(&x);
        for (unsigned i = 0; i < 3; i++)
            (void) settle(&x, ops(&x)->first, FSM_NOTICE_FAILED);
        assert_ahead(&x, 0, 0);
        end(&x);
    }
}

static void test_policy_for_alarms_of_queues(void **state) {
    static const struct {
        uint32_t level;
        Chronos__V1__QueueAlarmPolicy of_pattern, of_cluster;
        bool is_sent;
    } cases[] = {
        {FSM_ALARM_ASIDE_LEVEL, POLICY(UNSPECIFIED), POLICY(UNSPECIFIED), true},
        {FSM_ALARM_ASIDE_LEVEL, POLICY(OFF), POLICY(UNSPECIFIED), false},
        {FSM_ALARM_ASIDE_LEVEL, POLICY(UNSPECIFIED), POLICY(OFF), false},
        {FSM_ALARM_ASIDE_LEVEL, POLICY(ON), POLICY(OFF), true},
        {FSM_QUEUE_ALARM_LEVEL, POLICY(OFF), POLICY(OFF), true},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
        Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
        char *to = pb_text("none");
        uint8_t packed[64];
        struct fixture x;

        begin_at(&x, cases[i].level);
        rule.n_to = 1;
        rule.to = &to;
        rule.queue_alarms = cases[i].of_cluster;
        set(&x, FSM_NOTIFIER_RULE, &rule);
        to = pb_text("ops");
        rule.queue_alarms = cases[i].of_pattern;
        body.action = FSM_NOTIFIER_RULE;
        body.queue = pb_text("*");
        body.rule = (ProtobufCBinaryData){chronos__v1__notify_rule__pack(&rule, packed), packed};
        assert_int_equal(fixture_do(&x, COMMAND(SET_NOTIFIER, body, x.now_ms)), FSM_OK);
        assert_int_equal(fsm_queue_alarms_wanted(x.f, "mail", &x.arena), cases[i].is_sent);
        (void) set_task_alarm(&x, 1, /* raised= */ true);
        (void) set_task_alarm(&x, 1, /* raised= */ false);
        assert_int_equal(ops(&x)->waiting, cases[i].is_sent ? 2 : 0);
        end(&x);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_replacement_gets_no_text),
        cmocka_unit_test(test_storm_is_grouped),
        cmocka_unit_test(test_full_queue_keeps_state_changes),
        cmocka_unit_test(test_groups_keep_the_order_of_a_subject),
        cmocka_unit_test(test_rejected_is_kept_and_overtaken),
        cmocka_unit_test(test_alarm_is_reported_once),
        cmocka_unit_test(test_command),
        cmocka_unit_test(test_rollup_periods),
        cmocka_unit_test(test_more_tasks_than_rollups),
        cmocka_unit_test(test_alarm_of_a_queue_steps_aside),
        cmocka_unit_test(test_retries_after_an_alarm),
        cmocka_unit_test(test_alarms_between_notices),
        cmocka_unit_test(test_other_alarms_keep_their_place),
        cmocka_unit_test(test_policy_for_alarms_of_queues),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
