/* Skips, pauses, limits, deadlines and approvals excuse a schedule without a success only for a
 * limited time. stall_steps.h describes the method. */
#include "unit/core/fsm/schedules/stall_steps.h"

static int with_backstop(void **state) {
    (void) set_up(state);
    fixture_set_level(&x, FSM_BACKSTOP_LEVEL);
    return 0;
}

static int64_t last_success_ms(uint64_t schedule) {
    struct arena arena;
    int64_t ms;

    arena_init(&arena, 1 << 20);
    ms = fsm_schedule_last_success_ms(steps_record(&x, schedule, &arena));
    arena_done(&arena);
    return ms;
}

static int with_skips(void **state) {
    (void) set_up(state);
    fixture_set_level(&x, FSM_SKIP_LEVEL);
    return 0;
}

enum report { COMMAND_SUCCEEDED, GUARD_SUCCEEDED, GUARD_FAILED };

/* Reports the end of the running @job twice. */
static void report(uint64_t job, enum report how) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;

    u.job_seq = job;
    u.fencing_token = fsm_job_find(x.f, u.job_seq)->fencing_token;
    u.outcome = how == GUARD_FAILED ? O(FAILED) : O(COMPLETED);
    u.message = pb_text(how == GUARD_SUCCEEDED ? "the guard is true" : "");
    u.skipped = how == GUARD_FAILED;
    if (u.skipped)
        u.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
    c.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_UPDATE_JOB_STATUS;
    c.update_job_status = &u;
    for (int i = 0; i < 2; i++)
        fixture_ok(&x, fixture_encode(&c, x.now_ms));
}

/* Runs the next tick, and reports that its command was skipped. */
static void skip_in(uint64_t schedule, int64_t seconds) {
    report(start(tick_in(schedule, seconds)), GUARD_FAILED);
}

static void test_skip_is_a_failure_below_level_6(_unused_ void **state) {
    const uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    skip_in(s, HOUR);
    assert_health(s, FAILED);
    fixture_set_level(&x, FSM_SKIP_LEVEL);
    skip_in(s, HOUR);
    assert_health(s, FAILED);
    assert_string_equal(sent("s"), "F");
}

static void test_dependents_of_a_skip(_unused_ void **state) {
    const uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    const uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    const uint64_t c =
        steps_put(&x, &(struct put_args){.name = "c", .after = {"a"}, .when = RULE(ANY_FAILED)});
    const uint64_t d =
        steps_put(&x, &(struct put_args){.name = "d", .after = {"a"}, .when = RULE(ALL_DONE)});

    for (int i = 0; i < 10; i++) {
        skip_in(a, DAY);
        assert_int_equal(fsm_schedule_by_seq(x.f, b)->open_runs, 0);
        assert_int_equal(fsm_schedule_by_seq(x.f, c)->open_runs, 0);
        assert_int_equal(fsm_schedule_by_seq(x.f, d)->open_runs, 1);
        (void) steps_run_to_end(&x, fixture_newest_job(&x), SUCCESS);
        assert_int_equal(fsm_schedules_unwell(x.f)->count, 0);
    }
}

static void test_long_series_of_skips_warns_once(_unused_ void **state) {
    const uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    int64_t success_ms;

    for (int round = 0; round < 2; round++) {
        set_rule(0, 0, round == 0 ? "missed" : NULL); /* the default events also cover it */
        (void) steps_run_to_end(&x, tick_in(s, HOUR), SUCCESS);
        success_ms = x.now_ms;
        for (int i = 1; i <= 30; i++) {
            skip_in(s, round == 0 ? HOUR : DAY);
            assert_int_equal(fsm_schedule_by_seq(x.f, s)->health,
                             i >= (round == 0 ? 25 : 5) ? HEALTH_REASON(NO_SUCCESS) : 0);
        }
        assert_int_equal(last_success_ms(s), success_ms);
    }
    assert_string_equal(sent("s"), "MM");
}

static void run_for(uint64_t schedule, int64_t seconds) {
    const uint64_t job = start(tick_in(schedule, MINUTE));

    pass(seconds);
    steps_end_job(&x, job, SUCCESS);
}

/* Goal: from level 10 on, a run that hangs with the lock is reported at the first skip after its
 * normal time. */
