/* Interruptions, goodbyes and retired schedules in the state machine (ADR-0088).
 *
 * Goal: each rule applies from feature level 5 on, survives a restart, and changes nothing at level
 * 4. Method: commands are applied by hand to a state machine with one worker and one notifier. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define OLD_LEVEL (FSM_HOSTS_LEVEL - 1)
#define WITH_RETRY "\xa2\x01\x02\x08\x01" /* an encoded JobSpec with one retry */

static struct fixture x;

static int end(void **state) {
    (void) state;
    steps_end(&x);
    return 0;
}

static void add_notifier(void) {
    fixture_ok(&x, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, x.now_ms));
}

/* Checks all notifications so far, written as B for broken, F for fixed and ? for any other. */
static void assert_notices(const char *expected) {
    const struct fsm_notifier *n = fsm_notifier_first(x.f);
    char text[16] = "";

    assert_true(n->next - n->first < sizeof(text));
    for (uint64_t i = n->first; i < n->next; i++) {
        Chronos__Internal__V1__NoticeRecord *m;

        assert_int_equal(fsm_read_notice(x.f, n->number, i, &x.arena, &m), 0);
        text[i - n->first] = (char) (m->event == FSM_NOTICE_BROKEN  ? 'B'
                                     : m->event == FSM_NOTICE_FIXED ? 'F'
                                                                    : '?');
    }
    assert_string_equal(text, expected);
}

/* Returns the job of the next tick of the schedule @seq. */
static uint64_t tick(uint64_t seq) {
    return steps_tick(&x, seq, x.now_ms / 1000 + 1)->job_seq;
}

/* ---- interruptions --------------------------------------------------------------------------- */

static void report_interruption(uint64_t job, uint64_t token, bool started) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    u.job_seq = job;
    u.fencing_token = token;
    u.outcome = O(RELEASED);
    u.reason = FAILURE_REASON(INTERRUPTED);
    u.started = started;
    fixture_ok(&x, COMMAND(UPDATE_JOB_STATUS, u, x.now_ms));
}

/* Starts and interrupts @count attempts of @job. */
static void interrupt(uint64_t job, unsigned count) {
    for (unsigned i = 0; i < count; i++)
        report_interruption(job, steps_run_job(&x, job), /* started= */ true);
}

static const Chronos__Internal__V1__JobRecord *assert_job(uint64_t job, Chronos__V1__JobState state,
                                                          Chronos__V1__FailureReason reason,
                                                          uint32_t interruptions) {
    Chronos__Internal__V1__JobRecord *rec;

    assert_int_equal(fsm_read_job(x.f, job, &x.arena, &rec), 0);
    assert_int_equal(rec->state, state);
    assert_int_equal(rec->failure_reason, reason);
    assert_int_equal(rec->interruptions, interruptions);
    return rec;
}

/* Goal: a job fails at its limit, also across a restart, and the last report can be repeated. */
static void test_interruption_limit(void **state) {
    static const struct {
        uint32_t max_attempts, limit;
    } cases[] = {{1, 1}, {2, 5}, {5, 5}, {7, 7}};

    (void) state;
    steps_begin_at(&x, FSM_HOSTS_LEVEL);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const uint64_t job = fixture_add_job(&x, JOB(.max_attempts = cases[i].max_attempts));
        const uint32_t limit = cases[i].limit;
        uint64_t token;

        report_interruption(job, steps_run_job(&x, job), /* started= */ false);
        interrupt(job, limit - 1);
        fixture_restart(&x);
        assert_int_equal(assert_job(job, S(PENDING), 0, limit - 1)->lost_attempts, 0);
        interrupt(job, 1);
        token = assert_job(job, S(FAILED), FAILURE_REASON(INTERRUPTED), limit)->fencing_token;
        report_interruption(job, token, /* started= */ true);
    }
}

