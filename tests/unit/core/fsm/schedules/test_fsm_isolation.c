/* One worker or schedule must not stop the others (ADR-0058): the overlap policy for each worker,
 * jobs that are pinned to a worker that is gone, and the slot limit of a schedule.
 * Method: commands are applied one by one to a cluster with the workers w1 and w2, which have four
 * slots each. Every test ends by comparing the state machine with a reopened one. */
#include "core/scheduler/sched.h"
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define TRUE_SPEC "\x12\x04true"
#define PLAN_MAX 16

static struct fixture x;

static int at_level_3(void **state) {
    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 1000 * 1000;
    fixture_set_level(&x, 3);
    assert_int_equal(fixture_register(&x, "w1", 1, 4), FSM_OK);
    assert_int_equal(fixture_register(&x, "w2", 1, 4), FSM_OK);
    return 0;
}

static int at_level_4(void **state) {
    (void) at_level_3(state);
    fixture_set_level(&x, 4);
    return 0;
}

static int tear_down(void **state) {
    (void) state;
    fixture_end(&x);
    return 0;
}

static Chronos__Internal__V1__TickRecord *line(uint64_t schedule, uint64_t ordinal) {
    Chronos__Internal__V1__TickRecord *rec = NULL;

    assert_int_equal(fsm_read_tick(x.f, schedule, ordinal, &x.arena, &rec), 0);
    return rec;
}

/* Decides the next tick, and returns the number of jobs that it creates. */
static uint64_t tick(uint64_t schedule) {
    uint64_t before = fsm_next_seq(x.f);

    assert_int_equal(steps_tick_as(&x, schedule, x.now_ms / 1000 + 1, R_(ON_TIME)), FSM_OK);
    return fsm_next_seq(x.f) - before;
}

static void start(uint64_t seq, const char *worker) {
    assert_int_equal(fixture_assign(&x, seq, worker, 1), FSM_OK);
}

static void finish(uint64_t seq, Chronos__V1__AttemptOutcome outcome) {
    assert_int_equal(fixture_update(&x, seq, fsm_job_find(x.f, seq)->fencing_token, outcome),
                     FSM_OK);
}

static void run(uint64_t seq, const char *worker) {
    start(seq, worker);
    finish(seq, O(COMPLETED));
}

static bool waits(uint64_t seq) {
    return fsm_job_find(x.f, seq)->holds == FSM_HOLD_OVERLAP;
}

/* ---- overlap --------------------------------------------------------------------------------- */

/* Creates a schedule whose first run has completed on w1 (job 1) and hangs on w2 (job 2). */
static uint64_t hang_on_w2(int overlap) {
    uint64_t s = steps_put(
        &x,
        &(struct put_args){
            .name = "s", .on_each = true, .job = TRUE_SPEC, .max_attempts = 3, .overlap = overlap});

    assert_int_equal(tick(s), 2);
    run(1, "w1");
    start(2, "w2");
    return s;
}

static void test_skip(void **state) {
    uint64_t s = hang_on_w2(P_(SKIP));

    (void) state;
    assert_int_equal(tick(s), 1);
    assert_int_equal(line(s, 2)->skipped_workers, 1);
    assert_string_equal(line(s, 2)->skipped_worker_ids, "w2 ");
    start(3, "w1");
    assert_int_equal(tick(s), 0);
    assert_int_equal(line(s, 3)->reason, R_(OVERLAP));
    finish(2, O(COMPLETED));
    assert_int_equal(tick(s), 1);
    assert_string_equal(line(s, 4)->skipped_worker_ids, "w1 ");
    run(4, "w2");
}

/* Goal: a run that skipped the failing worker is not a recovery. */
static void test_partial_run_does_not_recover(void **state) {
    uint64_t s = hang_on_w2(P_(SKIP));

    (void) state;
    assert_int_equal(tick(s), 1);
    finish(2, O(FAILED));
    run(3, "w1");
    assert_true(fsm_schedule_by_seq(x.f, s)->broken);
    assert_int_equal(tick(s), 2);
    run(4, "w1");
    run(5, "w2");
    assert_false(fsm_schedule_by_seq(x.f, s)->broken);
}