static void test_hanging_lock_holder(_unused_ void **state) {
    const uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(ALLOW)});

    run_for(s, HOUR);
    (void) start(tick_in(s, MINUTE));
    skip_in(s, DAY / 2);
    assert_health(s, NONE);
    fixture_set_level(&x, FSM_UNLIMITED_LEVEL);
    run_for(s, MINUTE);
    skip_in(s, MINUTE);
    assert_health(s, NO_SUCCESS);
    skip_in(s, MINUTE);
    assert_string_equal(sent("s"), "M");
    run_for(s, MINUTE);
    assert_health(s, NONE);
}

/* Goal: the usual duration of a run is no problem, even if it spans more ticks than are stored.
 * Twice that duration is. */
static void test_slow_lock_holder(_unused_ void **state) {
    const uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(ALLOW)});

    fixture_set_level(&x, FSM_UNLIMITED_LEVEL);
    run_for(s, HOUR);
    (void) start(tick_in(s, MINUTE));
    for (int i = 0; i < 60; i++) {
        skip_in(s, MINUTE);
        assert_health(s, NONE);
    }
    assert_string_equal(sent("s"), "");
    skip_in(s, HOUR);
    assert_health(s, NO_SUCCESS);
}

static uint64_t put_entry(const char *cron, int64_t longer_than_ms) {
    static const char like_cron[] = "\xe0\x08\x01";

    return steps_put(&x, &(struct put_args){.name = "s",
                                            .cron = cron,
                                            .job = like_cron,
                                            .overlap = P_(ALLOW),
                                            .longer_than_ms = longer_than_ms});
}

/* Goal: the successes of `pgrep x || x` do not hide a run that hangs, however many follow it. */
static void test_hang_behind_a_true_guard(_unused_ void **state) {
    const uint64_t s = put_entry("* * * * *", 0);
    uint64_t hanging;
    int64_t success_ms = 0;

    fixture_set_level(&x, FSM_UNLIMITED_LEVEL);
    hanging = start(tick_in(s, MINUTE));
    pass(MINUTE);
    report(hanging, COMMAND_SUCCEEDED);
    hanging = start(tick_in(s, MINUTE));
    for (int i = 1; i <= 2 * FSM_SCHEDULE_RUNS_MAX; i++) {
        report(start(tick_in(s, MINUTE)), GUARD_SUCCEEDED);
        success_ms = i < 5 ? x.now_ms : success_ms;
        assert_int_equal(last_success_ms(s), success_ms);
        assert_int_equal(fsm_schedule_by_seq(x.f, s)->health,
                         i < 5 ? 0 : HEALTH_REASON(NO_SUCCESS));
    }
    assert_string_equal(sent("s"), "M");
    report(hanging, COMMAND_SUCCEEDED);
    assert_health(s, NONE);
}

/* Goal: a first run that hangs is reported once, unless the entry looks like a daemon's. */
static void test_first_run_hangs(void **state) {
    static const struct {
        const char *cron;
        bool is_reported;
    } cases[] = {{"0 3 * * *", true},   {"@hourly", true},         {"@every 2h", true},
                 {"@every 59m", false}, {"*/5 9-17 * * *", false}, {"0,30 0 3 * * *", false},
                 {"@manual", false}};

    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        uint64_t s, hanging;

        (void) tear_down(state);
        (void) set_up(state);
        fixture_set_level(&x, FSM_UNLIMITED_LEVEL);
        s = put_entry(cases[i / 2].cron, 0);
        hanging = start(tick_in(s, MINUTE));
        for (int k = 0; k < 6; k++) {
            report(start(tick_in(s, HOUR)), i % 2 == 1 ? GUARD_SUCCEEDED : GUARD_FAILED);
            assert_int_equal(fsm_schedule_by_seq(x.f, s)->health,
                             cases[i / 2].is_reported ? HEALTH_REASON(NO_SUCCESS) : 0);
        }
        assert_string_equal(sent("s"), cases[i / 2].is_reported ? "M" : "");
        report(hanging, COMMAND_SUCCEEDED);
        assert_health(s, NONE);
    }
}

/* Goal: a true guard does not count as a completion of a daemon's command, even if its run is from
 * a lower feature level. */
