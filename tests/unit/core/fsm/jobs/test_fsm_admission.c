/* The rules that every new job must pass: unique keys, dependencies, queue limits and overlap.
 * Method: commands are applied one by one. The state machine is reopened from its store at the
 * points where a restarted node must decide like the others. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define ITEMS_MAX 4

typedef Chronos__Internal__V1__SubmitJobItem Item;

static struct fixture x;

static int at_level_3(void **state) {
    (void) state;
    steps_begin_at(&x, 3);
    x.queue = "q";
    x.caller = "team";
    return 0;
}

static int at_level_4(void **state) {
    (void) at_level_3(state);
    fixture_set_level(&x, 4);
    return 0;
}

static int tear_down(void **state) {
    (void) state;
    fixture_restart(&x);
    fixture_done(&x);
    return 0;
}

static const struct fsm_result *apply(Chronos__Internal__V1__LogCommand *c, bool scoped) {
    Chronos__Internal__V1__Caller caller = CHRONOS__INTERNAL__V1__CALLER__INIT;
    struct bytes *b;

    caller.name = pb_text(x.caller);
    caller.scoped = scoped;
    c->caller = &caller;
    b = fixture_encode(c, x.now_ms);
    c->caller = NULL;
    assert_int_equal(fixture_apply(&x, b), 0);
    (void) bytes_unref(b);
    return x.out->results;
}

static const struct fsm_result *apply_items(Item *items, size_t count, bool scoped) {
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Item *pointers[ITEMS_MAX];

    for (size_t i = 0; i < count; i++)
        pointers[i] = &items[i];
    body.items = pointers;
    body.n_items = count;
    c.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB;
    c.submit_job = &body;
    return apply(&c, scoped);
}

static Item retry_item(uint64_t seq) {
    Item item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;

    item.retry_of = seq;
    return item;
}

static const struct fsm_result *retry_both(uint64_t first, uint64_t second) {
    Item items[] = {retry_item(first), retry_item(second)};

    return apply_items(items, 2, false);
}

static enum fsm_code retry_code(uint64_t seq) {
    return fixture_do(&x, cmd_retry(seq, x.now_ms));
}

static uint64_t retry(uint64_t seq) {
    assert_int_equal(retry_code(seq), FSM_OK);
    return x.out->results[0].job_seq;
}

static bool is_held(uint64_t seq) {
    return fsm_job_find(x.f, seq)->holds != 0;
}

static void assert_names(const struct fsm_result *res, enum fsm_code code, uint64_t seq) {
    assert_int_equal(res->code, code);
    assert_int_equal(res->job_seq, seq);
}

static void set_max_pending(uint64_t most) {
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetQueue m = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    m.name = pb_text("q");
    m.fields = 1U << 6;
    m.max_pending = most;
    c.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_QUEUE;
    c.set_queue = &m;
    assert_int_equal(apply(&c, false)->code, FSM_OK);
}

/* ---- unique and idempotency keys ------------------------------------------------------------- */

static void test_retry_obeys_unique_key(void **state) {
    uint64_t lenient = steps_run_to_end(&x, fixture_add_job(&x, JOB(.unique = "K")), FAILURE);
    uint64_t strict = steps_run_to_end(
        &x, fixture_add_job(&x, JOB(.unique = "K", .on_conflict = CONFLICT(REFUSE))), FAILURE);
    uint64_t holder = fixture_add_job(&x, JOB(.unique = "K"));

    (void) state;
    assert_names(retry_both(lenient, strict), FSM_EXISTING, holder);
    assert_true(x.out->results[0].unique_held);
    assert_names(&x.out->results[1], FSM_UNIQUE_TAKEN, holder);
    (void) steps_run_to_end(&x, holder, SUCCESS);
    assert_names(retry_both(lenient, strict), FSM_OK, holder + 1);
    assert_names(&x.out->results[1], FSM_UNIQUE_TAKEN, holder + 1);
    assert_names(fixture_try_job(&x, JOB(.unique = "K")), FSM_EXISTING, holder + 1);
}

/* Goal: duplicates that level 3 admitted all hold the key after the upgrade, whether or not the
 * node was restarted in between. */