static void test_buffer_one(void **state) {
    uint64_t s = hang_on_w2(P_(BUFFER_ONE));

    (void) state;
    assert_int_equal(tick(s), 2);
    assert_int_equal(line(s, 2)->skipped_workers, 0);
    run(3, "w1");
    assert_true(waits(4));
    assert_int_equal(tick(s), 1);
    assert_string_equal(line(s, 3)->skipped_worker_ids, "w2 ");
    run(5, "w1");
    finish(2, O(COMPLETED));
    run(4, "w2");
}

/* Goal: the buffered jobs of a worker run in order, and a pause cancels them. */
static void test_buffer_all(void **state) {
    uint64_t s = hang_on_w2(P_(BUFFER_ALL));

    (void) state;
    for (uint64_t seq = 3; seq < 9; seq += 2) {
        assert_int_equal(tick(s), 2);
        run(seq, "w1");
    }
    finish(2, O(COMPLETED));
    start(4, "w2");
    assert_true(waits(6) && waits(8));
    assert_int_equal(steps_pause(&x, "s", true, 0), FSM_OK);
    finish(4, O(COMPLETED));
    assert_int_equal(fixture_read_job(&x, 6)->state, S(CANCELLED));
    assert_string_equal(fixture_read_job(&x, 8)->failure_message,
                        "its schedule was paused before it could start");
}

static void test_cancel_other(void **state) {
    uint64_t s = hang_on_w2(P_(CANCEL_OTHER));

    (void) state;
    assert_int_equal(tick(s), 2);
    assert_true(fixture_read_job(&x, 2)->cancel_requested && waits(4));
    run(3, "w1");
    assert_int_equal(tick(s), 2);
    assert_int_equal(fixture_read_job(&x, 4)->state, S(CANCELLED));
    assert_true(waits(6));
    finish(2, O(CANCELLED));
    run(6, "w2");
}

/* Goal: a tick that was buffered while no worker was eligible starts once a worker is. */
static void test_buffered_without_workers(void **state) {
    uint64_t s = hang_on_w2(P_(BUFFER_ONE));

    (void) state;
    fixture_ok(&x, cmd_drain(0, "w1", true, 1000, x.now_ms));
    fixture_ok(&x, cmd_lose("w2", 1, x.now_ms));
    assert_int_equal(tick(s), 0);
    assert_true(line(s, 2)->waiting);
    fixture_ok(&x, cmd_drain(0, "w1", false, 0, x.now_ms));
    assert_int_equal(tick(s), 2);
    assert_true(waits(4));
    run(3, "w1");
    run(4, "w1");
}

/* Goal: the history keeps the failed job of a run, which is not its first. */
static void test_deciding_job(void **state) {
    uint64_t s = hang_on_w2(P_(SKIP));

    (void) state;
    finish(2, O(FAILED));
    assert_int_equal(line(s, 1)->job_seq, 1);
    assert_int_equal(line(s, 1)->deciding_job_seq, 2);
}

/* ---- pinned jobs ----------------------------------------------------------------------------- */

static struct bytes *cmd_declare(const char *worker) {
    Chronos__Internal__V1__LoseWorker body = CHRONOS__INTERNAL__V1__LOSE_WORKER__INIT;
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__LoseWorkerItem *items[] = {&item};

    item.worker_id = pb_text(worker);
    item.declared = true;
    body.items = items;
    body.n_items = 1;
    return COMMAND(LOSE_WORKER, body, x.now_ms);
}

/* Goal: missed heartbeats fail nothing, so a worker can restart. A declaration fails exactly the
 * jobs that no other worker may run. */
