/* The last completed tick of a run: old ticks, clock steps and older workers.
 * Method: backfills run in a random order, and each value is compared with a plain list. */
#include "base/rand.h"
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define TICKS 900 /* all are before the fixture's clock */

static struct fixture x;
static uint64_t schedule;

static void register_worker(const char *abilities) {
    Chronos__Internal__V1__RegisterWorkerItem worker =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    worker.worker_id = pb_text(WORKER);
    worker.incarnation = worker.node_id = worker.directory = 1;
    worker.slots = 10;
    worker.abilities = pb_text(abilities);
    fixture_ok(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, worker, x.now_ms));
}

static int set_up(void **state) {
    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 1000LL * 1000;
    fixture_set_level(&x, FSM_LAST_TICK_LEVEL);
    register_worker("last_tick");
    schedule = steps_put(&x, &(struct put_args){.name = "export", .overlap = P_(ALLOW)});
    return 0;
}

static int tear_down(void **state) {
    (void) state;
    fixture_restart(&x);
    fixture_done(&x);
    return 0;
}

static uint64_t start(int64_t tick_s) {
    fixture_ok(&x,
               cmd_run_schedule("export", R_(BACKFILL), &tick_s, 1, false, NULL, NULL, x.now_ms));
    return fixture_newest_job(&x);
}

/* The fixture's reports have a message, which marks a successful command as skipped. */
static uint64_t finish(uint64_t seq, enum ending how) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    if (how != SUCCESS)
        return steps_run_to_end(&x, seq, how);
    (void) steps_run_job(&x, seq);
    u.job_seq = seq;
    u.fencing_token = fsm_job_find(x.f, seq)->fencing_token;
    u.outcome = O(COMPLETED);
    fixture_ok(&x, COMMAND(UPDATE_JOB_STATUS, u, x.now_ms));
    return seq;
}

/* Runs the tick @tick_s, and returns the value that it has received. */
static int64_t run(int64_t tick_s, enum ending how) {
    const uint64_t seq = finish(start(tick_s), how);
    Chronos__Internal__V1__JobRecord *rec = NULL;

    arena_clear(&x.arena);
    assert_int_equal(fsm_read_job(x.f, seq, &x.arena, &rec), 0);
    return rec->last_completed_s;
}

/* Goal: the value is always a completed earlier tick, and it is the newest one unless many later
 * ticks have completed. */
static void test_random_order(void **state) {
    struct rng rng = rng_seed(1);
    bool completed[TICKS + 1] = {0};
    unsigned forgotten = 0;

    (void) state;
    for (int i = 0; i < 600; i++) {
        const int64_t tick_s = (int64_t) rng_range(&rng, 1, TICKS);
        const bool succeeds = rng_chance(&rng, 800);
        const int64_t got_s = run(tick_s, succeeds ? SUCCESS : FAILURE);
        int64_t newest_s = tick_s - 1;
        unsigned later = 0;

        while (newest_s > 0 && !completed[newest_s])
            newest_s--;
        for (int64_t t = tick_s; t <= TICKS; t++)
            later += completed[t];
        assert_true(got_s <= newest_s && (got_s == 0 || completed[got_s]));
        assert_true(got_s == newest_s || later >= 32);
        forgotten += got_s < newest_s;
        completed[tick_s] = completed[tick_s] || succeeds;
    }
    assert_true(forgotten > 0);
    assert_true(steps_record(&x, schedule, &x.arena)->completed_ticks.len <= (size_t) 64 * 6);
}

/* Goal: a long backfill before many irregular ticks still has exact periods. */
static void test_long_backfill(void **state) {
    (void) state;
    for (int64_t i = 0; i < 150; i++)
        (void) run(300 + 4 * i + i * i % 3, SUCCESS);
    for (int64_t tick_s = 1; tick_s < 200; tick_s++)
        assert_int_equal(run(tick_s, SUCCESS), tick_s - 1);
}

/* Goal: ticks that may have run before their time do not count after the clock is set back. */
static void test_clock_set_back(void **state) {
    uint64_t open;

    (void) state;
    (void) run(900, SUCCESS);
    (void) run(990, SUCCESS);
    open = start(995);
    x.now_ms -= 60000;
    (void) fixture_do(&x, cmd_step_clock(-60000, x.now_ms));
    x.now_ms += 70000;
    (void) finish(open, SUCCESS);
    assert_int_equal(run(1005, SUCCESS), 900);
    assert_int_equal(run(1006, SUCCESS), 1005);
}

/* Returns the value after a run that was open while the clock went back and then forward. */
static int64_t after_corrected_clock(int64_t tick_s) {
    const uint64_t open = start(tick_s);

    x.now_ms -= 5000;
    (void) fixture_do(&x, cmd_step_clock(-5000, x.now_ms));
    x.now_ms += 6000;
    (void) fixture_do(&x, cmd_step_clock(6000, x.now_ms));
    fixture_restart(&x);
    (void) finish(open, SUCCESS);
    return run(tick_s + 1, SUCCESS);
}

/* Goal: such a run does not count, except at the earlier levels. */
static void test_clock_corrected(void **state) {
    (void) state;
    fixture_set_level(&x, FSM_SET_BACK_LEVEL - 1);
    assert_int_equal(after_corrected_clock(800), 800);
    fixture_set_level(&x, FSM_SET_BACK_LEVEL);
    assert_int_equal(after_corrected_clock(900), 801);
    assert_int_equal(run(902, SUCCESS), 901);
}

/* Goal: a job that has not received the value, or has skipped its command, does not advance it. */
static void test_older_worker(void **state) {
    (void) state;
    (void) run(10, SUCCESS);
    register_worker("");
    (void) run(15, SUCCESS);
    register_worker("workflows");
    (void) run(20, SUCCESS);
    register_worker("last_tick");
    (void) steps_run_to_end(&x, start(25), SUCCESS);
    assert_int_equal(run(30, SUCCESS), 10);
    assert_int_equal(run(40, SUCCESS), 30);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_random_order, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_long_backfill, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_clock_set_back, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_clock_corrected, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_older_worker, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