static void test_duplicates_upgrade_alike(void **state) {
    uint8_t digests[2][16];

    for (int restart = 0; restart < 2; restart++) {
        uint64_t failed = steps_run_to_end(&x, fixture_add_job(&x, JOB(.unique = "K")), FAILURE);
        uint64_t holder = fixture_add_job(&x, JOB(.unique = "K"));
        uint64_t duplicate = retry(failed);

        (void) steps_run_to_end(&x, holder, SUCCESS);
        if (restart)
            fixture_restart(&x);
        fixture_set_level(&x, 4);
        assert_names(fixture_try_job(&x, JOB(.unique = "K")), FSM_EXISTING, duplicate);
        (void) steps_run_to_end(&x, duplicate, SUCCESS);
        (void) fixture_add_job(&x, JOB(.unique = "K"));
        fsm_digest(x.f, digests[restart]);
        (void) tear_down(state);
        (void) at_level_3(state);
    }
    assert_memory_equal(digests[0], digests[1], sizeof(digests[0]));
}

static void test_scoped_unique_keys(void **state) {
    uint64_t b = fixture_add_job(&x, JOB(.queue = "b", .unique = "K", .scoped = true));
    uint64_t a = fixture_add_job(&x, JOB(.queue = "a", .unique = "K", .scoped = true));

    (void) state;
    fixture_restart(&x);
    assert_names(fixture_try_job(&x, JOB(.queue = "a", .unique = "K", .scoped = true)),
                 FSM_EXISTING, a);
    assert_names(fixture_try_job(&x, JOB(.queue = "c", .unique = "K")), FSM_EXISTING, b);
    /* The key keeps its scope when an unscoped caller retries the job. */
    (void) retry(steps_run_to_end(&x, a, FAILURE));
}

static void test_scoped_idempotency_keys(void **state) {
    struct job_args a = {.queue = "a", .idempotency_key = "order", .scoped = true}, b = a,
                    early = a;
    uint64_t first, of_a, of_b;

    (void) state;
    b.queue = "b";
    early.idempotency_key = "early";
    first = fixture_add_job(&x, early);
    fixture_set_level(&x, 4);
    assert_names(fixture_try_job(&x, early), FSM_EXISTING, first); /* repeated across the upgrade */
    early.queue = "b";
    (void) fixture_add_job(&x, early);
    of_a = fixture_add_job(&x, a);
    of_b = fixture_add_job(&x, b);
    fixture_restart(&x);
    assert_names(fixture_try_job(&x, a), FSM_EXISTING, of_a);
    assert_names(fixture_try_job(&x, b), FSM_EXISTING, of_b);
    a.unique = "another request";
    assert_names(fixture_try_job(&x, a), FSM_KEY_CONFLICT, of_a);
    first = fixture_add_job(&x, JOB(.queue = "a", .idempotency_key = "global"));
    assert_names(fixture_try_job(&x, JOB(.queue = "b", .idempotency_key = "global")),
                 FSM_KEY_CONFLICT, first);
}

static enum fsm_code trigger_with_key(const char *name, bool scoped) {
    struct bytes *b = cmd_run_schedule(name, R_(TRIGGER), NULL, 0, true, "deploy", name, x.now_ms);
    Chronos__Internal__V1__LogCommand *c =
        chronos__internal__v1__log_command__unpack(NULL, b->len, b->data);
    enum fsm_code code = apply(c, scoped)->code;

    chronos__internal__v1__log_command__free_unpacked(c, NULL);
    (void) bytes_unref(b);
    return code;
}

static void test_scoped_keys_of_triggers(void **state) {
    (void) state;
    (void) steps_put(&x, &(struct put_args){.name = "a"});
    (void) steps_put(&x, &(struct put_args){.name = "b"});
    assert_int_equal(trigger_with_key("a", true), FSM_OK);
    assert_int_equal(trigger_with_key("b", true), FSM_OK);
    assert_int_equal(trigger_with_key("b", true), FSM_EXISTING);
    assert_int_equal(trigger_with_key("a", false), FSM_OK);
    assert_int_equal(trigger_with_key("b", false), FSM_KEY_CONFLICT);
}