static void test_daemon_across_an_upgrade(_unused_ void **state) {
    const uint64_t s = put_entry("*/5 * * * *", 0);

    (void) start(tick_in(s, MINUTE));
    for (int i = 0; i < 6; i++) {
        const uint64_t job = start(tick_in(s, HOUR));

        if (i == 3)
            fixture_set_level(&x, FSM_UNLIMITED_LEVEL);
        pass(1);
        report(job, GUARD_SUCCEEDED);
        assert_health(s, NONE);
    }
}

/* Goal: neither does a true guard in the manual retry of the daemon's crash. */
static void test_daemon_with_a_retry(_unused_ void **state) {
    const uint64_t s = put_entry("*/5 * * * *", 0);
    uint64_t job;

    fixture_set_level(&x, FSM_UNLIMITED_LEVEL);
    job = steps_run_to_end(&x, tick_in(s, MINUTE), FAILURE);
    (void) start(tick_in(s, MINUTE));
    fixture_ok(&x, cmd_retry(job, x.now_ms));
    job = start(fixture_newest_job(&x));
    pass(1);
    report(job, GUARD_SUCCEEDED);
    report(start(tick_in(s, HOUR)), GUARD_SUCCEEDED);
    assert_health(s, NONE);
}

/* Goal: --longer-than declares that an entry with rare ticks keeps a daemon running. */
static void test_declared_daemon(_unused_ void **state) {
    const uint64_t s = put_entry("@hourly", 1000LL * 366 * DAY);

    fixture_set_level(&x, FSM_UNLIMITED_LEVEL);
    (void) start(tick_in(s, MINUTE));
    for (int i = 0; i < 30; i++) {
        skip_in(s, HOUR);
        assert_health(s, NONE);
    }
}

/* Goal: the backfilled ticks of a dependent schedule wait for their turn without a warning. */
static void test_dependent_of_a_parallel_backfill(_unused_ void **state) {
    static const int64_t past[] = {100, 200, 300, 400, 500, 600};
    uint64_t last;

    fixture_set_level(&x, FSM_REQUESTED_LEVEL);
    (void) steps_put(&x, &(struct put_args){.name = "a"});
    (void) steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    fixture_ok(&x, cmd_run_schedule("a", R_(BACKFILL), past, ARRAY_LEN(past),
                                    /* ignore_overlap= */ true, NULL, NULL, x.now_ms));
    last = fixture_newest_job(&x);
    for (size_t i = 0; i < ARRAY_LEN(past); i++)
        (void) steps_run_to_end(&x, last - i, SUCCESS);
    assert_string_equal(sent("b"), "");
}

/* Goal: a guard that is always false, or a lock that the first run keeps, leaves no problem. */
static void test_skips_without_any_success(_unused_ void **state) {
    const uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(ALLOW)});

    pass(HOUR);
    assert_int_equal(
        steps_tick_as(&x, s, x.now_ms / 1000, CHRONOS__V1__TICK_REASON__TICK_REASON_MISSED),
        FSM_OK);
    pass(HOUR);
    assert_health(s, NOT_RUN);
    (void) start(tick_in(s, HOUR));
    for (int i = 0; i < 10; i++) {
        skip_in(s, DAY);
        assert_health(s, NONE);
    }
}

/* Goal: the warning is sent once, and the last success outlives the list of recent runs. */
static void test_cancelled_runs(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});
    int64_t success_ms;

    (void) state;
    (void) steps_run_to_end(&x, tick_in(s, DAY), SUCCESS);
    success_ms = x.now_ms;
    fixture_set_level(&x, FSM_BACKSTOP_LEVEL);
    set_rule(0, 0, "missed");
    for (int i = 1; i <= FSM_SCHEDULE_RUNS_MAX + 1; i++) {
        fixture_ok(&x, cmd_cancel(tick_in(s, DAY), x.now_ms));
        assert_int_equal(fsm_schedule_by_seq(x.f, s)->health == HEALTH_REASON(NO_SUCCESS), i >= 3);
    }
    assert_int_equal(last_success_ms(s), success_ms);
    assert_int_equal(steps_pause(&x, "s", true, 0), FSM_OK);
    assert_health(s, NONE);
    assert_int_equal(steps_pause(&x, "s", false, 0), FSM_OK);
    assert_health(s, NO_SUCCESS);
    (void) steps_run_to_end(&x, tick_in(s, DAY), SUCCESS);
    assert_health(s, NONE);
    assert_int_equal(last_success_ms(s), x.now_ms);
    assert_string_equal(sent("s"), "M");
}