static void test_declared_lost(void **state) {
    uint64_t s = hang_on_w2(P_(SKIP));
    const uint64_t pinned[] = {2, fixture_add_job(&x, JOB(.host = "w2")),
                               fixture_add_job(&x, JOB(.host = "w2", .delay_ms = 60000)),
                               fixture_add_job(&x, JOB(.require = "worker = w2,!spot"))};
    const uint64_t others[] = {fixture_add_job(&x, JOB(.host = "w1")), fixture_add_job(&x, JOB(0)),
                               fixture_add_job(&x, JOB(.require = "worker in (w2,w3)")),
                               fixture_add_job(&x, JOB(.require = "worker!=w2"))};

    (void) state;
    fixture_ok(&x, cmd_lose("w2", 1, x.now_ms));
    assert_int_equal(fsm_jobs_count(x.f, S(FAILED)), 0);
    fixture_ok(&x, cmd_declare("w2"));
    assert_int_equal(x.out->results[0].pinned_jobs, ARRAY_LEN(pinned));
    for (size_t i = 0; i < ARRAY_LEN(pinned); i++) {
        assert_int_equal(fixture_read_job(&x, pinned[i])->failure_reason,
                         CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST);
        assert_string_equal(fixture_read_job(&x, pinned[i])->failure_message,
                            "it may run only on worker w2, which was declared lost");
        assert_int_equal(fixture_read_job(&x, others[i])->state, S(PENDING));
    }
    assert_int_equal(steps_record(&x, s, &x.arena)->consecutive_failures, 1);
}

/* Goal: one command fails a bounded number of jobs, and the worker is kept until none is left. */
static void test_forgotten(void **state) {
    (void) state;
    for (size_t i = 0; i <= FSM_PINNED_MAX; i++)
        (void) fixture_add_job(&x, JOB(.host = "w2"));
    fixture_ok(&x, cmd_lose("w2", 1, x.now_ms));
    assert_int_equal(fixture_do(&x, cmd_forget("w2", x.now_ms)), FSM_PARTIAL);
    assert_non_null(fsm_worker_find(x.f, "w2"));
    assert_int_equal(fixture_read_job(&x, FSM_PINNED_MAX + 1)->state, S(PENDING));
    fixture_ok(&x, cmd_forget("w2", x.now_ms));
    assert_null(fsm_worker_find(x.f, "w2"));
    assert_string_equal(fixture_read_job(&x, FSM_PINNED_MAX + 1)->failure_message,
                        "it may run only on worker w2, which was forgotten");
}

/* ---- the slot limit -------------------------------------------------------------------------- */

/* Creates a schedule with the pending jobs 1 to @jobs. */
static uint64_t backlog(struct put_args *put, unsigned jobs) {
    uint64_t s;

    *put = (struct put_args){.name = "s", .job = TRUE_SPEC, .overlap = P_(ALLOW)};
    s = steps_put(&x, put);
    put->replace = true;
    while (jobs-- > 0)
        (void) tick(s);
    return s;
}

/* Makes one plan and applies it. Returns the number of jobs that it starts. */
static size_t plan(struct sched *s) {
    Chronos__Internal__V1__AssignJobItem items[PLAN_MAX];
    uint64_t id = 0;
    size_t count;

    assert_int_equal(sched_plan(s, x.f, NULL, items, PLAN_MAX, &count, &id), 0);
    fsm_check_invariants(x.f);
    fixture_check_reopen(&x);
    for (size_t i = 0; i < count; i++)
        start(items[i].job_seq, items[i].worker_id);
    if (count > 0)
        sched_plan_done(s, id);
    return count;
}

