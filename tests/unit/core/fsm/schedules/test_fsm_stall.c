/* A schedule whose due runs do not succeed is failing, and is reported exactly once.
 * stall_steps.h describes the method. */
#include "unit/core/fsm/schedules/stall_steps.h"
#include "unit/core/fsm/task_pause_commands.h"

/* ---- a schedule's own runs ------------------------------------------------------------------- */

/* Goal: the grace period is one interval, but between 30 seconds and 15 minutes. */
static void test_grace_period(void **state) {
    uint64_t daily = steps_put(&x, &(struct put_args){.name = "daily"});
    uint64_t often = steps_put(&x, &(struct put_args){.name = "often"});
    uint64_t fast = steps_put(&x, &(struct put_args){.name = "fast"});
    uint64_t job = tick_in(daily, DAY);

    (void) state;
    pass(15 * MINUTE - 1);
    assert_health(daily, NONE);
    pass(1);
    assert_health(daily, WAITING);
    (void) tick_in(daily, DAY);
    (void) steps_run_to_end(&x, job, SUCCESS);
    assert_health(daily, NONE);
    assert_string_equal(sent("daily"), "FR");

    (void) tick_in(often, 1);
    (void) tick_in(often, 5 * MINUTE);
    assert_health(often, WAITING);

    for (int i = 0; i < 30; i++)
        (void) tick_in(fast, 1);
    assert_health(fast, NONE);
    pass(1);
    assert_health(fast, WAITING);
}

static void test_a_long_run_is_healthy(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    uint64_t job = start(tick_in(s, DAY));

    (void) state;
    pass(20 * HOUR);
    steps_end_job(&x, job, SUCCESS);
    assert_string_equal(sent("s"), "");
    assert_true(fsm_due_ms(x.f) == INT64_MAX);
}

/* Goal: under every overlap policy, a schedule whose runs hang is reported once. */
static void test_hanging_runs(void **state) {
    (void) state;
    for (int policy = P_(SKIP); policy <= P_(ALLOW); policy++) {
        const char name[] = {(char) ('a' + policy), '\0'};
        uint64_t s = steps_put(&x, &(struct put_args){.name = name, .overlap = policy});

        for (int i = 0; i < 8; i++) {
            const struct fsm_job *j;

            assert_int_equal(fsm_schedule_by_seq(x.f, s)->broken, i >= 4);
            (void) tick_in(s, HOUR);
            for (uint64_t seq = 1; seq <= fixture_newest_job(&x); seq++)
                if ((j = fsm_job_find(x.f, seq)) && j->cancel_requested)
                    assert_int_equal(fixture_update(&x, seq, j->fencing_token, O(CANCELLED)), 0);
            if ((j = fsm_job_find(x.f, fixture_newest_job(&x))) && j->state == S(PENDING))
                (void) start(j->seq);
        }
        if (policy == P_(BUFFER_ALL))
            assert_health(s, WAITING);
        else
            assert_health(s, NO_PROGRESS);
        assert_string_equal(sent(name), "F");
    }
}

static void test_replaced_before_starting(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(TERMINATE_OTHER)});

    (void) state;
    for (int i = 0; i < 4; i++)
        (void) tick_in(s, MINUTE);
    assert_health(s, NO_PROGRESS);
}

/* Goal: once a run has been seen to outlast the interval, skipped ticks are normal. */
static void test_usual_duration_is_learned(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    for (int round = 0; round < 3; round++) {
        uint64_t job = start(tick_in(s, MINUTE));

        for (int i = 0; i < 10; i++)
            (void) tick_in(s, MINUTE);
        steps_end_job(&x, job, SUCCESS);
    }
    assert_string_equal(sent("s"), "FR");
}

static void test_attempts_keep_failing(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .max_attempts = 100});
    uint64_t job = tick_in(s, DAY);

    (void) state;
    for (uint64_t life = 1; life <= 3; life++) {
        assert_health(s, NONE);
        fixture_ok(&x, cmd_assign(job, WORKER, life, x.now_ms));
        pass(10 * MINUTE - 1);
        fixture_ok(&x, cmd_register(WORKER, life + 1, 1, 1, NULL, 0, x.now_ms));
    }
    pass(MINUTE);
    assert_health(s, RETRYING);
}

static void test_missed_tick(void **state) {
    uint64_t lost = steps_put(&x, &(struct put_args){.name = "lost"});
    uint64_t caught = steps_put(&x, &(struct put_args){.name = "caught"});

    (void) state;
    pass(DAY);
    assert_int_equal(steps_tick_as(&x, lost, 2000, R_(WINDOW)), FSM_OK);
    assert_int_equal(steps_tick_as(&x, caught, 2000, R_(MISSED)), FSM_OK);
    assert_int_equal(steps_tick_as(&x, caught, 3000, R_(CATCH_UP)), FSM_OK);
    pass(5);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
    assert_health(lost, MISSED);
    pass(15 * MINUTE);
    assert_health(lost, NOT_RUN);
    assert_string_equal(sent("caught"), "");
}

