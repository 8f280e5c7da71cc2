#include "unit/core/fsm/fsm_script.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void add(struct fsm_script *s, struct bytes *b) {
    assert_true(s->count < ARRAY_LEN(s->commands));
    s->commands[s->count++] = b;
}

static void add_config(struct fsm_script *s, struct bytes *b) {
    s->is_config[s->count] = true;
    add(s, b);
}

int fsm_script_apply(struct fsm *f, const struct fsm_script *s, size_t i, struct errtext *e) {
    const struct fsm_output *out;

    if (s->is_config[i])
        return fsm_apply_config(f, i + 1, 1, bytes_slice(s->commands[i]), &out, e);
    return fsm_apply(f, i + 1, 1, bytes_slice(s->commands[i]), &out, e);
}

/* Members come and go, say where they are, and drain; so do workers. */
static void add_cluster(struct fsm_script *s) {
    static const uint64_t one[] = {1}, three[] = {1, 2, 3}, two[] = {1, 3};

    add_config(s, config_of(one, 1));
    add(s, cmd_set_node(1, 0xd1, "a:1", "a:2", 2, 1000));
    add_config(s, config_of(three, 3));
    add(s, cmd_set_node(2, 0xd2, "b:1", "b:2", 2, 1000));
    add(s, cmd_set_node(3, 0xd3, "c:1", "c:2", 2, 1000));
    add(s, cmd_set_feature_level(2, 1000));
    add(s, cmd_drain(1, "", true, 500, 1000));
    add(s, cmd_drain(0, "w1", true, 900, 1000));
    add(s, cmd_drain(1, "", false, 0, 1000));
    add_config(s, config_of(two, 2));
    add(s, cmd_drain(0, "w1", false, 0, 1000));
}

/* At level 2. Two workers cannot start a job, which fails; one cannot start another one, which
 * waits. Both were lost once. */
static void add_refusals(struct fsm_script *s) {
    static const struct {
        uint64_t seq;
        const char *worker;
        uint64_t incarnation;
    } tries[] = {{5, "w1", 2}, {5, "w2", 1}, {6, "w1", 2}};

    for (size_t i = 0; i < ARRAY_LEN(tries); i++) {
        add(s, cmd_assign(tries[i].seq, tries[i].worker, tries[i].incarnation, 1000));
        add(s, cmd_update(tries[i].seq, s->count, O(FAILED),
                          CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START, 1000));
    }
}

/* Schedules are made, fire, wait, are paused, edited, run by hand and deleted. Two schedules; no
 * job of theirs gets a worker. */
static void add_schedules(struct fsm_script *s) {
    static const struct tick_args ticks[] = {
        {2, 3, 2, R_(MISSED)}, {4, 0, 0, R_(CATCH_UP)}, {5, 0, 0, R_(ON_TIME)}};
    static const int64_t past[] = {1, 2};
    struct put_args p = {.name = "a", .key = "ka", .hash = "h", .overlap = P_(BUFFER_ALL)};

    add(s, cmd_put_schedule(&p, 500));
    add(s, cmd_put_schedule(&p, 500));
    add(s, cmd_ticks(1, 1, 5, ticks, 3, 5000));
    add(s, cmd_pause_schedule("a", true, 0, "why", 5000));
    add(s, cmd_pause_schedule("", true, 900000, "all", 5000));
    add(s, cmd_pause_schedule("", false, 0, "", 5000));
    add(s, cmd_schedule_alarm(1, "no zone", 5000));
    add(s, cmd_run_schedule("a", R_(BACKFILL), past, 2, true, "kr", "h", 5000));
    add(s, cmd_cancel(FSM_SCRIPT_LIVES + 2, 5000));
    p = (struct put_args){.name = "a", .replace = true, .new_generation = true};
    add(s, cmd_put_schedule(&p, 6000));
    p = (struct put_args){.name = "b", .overlap = P_(CANCEL_OTHER), .paused = true};
    add(s, cmd_put_schedule(&p, 6000));
    add(s, cmd_run_schedule("b", R_(TRIGGER), NULL, 0, false, NULL, NULL, 6000));
    add(s, cmd_run_schedule("b", R_(TRIGGER), NULL, 0, false, NULL, NULL, 7000));
    add(s, cmd_delete_schedule("b", 0, true, 7000));
}

