/* Messages in the state machine: who is told of what, and what waits to be sent.
 *
 * Goal: one message when something broke and one when it is well again; the nearest rule counts; a
 * receiver that takes nothing makes no queue grow without end, and loses no more than is said.
 * Method: by hand, at the edges of each rule; the state is opened again at the end. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define SECOND 1000LL
#define HOUR (3600 * SECOND)

static enum fsm_code set(struct fixture *x, enum fsm_notifier_action action, const char *name,
                         const Chronos__V1__NotifyRule *rule) {
    return fixture_do(x, cmd_set_notifier(action, name, rule, x->now_ms));
}

static enum fsm_code settle(struct fixture *x, const char *name, enum fsm_notice_outcome outcome,
                            int64_t retry_after_ms) {
    const struct fsm_notifier *n = fsm_notifier_find(x->f, name);

    return fixture_do(x, cmd_settle(n->number, n->first, outcome, retry_after_ms, x->now_ms));
}

static uint64_t waiting(const struct fixture *x, const char *name) {
    const struct fsm_notifier *n = fsm_notifier_find(x->f, name);

    return n->next - n->first;
}

static const struct fixture_setup setup = {.now_ms = 1000 * HOUR, .level = 3, .slots = 100};

static void restart_and_end(struct fixture *x) {
    fixture_restart(x);
    fixture_done(x);
}

/* A job in @queue that ends so, with @output. */
static uint64_t run(struct fixture *x, const char *queue, uint64_t retry_of, bool fails,
                    const char *output) {
    Chronos__Internal__V1__SubmitJobItem job = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    uint64_t seq;

    job.queue = pb_text(queue);
    job.retry_of = retry_of;
    assert_int_equal(fixture_do(x, COMMAND_OF(SUBMIT_JOB, SubmitJob, job, x->now_ms)), FSM_OK);
    seq = x->out->results[0].job_seq;
    assert_int_equal(fixture_assign(x, seq, "w1", 7), FSM_OK);
    end.job_seq = seq;
    end.fencing_token = fsm_applied_index(x->f);
    end.outcome = fails ? O(FAILED) : O(COMPLETED);
    end.reason = fails ? CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE : 0;
    end.exit_code = fails ? 7 : 0;
    end.output_tail = pb_binary(output);
    assert_int_equal(fixture_do(x, COMMAND(UPDATE_JOB_STATUS, end, x->now_ms)), FSM_OK);
    return seq;
}

/* The oldest message of @name, in @a. */
static Chronos__Internal__V1__NoticeRecord *oldest(struct fixture *x, const char *name,
                                                   struct arena *a) {
    const struct fsm_notifier *n = fsm_notifier_find(x->f, name);
    Chronos__Internal__V1__NoticeRecord *ret;

    arena_clear(a);
    assert_int_equal(fsm_read_notice(x->f, n->number, n->first, a, &ret), 0);
    return ret;
}

/* ---- what is told ---------------------------------------------------------------------------- */

static void test_broken_and_fixed(void **state) {
    Chronos__Internal__V1__NoticeRecord *m;
    struct fixture x;
    struct arena a;
    uint64_t job, second;

    (void) state;
    arena_init(&a, 1 << 20);
    fixture_begin(&x, setup);
    (void) run(&x, "default", 0, true, ""); /* nobody wants to know */
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    (void) run(&x, "default", 0, false, "");
    assert_int_equal(waiting(&x, "ops"), 0);
    job = run(&x, "default", 0, true, "one\ntwo\n");
    assert_int_equal(waiting(&x, "ops"), 1);
    m = oldest(&x, "ops", &a);
    assert_int_equal(m->event, FSM_NOTICE_BROKEN);
    assert_int_equal(m->job_seq, job);
    assert_int_equal(m->exit_code, 7);
    assert_int_equal(m->index, fsm_applied_index(x.f));
    assert_memory_equal(m->output.data, "one\ntwo\n", 8);
    second = run(&x, "default", job, true, ""); /* still broken */
    assert_int_equal(waiting(&x, "ops"), 1);
    (void) run(&x, "default", second, false, "");
    assert_int_equal(waiting(&x, "ops"), 2);
    assert_int_equal(settle(&x, "ops", FSM_NOTICE_DELIVERED, 0), FSM_OK);
    assert_int_equal(oldest(&x, "ops", &a)->event, FSM_NOTICE_FIXED);
    arena_done(&a);
    restart_and_end(&x);
}

