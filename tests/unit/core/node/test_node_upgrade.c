/* A cluster below FEATURE_LEVEL_MIN does no work until its level has risen.
 *
 * Method: three nodes with a lower maximum level stand in for an old release, and are restarted
 * with the newest. */
#include "unit/core/node/cluster_world.h"
#include "unit/core/node/node_stream.h"

#include "core/node/controller.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define NODES 3
#define OLD_LEVEL 7
#define OLD_RELEASE "0.7.0"

static struct node_world w;

static struct replica *leader(void) {
    return w.nodes[node_world_lead(&w)].replica;
}

static uint32_t level(void) {
    return fsm_feature_level(replica_fsm(leader()));
}

static const char *upgrade_alarm(unsigned slot) {
    return node_alarm(w.nodes[slot].replica, ALARM_UPGRADE_WAITS)->cause;
}

static int begin_old(_unused_ void **state) {
    cluster_init(&w);
    w.options.fsm.feature_level_max = OLD_LEVEL;
    w.options.version = OLD_RELEASE;
    cluster_bootstrap(&w, NODES);
    node_world_run(&w, 3000);
    assert_int_equal(level(), OLD_LEVEL);
    return 0;
}

static int end(_unused_ void **state) {
    node_world_close(&w);
    return 0;
}

/* Restarts the first @count nodes with the newest program and the hold @hold. */
static void upgrade(unsigned count, uint32_t hold) {
    w.options.fsm.feature_level_max = FSM_FEATURE_LEVEL_MAX;
    w.options.version = RELEASE_MIN;
    w.options.hold_level = hold;
    for (unsigned i = 0; i < count; i++)
        node_world_stop(&w, i);
    for (unsigned i = 0; i < count; i++)
        cluster_restart(&w, i);
    node_world_run(&w, 10000);
}

/* Goal: while a member is missing, calls fail and name it, and no worker is declared lost. After
 * its removal, work resumes, but only on workers that have returned. */
static void test_missing_member(_unused_ void **state) {
    const struct replica_change removal = {.kind = REPLICA_CHANGE_REMOVE, .id = 3};
    struct stream s;
    struct answer a;

    stream_open(&s, leader());
    stream_hello(&s, "w", 1, 1);
    node_world_settle(&w);
    stream_close(&s);
    node_world_stop(&w, 2);
    upgrade(2, /* hold= */ 0);
    node_world_run(&w, 3 * w.options.worker_lease_ns / NS_PER_MS);
    assert_int_equal(level(), OLD_LEVEL);
    assert_false(fsm_worker_find(replica_fsm(leader()), "w")->lost);
    for (unsigned i = 0; i < 2; i++) {
        assert_non_null(strstr(upgrade_alarm(i), "but node 3 is unreachable"));
        assert_int_equal(node_world_submit(&w, i, "", 0, MONO_NEVER, &a), ERR_VERSION);
        stream_open(&s, w.nodes[i].replica);
        stream_hello(&s, "w", 2, 1);
        assert_int_equal(s.end_code, 14);
        stream_close(&s);
    }

    assert_int_equal(cluster_change(&w, 0, &removal).code, 0);
    node_world_run(&w, 1000);
    assert_int_equal(level(), FSM_FEATURE_LEVEL_MAX);
    assert_string_equal(upgrade_alarm(0), "");
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 1000);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(fsm_worker_find(replica_fsm(leader()), "w")->running, 0);
    assert_false(fsm_worker_find(replica_fsm(leader()), "w")->lost);
    stream_open(&s, leader());
    stream_hello(&s, "w", 2, 1);
    node_world_run(&w, 100);
    assert_non_null(stream_last(&s, CHRONOS__V1__NODE_MESSAGE__BODY_ASSIGN));
    stream_close(&s);
}

/* Goal: an older peer is rejected and named, but keeps running. Its upgrade ends the wait. */
static void test_older_member(_unused_ void **state) {
    upgrade(2, /* hold= */ 0);
    assert_int_equal(level(), OLD_LEVEL);
    assert_non_null(strstr(upgrade_alarm(0), "but node 3 runs a release before " RELEASE_MIN));
    assert_int_equal(w.nodes[2].failed, 0);
    assert_int_equal(replica_leader(w.nodes[2].replica), 0);
    upgrade(NODES, /* hold= */ 0);
    assert_int_equal(level(), FSM_FEATURE_LEVEL_MAX);
}

/* Goal: no hold below the minimum lets the level rise, even one that is above the current level. */
static void test_hold(_unused_ void **state) {
    for (uint32_t hold = OLD_LEVEL - 1; hold < FEATURE_LEVEL_MIN; hold++) {
        upgrade(NODES, hold);
        assert_int_equal(level(), OLD_LEVEL);
        assert_non_null(strstr(upgrade_alarm(0), "cluster.hold_level of node 1"));
    }
    upgrade(NODES, FEATURE_LEVEL_MIN);
    assert_int_equal(level(), FEATURE_LEVEL_MIN);
    upgrade(NODES, OLD_LEVEL);
    assert_int_equal(level(), FEATURE_LEVEL_MIN);
    assert_true(replica_leads(leader()));
    assert_string_equal(upgrade_alarm(0), "");
}

/* Goal: a hold that remains from an earlier upgrade does not keep a new cluster from working. */
static void test_new_cluster_with_old_hold(_unused_ void **state) {
    cluster_init(&w);
    w.options.hold_level = OLD_LEVEL;
    cluster_bootstrap(&w, NODES);
    node_world_run(&w, 3000);
    assert_int_equal(level(), FEATURE_LEVEL_MIN);
    assert_true(replica_leads(leader()));
}

/* Goal: a held node of the oldest supported release is a peer, and accepts work at a low level. A
 * newer leader must not commit that work. */
static void test_forwarded_work(_unused_ void **state) {
    struct answer a;

    node_world_stop(&w, 2);
    upgrade(2, OLD_LEVEL);
    w.options.fsm.feature_level_max = OLD_LEVEL;
    cluster_restart(&w, 2);
    node_world_run(&w, 3000);
    assert_int_not_equal(node_world_lead(&w), 2);
    assert_int_equal(node_world_submit(&w, 2, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 6000);
    assert_int_equal(a.count, 1);
    assert_int_not_equal(a.status, REPLICA_OK);
    assert_int_equal(fsm_next_seq(replica_fsm(leader())), 1);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_missing_member, begin_old, end),
        cmocka_unit_test_setup_teardown(test_older_member, begin_old, end),
        cmocka_unit_test_setup_teardown(test_hold, begin_old, end),
        cmocka_unit_test_teardown(test_new_cluster_with_old_hold, end),
        cmocka_unit_test_setup_teardown(test_forwarded_work, begin_old, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
