/* The queue of a notifier at feature level 4.
 *
 * Goal: a storm is grouped, state changes survive a full queue in bounded space, a rejected
 * notification is kept without blocking others, and an alarm is reported once. Method: commands are
 * applied by hand, and the queue is then drained as a receiver would drain it. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define MINUTE (60 * 1000LL)

typedef Chronos__Internal__V1__NoticeRecord notice;

struct scene {
    struct fixture x;
    struct arena arena;
};

static const struct fsm_notifier *ops(const struct scene *s) {
    return fsm_notifier_find(s->x.f, "ops");
}

static void set(struct scene *s, enum fsm_notifier_action action,
                const Chronos__V1__NotifyRule *rule) {
    assert_int_equal(fixture_do(&s->x, cmd_set_notifier(action, "ops", rule, s->x.now_ms)), FSM_OK);
}

static void begin(struct scene *s) {
    arena_init(&s->arena, 1 << 20);
    steps_begin(&s->x);
    assert_int_equal(fixture_do(&s->x, cmd_set_feature_level(4, s->x.now_ms)), FSM_OK);
    set(s, FSM_NOTIFIER_CREATE, NULL);
}

static void reopen(struct scene *s) {
    fsm_check_invariants(s->x.f);
    assert_int_equal(fsm_write_back(s->x.f), 0);
    fixture_reopen(&s->x);
    fsm_check_invariants(s->x.f);
}

/* The invariants fail if deleting the notifier leaves any of its records behind. */
static void end(struct scene *s) {
    reopen(s);
    set(s, FSM_NOTIFIER_DELETE, NULL);
    reopen(s);
    fixture_done(&s->x);
    arena_done(&s->arena);
}

static uint64_t fail_spec(struct scene *s, const Chronos__V1__JobSpec *spec) {
    uint64_t seq;

    assert_int_equal(fixture_do(&s->x, cmd_submit_spec(spec, 1, s->x.now_ms)), FSM_OK);
    seq = s->x.out->results[0].job_seq;
    (void) steps_run_job(&s->x, seq);
    steps_end_job(&s->x, seq, FAILURE);
    return seq;
}

static uint64_t fail_job(struct scene *s) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;

    return fail_spec(s, &spec);
}

static void run_schedule(struct scene *s, uint64_t seq, enum ending how) {
    uint64_t job = steps_tick(&s->x, seq, s->x.now_ms / 1000 + 60)[0].job_seq;

    (void) steps_run_job(&s->x, job);
    steps_end_job(&s->x, job, how);
}

static void set_alarm(struct scene *s, unsigned node, bool raised) {
    Chronos__Internal__V1__SetAlarmsItem item = CHRONOS__INTERNAL__V1__SET_ALARMS_ITEM__INIT;
    char subject[32];

    (void) snprintf(subject, sizeof(subject), "node %u", node);
    item.name = pb_text("dead");
    item.subject = subject;
    item.raised = raised;
    assert_int_equal(fixture_do(&s->x, COMMAND_OF(SET_ALARMS, SetAlarms, item, s->x.now_ms)),
                     FSM_OK);
}

/* Returns the notice at @position, and records @outcome for it. */
static notice *settle(struct scene *s, uint64_t position, enum fsm_notice_outcome outcome) {
    notice *ret;

    arena_clear(&s->arena);
    assert_int_equal(fsm_read_notice(s->x.f, ops(s)->number, position, &s->arena, &ret), 0);
    assert_int_equal(
        fixture_do(&s->x, cmd_settle(ops(s)->number, position, outcome, 0, s->x.now_ms)), FSM_OK);
    return ret;
}

static notice *deliver(struct scene *s) {
    return settle(s, ops(s)->first, FSM_NOTICE_DELIVERED);
}

