/* Which node may renew a worker's lease, and how the worker's progress reaches the other nodes. */
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

#include "core/controllers/workers/progress.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static uint64_t last_answered(struct stream *s) {
    const Chronos__V1__NodeMessage *m =
        stream_last(s, CHRONOS__V1__NODE_MESSAGE__BODY_HEARTBEAT_ACK);

    return m ? m->heartbeat_ack->sequence : 0;
}

/* Goal: a leader that was cut off renews no lease, also before it has noticed. The next leader
 * would give the job away while the worker still runs it. */
static void test_leader_cut_off(void **state) {
    struct node_world w;
    struct stream s;
    unsigned leader = node_world_begin(&w, 3);

    (void) state;
    stream_open(&s, w.nodes[leader].replica);
    stream_hello(&s, "w", 1, 1);
    node_world_settle(&w);
    stream_beat(&s, 1);
    node_world_settle(&w);
    assert_int_equal(last_answered(&s), 1);
    node_world_cut_off(&w, leader, true);
    stream_beat(&s, 2);
    node_world_settle(&w);
    assert_int_equal(node_world_leader(&w), leader);
    assert_int_equal(last_answered(&s), 1);
    node_world_run(&w, 2000);
    assert_int_equal(last_answered(&s), 1);
    stream_close(&s);
    node_world_close(&w);
}

/* Goal: a slow write of the leader does not delay a heartbeat, or its workers would reconnect.
 * Method: the leader's disk is held, so it cannot apply an entry that the followers have committed.
 */
static void test_leader_with_slow_write(void **state) {
    struct node_world w;
    struct stream s;
    struct answer submit;
    const unsigned leader = node_world_begin(&w, 3);
    struct replica *r = w.nodes[leader].replica;

    (void) state;
    stream_open(&s, r);
    stream_hello(&s, "w", 1, 1);
    node_world_settle(&w);
    w.nodes[leader].hold_disk = true;
    assert_int_equal(node_world_submit(&w, leader, "", 0, MONO_NEVER, &submit), 0);
    node_world_settle(&w);
    assert_true(replica_applied(r) < raft_commit(replica_raft(r)));
    stream_beat(&s, 1);
    node_world_settle(&w);
    assert_int_equal(last_answered(&s), 1);
    w.nodes[leader].hold_disk = false;
    node_world_settle(&w);
    stream_close(&s);
    node_world_close(&w);
}

/* Goal: a follower keeps progress that arrives before it has applied the assignment, until the
 * attempt ends. Method: the follower's disk is held, so it has the entries but applies none. */
static void test_progress_before_assignment(void **state) {
    struct node_world w;
    struct stream s;
    struct answer submit;
    const unsigned leader = node_world_begin(&w, 3);
    struct node_world_node *follower = &w.nodes[(leader + 1) % 3];
    Chronos__V1__Progress progress = CHRONOS__V1__PROGRESS__INIT;
    Chronos__V1__RunningAttempt running = CHRONOS__V1__RUNNING_ATTEMPT__INIT, *list[] = {&running};
    const Chronos__V1__NodeMessage *assigned;

    (void) state;
    follower->hold_disk = true;
    assert_int_equal(node_world_submit(&w, leader, "", 0, MONO_NEVER, &submit), 0);
    node_world_settle(&w);
    stream_open(&s, w.nodes[leader].replica);
    stream_hello(&s, "w", 1, 1);
    node_world_settle(&w);
    stream_beat(&s, 1);
    node_world_run(&w, 20);
    assigned = stream_last(&s, CHRONOS__V1__NODE_MESSAGE__BODY_ASSIGN);
    assert_non_null(assigned);
    progress.done_milli = 250;
    running.attempt = assigned->assign->assignments[0]->attempt;
    running.progress = &progress;
    progress_report(w.nodes[leader].replica, "w", list, 1);
    node_world_run(&w, 200);
    assert_true(replica_applied(follower->replica) < submit.index);
    assert_non_null(progress_find(follower->replica, submit.job_seq));

    follower->hold_disk = false;
    node_world_settle(&w);
    assert_true(replica_applied(follower->replica) >= running.attempt->fencing_token);
    assert_non_null(progress_find(follower->replica, submit.job_seq));
    assert_int_equal(progress_find(follower->replica, submit.job_seq)->done_milli, 250);

    stream_close(&s);
    node_world_run(&w, 3 * w.options.worker_lease_ns / NS_PER_MS);
    assert_null(progress_find(follower->replica, submit.job_seq));
    node_world_close(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_leader_cut_off),
        cmocka_unit_test(test_leader_with_slow_write),
        cmocka_unit_test(test_progress_before_assignment),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