/* The last 20 lines, and never very much. */
static void test_output(void **state) {
    static char lines[64 * 1024];
    struct fixture x;
    struct arena a;
    size_t len = 0;

    (void) state;
    arena_init(&a, 1 << 20);
    fixture_begin(&x, setup);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    for (unsigned i = 1; i <= 100; i++)
        len += (size_t) snprintf(lines + len, sizeof(lines) - len, "line %u\n", i);
    (void) run(&x, "default", 0, true, lines);
    assert_memory_equal(oldest(&x, "ops", &a)->output.data, "line 81\nline 82\n", 16);
    assert_int_equal(settle(&x, "ops", FSM_NOTICE_DELIVERED, 0), FSM_OK);
    memset(lines, 'x', 50000);
    lines[50000] = '\0';
    (void) run(&x, "default", 0, true, lines);
    assert_int_equal(oldest(&x, "ops", &a)->output.len, FSM_NOTICE_OUTPUT_BYTES_MAX);
    arena_done(&a);
    restart_and_end(&x);
}

static Chronos__V1__NotifyRule rule_of(char **to, size_t to_count, char **when, size_t when_count) {
    Chronos__V1__NotifyRule r = CHRONOS__V1__NOTIFY_RULE__INIT;

    r.to = to;
    r.n_to = to_count;
    r.when = when;
    r.n_when = when_count;
    return r;
}

static void set_queue(struct fixture *x, const char *name, const Chronos__V1__NotifyRule *rule) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    uint8_t packed[256];

    body.name = pb_text(name);
    body.fields = 1U << 30;
    body.notify.data = packed;
    body.notify.len = chronos__v1__notify_rule__pack(rule, packed);
    assert_int_equal(fixture_do(x, COMMAND(SET_QUEUE, body, x->now_ms)), FSM_OK);
}

static void set_pattern(struct fixture *x, const char *pattern,
                        const Chronos__V1__NotifyRule *rule) {
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    uint8_t packed[256];

    body.action = FSM_NOTIFIER_RULE;
    body.queue = pb_text(pattern);
    body.rule = (ProtobufCBinaryData){chronos__v1__notify_rule__pack(rule, packed), packed};
    assert_int_equal(fixture_do(x, COMMAND(SET_NOTIFIER, body, x->now_ms)), FSM_OK);
}

/* Fails a job in @queue, and returns true if the notification of @name has its output. */
static bool gets_output(struct fixture *x, const char *queue, const char *name) {
    _cleanup_(arena_done) struct arena a = {.max_bytes = 1 << 20};
    bool has_output;

    (void) run(x, queue, 0, true, "salaries");
    assert_int_equal(waiting(x, name), 1);
    has_output = oldest(x, name, &a)->output.len > 0;
    assert_int_equal(settle(x, name, FSM_NOTICE_DELIVERED, 0), FSM_OK);
    return has_output;
}

/* From level 10 on, the notifier of some queues gets the failures of others without their text. */
static void test_assigned_notifier(void **state) {
    char *team[] = {pb_text("team")};
    const Chronos__V1__NotifyRule to = rule_of(team, 1, NULL, 0), empty = rule_of(NULL, 0, NULL, 0);
    Chronos__V1__NotifyRule output_to = empty;

    (void) state;
    output_to.output_to = team;
    output_to.n_output_to = 1;
    for (uint32_t level = 9; level <= 10; level++) {
        struct fixture x;

        fixture_begin(&x, (struct fixture_setup){.now_ms = HOUR, .level = level, .slots = 100});
        set_queue(&x, "billing", &to);
        assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "team", NULL), FSM_OK);
        assert_true(gets_output(&x, "billing", "team"));
        assert_int_equal(gets_output(&x, "shop", "team"), level == 9);
        fixture_restart(&x);
        assert_int_equal(gets_output(&x, "shop", "team"), level == 9);
        set_queue(&x, "billing", &empty);
        assert_true(gets_output(&x, "shop", "team"));
        set_pattern(&x, "billing.*", &output_to);
        assert_int_equal(gets_output(&x, "shop", "team"), level == 9);
        assert_int_equal(set(&x, FSM_NOTIFIER_RULE, "", &to), FSM_OK);
        assert_true(gets_output(&x, "shop", "team"));
        restart_and_end(&x);
    }
}