static void test_a_paused_schedule_misses_nothing(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    assert_int_equal(steps_pause(&x, "s", true, 0), FSM_OK);
    pass(DAY);
    assert_int_equal(steps_tick_as(&x, s, 2000, R_(WINDOW)), FSM_OK);
    assert_int_equal(steps_pause(&x, "s", false, 0), FSM_OK);
    assert_int_equal(steps_tick_as(&x, s, 3000, R_(MISSED)), FSM_OK);
    assert_health(s, NONE);
    assert_string_equal(sent("s"), "");
    pass(MINUTE);
    assert_int_equal(steps_tick_as(&x, s, x.now_ms / 1000 - 10, R_(MISSED)), FSM_OK);
    assert_health(s, MISSED);
}

static void test_paused_upstream_is_a_warning(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t c = steps_put(&x, &(struct put_args){.name = "c", .after = {"b"}});
    uint64_t handler = steps_put(
        &x, &(struct put_args){.name = "handler", .after = {"a"}, .when = RULE(ANY_FAILED)});

    (void) state;
    assert_int_equal(steps_pause(&x, "a", true, 0), FSM_OK);
    for (int i = 0; i < 4; i++) {
        assert_health(b, NONE);
        (void) tick_in(a, DAY);
    }
    assert_health(a, NONE);
    assert_health(b, NO_SUCCESS);
    assert_health(c, NO_SUCCESS);
    assert_health(handler, NONE);
}

/* Goal: ticks on skipped days do not count against a fan-in while an upstream run is open. */
static void test_fan_in_on_skipped_days(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b"});
    uint64_t both = steps_put(&x, &(struct put_args){.name = "both", .after = {"a", "b"}});

    (void) state;
    (void) start(tick_in(a, MINUTE));
    (void) start(tick_in(b, 0));
    for (int i = 0; i < 6; i++) {
        pass(MINUTE);
        assert_int_equal(steps_tick_as(&x, a, x.now_ms / 1000, R_(SKIPPED_DAY)), FSM_OK);
        assert_int_equal(steps_tick_as(&x, b, x.now_ms / 1000, R_(SKIPPED_DAY)), FSM_OK);
        assert_health(both, NONE);
    }
    assert_string_equal(sent("both"), "");
}

/* Goal: ticks on skipped days do not count below a paused schedule, whether it has the calendar
 * itself or depends on a schedule that has it. */
static void test_pause_on_skipped_days(void **state) {
    uint64_t a = steps_put(&x, &(struct put_args){.name = "a"});
    uint64_t b = steps_put(&x, &(struct put_args){.name = "b", .after = {"a"}});
    uint64_t c = steps_put(&x, &(struct put_args){.name = "c", .after = {"b"}});

    (void) state;
    for (int i = 0; i < 12; i++) {
        if (i % 6 == 0)
            assert_int_equal(steps_pause(&x, i == 0 ? "a" : "b", true, 0), FSM_OK);
        pass(DAY);
        assert_int_equal(steps_tick_as(&x, a, x.now_ms / 1000, R_(SKIPPED_DAY)), FSM_OK);
        assert_health(b, NONE);
        assert_health(c, NONE);
    }
    for (int i = 0; i < 4; i++) {
        assert_health(c, NONE);
        (void) tick_in(a, DAY);
    }
    assert_health(c, NO_SUCCESS);
}

static void test_limits_excuse_only_a_few_ticks(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    fixture_ok(&x, cmd_pause_queue("default", x.now_ms));
    for (int i = 0; i < 4; i++) {
        assert_health(s, NONE);
        (void) tick_in(s, HOUR);
    }
    assert_health(s, NO_SUCCESS);
}

static void test_deadline_excuses_only_a_running_job(void **state) {
    uint64_t busy =
        steps_put(&x, &(struct put_args){.name = "busy", .longer_than_ms = DAY * 1000LL});
    uint64_t held =
        steps_put(&x, &(struct put_args){.name = "held", .longer_than_ms = DAY * 1000LL});

    (void) state;
    (void) start(tick_in(busy, 60));
    fixture_ok(&x, cmd_pause_queue("default", x.now_ms));
    for (int i = 0; i < 4; i++) {
        assert_health(held, NONE);
        (void) tick_in(held, 60);
        (void) tick_in(busy, 60);
    }
    assert_health(held, NO_SUCCESS);
    assert_health(busy, NONE);
}