/* ---- dependencies and limits ----------------------------------------------------------------- */

static void test_retry_keeps_dependencies(void **state) {
    uint64_t a = fixture_add_job(&x, JOB(0)), b = fixture_add_job(&x, JOB(.after = a));

    (void) state;
    (void) steps_run_to_end(&x, a, FAILURE);
    assert_int_equal(retry_code(b), FSM_REFUSED);
    for (int round = 0; round < 3; round++) {
        a = retry_both(a, b)->job_seq;
        b = x.out->results[1].job_seq;
        fixture_restart(&x);
        assert_true(is_held(b));
        (void) steps_run_to_end(&x, a, FAILURE);
        assert_null(fsm_job_find(x.f, b));
    }
    (void) steps_run_to_end(&x, retry(steps_run_to_end(&x, retry(a), FAILURE)), SUCCESS);
    assert_false(is_held(retry(b)));
}

static void test_retry_obeys_max_pending(void **state) {
    uint64_t a = fixture_add_job(&x, JOB(0));
    uint64_t cleanup =
        fixture_add_job(&x, JOB(.queue = "other", .after = a, .when = RULE(ALL_DONE)));
    uint64_t waiting = fixture_add_job(&x, JOB(0));

    (void) state;
    (void) steps_run_to_end(&x, a, FAILURE);
    (void) steps_run_to_end(&x, cleanup, FAILURE);
    set_max_pending(1);
    assert_int_equal(retry_both(a, cleanup)->code, FSM_QUEUE_FULL);
    assert_int_equal(x.out->results[1].code, FSM_REFUSED); /* it would overtake its upstream job */
    (void) steps_run_to_end(&x, waiting, SUCCESS);
    assert_int_equal(retry_both(a, cleanup)->code, FSM_OK);
    assert_true(is_held(x.out->results[1].job_seq));
}

/* ---- overlap --------------------------------------------------------------------------------- */

static uint64_t tick(uint64_t schedule, int64_t tick_s) {
    return steps_tick(&x, schedule, tick_s)->job_seq;
}

/* Goal: under every policy but ALLOW, retries wait for the open run and then run one at a time. */
static void test_retries_wait_for_open_runs(void **state) {
    (void) state;
    for (int policy = P_(SKIP); policy <= P_(ALLOW); policy++) {
        const char name[] = {(char) ('a' + policy), '\0'};
        uint64_t s = steps_put(&x, &(struct put_args){.name = name, .overlap = policy});
        int64_t t = x.now_ms / 1000;
        uint64_t first = steps_run_to_end(&x, tick(s, t + 1), FAILURE),
                 second = steps_run_to_end(&x, tick(s, t + 2), FAILURE);
        uint64_t open = tick(s, t + 3);

        first = retry_both(first, second)->job_seq;
        second = x.out->results[1].job_seq;
        fixture_restart(&x);
        assert_int_equal(is_held(first), policy != P_(ALLOW));
        (void) steps_run_to_end(&x, open, SUCCESS);
        assert_false(is_held(first));
        assert_int_equal(is_held(second), policy != P_(ALLOW));
        (void) steps_run_to_end(&x, first, FAILURE);
        (void) steps_run_to_end(&x, second, SUCCESS);
        assert_int_equal(fsm_schedule_by_seq(x.f, s)->open_runs, 0);
    }
}

static void test_ticks_see_a_retry_as_open(void **state) {
    uint64_t skip = steps_put(&x, &(struct put_args){.name = "skip"});
    uint64_t buffer = steps_put(&x, &(struct put_args){.name = "b", .overlap = P_(BUFFER_ONE)});
    uint64_t cancel = steps_put(&x, &(struct put_args){.name = "c", .overlap = P_(CANCEL_OTHER)});
    uint64_t job = retry(steps_run_to_end(&x, tick(skip, 1001), FAILURE));

    (void) state;
    steps_assert_tick(steps_tick(&x, skip, 1002), 1002, R_(OVERLAP), job);
    job = retry(steps_run_to_end(&x, tick(buffer, 1003), FAILURE));
    steps_assert_waits(steps_tick(&x, buffer, 1004), 1004, job);
    (void) steps_run_to_end(&x, job, FAILURE);
    steps_assert_tick(&x.out->ticks[0], 1004, R_(BUFFERED), job + 1);
    job = retry(steps_run_to_end(&x, tick(cancel, 1005), FAILURE));
    (void) tick(cancel, 1006);
    assert_null(fsm_job_find(x.f, job));
    assert_non_null(fsm_job_find(x.f, job + 1));
}