/* Schedules that follow others: what they follow is run, is not, and is not after all. */
static void add_following(struct fsm_script *s) {
    static const int64_t past[] = {6000};
    struct put_args p[] = {{.name = "f1", .overlap = P_(ALLOW)},
                           {.name = "f2", .after = {"f1"}},
                           {.name = "f3", .after = {"f1", "f2"}, .when = 1}};
    const struct tick_args ahead = {.tick_s = 9000, .reason = R_(ON_TIME)};

    for (size_t i = 0; i < ARRAY_LEN(p); i++)
        add(s, cmd_put_schedule(&p[i], 7000000));
    add(s, cmd_run_schedule("f1", R_(BACKFILL), past, 1, false, NULL, NULL, 7000000));
    add(s, cmd_pause_schedule("f1", true, 0, "", 7000000));
    add(s, cmd_ticks(3, 1, 9000, &ahead, 1, 9000000));
    add(s, cmd_step_clock(-1900000, 7100000));
    add(s, cmd_rewind(3, 7100000));
    p[2].replace = true;
    p[2].when = 0;
    add(s, cmd_put_schedule(&p[2], 7100000)); /* its open ticks come to nothing */
    p[0] = (struct put_args){.name = "f1", .replace = true, .after = {"f3"}};
    add(s, cmd_put_schedule(&p[0], 7100000)); /* refused */
    for (size_t i = ARRAY_LEN(p); i > 0; i--) {
        add(s, cmd_delete_schedule("f1", 0, true, 7100000)); /* refused but for the last time */
        if (i > 1)
            add(s, cmd_delete_schedule(p[i - 1].name, 0, true, 7100000));
    }
}

/* Jobs that follow others, which wait, have ended, or are cancelled; and one that asks for labels.
 */
static void add_followers(struct fsm_script *s, int64_t now_ms) {
    add(s, cmd_submit("\x82\x02\x03j11", "", "", 2, now_ms));
    add(s, cmd_submit("\x82\x02\x03j15", "", "", 2, now_ms));
    add(s, cmd_submit("\x82\x02\x03j15\x88\x02\x01", "", "", 2, now_ms));
    add(s, cmd_submit("\x82\x02\x03j12", "", "", 2, now_ms));
    add(s, cmd_submit("\xe2\x01\x03gpu\xf2\x01\x02w1", "", "", 2, now_ms));
    add(s, cmd_cancel(5, now_ms));
}

/* Somebody wants to know of everything, and is told that a job was cancelled. */
static void add_notices(struct fsm_script *s, int64_t now_ms) {
    char *finished[] = {pb_text("finished")};
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    uint64_t number = s->count + 1;

    rule.when = finished;
    rule.n_when = 1;
    add(s, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, now_ms));
    add(s, cmd_set_notifier(FSM_NOTIFIER_RULE, "", &rule, now_ms));
    add(s, cmd_cancel(15, now_ms));
    add(s, cmd_set_notifier(FSM_NOTIFIER_SECRET, "ops", NULL, now_ms));
    add(s, cmd_set_notifier(FSM_NOTIFIER_TEST, "ops", NULL, now_ms));
    add(s, cmd_settle(number, 1, FSM_NOTICE_FAILED, 0, now_ms));
    add(s, cmd_settle(number, 1, FSM_NOTICE_DELIVERED, 0, now_ms));
    add(s, cmd_set_notifier(FSM_NOTIFIER_DELETE, "ops", NULL, now_ms));
}

/* Rotates the key while a secret uses it, and submits a job that names a missing secret. */
static void add_secrets(struct fsm_script *s, int64_t now_ms) {
    add(s, cmd_set_node(1, 0xd1, "", "", 4, now_ms));
    add(s, cmd_set_node(3, 0xd3, "", "", 4, now_ms));
    add(s, cmd_set_feature_level(4, now_ms));
    add(s, cmd_set_secret_key(1, now_ms));
    add(s, cmd_set_secret("db", 1, now_ms));
    add(s, cmd_set_secret_key(2, now_ms));
    add(s, cmd_set_secret("api", 2, now_ms));
    add(s, cmd_set_secret("db", 0, now_ms));
    add(s, cmd_set_secret_key(0, now_ms));
    add(s, cmd_submit("\xb2\x05\x06\x0a\x01V\x12\x01x", "", "", 2, now_ms));
}