static void test_storm_is_grouped(void **state) {
    const struct put_args p = {.name = "backup"};
    unsigned failures = 0, of_schedule = 0;
    bool seen[700] = {false};
    struct scene s;

    (void) state;
    begin(&s);
    for (unsigned i = 0; i < 600; i++) {
        if (i == 300)
            run_schedule(&s, steps_put(&s.x, &p), FAILURE);
        (void) fail_job(&s);
    }
    reopen(&s);
    assert_in_range(ops(&s)->waiting, 13, 30);
    assert_int_equal(ops(&s)->lost, 0);
    for (unsigned i = 0; ops(&s)->waiting > 0; i++) {
        const notice *m = deliver(&s);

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
    end(&s);
}

/* Fills the queue with notifications that cannot be grouped. */
static void fill(struct scene *s) {
    while (ops(s)->waiting < FSM_NOTICES_MAX)
        set(s, FSM_NOTIFIER_TEST, NULL);
}

static void test_full_queue_keeps_state_changes(void **state) {
    const struct put_args p = {.name = "flaky"};
    uint64_t counts[FSM_NOTICE_ALARM_CLEARED + 1] = {0}, seq;
    int last = 0;
    struct scene s;

    (void) state;
    begin(&s);
    seq = steps_put(&s.x, &p);
    fill(&s);
    (void) fail_job(&s);
    assert_int_equal(ops(&s)->lost, 1);
    assert_true(ops(&s)->lost_ms > 0);
    for (unsigned i = 0; i < 101; i++)
        run_schedule(&s, seq, i % 2 == 0 ? FAILURE : SUCCESS);
    for (unsigned node = 1; node <= 300; node++)
        set_alarm(&s, node, /* raised= */ true);
    for (unsigned i = 0; i < 5; i++)
        set(&s, FSM_NOTIFIER_TEST, NULL);
    assert_int_equal(ops(&s)->lost_ms, 0);
    assert_int_equal(ops(&s)->waiting, FSM_NOTICES_MAX + 2 + 300 + 1);
    reopen(&s);
    while (ops(&s)->waiting > 0) {
        const notice *m = deliver(&s);

        counts[m->event] += 1 + m->more;
        last = m->schedule[0] ? m->event : last;
    }
    assert_int_equal(counts[FSM_NOTICE_BROKEN], 51);
    assert_int_equal(counts[FSM_NOTICE_FIXED], 50);
    assert_int_equal(counts[FSM_NOTICE_ALARM], 300);
    assert_int_equal(last, FSM_NOTICE_BROKEN);
    assert_int_equal(ops(&s)->lost, 1);
    fill(&s);
    set_alarm(&s, 1, /* raised= */ false); /* leaves a tracked notice for the deletion */
    end(&s);
}

/* A new event must not join a group that is queued before its subject's previous change. */
static void test_groups_keep_the_order_of_a_subject(void **state) {
    int last = 0;
    struct scene s;

    (void) state;
    begin(&s);
    for (unsigned node = 1; node <= 20; node++)
        set_alarm(&s, node, /* raised= */ true);
    assert_true(ops(&s)->waiting < 20);
    set_alarm(&s, 1, /* raised= */ false);
    set_alarm(&s, 1, /* raised= */ true);
    while (ops(&s)->waiting > 0)
        last = deliver(&s)->event;
    assert_int_equal(last, FSM_NOTICE_ALARM);
    end(&s);
}

static void test_rejected_is_kept_and_overtaken(void **state) {
    uint64_t first, second, third;
    struct scene s;

    (void) state;
    begin(&s);
    set_alarm(&s, 1, /* raised= */ true);
    first = fail_job(&s);
    set_alarm(&s, 1, /* raised= */ false);
    second = fail_job(&s);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(ops(&s)->ahead, 0);
        (void) settle(&s, ops(&s)->first, FSM_NOTICE_REFUSED);
    }
    assert_int_equal(settle(&s, ops(&s)->ahead, FSM_NOTICE_REFUSED)->job_seq, first);
    assert_int_equal(settle(&s, ops(&s)->ahead, FSM_NOTICE_DELIVERED)->job_seq, second);
    assert_int_equal(ops(&s)->ahead, 0); /* the end of the alarm waits for its start */
    reopen(&s);
    third = fail_job(&s);
    assert_int_equal(settle(&s, ops(&s)->ahead, FSM_NOTICE_DELIVERED)->job_seq, third);
    for (unsigned i = 0; i < 10; i++) {
        s.x.now_ms += 60 * MINUTE;
        (void) settle(&s, ops(&s)->first, FSM_NOTICE_REFUSED);
    }
    assert_int_equal(settle(&s, ops(&s)->ahead, FSM_NOTICE_DELIVERED)->job_seq, first);
    assert_int_equal(ops(&s)->waiting, 2);
    assert_int_equal(ops(&s)->lost, 0);
    reopen(&s);
    s.x.now_ms += FSM_NOTICE_KEEP_MS;
    (void) settle(&s, ops(&s)->first, FSM_NOTICE_REFUSED);
    assert_int_equal(ops(&s)->lost, 1);
    assert_true(ops(&s)->lost_ms > 0);
    assert_int_equal(deliver(&s)->event, FSM_NOTICE_ALARM_CLEARED);
    assert_int_equal(ops(&s)->first, ops(&s)->next);
    end(&s);
}