static void test_cannot_fire(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    fixture_ok(&x, cmd_schedule_alarm(s, "unknown zone", x.now_ms));
    pass(HOUR);
    fixture_ok(&x, cmd_schedule_alarm(s, "", x.now_ms));
    pass(HOUR);
    assert_health(s, NONE);
    assert_string_equal(sent("s"), "FR");
}

/* Goal: runs that succeed but fall further and further behind are reported once. */
static void test_growing_backlog(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(BUFFER_ALL)});
    uint64_t job = start(tick_in(s, MINUTE));

    (void) state;
    for (int i = 0; i < 10; i++) {
        (void) tick_in(s, MINUTE);
        (void) tick_in(s, MINUTE);
        steps_end_job(&x, job, SUCCESS);
        job = start(fixture_newest_job(&x));
    }
    assert_health(s, WAITING);
    assert_string_equal(sent("s"), "F");
    while (fsm_schedule_by_seq(x.f, s)->buffered > 0) {
        steps_end_job(&x, job, SUCCESS);
        job = start(fixture_newest_job(&x));
    }
    assert_string_equal(sent("s"), "FR");
}

/* Goal: a rate limit is never a failure, and a concurrency limit only after 15 minutes. */
static void test_queue_limits(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    uint64_t hog = steps_put(&x, &(struct put_args){.name = "hog"});

    (void) state;
    limit_queue(0, HOUR * 1000);
    (void) steps_run_to_end(&x, tick_in(s, MINUTE), SUCCESS);
    for (int i = 0; i < 59; i++)
        (void) tick_in(s, MINUTE);
    limit_queue(1, 0);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);

    (void) start(tick_in(hog, 1));
    for (int i = 0; i < 15; i++)
        (void) tick_in(s, MINUTE);
    assert_string_equal(sent("s"), "");
    (void) tick_in(s, MINUTE);
    assert_health(s, NO_PROGRESS);
}

/* Goal: a schedule does not fail during the time that its queue allows for starting a worker. */
static void test_scale_up(void **state) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    fixture_set_level(&x, 6);
    body.name = pb_text("default");
    body.fields = 1U << 28;
    body.scale_up_within_ms = 10 * MINUTE * 1000;
    fixture_ok(&x, COMMAND(SET_QUEUE, body, x.now_ms));
    for (int i = 0; i <= 10; i++)
        (void) tick_in(s, MINUTE);
    assert_false(fsm_schedule_by_seq(x.f, s)->broken);
    pass(30);
    assert_health(s, WAITING);
}

/* Goal: a threshold does not hide a failure after which the schedule stops. */
static void test_last_failure_is_reported(void **state) {
    uint64_t pauses = steps_put(&x, &(struct put_args){.name = "p", .pause_on_failure = true});
    uint64_t twice = steps_put(&x, &(struct put_args){.name = "twice", .max_runs = 2});
    uint64_t waits = steps_put(&x, &(struct put_args){.name = "waits", .max_runs = 1});

    (void) state;
    set_rule(3, 0, NULL);
    (void) steps_run_to_end(&x, tick_in(pauses, MINUTE), FAILURE);
    assert_string_equal(sent("p"), "F");
    (void) steps_run_to_end(&x, tick_in(twice, MINUTE), FAILURE);
    assert_string_equal(sent("twice"), "");
    (void) steps_run_to_end(&x, tick_in(twice, MINUTE), FAILURE);
    assert_string_equal(sent("twice"), "F");
    (void) tick_in(waits, MINUTE);
    pass(15 * MINUTE);
    assert_string_equal(sent("waits"), "F");
}

/* Goal: pauses, a cancellation and a later start deadline are deliberate. */
static void test_deliberate_causes(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    uint64_t slow = steps_put(&x, &(struct put_args){.name = "slow", .start_within_ms = 7200000});

    (void) state;
    fixture_ok(&x, cmd_cancel(tick_in(s, DAY), x.now_ms));
    (void) tick_in(s, DAY);
    fixture_ok(&x, cmd_pause_work(true, "", x.now_ms));
    pass(HOUR - 1);
    fixture_ok(&x, cmd_pause_work(false, "", x.now_ms));
    pass(MINUTE);
    assert_health(s, NONE);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);

    (void) tick_in(slow, 1);
    pass(2 * HOUR - 1);
    assert_health(slow, NONE);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);

    fixture_ok(&x, cmd_pause_queue("default", x.now_ms));
    for (int i = 0; i < 10; i++)
        (void) tick_in(s, HOUR);
    assert_string_equal(sent("s"), "");
}

