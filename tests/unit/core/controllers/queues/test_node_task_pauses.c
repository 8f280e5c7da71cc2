/* The alarms of a queue that has a paused task.
 *
 * Goal: the jobs of a paused task raise no alarm, and hide none of the other tasks. Method: a
 * replica in simulated time. */
#include "unit/core/fsm/task_pause_commands.h"
#include "unit/core/node/node_snapshot_fixture.h"
#include "unit/core/node/node_stream.h"

#include "core/controllers/queues/queue_health.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define MINUTE (60 * 1000ULL)

static const Chronos__V1__JobSpec plain = CHRONOS__V1__JOB_SPEC__INIT;
static struct node_world w;

static struct replica *leader(void) {
    return w.nodes[node_world_lead(&w)].replica;
}

static void propose(struct bytes *command) {
    struct answer a;

    assert_int_equal(node_world_propose(&w, node_world_lead(&w), command, 0, MONO_NEVER, &a), 0);
    node_world_settle(&w);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(a.code, FSM_OK);
}

static bool is_stalled(void) {
    const uint64_t hash = fsm_backlog_hash("default", slice_of_text(""));
    const struct history_row *row = u64map_get(&history_of(leader())->rows, hash);
    struct alarm alarm;

    return queue_health_stalled(leader(), row, &alarm) != 0;
}

static int set_up(_unused_ void **state) {
    (void) node_world_begin(&w, 1);
    node_world_run(&w, 5000);
    return 0;
}

static int tear_down(_unused_ void **state) {
    node_world_close(&w);
    return 0;
}

/* The pause ends by its timer, and the time that the jobs have spent in it does not count. */
static void test_backlog(_unused_ void **state) {
    const int64_t until_ms = replica_wall(leader()).ms + 10 * (int64_t) MINUTE;

    propose(cmd_submit_task("send", plain, 0));
    propose(cmd_pause_task("default", "send", true, until_ms, 0));
    node_world_run(&w, 9 * MINUTE);
    assert_false(is_stalled());
    node_world_run(&w, 5 * MINUTE);
    assert_false(is_stalled());
    node_world_run(&w, 2 * MINUTE);
    assert_true(is_stalled());
}

static void test_other_task_stalls(_unused_ void **state) {
    propose(cmd_pause_task("default", "send", true, 0, 0));
    propose(cmd_submit_task("send", plain, 0));
    propose(cmd_submit_task("charge", plain, 0));
    node_world_run(&w, 6 * MINUTE);
    assert_true(is_stalled());
    propose(cmd_pause_task("default", "send", false, 0, 0));
    node_world_run(&w, 5000);
    assert_true(is_stalled());
}

/* Lets two minutes pass with a free worker that has no tasks. */
static bool raises_no_worker(struct stream *s, uint64_t *beat) {
    for (int i = 0; i < 60; i++) {
        node_world_run(&w, 2000);
        stream_beat(s, ++*beat);
    }
    return node_alarm(leader(), ALARM_NO_WORKER)->cause[0] != '\0';
}

static void test_no_worker(_unused_ void **state) {
    uint64_t beat = 0;
    struct stream s;

    stream_open(&s, leader());
    stream_hello(&s, "commands", 1, 1);
    propose(cmd_submit_task("send", plain, 0));
    assert_true(raises_no_worker(&s, &beat));
    propose(cmd_pause_task("default", "send", true, 0, 0));
    assert_false(raises_no_worker(&s, &beat));
    propose(cmd_pause_task("default", "send", false, 0, 0));
    assert_true(raises_no_worker(&s, &beat));
    stream_close(&s);
}

/* The first job of a unique key has started, and is then snoozed for a day. */
static void test_blocked_key(_unused_ void **state) {
    Chronos__Internal__V1__UpdateJobStatus snooze = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    Chronos__V1__JobSpec spec = plain;

    unique.key = pb_text("K");
    unique.on_conflict = CONFLICT(WAIT);
    spec.unique = &unique;
    propose(cmd_submit_task("send", spec, 0));
    propose(cmd_submit_task("send", spec, 0));
    propose(cmd_register_app(replica_applied(leader()), 0));
    if (!fsm_job_find(replica_fsm(leader()), 1)->worker)
        propose(cmd_assign(1, "app", 1, 0));
    snooze.job_seq = 1;
    snooze.fencing_token = fsm_job_find(replica_fsm(leader()), 1)->fencing_token;
    snooze.outcome = O(SNOOZED);
    snooze.retry_after_ms = 24 * 60 * MINUTE;
    propose(COMMAND(UPDATE_JOB_STATUS, snooze, 0));
    node_world_run(&w, 31 * MINUTE);
    assert_true(is_stalled());
    propose(cmd_pause_task("default", "send", true, 0, 0));
    assert_false(is_stalled());
    propose(cmd_pause_task("default", "send", false, 0, 0));
    assert_false(is_stalled());
    node_world_run(&w, 31 * MINUTE);
    assert_true(is_stalled());

    /* The pause does not excuse the wait of another task. */
    propose(cmd_pause_task("default", "send", true, 0, 0));
    propose(cmd_submit_task("charge", spec, 0));
    propose(cmd_cancel(2, 0));
    node_world_run(&w, 31 * MINUTE);
    assert_true(is_stalled());
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {TEST(test_backlog), TEST(test_other_task_stalls),
                                       TEST(test_no_worker), TEST(test_blocked_key)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