static void test_alarm_is_reported_once(void **state) {
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *when[] = {pb_text("broken")};
    struct scene s;

    (void) state;
    begin(&s);
    rule.when = when;
    rule.n_when = 1;
    set(&s, FSM_NOTIFIER_RULE, &rule);
    set_alarm(&s, 1, /* raised= */ true);
    set_alarm(&s, 2, /* raised= */ false);
    assert_int_equal(ops(&s)->waiting, 0);
    when[0] = pb_text("alarm");
    set(&s, FSM_NOTIFIER_RULE, &rule);
    for (unsigned i = 0; i < 4; i++) {
        set_alarm(&s, 1, /* raised= */ i < 2);
        reopen(&s);
    }
    assert_int_equal(ops(&s)->waiting, 2);
    assert_int_equal(deliver(&s)->event, FSM_NOTICE_ALARM);
    assert_string_equal(deliver(&s)->alarm_subject, "node 1");
    end(&s);

    steps_begin(&s.x);
    assert_int_equal(fixture_do(&s.x, cmd_set_feature_level(3, s.x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&s.x, cmd_set_notifier(FSM_NOTIFIER_RULE, "", &rule, s.x.now_ms)),
                     FSM_REFUSED);
    steps_end(&s.x);
}

static void test_command(void **state) {
    char *argv[] = {pb_text("echo"), pb_text("it's"), pb_text(""), pb_text("a b")};
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Command command = CHRONOS__V1__COMMAND__INIT;
    char script[FSM_NOTICE_COMMAND_BYTES_MAX + 10] = "";
    const notice *m;
    struct scene s;

    (void) state;
    begin(&s);
    command.argv = argv;
    command.n_argv = ARRAY_LEN(argv);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND;
    spec.command = &command;
    (void) fail_spec(&s, &spec);
    assert_string_equal(deliver(&s)->command, "echo 'it'\\''s' '' 'a b'");
    memset(script, 'x', sizeof(script) - 1);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    spec.shell = script;
    (void) fail_spec(&s, &spec);
    m = deliver(&s);
    assert_int_equal(strlen(m->command), FSM_NOTICE_COMMAND_BYTES_MAX);
    assert_string_equal(m->command + FSM_NOTICE_COMMAND_BYTES_MAX - 4, "x...");
    end(&s);
}

/* A cancellation causes the event "finished", and needs no worker. */
static uint64_t cancel_task(struct scene *s, unsigned name) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    char text[16];
    uint64_t seq;

    (void) snprintf(text, sizeof(text), "t%u", name);
    task.name = text;
    task.input = pb_text("\"confidential\"");
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    assert_int_equal(fixture_do(&s->x, cmd_submit_spec(&spec, 1, s->x.now_ms)), FSM_OK);
    seq = s->x.out->results[0].job_seq;
    assert_int_equal(fixture_do(&s->x, cmd_cancel(seq, s->x.now_ms)), FSM_OK);
    return seq;
}

