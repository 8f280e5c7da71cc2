/* A schedule whose due runs do not succeed is failing, and is reported exactly once.
 * Method: commands are applied one by one, and timers fire as the leader would fire them. The state
 * machine is reopened from its store before time passes. */
#include "lib/schedule/health.h"
#include "unit/core/fsm/schedule_steps.h"
#include "unit/core/fsm/task_pause_commands.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define MINUTE 60
#define HOUR 3600
#define DAY 86400

static struct fixture x;
static char events[64]; /* one letter for each notification */

static int without_notifier(void **state) {
    (void) state;
    steps_begin_at(&x, 4);
    return 0;
}

static int set_up(void **state) {
    (void) without_notifier(state);
    fixture_ok(&x, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, x.now_ms));
    return 0;
}

static int tear_down(void **state) {
    (void) state;
    fixture_end(&x);
    return 0;
}

static void pass(int64_t seconds) {
    const int64_t until_ms = x.now_ms + seconds * 1000;

    fixture_restart(&x);
    while (fsm_due_ms(x.f) <= until_ms) {
        x.now_ms = MAX(x.now_ms, fsm_due_ms(x.f));
        fixture_ok(&x, cmd_due(x.now_ms));
    }
    x.now_ms = until_ms;
}

/* Lets @seconds pass, decides a tick, and returns its job. */
static uint64_t tick_in(uint64_t schedule, int64_t seconds) {
    pass(seconds);
    return steps_tick(&x, schedule, x.now_ms / 1000)->job_seq;
}

static uint64_t start(uint64_t job) {
    (void) steps_run_job(&x, job);
    return job;
}

#define assert_health(seq, reason)                                                                 \
    assert_int_equal(fsm_schedule_by_seq(x.f, seq)->health, HEALTH_REASON(reason))

/* Returns the notifications about @name: F for failed, R for recovered, S for a reminder, M for
 * missed and ? for any other. Requests for approval are omitted. */
static const char *sent(const char *name) {
    const struct fsm_notifier *n = fsm_notifier_find(x.f, "ops");
    struct arena arena;
    size_t count = 0;

    arena_init(&arena, 1 << 20);
    for (uint64_t i = n->first; i < n->next; i++) {
        Chronos__Internal__V1__NoticeRecord *rec;

        assert_int_equal(fsm_read_notice(x.f, n->number, i, &arena, &rec), 0);
        assert_true(count + 1 < sizeof(events));
        if (strcmp(rec->schedule, name) == 0 && rec->event != FSM_NOTICE_APPROVAL)
            events[count++] = "?FRM????S"[MIN(rec->event, FSM_NOTICE_STILL)];
    }
    arena_done(&arena);
    events[count] = '\0';
    return events;
}

static void set_rule(uint32_t after, int64_t remind_ms, const char *event) {
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *when[] = {pb_text(event)};

    rule.after = after;
    rule.remind_ms = remind_ms;
    rule.when = when;
    rule.n_when = event != NULL;
    fixture_ok(&x, cmd_set_notifier(FSM_NOTIFIER_RULE, "", &rule, x.now_ms));
}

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

static void limit_queue(uint32_t max_running, int64_t rate_period_ms) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    body.name = pb_text("default");
    body.fields = 1U << 3 | 1U << 7;
    body.max_running = max_running;
    body.rate_starts = rate_period_ms > 0;
    body.rate_period_ms = rate_period_ms;
    fixture_ok(&x, COMMAND(SET_QUEUE, body, x.now_ms));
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

/* ---- the backstop ---------------------------------------------------------------------------- */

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

/* Runs the next tick, and reports twice that its command was skipped. */
static void skip_in(uint64_t schedule, int64_t seconds) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;

    u.job_seq = start(tick_in(schedule, seconds));
    u.fencing_token = fsm_job_find(x.f, u.job_seq)->fencing_token;
    u.outcome = O(FAILED);
    u.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
    u.skipped = true;
    c.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_UPDATE_JOB_STATUS;
    c.update_job_status = &u;
    for (int i = 0; i < 2; i++)
        fixture_ok(&x, fixture_encode(&c, x.now_ms));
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

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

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
        TEST(test_cancelled_runs),
        cmocka_unit_test_setup_teardown(test_skip_is_a_failure_below_level_6, with_backstop,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_dependents_of_a_skip, with_skips, tear_down),
        cmocka_unit_test_setup_teardown(test_long_series_of_skips_warns_once, with_skips,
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

    return cmocka_run_group_tests_name("fsm stall", tests, NULL, NULL);
}