/* Goal: from level 6 on, a restart of the worker fails only a job that may start once. */
static void test_worker_restarts(void **state) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    static const struct {
        uint32_t level, max_attempts, restarts, counted;
    } cases[] = {
        {FSM_HOSTS_LEVEL, 2, 5, 5}, {FSM_COMPAT_LEVEL, 1, 1, 1}, {FSM_COMPAT_LEVEL, 2, 9, 0}};

    (void) state;
    steps_begin_at(&x, FSM_HOSTS_LEVEL);
    u.outcome = O(RELEASED);
    u.reason = FAILURE_REASON(INTERRUPTED);
    u.started = u.host_continues = true;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        if (fsm_feature_level(x.f) < cases[i].level)
            fixture_set_level(&x, cases[i].level);
        u.job_seq = fixture_add_job(&x, JOB(.max_attempts = cases[i].max_attempts));
        for (uint32_t k = 0; k < cases[i].restarts; k++) {
            u.fencing_token = steps_run_job(&x, u.job_seq);
            fixture_ok(&x, COMMAND(UPDATE_JOB_STATUS, u, x.now_ms));
        }
        if (cases[i].counted > 0)
            (void) assert_job(u.job_seq, S(FAILED), FAILURE_REASON(INTERRUPTED), cases[i].counted);
        else
            (void) assert_job(u.job_seq, S(PENDING), 0, 0);
    }
    interrupt(u.job_seq, 5);
    (void) assert_job(u.job_seq, S(FAILED), FAILURE_REASON(INTERRUPTED), 5);
}

/* Goal: at level 4 an interruption is an ordinary release, which does not count later either. */
static void test_interruption_at_level_4(void **state) {
    uint64_t once, job, token;

    (void) state;
    steps_begin_at(&x, OLD_LEVEL);
    once = fixture_add_job(&x, JOB(.max_attempts = 1));
    interrupt(once, 1);
    token = assert_job(once, S(FAILED), FAILURE_REASON(WORKER_LOST), 0)->fencing_token;
    job = fixture_add_job(&x, JOB(.max_attempts = 2));
    interrupt(job, 6);
    (void) assert_job(job, S(PENDING), 0, 0);
    fixture_set_level(&x, FSM_HOSTS_LEVEL);
    report_interruption(once, token, /* started= */ true);
    interrupt(job, 1);
    (void) assert_job(job, S(PENDING), 0, 1);
}

static void test_cancel_precedes_interruption(void **state) {
    uint64_t job, token;

    (void) state;
    steps_begin_at(&x, FSM_HOSTS_LEVEL);
    job = fixture_add_job(&x, JOB(.max_attempts = 1));
    token = steps_run_job(&x, job);
    fixture_ok(&x, cmd_cancel(job, x.now_ms));
    report_interruption(job, token, /* started= */ true);
    (void) assert_job(job, S(CANCELLED), 0, 0);
}

/* Goal: like a lost run, an interrupted run fails its schedule, is not retried and opens no
 * circuit. */
static void test_interrupted_run(void **state) {
    Chronos__Internal__V1__SetQueue breaker = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    uint64_t s, job;

    (void) state;
    steps_begin_at(&x, FSM_HOSTS_LEVEL);
    add_notifier();
    breaker.name = pb_text("default");
    breaker.fields = 1U << 20; /* QueueSettings.breaker */
    breaker.breaker_failures = 1;
    breaker.breaker_cooldown_ms = 60000;
    fixture_ok(&x, COMMAND(SET_QUEUE, breaker, x.now_ms));
    s = steps_put(&x, &(struct put_args){.name = "s", .job = WITH_RETRY});
    job = tick(s);
    interrupt(job, 1);
    assert_int_equal(assert_job(job, S(FAILED), FAILURE_REASON(INTERRUPTED), 1)->failures, 0);
    assert_true(fsm_schedule_by_seq(x.f, s)->broken);
    assert_notices("B");
    (void) steps_run_job(&x, tick(s)); /* an open circuit would reject this assignment */
}

/* ---- goodbyes -------------------------------------------------------------------------------- */