/* Goal: the pause of a step's queue is deliberate, even if the workflow belongs to another queue.
 */
static void test_paused_queue_of_a_step(void **state) {
    static const char in_other_queue[] = "\x32\x05other";
    uint64_t s =
        steps_put(&x, &(struct put_args){.name = "s", .steps = "a", .job = in_other_queue});

    (void) state;
    fixture_ok(&x, cmd_pause_queue("other", x.now_ms));
    for (int i = 0; i < 10; i++)
        (void) tick_in(s, HOUR);
    assert_health(s, NONE);
}

/* Goal: so is the pause of the task of a run or of a step, but only while it lasts. As for a
 * queue, a warning remains. */
static void test_paused_task(void **state) {
    static const char send[] = "\x32\x05other\x9a\x02\x06\x0a\x04send";
    uint64_t seqs[2];

    (void) state;
    fixture_set_level(&x, FSM_TASK_PAUSE_LEVEL);
    seqs[0] = steps_put(&x, &(struct put_args){.name = "s", .job = send});
    seqs[1] = steps_put(&x, &(struct put_args){.name = "w", .steps = "a", .job = send});
    for (int paused = 1; paused >= 0; paused--) {
        fixture_ok(&x, cmd_pause_task("default", "send", paused, 0, x.now_ms));
        fixture_ok(&x, cmd_pause_task("other", "send", paused, 0, x.now_ms));
        for (size_t i = 0; i < 20; i++)
            (void) tick_in(seqs[i % 2], HOUR);
        for (size_t i = 0; i < 2; i++)
            assert_int_equal(fsm_schedule_by_seq(x.f, seqs[i])->health,
                             paused ? HEALTH_REASON(NO_SUCCESS) : HEALTH_REASON(WAITING));
    }
}

static void test_not_below_level_4(void **state) {
    uint64_t s;

    (void) state;
    steps_begin_at(&x, 3);
    s = steps_put(&x, &(struct put_args){.name = "s"});
    for (int i = 0; i < 10; i++)
        (void) tick_in(s, HOUR);
    assert_health(s, NONE);
    fixture_set_level(&x, 4);
    (void) tick_in(s, HOUR);
    pass(15 * MINUTE);
    assert_health(s, WAITING);
}

/* ---- dependent schedules --------------------------------------------------------------------- */