static void test_ignore_overlap_and_deletion(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    Item items[] = {retry_item(steps_run_to_end(&x, tick(s, 1001), FAILURE)),
                    retry_item(steps_run_to_end(&x, tick(s, 1002), FAILURE))};
    uint64_t open = tick(s, 1003);

    (void) state;
    items[0].ignore_overlap = true;
    (void) apply_items(items, 2, false);
    assert_false(is_held(open + 1));
    assert_true(is_held(open + 2));
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("s", 0, false, x.now_ms)), FSM_OK);
    assert_null(fsm_job_find(x.f, open + 2));
    (void) steps_run_to_end(&x, open + 1, SUCCESS);
}

/* ---- dependent schedules --------------------------------------------------------------------- */

static uint32_t open_runs(uint64_t schedule) {
    return fsm_schedule_by_seq(x.f, schedule)->open_runs;
}

/* Goal: a -> b -> d and c -> d. After the retry of a, b runs and then d, both for the same tick. A
 * schedule that already ran for that tick does not run again. */
static void test_retry_runs_skipped_dependents(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t c = steps_put(&x, &(struct put_args){.name = "c"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t d = steps_put(&x, &(struct put_args){.name = "d", .after = {"b", "c"}});
    uint64_t done = steps_put(
        &x, &(struct put_args){.name = "done", .after = {"b", "c"}, .when = RULE(ALL_DONE)});
    uint64_t failed = steps_run_to_end(&x, tick(a, 1001), FAILURE);

    (void) state;
    (void) steps_run_to_end(&x, tick(c, 1001), SUCCESS);
    assert_int_equal(open_runs(done), 1);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
    for (int64_t t = 1002; t < 1002 + FSM_SCHEDULE_RUNS_MAX + 5; t++)
        (void) steps_run_to_end(&x, tick(c, t),
                                SUCCESS); /* its run for the tick is no longer among the newest */
    fixture_restart(&x);
    failed = steps_run_to_end(&x, retry(failed), FAILURE);
    assert_int_equal(open_runs(b), 0);
    (void) steps_run_to_end(&x, retry(failed), SUCCESS);
    steps_assert_tick(&x.out->ticks[0], 1001, R_(FOLLOWED), fixture_newest_job(&x));
    assert_int_equal(open_runs(b), 1);
    assert_int_equal(open_runs(d), 0);
    fixture_restart(&x);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
    steps_assert_tick(&x.out->ticks[0], 1001, R_(FOLLOWED), fixture_newest_job(&x));
    assert_int_equal(open_runs(d), 1);
    assert_int_equal(open_runs(done), 0);
}

/* Goal: after two upstream schedules, the dependent one runs once, when the last of them completes,
 * whether that one is a retry or was still running. */
static void test_fan_in_after_retries(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b"});
    uint64_t d = steps_put(&x, &(struct put_args){.name = "d", .after = {"a", "b"}});
    uint64_t of_a = tick(a, 1001), of_b = tick(b, 1001);

    (void) state;
    (void) steps_run_to_end(&x, retry(steps_run_to_end(&x, of_a, FAILURE)), SUCCESS);
    assert_int_equal(open_runs(d), 0);
    (void) steps_run_to_end(&x, of_b, SUCCESS);
    assert_int_equal(open_runs(d), 1);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);

    of_a = steps_run_to_end(&x, tick(a, 1002), FAILURE);
    of_b = steps_run_to_end(&x, tick(b, 1002), FAILURE);
    (void) steps_run_to_end(&x, retry(of_a), SUCCESS);
    assert_int_equal(open_runs(d), 0);
    (void) steps_run_to_end(&x, retry(of_b), SUCCESS);
    assert_int_equal(open_runs(d), 1);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);

    (void) steps_run_to_end(&x, retry(steps_run_to_end(&x, tick(a, 1003), FAILURE)),
                            SUCCESS); /* before b has the tick */
    (void) steps_run_to_end(&x, tick(b, 1003), SUCCESS);
    assert_int_equal(open_runs(d), 1);
}

