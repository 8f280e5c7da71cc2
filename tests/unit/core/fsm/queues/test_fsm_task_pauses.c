/* The pause of one task.
 *
 * Goal: no job of a paused task starts, and the other jobs of its queue are not affected. Method:
 * commands are applied one by one, and the state is reopened in between. */
#include "core/scheduler/sched.h"
#include "unit/core/fsm/task_pause_commands.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#define BACKLOG_KEYS 5000

static struct fixture x;

static void begin(uint32_t level) {
    fixture_begin(&x, (struct fixture_setup){.level = level});
    fixture_ok(&x, cmd_register_app(fsm_applied_index(x.f), x.now_ms));
}

static int set_up(_unused_ void **state) {
    begin(FSM_TASK_PAUSE_LEVEL);
    return 0;
}

static int tear_down(_unused_ void **state) {
    fixture_end(&x);
    return 0;
}

static void set_paused(const char *task, bool paused, int64_t until_ms) {
    fixture_ok(&x, cmd_pause_task("default", task, paused, until_ms, x.now_ms));
}

static uint64_t submit(const char *task, const char *limit_key) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;

    spec.limit_key = pb_text(limit_key);
    fixture_ok(&x, cmd_submit_task(task, spec, x.now_ms));
    return fixture_newest_job(&x);
}

/* Returns the job that one plan chooses, or 0. The plan must not run out of its budget of work. */
static uint64_t next(void) {
    const struct sched_liveness live = {.now_ms = x.now_ms};
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;
    struct sched *s = NULL;
    uint64_t plan = 0;
    size_t n = 0;

    assert_int_equal(sched_new(&s), 0);
    assert_int_equal(sched_plan(s, x.f, &live, &item, 1, &n, &plan), 0);
    assert_false(sched_has_more(s));
    if (n > 0)
        fsm_ready_queues_give_back(x.f, item.job_seq);
    (void) sched_free(s);
    return item.job_seq;
}

static uint64_t demand(void) {
    return fsm_queue_demand(x.f, fsm_queue_find(x.f, "default"), x.now_ms);
}

/* The assignment stands for one that the leader planned before the pause. */
static void test_only_that_task_waits(_unused_ void **state) {
    const uint64_t send = submit("send", ""), charge = submit("charge", "");

    set_paused("send", true, 0);
    for (int i = 0; i < 2; i++, fixture_restart(&x)) {
        assert_int_equal(fixture_assign(&x, send, "app", 1), FSM_QUEUE_CLOSED);
        assert_int_equal(next(), charge);
        assert_int_equal(demand(), 1);
    }
    set_paused("send", false, 0);
    assert_true(x.out->jobs_released);
    assert_int_equal(next(), send);
    assert_int_equal(demand(), 2);
}

static void test_queue_changes_keep_the_pause(_unused_ void **state) {
    Chronos__Internal__V1__SetQueue reset = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    uint64_t send;

    set_paused("send", true, 0);
    fixture_ok(&x, cmd_pause_queue("default", x.now_ms));
    reset.name = pb_text("default");
    reset.fields = UINT32_MAX;
    fixture_ok(&x, COMMAND(SET_QUEUE, reset, x.now_ms));
    fixture_restart(&x);
    send = submit("send", "");
    assert_int_equal(next(), 0);
    fixture_ok(&x, cmd_cancel(send, x.now_ms));
    assert_int_equal(fsm_queue_find(x.f, "default")->paused_tasks, 1);
    set_paused("send", false, 0);
    assert_null(fsm_queue_find(x.f, "default"));
}

static void test_the_last_end_counts(_unused_ void **state) {
    const uint64_t send = submit("send", "");
    const int64_t until_ms = x.now_ms + 5000;

    set_paused("send", true, x.now_ms + 1000);
    set_paused("send", true, until_ms);
    fixture_restart(&x);
    assert_int_equal(fsm_due_ms(x.f), until_ms);
    fixture_ok(&x, cmd_due(x.now_ms = until_ms - 1));
    assert_int_equal(next(), 0);
    fixture_ok(&x, cmd_due(++x.now_ms));
    assert_int_equal(next(), send);
    assert_int_equal(fsm_due_ms(x.f), INT64_MAX);
}

/* A plan could park only 2,000 groups. The other tasks also keep their speculative assignments. */
static void test_backlog_costs_nothing(_unused_ void **state) {
    uint64_t charge;
    char key[16];

    for (int i = 0; i < BACKLOG_KEYS; i++) {
        (void) snprintf(key, sizeof(key), "k%d", i);
        (void) submit("send", key);
    }
    set_paused("send", true, 0);
    charge = submit("charge", "k7");
    assert_int_equal(next(), charge);
    fixture_ok(&x, cmd_offer(1, "app", 1, x.now_ms));
    assert_int_equal(fsm_job_find(x.f, charge)->state, S(RUNNING));
}

/* The oldest job and the second one are as many as the offer expects, but are not the newest. */
static void test_offer_overtakes_no_job(_unused_ void **state) {
    set_paused("send", true, 0);
    (void) submit("charge", "");
    (void) submit("charge", "");
    (void) submit("send", "");
    assert_int_equal(fixture_do(&x, cmd_offer(2, "app", 1, x.now_ms)), FSM_NOT_FOUND);
}

static void test_max_pending(_unused_ void **state) {
    static const struct {
        const char *task;
        enum fsm_code code;
    } submits[] = {
        {"send", FSM_OK}, {"send", FSM_QUEUE_FULL}, {"charge", FSM_OK}, {"charge", FSM_QUEUE_FULL}};
    const Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__Internal__V1__SetQueue limit = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    limit.name = pb_text("default");
    limit.fields = 1U << 6;
    limit.max_pending = 1;
    fixture_ok(&x, COMMAND(SET_QUEUE, limit, x.now_ms));
    set_paused("send", true, 0);
    for (size_t i = 0; i < ARRAY_LEN(submits); i++)
        assert_int_equal(fixture_do(&x, cmd_submit_task(submits[i].task, spec, x.now_ms)),
                         submits[i].code);
}

static void test_limits(_unused_ void **state) {
    char task[16];

    assert_int_equal(fixture_do(&x, cmd_pause_task("q", "t", true, -1, x.now_ms)), FSM_REFUSED);
    for (int i = 0; i < FSM_TASK_PAUSES_MAX; i++) {
        (void) snprintf(task, sizeof(task), "t%d", i);
        set_paused(task, true, x.now_ms + 1);
    }
    assert_int_equal(fixture_do(&x, cmd_pause_task("q", "t", true, 0, x.now_ms)), FSM_REFUSED);
    set_paused("t0", true, 0);
    fixture_ok(&x, cmd_due(++x.now_ms));
    assert_int_equal(fsm_queue_find(x.f, "default")->paused_tasks, 1);
}

/* The API sends no such command below the level. If one arrived, all releases would ignore it. */
static void test_below_level_7(_unused_ void **state) {
    uint64_t send;

    begin(FSM_TASK_PAUSE_LEVEL - 1);
    send = submit("send", "");
    set_paused("send", true, 0);
    assert_int_equal(next(), send);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(test_only_that_task_waits),
        TEST(test_queue_changes_keep_the_pause),
        TEST(test_the_last_end_counts),
        TEST(test_backlog_costs_nothing),
        TEST(test_offer_overtakes_no_job),
        TEST(test_max_pending),
        TEST(test_limits),
        cmocka_unit_test_teardown(test_below_level_7, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