/* Runs a workflow, cancels its first step, and reruns it. */
static void add_workflow(struct fsm_script *s, int64_t now_ms) {
    const struct put_args p = {.name = "flow", .steps = "c!a a b<a"};

    add(s, cmd_put_schedule(&p, now_ms));
    add(s, cmd_run_schedule("flow", R_(TRIGGER), NULL, 0, false, "", "", now_ms));
    add(s, cmd_cancel(FSM_SCRIPT_WORKFLOW_RUN, now_ms));
    add(s, cmd_cancel(FSM_SCRIPT_WORKFLOW_RUN + 1, now_ms));
    add(s, cmd_rerun(FSM_SCRIPT_WORKFLOW_RUN, false, "x ", false, now_ms)); /* refused */
    add(s, cmd_rerun(FSM_SCRIPT_WORKFLOW_RUN, false, "", false, now_ms));
    add(s, cmd_delete_schedule("flow", 0, true, now_ms));
}

/* At level 3: commands that somebody asked for. */
static void add_asked(struct fsm_script *s, int64_t now_ms) {
    add(s, cmd_set_node(1, 0xd1, "", "", 3, now_ms));
    add(s, cmd_set_node(3, 0xd3, "", "", 3, now_ms));
    add(s, cmd_set_feature_level(3, now_ms));
    add(s, cmd_asked(cmd_pause_work(true, "", 0), "ann", "1.2.3.4:5", "SetWorkPause", now_ms));
    add(s, cmd_asked(cmd_pause_work(false, "", 0), "ann", "1.2.3.4:5", "SetWorkPause",
                     now_ms + FSM_AUDIT_KEEP_MS)); /* the first record goes */
    now_ms += FSM_AUDIT_KEEP_MS;
    add(s, cmd_put_join_token(1, FSM_JOIN_NODE, 1, now_ms));
    add(s, cmd_use_join_token(1, FSM_JOIN_NODE, 'a', 0, now_ms));
    add(s, cmd_use_join_token(1, FSM_JOIN_NODE, 'b', 0, now_ms)); /* refused */
    add_notices(s, now_ms);
    add_secrets(s, now_ms);
    add_workflow(s, now_ms);
}

/* Registrations, keyed submits, assignments, reports of all kinds, losses, expiry. */
void fsm_script_make(struct fsm_script *s) {
    static const uint64_t held[1][2] = {{1, 12}};
    uint64_t index;

    add(s, cmd_register("w1", 1, 100, 1, NULL, 0, 1000));
    for (int i = 0; i < FSM_SCRIPT_LIVES; i++) {
        char key[8] = {'k', (char) ('0' + i), 0};

        add(s, cmd_submit("spec", key, "h", 2, 1000));
    }
    for (uint64_t i = 1; i <= FSM_SCRIPT_LIVES; i++)
        add(s, cmd_assign(i, "w1", 1, 1000));
    index = 1 + FSM_SCRIPT_LIVES;
    add(s, cmd_update(1, index + 1, O(COMPLETED), 0, 1000));
    add(s, cmd_update(2, index + 2, O(FAILED), 1, 1000));
    add(s, cmd_update(3, index + 3, O(RELEASED), 0, 1000));
    add(s, cmd_update(1, index + 1, O(COMPLETED), 0, 1000));
    add(s, cmd_cancel(4, 1000));
    add(s, cmd_cancel(3, 1000));
    add(s, cmd_register("w1", 2, 50, 1, held, 1, 1000));
    add(s, cmd_register("w2", 1, 4, 1, NULL, 0, 1000));
    add_cluster(s);
    add_refusals(s);
    add_schedules(s);
    add_following(s);
    add(s, cmd_drain(0, "w2", true, 900, 1000));
    add(s, cmd_register("w2", 2, 4, 3, NULL, 0, 1000));
    add(s, cmd_lose("w1", 2, 2000));
    add(s, cmd_submit("again", "k0", "h", 2, 1000 + 2 * FSM_IDEMPOTENCY_KEEP_MS));
    add_followers(s, 1000 + 2 * FSM_IDEMPOTENCY_KEEP_MS);
    add_asked(s, 1000 + 2 * FSM_IDEMPOTENCY_KEEP_MS);
}

void fsm_script_done(struct fsm_script *s) {
    for (size_t i = 0; i < s->count; i++)
        (void) bytes_unref(s->commands[i]);
    s->count = 0;
}