static void test_default_limit(void **state) {
    static const uint32_t limits[][2] = {{1, 1}, {2, 1}, {4, 3}, {7, 6}, {8, 6}, {16, 12}};
    struct put_args put;
    uint64_t s = backlog(&put, 0);

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
        const struct fsm_worker w = {.slots = limits[i][0], .http_slots = 100};

        assert_false(fsm_slot_limit_reached(x.f, &w, s, /* http= */ false, limits[i][1] - 1));
        assert_true(fsm_slot_limit_reached(x.f, &w, s, /* http= */ false, limits[i][1]));
        assert_false(fsm_slot_limit_reached(x.f, &w, s, /* http= */ true, 74));
        assert_true(fsm_slot_limit_reached(x.f, &w, s, /* http= */ true, 75));
    }
}

/* Goal: newer jobs pass the backlog of a schedule at its limit. The backlog continues, in order,
 * when one of its jobs finishes or the limit is raised. */
static void test_slot_limit(void **state) {
    _cleanup_(sched_freep) struct sched *s = NULL;
    struct put_args put;
    uint64_t other;

    (void) state;
    assert_int_equal(sched_new(&s), 0);
    (void) backlog(&put, 20);
    other = fixture_add_job(&x, JOB(0));
    assert_int_equal(plan(s), 3 + 3 + 1);
    assert_int_equal(fixture_read_job(&x, other)->state, S(RUNNING));
    finish(other, O(COMPLETED));
    assert_int_equal(plan(s), 0);
    assert_null(fsm_ready_queues_next(
        x.f, x.now_ms)); /* the backlog is parked, and costs later plans nothing */
    assert_int_equal(fixture_assign(&x, 7, "w1", 1), FSM_WORKER_GONE);

    finish(1, O(COMPLETED));
    assert_int_equal(plan(s), 1);
    assert_int_equal(fixture_read_job(&x, 7)->state, S(RUNNING));
    assert_int_equal(plan(s), 0);

    put.max_per_worker = 4;
    (void) steps_put(&x, &put);
    assert_true(x.out->jobs_released);
    assert_int_equal(plan(s), 2);
}

/* Goal: the limit does not hold up other jobs that have the same requirement. */
static void test_slot_limit_on_one_host(void **state) {
    const struct put_args put = {
        .name = "s", .job = TRUE_SPEC "\xf2\x01\x02w1", .overlap = P_(ALLOW)};
    _cleanup_(sched_freep) struct sched *s = NULL;
    uint64_t schedule = steps_put(&x, &put), other;

    (void) state;
    assert_int_equal(sched_new(&s), 0);
    for (int i = 0; i < 5; i++)
        (void) tick(schedule);
    other = fixture_add_job(&x, JOB(.host = "w1"));
    assert_int_equal(plan(s), 3 + 1);
    assert_int_equal(fixture_read_job(&x, other)->state, S(RUNNING));
}

/* Goal: level 3 decides as before, because old nodes apply the same entries. */
static void test_level_3_is_unchanged(void **state) {
    uint64_t each = hang_on_w2(P_(SKIP)), s;

    (void) state;
    assert_int_equal(tick(each), 0);
    fixture_ok(&x, cmd_lose("w2", 1, x.now_ms));
    fixture_ok(&x, cmd_declare("w2"));
    fixture_ok(&x, cmd_forget("w2", x.now_ms));
    assert_int_equal(fixture_read_job(&x, 2)->state, S(PENDING));
    s = steps_put(&x, &(struct put_args){.name = "t", .job = TRUE_SPEC, .overlap = P_(ALLOW)});
    for (uint64_t seq = 3; seq < 3 + 4; seq++) {
        (void) tick(s);
        start(seq, "w1");
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, at_level_4, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(test_skip),
        TEST(test_partial_run_does_not_recover),
        TEST(test_buffer_one),
        TEST(test_buffer_all),
        TEST(test_cancel_other),
        TEST(test_buffered_without_workers),
        TEST(test_deciding_job),
        TEST(test_declared_lost),
        TEST(test_forgotten),
        TEST(test_default_limit),
        TEST(test_slot_limit),
        TEST(test_slot_limit_on_one_host),
        cmocka_unit_test_setup_teardown(test_level_3_is_unchanged, at_level_3, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