/* Backfills a tick of the schedule "a" and returns its job. */
static uint64_t backfill(int64_t tick_s) {
    assert_int_equal(
        fixture_do(&x, cmd_run_schedule("a", R_(BACKFILL), &tick_s, 1, false, "", "", x.now_ms)),
        FSM_OK);
    return fixture_newest_job(&x);
}

static void test_dependents_that_do_not_run(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    Item item = retry_item(steps_run_to_end(&x, tick(a, 1001), FAILURE));
    uint64_t failed;

    (void) state;
    item.skip_dependents = true;
    (void) steps_run_to_end(&x, apply_items(&item, 1, false)->job_seq, SUCCESS);
    assert_int_equal(open_runs(b), 0);

    failed = steps_run_to_end(&x, tick(a, 1002), FAILURE);
    (void) steps_run_to_end(&x, backfill(1002), SUCCESS);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS); /* b has run for this tick now */
    (void) steps_run_to_end(&x, retry(failed), SUCCESS);
    assert_int_equal(open_runs(b), 0);
}

/* Goal: a tick that was skipped under an earlier definition of the dependent schedule stays
 * skipped. It may have been skipped because of another upstream schedule or rule. */
static void test_no_rerun_under_new_definition(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t failed = steps_run_to_end(&x, tick(a, 1001), FAILURE);

    (void) state;
    (void) steps_put(&x, &(struct put_args){.name = "b",
                                            .after = {"a"},
                                            .when = RULE(ALL_DONE),
                                            .replace = true,
                                            .new_generation = true});
    (void) steps_run_to_end(&x, retry(failed), SUCCESS);
    assert_int_equal(open_runs(b), 0);
}

/* Goal: if a tick ran twice, the retry of the first run does not change what the second one means
 * to dependent schedules: a backfill that completes always runs them. */
static void test_retry_during_backfill_of_same_tick(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a", .overlap = P_(ALLOW)});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t failed = steps_run_to_end(&x, tick(a, 1001), FAILURE), second = backfill(1001);

    (void) state;
    (void) steps_run_to_end(&x, retry(failed), SUCCESS);
    assert_int_equal(open_runs(b), 1);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
    (void) steps_run_to_end(&x, second, SUCCESS);
    assert_int_equal(open_runs(b), 1);
}

/* Goal: a backfill of one upstream schedule leaves the tick open in a fan-in until the others are
 * backfilled too. That does not prevent the rerun after a retry. */
static void test_fan_in_with_incomplete_backfill(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b"});
    uint64_t d = steps_put(&x, &(struct put_args){.name = "d", .after = {"a", "b"}});
    uint64_t failed = steps_run_to_end(&x, tick(b, 1001), FAILURE);

    (void) state;
    (void) steps_run_to_end(&x, tick(a, 1001), SUCCESS);
    (void) steps_run_to_end(&x, backfill(1001), SUCCESS);
    assert_int_equal(open_runs(d), 0);
    (void) steps_run_to_end(&x, retry(failed), SUCCESS);
    assert_int_equal(open_runs(d), 1);
}

static void end_on(const char *worker, uint64_t job, Chronos__V1__AttemptOutcome outcome) {
    assert_int_equal(fixture_assign(&x, job, worker, 1), FSM_OK);
    assert_int_equal(fixture_update(&x, job, fsm_applied_index(x.f), outcome), FSM_OK);
}

/* Goal: with a job on each worker, a retry waits only for its own host, and the dependent schedule
 * runs when every host has completed. */