/* From level 10 on, each field comes from the longest matching pattern that sets it. */
static void test_shorter_patterns(void **state) {
    char *ops[] = {pb_text("ops")}, *team[] = {pb_text("team")}, *done[] = {pb_text("finished")};
    const Chronos__V1__NotifyRule to_ops = rule_of(ops, 1, NULL, 0),
                                  to_team = rule_of(team, 1, NULL, 0),
                                  finished = rule_of(NULL, 0, done, 1);

    (void) state;
    for (uint32_t level = 9; level <= 10; level++) {
        struct fixture x;

        fixture_begin(&x, (struct fixture_setup){.now_ms = HOUR, .level = level, .slots = 100});
        assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
        assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "team", NULL), FSM_OK);
        assert_int_equal(set(&x, FSM_NOTIFIER_RULE, "", &to_ops), FSM_OK);
        set_pattern(&x, "b*", &to_ops);
        set_pattern(&x, "billing.eu.*", &finished);
        set_pattern(&x, "billing.*", &to_team);
        (void) run(&x, "billing.eu.cards", 0, false, "");
        assert_int_equal(waiting(&x, "team"), level == 10);
        assert_int_equal(waiting(&x, "ops"), level == 9);
        restart_and_end(&x);
    }
}

/* The queue's word counts before the cluster's, field by field. */
static void test_rules(void **state) {
    char *ops[] = {pb_text("ops")}, *team[] = {pb_text("team")}, *none[] = {pb_text("none")};
    char *finished[] = {pb_text("finished")};
    Chronos__V1__NotifyRule rule = rule_of(ops, 1, finished, 1);
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "team", NULL), FSM_OK);
    assert_int_equal(set(&x, FSM_NOTIFIER_RULE, "", &rule), FSM_OK);
    (void) run(&x, "default", 0, false, "");
    assert_int_equal(waiting(&x, "ops"), 1);
    assert_int_equal(waiting(&x, "team"), 0);
    rule = rule_of(team, 1, NULL, 0);
    set_queue(&x, "billing", &rule);
    (void) run(&x, "billing", 0, false, ""); /* when: as the cluster has it */
    assert_int_equal(waiting(&x, "ops"), 1);
    assert_int_equal(waiting(&x, "team"), 1);
    rule = rule_of(none, 1, NULL, 0);
    set_queue(&x, "quiet", &rule);
    (void) run(&x, "quiet", 0, true, "");
    assert_int_equal(waiting(&x, "ops") + waiting(&x, "team"), 2);
    /* Who is named is gone: somebody has to hear of it. */
    assert_int_equal(set(&x, FSM_NOTIFIER_DELETE, "team", NULL), FSM_OK);
    (void) run(&x, "billing", 0, false, "");
    assert_int_equal(waiting(&x, "ops"), 2);
    rule = rule_of(ops, 1, ops, 1); /* no event */
    assert_int_equal(set(&x, FSM_NOTIFIER_RULE, "", &rule), FSM_REFUSED);
    restart_and_end(&x);
}

/* Goal: a queue whose rule has no output_to inherits it from the cluster's rule. */
static void test_output_to_is_inherited(void **state) {
    char *ops[] = {pb_text("ops")}, *team[] = {pb_text("team")};
    Chronos__V1__NotifyRule cluster = CHRONOS__V1__NOTIFY_RULE__INIT;
    const Chronos__V1__NotifyRule queue = rule_of(team, 1, NULL, 0);
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    fixture_set_level(&x, 4);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "team", NULL), FSM_OK);
    cluster.output_to = ops;
    cluster.n_output_to = 1;
    assert_int_equal(set(&x, FSM_NOTIFIER_RULE, "", &cluster), FSM_OK);
    set_queue(&x, "billing", &queue);
    (void) run(&x, "billing", 0, false, "report\n");
    assert_int_equal(waiting(&x, "ops"), 1);
    assert_int_equal(waiting(&x, "team"), 0);
    restart_and_end(&x);
}