/* Goal: the mark is set only at level 5, and lasts until the next registration. */
static void test_stopped_worker(void **state) {
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;

    (void) state;
    steps_begin_at(&x, OLD_LEVEL);
    item.worker_id = pb_text(WORKER);
    item.stopped = true;
    for (uint32_t level = OLD_LEVEL; level <= FSM_HOSTS_LEVEL; level++) {
        if (level > OLD_LEVEL)
            fixture_set_level(&x, level);
        item.incarnation++;
        fixture_ok(&x, COMMAND_OF(LOSE_WORKER, LoseWorker, item, x.now_ms));
        fixture_restart(&x);
        assert_true(fsm_worker_find(x.f, WORKER)->lost);
        assert_int_equal(fsm_worker_find(x.f, WORKER)->stopped, level == FSM_HOSTS_LEVEL);
        assert_int_equal(fixture_register(&x, WORKER, item.incarnation + 1, 1), FSM_OK);
        assert_false(fsm_worker_find(x.f, WORKER)->stopped);
    }
}

/* ---- retired schedules ----------------------------------------------------------------------- */

/* Returns the number of a new schedule whose only run has failed. */
static uint64_t failing_schedule(void) {
    const uint64_t seq = steps_put(&x, &(struct put_args){.name = "s"});

    (void) steps_run_to_end(&x, tick(seq), FAILURE);
    return seq;
}

static void set_retired(bool retired) {
    (void) steps_put(&x,
                     &(struct put_args){
                         .name = "s", .replace = true, .new_generation = true, .retired = retired});
}

static void assert_failing(uint64_t seq, bool failing) {
    const struct fsm_schedule *s = fsm_schedule_by_seq(x.f, seq);

    assert_int_equal(s->broken, failing);
    assert_int_equal(s->health != 0, failing);
    assert_int_equal(fsm_schedules_unwell(x.f)->count, failing);
}

/* Goal: a retirement hides a failure, and a revival continues it. The failure and the recovery are
 * each reported once. */
static void test_retire_and_revive(void **state) {
    uint64_t s;

    (void) state;
    steps_begin_at(&x, FSM_HOSTS_LEVEL);
    add_notifier();
    s = failing_schedule();
    set_retired(true);
    assert_failing(s, false);
    fixture_restart(&x);
    assert_failing(s, false);
    set_retired(false);
    assert_failing(s, true);
    (void) steps_run_to_end(&x, tick(s), FAILURE);
    assert_notices("B");
    (void) steps_run_to_end(&x, tick(s), SUCCESS);
    assert_failing(s, false);
    assert_notices("BF");
}

/* Goal: a new notifier learns of the failure of a retired schedule only when it is revived. */
static void test_revival_reports_the_failure(void **state) {
    (void) state;
    steps_begin_at(&x, FSM_HOSTS_LEVEL);
    (void) failing_schedule();
    set_retired(true);
    add_notifier();
    assert_notices("");
    set_retired(false);
    assert_notices("B");
}

/* Goal: a run that fails after the retirement is reported only when the schedule is revived. */
static void test_failure_after_retirement(void **state) {
    uint64_t job;

    (void) state;
    steps_begin_at(&x, FSM_HOSTS_LEVEL);
    add_notifier();
    job = tick(steps_put(&x, &(struct put_args){.name = "s"}));
    (void) steps_run_job(&x, job);
    set_retired(true);
    steps_end_job(&x, job, FAILURE);
    set_retired(true);
    assert_notices("");
    set_retired(false);
    assert_notices("B");
}

static void test_retire_at_level_4(void **state) {
    uint64_t s;

    (void) state;
    steps_begin_at(&x, OLD_LEVEL);
    s = failing_schedule();
    set_retired(true);
    assert_false(steps_record(&x, s, &x.arena)->retired);
    assert_failing(s, true);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_interruption_limit, end),
        cmocka_unit_test_teardown(test_worker_restarts, end),
        cmocka_unit_test_teardown(test_interruption_at_level_4, end),
        cmocka_unit_test_teardown(test_cancel_precedes_interruption, end),
        cmocka_unit_test_teardown(test_interrupted_run, end),
        cmocka_unit_test_teardown(test_stopped_worker, end),
        cmocka_unit_test_teardown(test_retire_and_revive, end),
        cmocka_unit_test_teardown(test_revival_reports_the_failure, end),
        cmocka_unit_test_teardown(test_failure_after_retirement, end),
        cmocka_unit_test_teardown(test_retire_at_level_4, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