static void test_each_worker(void **state) {
    uint64_t a =
        steps_put(&x, &(struct put_args){.name = "a", .on_each = true, .job = "\x12\x04true"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t first, again;

    (void) state;
    assert_int_equal(fixture_register(&x, "w2", 1, 10), FSM_OK);
    first = tick(a, 1001);
    again = retry(steps_run_to_end(&x, first, FAILURE));
    assert_false(is_held(again));
    (void) steps_run_to_end(&x, again, SUCCESS);
    assert_int_equal(open_runs(b), 0);
    end_on("w2", first + 1, O(COMPLETED));
    assert_int_equal(open_runs(b), 1);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);

    first = steps_run_to_end(&x, tick(a, 1002), FAILURE);
    assert_int_equal(fixture_do(&x, cmd_cancel(first + 1, x.now_ms)), FSM_OK);
    (void) tick(a, 1003);
    again = retry_both(first, first + 1)->job_seq;
    (void) steps_run_to_end(&x, first + 2, FAILURE);
    assert_false(is_held(again));
    assert_true(is_held(again + 1));
    (void) steps_run_to_end(&x, again, SUCCESS);
    end_on("w2", first + 3, O(COMPLETED));
    assert_int_equal(open_runs(b), 0);
    end_on("w2", again + 1, O(COMPLETED));
    assert_int_equal(open_runs(b), 1);
}

/* Goal: of an old run on each worker, the outcome on the other hosts is unknown. That remains so
 * after the schedule has been changed to a single job. */
static void test_old_run_on_each_worker(void **state) {
    struct put_args put = {.name = "a", .on_each = true, .job = "\x12\x04true"};
    uint64_t a = steps_put(&x, &put);
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t first;

    (void) state;
    assert_int_equal(fixture_register(&x, "w2", 1, 10), FSM_OK);
    first = steps_run_to_end(&x, tick(a, 1001), FAILURE);
    assert_int_equal(fixture_do(&x, cmd_cancel(first + 1, x.now_ms)), FSM_OK);
    put.on_each = false;
    put.replace = true;
    (void) steps_put(&x, &put);
    for (int64_t t = 1002; t < 1002 + FSM_SCHEDULE_RUNS_MAX; t++)
        (void) steps_run_to_end(&x, tick(a, t), FAILURE);
    (void) steps_run_to_end(&x, retry(first), SUCCESS);
    assert_int_equal(open_runs(b), 0);
}

/* Goal: level 3 decides as release 0.3.0 does, because old nodes apply the same entries. */
static void test_level_3_is_unchanged(void **state) {
    uint64_t a = fixture_add_job(&x, JOB(0)), b = fixture_add_job(&x, JOB(.after = a));
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    uint64_t dependent = steps_put(&x, &(struct put_args){.name = "d", .after = {"s"}});
    uint64_t failed = steps_run_to_end(&x, tick(s, 1001), FAILURE), theirs;

    (void) state;
    (void) steps_run_to_end(&x, a, FAILURE);
    theirs = fixture_add_job(&x, JOB(.queue = "b", .unique = "K", .scoped = true));
    assert_names(fixture_try_job(&x, JOB(.unique = "K", .scoped = true)), FSM_EXISTING, theirs);
    set_max_pending(1);
    assert_false(is_held(retry(b)));
    (void) retry(a);
    (void) tick(s, 1002);
    (void) steps_run_to_end(&x, retry(failed), SUCCESS);
    assert_int_equal(open_runs(dependent), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_retry_obeys_unique_key, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_duplicates_upgrade_alike, at_level_3, tear_down),
        cmocka_unit_test_setup_teardown(test_scoped_unique_keys, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_scoped_idempotency_keys, at_level_3, tear_down),
        cmocka_unit_test_setup_teardown(test_scoped_keys_of_triggers, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_retry_keeps_dependencies, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_retry_obeys_max_pending, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_retries_wait_for_open_runs, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_ticks_see_a_retry_as_open, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_ignore_overlap_and_deletion, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_retry_runs_skipped_dependents, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_fan_in_after_retries, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_dependents_that_do_not_run, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_no_rerun_under_new_definition, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_retry_during_backfill_of_same_tick, at_level_4,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_fan_in_with_incomplete_backfill, at_level_4,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_each_worker, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_old_run_on_each_worker, at_level_4, tear_down),
        cmocka_unit_test_setup_teardown(test_level_3_is_unchanged, at_level_3, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