/* Starts a run of @schedule whose second step has three items, and returns the first item. */
static uint64_t start_items(uint64_t schedule) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__Internal__V1__LogCommand c = LOG_COMMAND(UPDATE_JOB_STATUS, update_job_status, &u);
    Chronos__Internal__V1__RegisterWorkerItem w = CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    w.worker_id = pb_text(WORKER);
    w.incarnation = w.node_id = w.directory = w.start = 1;
    w.slots = 1;
    w.abilities = pb_text("workflows for_each");
    fixture_ok(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, w, x.now_ms));
    u.job_seq = start(tick_in(schedule, DAY));
    u.fencing_token = fsm_job_find(x.f, u.job_seq)->fencing_token;
    u.outcome = O(COMPLETED);
    u.result = pb_text("[1,2,3]");
    fixture_ok(&x, fixture_encode(&c, x.now_ms));
    pass(0);
    assert_int_equal(fixture_newest_job(&x), u.job_seq + 4);
    return u.job_seq + 2;
}

static void test_items_that_do_not_start(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .steps = "a b@a"});

    (void) state;
    (void) start_items(s);
    pass(15 * MINUTE - 1);
    assert_health(s, NONE);
    pass(1);
    assert_health(s, WAITING);
}

/* Goal: items may wait while another runs, and for one grace period after it has finished. */
static void test_items_wait_for_each_other(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .steps = "a b@a"});
    uint64_t item = start(start_items(s));

    (void) state;
    pass(HOUR - 1);
    steps_end_job(&x, item, SUCCESS);
    pass(15 * MINUTE - 1);
    assert_health(s, NONE);
    pass(2);
    assert_health(s, WAITING);
}

static void test_deadline_excuses_only_running_items(void **state) {
    const struct put_args args = {.name = "s", .steps = "a b@a", .longer_than_ms = DAY * 1000LL};
    uint64_t s = steps_put(&x, &args), item = start(start_items(s));

    (void) state;
    fixture_ok(&x, cmd_pause_queue("default", x.now_ms));
    for (int i = 0; i < 4; i++)
        (void) tick_in(s, 60);
    assert_health(s, NONE);
    steps_end_job(&x, item, SUCCESS);
    for (int i = 0; i < 4; i++)
        (void) tick_in(s, 60);
    assert_health(s, NO_SUCCESS);
}

static void test_rate_limit_becomes_a_failure(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    limit_queue(0, HOUR * 1000);
    (void) steps_run_to_end(&x, tick_in(s, MINUTE), SUCCESS);
    for (int i = 0; i < 59; i++)
        (void) tick_in(s, MINUTE);
    assert_string_equal(sent("s"), "F");
}

static void test_excused_attempts_are_failures(void **state) {
    static const char with_retry[] = "\xa2\x01\x02\x08\x01"; /* one retry */
    Chronos__Internal__V1__SetQueue breaker = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s", .job = with_retry}), job;

    (void) state;
    breaker.name = pb_text("default");
    breaker.fields = 1U << 20;
    breaker.breaker_failures = 1;
    breaker.breaker_cooldown_ms = 1000;
    fixture_ok(&x, COMMAND(SET_QUEUE, breaker, x.now_ms));
    job = tick_in(s, DAY);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(fixture_update(&x, job, steps_run_job(&x, job), O(FAILED)), FSM_OK);
        pass(5 * MINUTE);
    }
    assert_health(s, RETRYING);
}

/* Goal: the backstop accepts ticks that pass while a run takes its usual time. */
static void test_usual_overlap_is_healthy(void **state) {
    uint64_t s = steps_put(&x, &(struct put_args){.name = "s"});

    (void) state;
    for (int round = 0; round < 3; round++) {
        uint64_t job = start(tick_in(s, MINUTE));

        for (int i = 0; i < 10; i++)
            (void) tick_in(s, MINUTE);
        assert_int_equal(fsm_schedule_by_seq(x.f, s)->health != HEALTH_REASON(NONE), round == 0);
        steps_end_job(&x, job, SUCCESS);
    }
}

static int with_approvals(void **state) {
    (void) state;
    steps_begin_at(&x, FSM_APPROVAL_LEVEL);
    fixture_ok(&x, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, x.now_ms));
    return 0;
}