/* One that is told only where it is named. */
static struct bytes *only_named(const char *name, int64_t now_ms) {
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    Chronos__Internal__V1__NotifierRecord rec = CHRONOS__INTERNAL__V1__NOTIFIER_RECORD__INIT;
    uint8_t packed[256];

    rec.address = pb_text("ann@example.com");
    rec.only_named = true;
    body.name = pb_text(name);
    body.action = FSM_NOTIFIER_CREATE;
    body.notifier.data = packed;
    body.notifier.len = chronos__internal__v1__notifier_record__pack(&rec, packed);
    return COMMAND(SET_NOTIFIER, body, now_ms);
}

/* One that has to be named hears of nothing else, also when all the others are told because those
 * that were named are gone or want no more. */
static void test_only_named(void **state) {
    char *ann[] = {pb_text("ann")};
    Chronos__V1__NotifyRule rule = rule_of(ann, 1, NULL, 0);
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    assert_int_equal(fixture_do(&x, only_named("ann", x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, only_named("ann", x.now_ms)), FSM_OK); /* asked twice */
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ann", NULL), FSM_NAME_TAKEN);
    (void) run(&x, "default", 0, true, "");
    assert_int_equal(waiting(&x, "ann"), 0);
    set_queue(&x, "hers", &rule);
    (void) run(&x, "hers", 0, true, "");
    assert_int_equal(waiting(&x, "ann"), 1);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    (void) run(&x, "default", 0, true, "");
    (void) run(&x, "hers", 0, true, "");
    assert_int_equal(waiting(&x, "ops"), 1);
    assert_int_equal(waiting(&x, "ann"), 2);
    assert_int_equal(settle(&x, "ann", FSM_NOTICE_GONE, 0), FSM_OK);
    (void) run(&x, "hers", 0, true, "");
    assert_int_equal(waiting(&x, "ops"), 2);
    assert_int_equal(waiting(&x, "ann"), 0);
    restart_and_end(&x);
}

/* A run of the tick that comes @after_s later, which ends at once. What is told of it; 0: nothing.
 */
static int tick(struct fixture *x, uint64_t seq, int64_t after_s, enum ending how) {
    int64_t tick_s = x->now_ms / 1000 + after_s;
    uint64_t before = waiting(x, "ops"), job = steps_tick(x, seq, tick_s)[0].job_seq;
    const struct fsm_notifier *n = fsm_notifier_find(x->f, "ops");
    Chronos__Internal__V1__NoticeRecord *m;
    struct arena a;
    int event = 0;

    (void) steps_run_to_end(x, job, how);
    if (waiting(x, "ops") == before)
        return 0;
    assert_int_equal(waiting(x, "ops"), before + 1);
    arena_init(&a, 1 << 20);
    assert_int_equal(fsm_read_notice(x->f, n->number, n->next - 1, &a, &m), 0);
    assert_string_equal(m->schedule, "s");
    assert_int_equal(m->job_seq, job);
    assert_int_equal(m->tick_s, tick_s);
    event = m->event;
    arena_done(&a);
    return event;
}

/* Of a schedule runs in a row count, and it can be said again while it stays broken. */
static void test_schedule(void **state) {
    const struct put_args p = {.name = "s"};
    char *when[] = {pb_text("broken"), pb_text("fixed"), pb_text("missed")};
    Chronos__V1__NotifyRule rule = rule_of(NULL, 0, when, 3);
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin_at(&x, 3);
    seq = steps_put(&x, &p);
    rule.after = 2;
    rule.remind_ms = HOUR;
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    assert_int_equal(set(&x, FSM_NOTIFIER_RULE, "", &rule), FSM_OK);
    assert_int_equal(tick(&x, seq, 60, SUCCESS), 0);
    assert_int_equal(tick(&x, seq, 60, FAILURE), 0);
    assert_int_equal(tick(&x, seq, 60, SUCCESS), 0); /* nobody had heard that it was broken */
    assert_int_equal(tick(&x, seq, 60, FAILURE), 0);
    assert_int_equal(tick(&x, seq, 60, FAILURE), FSM_NOTICE_BROKEN);
    assert_int_equal(tick(&x, seq, 60, FAILURE), 0);
    assert_int_equal(tick(&x, seq, 3600, FAILURE), FSM_NOTICE_STILL);
    assert_int_equal(tick(&x, seq, 60, FAILURE), 0);
    assert_int_equal(tick(&x, seq, 60, SUCCESS), FSM_NOTICE_FIXED);
    assert_int_equal(waiting(&x, "ops"), 3);
    (void) steps_tick_as(&x, seq, x.now_ms / 1000 + 60,
                         CHRONOS__V1__TICK_REASON__TICK_REASON_MISSED);
    assert_int_equal(waiting(&x, "ops"), 4);
    restart_and_end(&x);
}

/* ---- each reason ----------------------------------------------------------------------------- */

static enum fsm_code again_and_again(struct fixture *x, struct bytes *command) {
    enum fsm_code first = fixture_do(x, bytes_ref(command));

    (void) fixture_do(x, command); /* a new leader cannot know that it was applied */
    return first;
}

/* A job that may run once fails for @reason. */
static void fail_by(struct fixture *x, Chronos__V1__FailureReason reason) {
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    uint64_t seq;

    spec.shell = pb_text("true");
    spec.queue_timeout_ms = reason == FAILURE_REASON(QUEUE_TIMEOUT) ? HOUR : 0;
    spec.total_timeout_ms = reason == FAILURE_REASON(TOTAL_TIMEOUT) ? HOUR : 0;
    assert_int_equal(fixture_do(x, cmd_submit_spec(&spec, 1, x->now_ms)), FSM_OK);
    seq = x->out->results[0].job_seq;
    if (reason == FAILURE_REASON(QUEUE_TIMEOUT) || reason == FAILURE_REASON(TOTAL_TIMEOUT)) {
        x->now_ms += HOUR;
        assert_int_equal(again_and_again(x, cmd_due(x->now_ms)), FSM_OK);
        return;
    }
    assert_int_equal(fixture_assign(x, seq, WORKER, 1), FSM_OK);
    if (reason == FAILURE_REASON(WORKER_LOST)) {
        assert_int_equal(again_and_again(x, cmd_lose(WORKER, 1, x->now_ms)), FSM_OK);
        assert_int_equal(fixture_register(x, WORKER, 2, 100), FSM_OK);
        return;
    }
    end.job_seq = seq;
    end.fencing_token = fsm_applied_index(x->f);
    end.outcome = O(FAILED);
    end.reason = reason;
    assert_int_equal(again_and_again(x, COMMAND(UPDATE_JOB_STATUS, end, x->now_ms)), FSM_OK);
}

/* Goal: for each reason why work failed or was not done there is one message, also when a leader
 * that was lost had proposed the same already. */
static void test_each_reason(void **state) {
    static const Chronos__V1__FailureReason failures[] = {
        FAILURE_REASON(EXIT_CODE),     FAILURE_REASON(SIGNAL),        FAILURE_REASON(TIMEOUT),
        FAILURE_REASON(START),         FAILURE_REASON(OUT_OF_MEMORY), FAILURE_REASON(QUEUE_TIMEOUT),
        FAILURE_REASON(TOTAL_TIMEOUT), FAILURE_REASON(WORKER_LOST),
    };
    static const int not_run[] = {R_(WINDOW), R_(MISSED), R_(CAP), R_(OVERLAP)};
    const struct put_args p = {.name = "s", .start_within_ms = HOUR};
    char *when[] = {pb_text("broken"), pb_text("missed")};
    Chronos__V1__NotifyRule rule = rule_of(NULL, 0, when, 2);
    uint64_t told = 0, seq;
    struct fixture x;
    struct arena a;

    (void) state;
    arena_init(&a, 1 << 20);
    steps_begin_at(&x, 3);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    assert_int_equal(set(&x, FSM_NOTIFIER_RULE, "", &rule), FSM_OK);
    for (size_t i = 0; i < ARRAY_LEN(failures); i++) {
        Chronos__Internal__V1__NoticeRecord *m;

        fail_by(&x, failures[i]);
        assert_int_equal(waiting(&x, "ops"), 1);
        m = oldest(&x, "ops", &a);
        assert_int_equal(m->event, FSM_NOTICE_BROKEN);
        assert_int_equal(m->failure_reason, failures[i]);
        assert_int_equal(settle(&x, "ops", FSM_NOTICE_DELIVERED, 0), FSM_OK);
        told++;
    }
    seq = steps_put(&x, &p);
    for (size_t i = 0; i < ARRAY_LEN(not_run); i++) {
        int64_t tick_s = x.now_ms / 1000 + 60;
        Chronos__Internal__V1__NoticeRecord *m;
        int reason;

        /* That an earlier run is open, the state machine finds out itself. */
        reason = not_run[i] == R_(OVERLAP) ? R_(ON_TIME) : not_run[i];
        if (reason == R_(ON_TIME))
            assert_int_equal(steps_tick_as(&x, seq, tick_s - 1, reason), FSM_OK);
        assert_int_equal(steps_tick_as(&x, seq, tick_s, reason), FSM_OK);
        (void) steps_tick_as(&x, seq, tick_s, reason);
        assert_int_equal(waiting(&x, "ops"), 1);
        m = oldest(&x, "ops", &a);
        assert_int_equal(m->event, FSM_NOTICE_MISSED);
        assert_int_equal(m->tick_reason, not_run[i]);
        assert_int_equal(settle(&x, "ops", FSM_NOTICE_DELIVERED, 0), FSM_OK);
        told++;
    }
    assert_int_equal(told, 12);
    arena_done(&a);
    restart_and_end(&x);
}

/* ---- what becomes of messages ---------------------------------------------------------------- */

static void test_pauses(void **state) {
    static const int64_t pauses_ms[] = {5 * SECOND, 300 * SECOND, 1800 * SECOND, 2 * HOUR};
    const struct fsm_notifier *n;
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    (void) run(&x, "default", 0, true, "");
    n = fsm_notifier_find(x.f, "ops");
    assert_true(n->try_ms <= x.now_ms);
    for (size_t i = 0; i < ARRAY_LEN(pauses_ms); i++) {
        assert_int_equal(settle(&x, "ops", FSM_NOTICE_FAILED, 0), FSM_OK);
        assert_int_equal(n->try_ms, x.now_ms + pauses_ms[i]);
        assert_true(n->failing);
        x.now_ms = n->try_ms;
    }
    assert_int_equal(settle(&x, "ops", FSM_NOTICE_FAILED, 20 * HOUR), FSM_OK);
    assert_int_equal(n->try_ms, x.now_ms + 20 * HOUR);
    (void) run(&x, "default", 0, true, ""); /* news does not hurry who has asked for a pause */
    assert_int_equal(n->try_ms, x.now_ms + 20 * HOUR);
    assert_int_equal(set(&x, FSM_NOTIFIER_TEST, "ops", NULL), FSM_OK);
    assert_int_equal(x.out->results[0].version, 3);
    assert_true(n->try_ms <= x.now_ms);
    x.now_ms += FSM_NOTICE_KEEP_MS;
    assert_int_equal(settle(&x, "ops", FSM_NOTICE_FAILED, 0), FSM_OK); /* given up */
    assert_int_equal(waiting(&x, "ops"), 2);
    restart_and_end(&x);
}

static void test_bound(void **state) {
    Chronos__Internal__V1__NotifierRecord *rec;
    struct fixture x;
    struct arena a;
    uint64_t first = 0;

    (void) state;
    arena_init(&a, 1 << 20);
    fixture_begin(&x, setup);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    for (unsigned i = 0; i < FSM_NOTICES_MAX + 5; i++) {
        uint64_t job = run(&x, "default", 0, true, "");

        first = i == 5 ? job : first;
    }
    assert_int_equal(waiting(&x, "ops"), FSM_NOTICES_MAX);
    assert_int_equal(oldest(&x, "ops", &a)->job_seq, first);
    arena_clear(&a);
    assert_int_equal(fsm_read_notifier(x.f, fsm_notifier_find(x.f, "ops")->number, &a, &rec), 0);
    assert_int_equal(rec->lost, 5);
    arena_done(&a);
    restart_and_end(&x);
}

static void test_refused_and_gone(void **state) {
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    (void) run(&x, "default", 0, true, "");
    (void) run(&x, "default", 0, true, "");
    for (unsigned i = 0; i < 3; i++) /* one that it does not take holds up no others for long */
        assert_int_equal(settle(&x, "ops", FSM_NOTICE_REFUSED, 0), FSM_OK);
    assert_int_equal(waiting(&x, "ops"), 1);
    assert_int_equal(settle(&x, "ops", FSM_NOTICE_GONE, 0), FSM_OK);
    assert_int_equal(waiting(&x, "ops"), 0);
    assert_int_equal(settle(&x, "ops", FSM_NOTICE_DELIVERED, 0), FSM_STALE);
    (void) run(&x, "default", 0, true, "");
    assert_int_equal(waiting(&x, "ops"), 0);
    assert_int_equal(set(&x, FSM_NOTIFIER_TEST, "ops", NULL), FSM_OK);
    assert_int_equal(waiting(&x, "ops"), 1);
    restart_and_end(&x);
}

/* ---- notifiers ------------------------------------------------------------------------------- */

static void test_notifiers(void **state) {
    Chronos__Internal__V1__NotifierRecord *rec;
    struct fixture x;
    struct arena a;
    char name[16];

    (void) state;
    arena_init(&a, 1 << 20);
    fixture_begin(&x, setup);
    assert_int_equal(set(&x, FSM_NOTIFIER_TEST, "ops", NULL), FSM_NOT_FOUND);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK);
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_OK); /* the same again */
    for (unsigned i = 0; i < 2; i++)
        assert_int_equal(set(&x, FSM_NOTIFIER_SECRET, "ops", NULL), FSM_OK);
    assert_int_equal(fsm_read_notifier(x.f, fsm_notifier_first(x.f)->number, &a, &rec), 0);
    assert_string_equal(rec->secret, "whsec_2");
    assert_string_equal(rec->old_secret, "whsec_1");
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "ops", NULL), FSM_NAME_TAKEN);
    for (unsigned i = 1; i < FSM_NOTIFIERS_MAX; i++) {
        (void) snprintf(name, sizeof(name), "n%u", i);
        if (i == FSM_NOTIFIERS_MAX_BEFORE_LEVEL_4) {
            assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, name, NULL), FSM_REFUSED);
            fixture_set_level(&x, 4);
        }
        assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, name, NULL), FSM_OK);
    }
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "more", NULL), FSM_REFUSED);
    (void) run(&x, "default", 0, true, "");
    assert_int_equal(set(&x, FSM_NOTIFIER_DELETE, "n1", NULL), FSM_OK);
    assert_null(fsm_notifier_find(x.f, "n1"));
    assert_int_equal(set(&x, FSM_NOTIFIER_CREATE, "", NULL), FSM_REFUSED);
    arena_done(&a);
    restart_and_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_broken_and_fixed),
        cmocka_unit_test(test_output),
        cmocka_unit_test(test_rules),
        cmocka_unit_test(test_assigned_notifier),
        cmocka_unit_test(test_shorter_patterns),
        cmocka_unit_test(test_output_to_is_inherited),
        cmocka_unit_test(test_only_named),
        cmocka_unit_test(test_schedule),
        cmocka_unit_test(test_each_reason),
        cmocka_unit_test(test_pauses),
        cmocka_unit_test(test_bound),
        cmocka_unit_test(test_refused_and_gone),
        cmocka_unit_test(test_notifiers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