static void test_failed_upstream(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t c = steps_put(&x, &(struct put_args){.name = "c", .after = {"b"}});
    uint64_t cleanup = steps_put(
        &x, &(struct put_args){.name = "cleanup", .after = {"b"}, .when = RULE(ANY_FAILED)});
    uint64_t failed = tick_in(a, DAY);

    (void) state;
    (void) steps_run_to_end(&x, failed, FAILURE);
    assert_health(b, UPSTREAM);
    assert_health(c, UPSTREAM);
    fixture_ok(&x, cmd_retry(failed, x.now_ms));
    for (int i = 0; i < 3; i++)
        (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
    pass(DAY);
    assert_string_equal(sent("c"), "FR");
    assert_health(cleanup, NONE);
}

static void test_slow_stalled_and_paused_upstream(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t job = start(tick_in(a, DAY));

    (void) state;
    pass(5 * HOUR);
    steps_end_job(&x, job, SUCCESS);
    pass(MINUTE);
    (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
    assert_int_equal(steps_pause(&x, "a", true, 0), FSM_OK);
    for (int i = 0; i < 10; i++)
        (void) tick_in(a, DAY);
    assert_int_equal(steps_pause(&x, "a", false, 0), FSM_OK);
    assert_string_equal(sent("b"), "");
    (void) tick_in(a, DAY);
    pass(15 * MINUTE);
    assert_health(b, UPSTREAM);
}

/* Goal: the deadline of a dependent schedule expires although its run does not exist yet. */
static void test_deadline_counts_from_the_tick(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t c =
        steps_put(&x, &(struct put_args){.name = "c", .after = {"b"}, .start_within_ms = 60000});

    (void) state;
    (void) start(tick_in(a, DAY));
    pass(MINUTE);
    assert_health(c, NONE);
    pass(1);
    assert_health(c, UPSTREAM);
    assert_health(b, NONE);
}

static void test_fan_in(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b"});
    uint64_t d = steps_put(&x, &(struct put_args){.name = "d", .after = {"a", "b"}});
    uint64_t e, last;

    (void) state;
    for (int hour = 1; hour <= 96; hour++) { /* hourly and daily */
        (void) steps_run_to_end(&x, tick_in(a, HOUR), SUCCESS);
        if (hour % 24 != 0)
            continue;
        (void) steps_run_to_end(&x, tick_in(b, 0), SUCCESS);
        (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
    }
    assert_string_equal(sent("d"), "");
    e = steps_put(&x, &(struct put_args){.name = "e", .after = {"d"}});
    last = steps_put(&x, &(struct put_args){.name = "last", .after = {"e"}});
    for (int day = 0; day < 5; day++) {
        (void) steps_run_to_end(&x, tick_in(a, 23 * HOUR), SUCCESS);
        (void) steps_run_to_end(&x, tick_in(b, HOUR), SUCCESS);
    }
    assert_health(d, NO_SHARED_TICK);
    assert_health(e, UPSTREAM);
    assert_health(last, UPSTREAM);
    assert_string_equal(sent("last"), "F");
    assert_string_equal(sent("d"), "F");
}

/* ---- notifications --------------------------------------------------------------------------- */

static void test_notifier_added_during_a_failure(void **state) {
    uint64_t failing = steps_put(&x, &(struct put_args){.name = "failing"});
    uint64_t stalled = steps_put(&x, &(struct put_args){.name = "stalled"});

    (void) state;
    (void) tick_in(stalled, DAY);
    (void) steps_run_to_end(&x, tick_in(failing, DAY), FAILURE);
    fixture_ok(&x, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, x.now_ms));
    assert_string_equal(sent("stalled"), "F");
    (void) steps_run_to_end(&x, tick_in(failing, DAY), FAILURE);
    (void) steps_run_to_end(&x, tick_in(failing, DAY), SUCCESS);
    assert_string_equal(sent("failing"), "FR");
}

static void test_rule_changed_during_a_failure(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    set_rule(5, 0, NULL);
    for (int i = 0; i < 3; i++)
        (void) steps_run_to_end(&x, tick_in(s, DAY), FAILURE);
    assert_string_equal(sent("s"), "");
    set_rule(2, 0, NULL);
    assert_string_equal(sent("s"), "F");
    set_rule(4, 0, NULL);
    (void) steps_run_to_end(&x, tick_in(s, DAY), FAILURE);
    set_rule(9, 0, NULL);
    (void) steps_run_to_end(&x, tick_in(s, DAY), SUCCESS);
    assert_string_equal(sent("s"), "FR");
}

/* Goal: ticks that do not run count toward notify_after and cause reminders, like failed runs. */
static void test_threshold_and_reminders_of_a_stall(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    uint64_t job = tick_in(s, HOUR);

    (void) state;
    set_rule(3, DAY * 1000LL, NULL);
    (void) tick_in(s, HOUR);
    assert_string_equal(sent("s"), "");
    for (int i = 0; i < 50; i++)
        (void) tick_in(s, HOUR);
    (void) steps_run_to_end(&x, job, FAILURE);
    assert_health(s, FAILED);
    assert_string_equal(sent("s"), "FSS");
}

static void test_missed_ticks_are_reported_once(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    set_rule(0, 0, "missed");
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 5; i++)
            assert_int_equal(steps_tick_as(&x, s, x.now_ms / 1000 + 1, R_(MISSED)), FSM_OK);
        (void) steps_run_to_end(&x, tick_in(s, 1), SUCCESS);
    }
    assert_string_equal(sent("s"), "MM");
}

static void test_multiple_has_a_floor(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .longer_than_ms = -3000});

    (void) state;
    for (int i = 0; i < 3; i++)
        (void) steps_run_to_end(&x, tick_in(s, HOUR), SUCCESS);
    (void) start(tick_in(s, HOUR));
    pass(10);
    assert_health(s, NONE);
    pass(1);
    assert_health(s, LONG);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(test_grace_period),
        TEST(test_a_long_run_is_healthy),
        TEST(test_hanging_runs),
        TEST(test_replaced_before_starting),
        TEST(test_usual_duration_is_learned),
        TEST(test_attempts_keep_failing),
        TEST(test_missed_tick),
        TEST(test_cannot_fire),
        TEST(test_deliberate_causes),
        TEST(test_paused_queue_of_a_step),
        TEST(test_paused_task),
        TEST(test_growing_backlog),
        TEST(test_queue_limits),
        TEST(test_scale_up),
        TEST(test_last_failure_is_reported),
        cmocka_unit_test_teardown(test_not_below_level_4, tear_down),
        TEST(test_failed_upstream),
        TEST(test_slow_stalled_and_paused_upstream),
        TEST(test_deadline_counts_from_the_tick),
        TEST(test_fan_in),
        cmocka_unit_test_setup_teardown(test_notifier_added_during_a_failure, without_notifier,
                                        tear_down),
        TEST(test_rule_changed_during_a_failure),
        TEST(test_threshold_and_reminders_of_a_stall),
        TEST(test_missed_ticks_are_reported_once),
        TEST(test_multiple_has_a_floor),
    };

    return cmocka_run_group_tests_name("fsm stall", tests, NULL, NULL);
}