#define APPROVAL_FOR_A_DAY "\xa2\x02\x05\x08\x80\xb8\x99\x29"
#define DELAY_OF_A_MINUTE "\xc8\x01\xe0\xd4\x03"

static void decide(uint64_t run, unsigned step, bool reject) {
    Chronos__Internal__V1__DecideApproval d = CHRONOS__INTERNAL__V1__DECIDE_APPROVAL__INIT;

    d.run = run;
    d.job_seq = run + step;
    d.step = pb_text(step == 0 ? "a" : "b");
    d.reject = reject;
    fixture_ok(&x, cmd_asked(COMMAND(DECIDE_APPROVAL, d, x.now_ms), "ann", "192.0.2.1:1",
                             "ApproveStep", x.now_ms));
}

/* Goal: an open approval does not delay the report of a failed step, which is sent once. */
static void test_failure_during_an_approval(void **state) {
    const uint64_t s =
        steps_put(&x, &(struct put_args){.name = "s", .steps = "a b", .job = APPROVAL_FOR_A_DAY});
    const uint64_t run = tick_in(s, DAY);

    (void) state;
    pass(HOUR);
    assert_health(s, NONE);
    decide(run, 0, /* reject= */ true);
    pass(15 * MINUTE);
    assert_health(s, NO_PROGRESS);
    assert_string_equal(sent("s"), "F");
    decide(run, 1, /* reject= */ false);
    assert_string_equal(sent("s"), "F");
}

/* Goal: an approval with a delay, which only the API rejects, opens after the delay. Its timeout
 * starts then. */
static void test_approval_with_a_delay(_unused_ void **state) {
    const uint64_t s = steps_put(
        &x, &(struct put_args){
                .name = "s", .steps = "a b", .job = DELAY_OF_A_MINUTE APPROVAL_FOR_A_DAY});
    const uint64_t run = tick_in(s, DAY);

    pass(DAY);
    decide(run, 0, /* reject= */ false);
    assert_null(fsm_job_find(x.f, run));
    assert_non_null(fsm_job_find(x.f, run + 1));
    pass(MINUTE);
    assert_null(fsm_job_find(x.f, run + 1));
}

/* Goal: an approval cannot overflow a limit of the duration that only the API rejects. */
static void test_approval_with_the_longest_limit(_unused_ void **state) {
    const uint64_t s = steps_put(
        &x, &(struct put_args){
                .name = "s", .steps = "a", .job = APPROVAL_FOR_A_DAY, .longer_than_ms = INT64_MAX});
    const uint64_t run = tick_in(s, DAY);

    pass(HOUR);
    decide(run, 0, /* reject= */ false);
    assert_health(s, NONE);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(test_cancelled_runs),
        cmocka_unit_test_setup_teardown(test_skip_is_a_failure_below_level_6, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_dependents_of_a_skip, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_long_series_of_skips_warns_once, with_skips,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_hanging_lock_holder, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_slow_lock_holder, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_hang_behind_a_true_guard, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_first_run_hangs, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_daemon_across_an_upgrade, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_daemon_with_a_retry, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_declared_daemon, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_dependent_of_a_parallel_backfill, with_skips,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_skips_without_any_success, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_a_paused_schedule_misses_nothing, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_excused_attempts_are_failures, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_paused_upstream_is_a_warning, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_deadline_excuses_only_a_running_job, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_limits_excuse_only_a_few_ticks, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_rate_limit_becomes_a_failure, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_fan_in_on_skipped_days, with_backstop, tear_down),
        cmocka_unit_test_setup_teardown(test_pause_on_skipped_days, with_backstop, tear_down),
        cmocka_unit_test_setup_teardown(test_items_that_do_not_start, with_backstop, tear_down),
        cmocka_unit_test_setup_teardown(test_items_wait_for_each_other, with_backstop, tear_down),
        cmocka_unit_test_setup_teardown(test_deadline_excuses_only_running_items, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_usual_overlap_is_healthy, with_backstop, tear_down),
        cmocka_unit_test_setup_teardown(test_failure_during_an_approval, with_approvals, tear_down),
        cmocka_unit_test_setup_teardown(test_approval_with_a_delay, with_approvals, tear_down),
        cmocka_unit_test_setup_teardown(test_approval_with_the_longest_limit, with_approvals,
                                        tear_down),
    };

    return cmocka_run_group_tests_name("fsm backstop", tests, NULL, NULL);
}