static enum fsm_code close_rollup(struct scene *s, uint32_t slot, int64_t since_ms) {
    Chronos__Internal__V1__SettleNoticesItem item =
        CHRONOS__INTERNAL__V1__SETTLE_NOTICES_ITEM__INIT;

    item.rollup = slot + 1;
    item.rollup_since_ms = since_ms;
    s->x.now_ms += 1000;
    return fixture_do(&s->x, COMMAND_OF(SETTLE_NOTICES, SettleNotices, item, s->x.now_ms));
}

static void begin_with_finished(struct scene *s) {
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *when = pb_text("finished");

    begin(s);
    rule.when = &when;
    rule.n_when = 1;
    set(s, FSM_NOTIFIER_RULE, &rule);
}

static void test_rollup_periods(void **state) {
    struct scene s;

    (void) state;
    begin_with_finished(&s);
    for (unsigned period = 0; period < 2; period++) {
        uint64_t first = cancel_task(&s, 0);
        int64_t since_ms = fsm_rollups(s.x.f)[0].since_ms;
        const notice *m;

        for (unsigned i = 0; i < 300; i++)
            (void) cancel_task(&s, 0);
        reopen(&s);
        assert_int_equal(ops(&s)->waiting, 0);
        assert_int_equal(fsm_rollups(s.x.f)[0].has_sent, period);
        assert_int_equal(close_rollup(&s, 0, since_ms), FSM_OK);
        assert_int_equal(close_rollup(&s, 0, since_ms), FSM_STALE);
        m = deliver(&s);
        assert_int_equal(m->job_seq, first);
        assert_int_equal(m->more, 300);
        assert_string_equal(m->command, "task t0");
    }
    assert_int_equal(close_rollup(&s, 0, fsm_rollups(s.x.f)[0].since_ms), FSM_OK);
    assert_int_equal(fsm_rollups(s.x.f)[0].subject, 0);
    assert_int_equal(close_rollup(&s, 0, 0), FSM_STALE);
    assert_int_equal(close_rollup(&s, FSM_ROLLUPS_MAX, 0), FSM_STALE);
    assert_int_equal(ops(&s)->waiting, 0);
    end(&s);
}

/* The tasks without a slot form a backlog, in which the rollups must keep their counts. */
static void test_more_tasks_than_rollups(void **state) {
    const unsigned tasks = FSM_ROLLUPS_MAX + 20;
    uint64_t events = 0;
    struct scene s;

    (void) state;
    begin_with_finished(&s);
    for (unsigned i = 0; i < 3 * tasks; i++)
        (void) cancel_task(&s, i % tasks);
    for (uint32_t i = 0; i < FSM_ROLLUPS_MAX; i++) {
        assert_int_equal(close_rollup(&s, i, fsm_rollups(s.x.f)[i].since_ms), FSM_OK);
        if (i % 10 == 0)
            (void) cancel_task(&s, tasks);
    }
    while (ops(&s)->waiting > 0) {
        const notice *m = deliver(&s);

        assert_true(!m->members || m->members->n_events == m->more);
        events += 1 + m->more;
    }
    assert_int_equal(events, 3 * tasks + FSM_ROLLUPS_MAX / 10);
    end(&s);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_storm_is_grouped),
        cmocka_unit_test(test_full_queue_keeps_state_changes),
        cmocka_unit_test(test_groups_keep_the_order_of_a_subject),
        cmocka_unit_test(test_rejected_is_kept_and_overtaken),
        cmocka_unit_test(test_alarm_is_reported_once),
        cmocka_unit_test(test_command),
        cmocka_unit_test(test_rollup_periods),
        cmocka_unit_test(test_more_tasks_than_rollups),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
