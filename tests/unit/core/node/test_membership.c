/* Changing who belongs to the cluster, through real replicas. See cluster_world.h. */
#include "unit/core/node/cluster_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/node/replica_internal.h"

static struct replica_change add(struct node_world *c, unsigned slot) {
    return (struct replica_change){
        .kind = REPLICA_CHANGE_ADD, .id = slot + 1, .peer_address = c->nodes[slot].address};
}

static struct replica_change of(enum replica_change_kind kind, uint64_t id) {
    return (struct replica_change){.kind = kind, .id = id};
}

static const struct fsm_node *record(struct node_world *c, unsigned at, uint64_t id) {
    return fsm_node_find(replica_fsm(c->nodes[at].replica), id);
}

static void assert_refused(struct node_world *c, unsigned at, struct replica_change change,
                           uint32_t code, const char *words) {
    struct change_answer a = cluster_change(c, at, &change);

    if (a.code != code || !strstr(a.message, words))
        fail_msg("code %u \"%s\", %u with \"%s\" was expected", a.code, a.message, code, words);
    assert_false(a.changed);
}

static void assert_ok(struct change_answer a, bool changed) {
    if (a.code != 0)
        fail_msg("code %u: %s", a.code, a.message);
    assert_int_equal(a.changed, changed);
}

/* Goal: a node is added as a learner, catches up, becomes a voter by itself, and the same request
 * again does nothing. Method: 3 bootstrapped, a fourth joins; asked at a follower. */
static void test_add(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned follower = (node_world_lead(c) + 1) % 3;
    struct cluster_load load = {0};
    struct replica_change change = add(c, 3);

    (void) state;
    for (int i = 0; i < 100; i++)
        cluster_submit(c, follower, &load);
    node_world_run(c, 200);
    assert_int_equal(load.acked, 100);
    assert_ok(cluster_change(c, follower, &change), true);
    /* Nobody is there yet: it stays a learner, and the change open. */
    node_world_run(c, 3000);
    assert_int_equal(raft_config_find(cluster_config(c, 0), 4)->flags,
                     RAFT_MEMBER_LEARNER | RAFT_MEMBER_PROMOTE);
    cluster_join(c, 3);
    cluster_await(c, 4, 0);
    node_world_run(c, 2500);
    assert_int_equal(replica_applied(c->nodes[3].replica), replica_applied(c->nodes[0].replica));
    assert_ok(cluster_change(c, follower, &change), false);
    for (unsigned i = 0; i < 4; i++) {
        const struct fsm_node *n = record(c, i, 4);

        assert_non_null(n);
        assert_true(n->bound);
        assert_memory_equal(n->disk, replica_disk(c->nodes[3].replica), 16);
        assert_string_equal(n->peer_address, c->nodes[3].address);
        assert_string_equal(n->client_address, "client-n4:7");
        assert_int_equal(n->feature_max, FSM_FEATURE_LEVEL_MAX);
    }
    cluster_free(c);
}

/* Goal: a node that nobody has added waits, for as long as it takes and without being busy; those
 * it knocked at keep it for a while and forget it when it is gone. Method: a minute, then away. */
static void test_waiting(void **state) {
    struct node_world *c = cluster_new(3);
    struct replica_change change = add(c, 3);

    (void) state;
    cluster_join(c, 3);
    node_world_run(c, 60000);
    assert_int_equal(c->nodes[3].failed, 0);
    assert_true(replica_deadline(c->nodes[3].replica).ns > c->now_ns);
    assert_int_equal(cluster_config(c, 3)->count, 0);
    assert_true(c->nodes[0].peer_set[3]);
    node_world_stop(c, 3);
    node_world_run(c, 60000);
    assert_false(c->nodes[0].peer_set[3]);
    cluster_restart(c, 3);
    node_world_run(c, 1000);
    for (unsigned i = 0; i < 3; i++)
        node_world_stop(c, i);
    node_world_run(c, 60000);
    assert_true(replica_deadline(c->nodes[3].replica).ns > c->now_ns);
    for (unsigned i = 0; i < 3; i++)
        cluster_restart(c, i);
    (void) node_world_lead(c);
    node_world_stop(c, 3);
    cluster_restart(c, 3);
    node_world_run(c, 1000);
    assert_int_equal(c->nodes[3].failed, 0);
    assert_ok(cluster_change(c, 0, &change), true);
    cluster_await(c, 4, 0);
    cluster_free(c);
}

/* Goal: a learner that shall stay one stays; promote and demote move it. */
static void test_promote_and_demote(void **state) {
    struct node_world *c = cluster_new(3);
    struct replica_change change = add(c, 3);
    uint64_t leader;

    (void) state;
    cluster_join(c, 3);
    change.stay_learner = true;
    assert_ok(cluster_change(c, 0, &change), true);
    cluster_await(c, 3, 1);
    node_world_run(c, 3000);
    cluster_await(c, 3, 1);
    assert_ok(cluster_change(c, 0, &change), false);
    change = of(REPLICA_CHANGE_DEMOTE, 4);
    assert_ok(cluster_change(c, 0, &change), false);
    change = of(REPLICA_CHANGE_PROMOTE, 4);
    assert_ok(cluster_change(c, 1, &change), true);
    cluster_await(c, 4, 0);
    assert_ok(cluster_change(c, 1, &change), false);
    change = of(REPLICA_CHANGE_DEMOTE, 4);
    assert_ok(cluster_change(c, 2, &change), true);
    cluster_await(c, 3, 1);
    /* The leader itself: another takes over. */
    leader = node_world_lead(c) + 1;
    change = of(REPLICA_CHANGE_DEMOTE, leader);
    assert_ok(cluster_change(c, 0, &change), true);
    cluster_await(c, 2, 2);
    assert_int_not_equal(node_world_lead(c) + 1, leader);
    assert_int_equal(c->nodes[leader - 1].failed, 0);
    cluster_free(c);
}

/* Goal: a removed node is told, stops with the reason, and its id is used up; a stopped one that
 * comes back after its removal is refused by the others and stops as well. */
static void test_remove(void **state) {
    struct node_world *c = cluster_new(5);
    unsigned leader = node_world_lead(c), a = (leader + 1) % 5, b = (leader + 2) % 5;
    struct replica_change change = of(REPLICA_CHANGE_REMOVE, a + 1);

    (void) state;
    assert_ok(cluster_change(c, leader, &change), true);
    cluster_await(c, 4, 0);
    node_world_run(c, 3000);
    assert_null(c->nodes[a].replica);
    assert_int_equal(c->nodes[a].failed, ERR_FOREIGN);
    assert_non_null(strstr(c->nodes[a].failure.s, "removed from the cluster at index"));
    assert_ok(cluster_change(c, leader, &change), false);
    assert_refused(c, leader, add(c, a), 9, "cannot be reused");
    /* It was away when it was removed. */
    node_world_stop(c, b);
    change.id = b + 1;
    assert_ok(cluster_change(c, leader, &change), true);
    cluster_await(c, 3, 0);
    node_world_run(c, 10000);
    assert_false(c->nodes[leader].peer_set[b]);
    cluster_restart(c, b);
    assert_int_equal(c->nodes[b].failed, 0);
    node_world_run(c, 2000);
    assert_null(c->nodes[b].replica);
    assert_int_equal(c->nodes[b].failed, ERR_FOREIGN);
    assert_non_null(strstr(c->nodes[b].failure.s, "was removed from this cluster"));
    assert_true(cluster_has(c, 3, 0));
    assert_int_equal(node_world_lead(c), leader); /* nobody was disturbed (R17) */
    cluster_free(c);
}

/* Goal: the leader can be told to remove itself; the rest goes on. */
static void test_leader_removes_itself(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), other = (leader + 1) % 3;
    struct replica_change change = of(REPLICA_CHANGE_REMOVE, leader + 1);
    struct cluster_load load = {0};

    (void) state;
    assert_ok(cluster_change(c, leader, &change), true);
    node_world_run(c, 2000);
    cluster_await(c, 2, 0);
    assert_null(c->nodes[leader].replica);
    assert_int_equal(c->nodes[leader].failed, ERR_FOREIGN);
    assert_null(strstr(c->nodes[leader].failure.s, "reported by")); /* it saw it itself */
    cluster_submit(c, other, &load);
    node_world_run(c, 1000);
    assert_int_equal(load.acked, 1);
    cluster_free(c);
}

/* Goal: a dead node's place is taken by a new one, in one step; so is a live one's. */
static void test_replace(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), dead = (leader + 1) % 3, live = (leader + 2) % 3;
    struct replica_change change = {.kind = REPLICA_CHANGE_REPLACE,
                                    .id = dead + 1,
                                    .new_id = 4,
                                    .peer_address = c->nodes[3].address};

    (void) state;
    node_world_stop(c, dead);
    node_world_run(c, 4000);
    assert_ok(cluster_change(c, live, &change), true);
    assert_ok(cluster_change(c, live, &change), false);
    cluster_join(c, 3);
    cluster_await(c, 3, 0);
    assert_null(raft_config_find(cluster_config(c, leader), dead + 1));
    assert_true(record(c, leader, dead + 1)->removed);
    assert_ok(cluster_change(c, live, &change), false);
    change.id = live + 1;
    change.new_id = 5;
    change.peer_address = c->nodes[4].address;
    cluster_join(c, 4);
    assert_ok(cluster_change(c, leader, &change), true);
    cluster_await(c, 3, 0);
    node_world_run(c, 2000);
    assert_null(c->nodes[live].replica);
    assert_int_equal(c->nodes[live].failed, ERR_FOREIGN);
    cluster_free(c);
}

/* Goal: a replacement may have the address of the node that it replaces, once that has stopped. */
static void test_replace_at_same_address(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), old = (leader + 1) % 3, other = (leader + 2) % 3;
    struct replica_change change = {.kind = REPLICA_CHANGE_REPLACE,
                                    .id = old + 1,
                                    .new_id = 4,
                                    .peer_address = c->nodes[old].address};

    (void) state;
    assert_refused(c, leader, change, 6, "still running");
    node_world_stop(c, old);
    node_world_run(c, 4000);
    change.id = other + 1;
    assert_refused(c, leader, change, 6, "to replace that node");
    change.id = old + 1;
    assert_ok(cluster_change(c, other, &change), true);
    assert_ok(cluster_change(c, other, &change), false);
    cluster_free(c);
}

/* Goal: a node whose program lacks the cluster's feature level does not become a voter. It stores
 * entries before it applies them, so it can catch up shortly before it fails. Method: the node
 * reports an older level than its state machine supports, so it never fails. */
static void test_add_older_program(void **state) {
    struct node_world *c = cluster_new(1);
    struct replica_change change = add(c, 1);
    char open[300];

    (void) state;
    node_world_run(c, 3000);
    cluster_join(c, 1);
    c->nodes[1].replica->o.fsm.feature_level_max = FSM_FEATURE_LEVEL_MAX - 1;
    assert_ok(cluster_change(c, 0, &change), true);
    node_world_run(c, 5000);
    assert_int_equal(raft_config_find(cluster_config(c, 0), 2)->flags,
                     RAFT_MEMBER_LEARNER | RAFT_MEMBER_PROMOTE);
    membership_open_change(c->nodes[0].replica, open, sizeof(open));
    assert_non_null(strstr(open, "does not support feature level"));
    node_world_stop(c, 1);
    cluster_restart(c, 1);
    cluster_await(c, 2, 0);
    cluster_free(c);
}

/* Goal: what cannot be is refused in words, from any node, and changes nothing. */
static void test_refused(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), f = (leader + 1) % 3;
    struct replica_change change = add(c, 3);
    uint64_t index = raft_config_latest_index(replica_raft(c->nodes[leader].replica));
    uint8_t disk[16] = {1};

    (void) state;
    change.id = 0;
    assert_refused(c, f, change, 3, "id: 0");
    change.id = 65536;
    assert_refused(c, f, change, 3, "65536");
    change = add(c, 3);
    for (const char *const *bad =
             (const char *const[]){"", "host", "host:", ":7", "host:0", "host:65536", "h ost:7",
                                   "host:7x", "::1:7", "[::1:7", NULL};
         *bad; bad++) {
        change.peer_address = *bad;
        assert_refused(c, f, change, 3, "peer_address");
    }
    change.peer_address = c->nodes[0].address;
    assert_refused(c, f, change, 6, "is the address of node 1");
    change = add(c, 1);
    change.peer_address = "elsewhere:1";
    assert_refused(c, f, change, 9, "is already a member, at n2:7");
    change = add(c, 1);
    change.disk = disk;
    assert_refused(c, f, change, 9, "another disk");
    change = add(c, 3);
    change.disk = replica_disk(c->nodes[0].replica);
    assert_refused(c, f, change, 9, "belongs to node 1");
    assert_refused(c, f, of(REPLICA_CHANGE_REMOVE, 9), 5, "node 9 is not a member");
    assert_refused(c, f, of(REPLICA_CHANGE_PROMOTE, 9), 5, "node 9");
    assert_refused(c, f, of(REPLICA_CHANGE_DEMOTE, 9), 5, "node 9");
    change = (struct replica_change){
        .kind = REPLICA_CHANGE_REPLACE, .id = 9, .new_id = 4, .peer_address = c->nodes[3].address};
    assert_refused(c, f, change, 5, "node 9");
    change.id = 1;
    change.new_id = 2;
    assert_refused(c, f, change, 9, "node 2 is already a member");
    change.new_id = 1;
    assert_refused(c, f, change, 3, "new_id");
    /* One of three is dead: another one less would be no majority. */
    node_world_stop(c, (leader + 2) % 3);
    node_world_run(c, 4000);
    assert_refused(c, f, of(REPLICA_CHANGE_REMOVE, f + 1), 9, "1 of 2 voters would be reachable");
    assert_refused(c, f, of(REPLICA_CHANGE_DEMOTE, f + 1), 9, "lose its quorum");
    assert_int_equal(raft_config_latest_index(replica_raft(c->nodes[leader].replica)), index);
    cluster_free(c);
}

/* Goal: a voter that has just died, and is still shown as alive, is not counted on for the majority
 * that is left after a removal. */
static void test_removal_after_a_death(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), f = (leader + 1) % 3;

    (void) state;
    node_world_stop(c, (leader + 2) % 3);
    node_world_run(c, 400);
    assert_refused(c, f, of(REPLICA_CHANGE_REMOVE, f + 1), 9, "1 of 2 voters would be reachable");
    cluster_free(c);
}

/* Goal: the last voter stays. */
static void test_last_voter(void **state) {
    struct node_world *c = cluster_new(1);

    (void) state;
    assert_refused(c, 0, of(REPLICA_CHANGE_REMOVE, 1), 9, "last voter");
    assert_refused(c, 0, of(REPLICA_CHANGE_DEMOTE, 1), 9, "last voter");
    cluster_free(c);
}

/* Goal: a learner that answers but has not got the log is no voter, however little it lacks; and
 * one thing can be asked for right after the other. Method: its disk stands still. */
static void test_caught_up(void **state) {
    struct node_world *c = cluster_new(1);
    struct replica_change change = add(c, 1);
    struct cluster_load load = {0};

    (void) state;
    cluster_join(c, 1);
    change.stay_learner = true;
    assert_ok(cluster_change(c, 0, &change), true);
    cluster_await(c, 1, 1);
    node_world_run(c, 1000);
    c->nodes[1].hold_disk = true;
    for (int i = 0; i < 10; i++)
        cluster_submit(c, 0, &load);
    node_world_run(c, 100);
    change = of(REPLICA_CHANGE_PROMOTE, 2);
    assert_ok(cluster_change(c, 0, &change), true);
    node_world_run(c, 5000);
    assert_true(raft_last_index(replica_raft(c->nodes[0].replica)) < CAUGHT_UP_ENTRIES);
    assert_int_equal(raft_config_find(cluster_config(c, 0), 2)->flags,
                     RAFT_MEMBER_LEARNER | RAFT_MEMBER_PROMOTE);
    c->nodes[1].hold_disk = false;
    while (raft_config_find(cluster_config(c, 0), 2)->flags & RAFT_MEMBER_LEARNER) {
        c->now_ns += NS_PER_MS / 10;
        node_world_settle(c);
    }
    change = of(REPLICA_CHANGE_DEMOTE, 2);
    assert_ok(cluster_change(c, 0, &change), true);
    cluster_await(c, 1, 1);
    cluster_free(c);
}

/* Goal: a change asked for while a joint configuration is being left waits for that. Method: the
 * answers of the follower are held back for a while. */
static void test_settling(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), a = (leader + 1) % 3, b = (leader + 2) % 3;
    struct replica_change change = of(REPLICA_CHANGE_DEMOTE, a + 1);
    struct change_answer first, second;

    (void) state;
    c->nodes[a].hold_disk = c->nodes[b].hold_disk = true;
    cluster_change_start(c, leader, &change, &first);
    node_world_run(c, 10);
    change = of(REPLICA_CHANGE_PROMOTE, a + 1);
    cluster_change_start(c, leader, &change, &second);
    node_world_run(c, 100);
    assert_int_equal(first.count + second.count, 0);
    c->nodes[a].hold_disk = c->nodes[b].hold_disk = false;
    node_world_run(c, 100);
    assert_ok(first, true);
    assert_int_equal(second.count, 1);
    assert_int_equal(second.code, 0);
    cluster_await(c, 3, 0);
    /* It does not wait for ever. */
    c->nodes[a].hold_disk = c->nodes[b].hold_disk = true;
    change = of(REPLICA_CHANGE_DEMOTE, a + 1);
    cluster_change_start(c, leader, &change, &first);
    node_world_run(c, 10);
    change = of(REPLICA_CHANGE_DEMOTE, b + 1);
    cluster_change_start(c, leader, &change, &second);
    node_world_run(c, 1500);
    assert_int_equal(second.count, 1);
    assert_int_equal(second.code, 9);
    assert_non_null(strstr(
        second.message, "another membership change is in progress: the voters are being changed"));
    c->nodes[a].hold_disk = c->nodes[b].hold_disk = false;
    cluster_await(c, 2, 1);
    cluster_free(c);
}

/* Goal: an id whose node's removal is committed and not applied yet is not given away again.
 * Method: the leader's disk hangs, so that its state stays behind; a learner is removed and at once
 * added again. */
static void test_removal_not_applied(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c);
    struct replica_change change = add(c, 3), again = change;
    struct change_answer removed, added;
    const struct raft *raft = replica_raft(c->nodes[leader].replica);

    (void) state;
    cluster_join(c, 3);
    assert_ok(cluster_change(c, leader, &change), true);
    cluster_await(c, 4, 0);
    change = of(REPLICA_CHANGE_DEMOTE, 4);
    assert_ok(cluster_change(c, leader, &change), true);
    cluster_await(c, 3, 1);
    c->nodes[leader].hold_disk = true;
    change = of(REPLICA_CHANGE_REMOVE, 4);
    cluster_change_start(c, leader, &change, &removed);
    node_world_run(c, 60);
    assert_int_equal(raft_config_latest_index(raft), raft_commit(raft));
    assert_true(replica_applied(c->nodes[leader].replica) < raft_commit(raft));
    cluster_change_start(c, leader, &again, &added);
    node_world_run(c, 60);
    assert_int_equal(added.count, 0);
    c->nodes[leader].hold_disk = false;
    node_world_run(c, 500);
    assert_int_equal(added.count, 1);
    assert_int_equal(added.code, 9);
    assert_non_null(strstr(added.message, "cannot be reused"));
    cluster_free(c);
}

/* Goal: a leader that is so new that it has heard only of a majority does not take the others for
 * dead. Method: one follower's answers come later; it is needed for what is asked. */
static void test_new_leader_waits(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), a = (leader + 1) % 3, b = (leader + 2) % 3;
    struct replica_change change = of(REPLICA_CHANGE_REMOVE, a + 1);
    struct change_answer got;

    (void) state;
    node_world_stop(c, leader);
    cluster_restart(c, leader);
    c->cut[b][a] = c->cut[a][b] = c->cut[b][leader] = c->cut[leader][b] = true;
    leader = node_world_lead(c);
    assert_int_not_equal(leader, b);
    change.id = leader == a ? (3 - a - b) + 1 : a + 1;
    cluster_change_start(c, leader, &change, &got);
    node_world_run(c, 300);
    assert_int_equal(got.count, 0);
    memset(c->cut, 0, sizeof(c->cut));
    node_world_run(c, 500);
    assert_ok(got, true);
    cluster_await(c, 2, 0);
    cluster_free(c);
}

/* Goal: while a change is open no other begins, and the words name it; a learner that never comes
 * can be taken out again, which ends it. */
static void test_one_at_a_time(void **state) {
    struct node_world *c = cluster_new(3);
    struct replica_change change = add(c, 3);

    (void) state;
    assert_ok(cluster_change(c, 0, &change), true);
    assert_refused(c, 0, add(c, 4), 9,
                   "another membership change is in progress: node 4 at n4:7 is catching up");
    assert_refused(c, 0, of(REPLICA_CHANGE_REMOVE, 1), 9, "change is in progress");
    change = of(REPLICA_CHANGE_DEMOTE, 4);
    assert_ok(cluster_change(c, 0, &change), true);
    cluster_await(c, 3, 1);
    change = of(REPLICA_CHANGE_PROMOTE, 4);
    assert_ok(cluster_change(c, 0, &change), true);
    change = of(REPLICA_CHANGE_REMOVE, 4);
    assert_ok(cluster_change(c, 0, &change), true);
    cluster_await(c, 3, 0);
    assert_refused(c, 0, add(c, 3), 9, "cannot be reused");
    cluster_free(c);
}

/* Goal: a change that is asked for again is not called done before it is committed; the next leader
 * might take it back. Method: all messages wait while the leader is asked twice. */
static void test_asked_twice(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c);
    struct replica_change change = add(c, 3);
    struct change_answer first, second;

    (void) state;
    node_world_run(c, 1000);
    c->hold_delivery = true;
    cluster_change_start(c, leader, &change, &first);
    node_world_settle(c);
    cluster_change_start(c, leader, &change, &second);
    node_world_settle(c);
    assert_int_equal(first.count + second.count, 0);
    c->hold_delivery = false;
    node_world_run(c, 100);
    assert_ok(first, true);
    assert_ok(second, false);
    cluster_free(c);
}

/* Goal: a promotion goes on under the next leader. Method: the leader stops after the learner was
 * added and before it is there. */
static void test_next_leader_goes_on(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c);
    struct replica_change change = add(c, 3);

    (void) state;
    assert_ok(cluster_change(c, leader, &change), true);
    node_world_stop(c, leader);
    cluster_join(c, 3);
    node_world_run(c, 5000);
    cluster_restart(c, leader);
    assert_int_equal(c->nodes[leader].failed, 0);
    cluster_await(c, 4, 0);
    cluster_free(c);
}

/* Goal: a request whose leader is lost is answered with an unknown outcome, or by the next leader;
 * never twice and never not at all. Method: the leader is stopped at once after it was asked. */
static void test_leader_lost(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), f = (leader + 1) % 3;
    struct replica_change change = add(c, 3);
    struct change_answer a;

    (void) state;
    cluster_change_start(c, f, &change, &a);
    replica_turn(c->nodes[f].replica); /* the call is on its way */
    node_world_stop(c, leader);
    node_world_run(c, 6000);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.code, 4);
    assert_non_null(strstr(a.message, "the outcome is unknown"));
    /* Asking again is how one finds out. */
    assert_int_equal(cluster_change(c, f, &change).code, 0);
    /* No leader at all: nothing was changed, and it says so. */
    node_world_stop(c, (leader + 2) % 3);
    node_world_run(c, 3000);
    change = of(REPLICA_CHANGE_REMOVE, 4);
    a = cluster_change(c, f, &change);
    assert_int_equal(a.code, 14);
    assert_non_null(strstr(a.message, "nothing was changed"));
    cluster_free(c);
}

/* Goal: 1 -> 3 -> 5 -> 3 -> 1 under submits loses nothing (issue list: "growing under load").
 * Method: submits at all times at a node that stays; at the end every acknowledged job is in the
 * last node's state. */
static void grow(struct node_world *c, unsigned slot, struct cluster_load *l, unsigned voters) {
    struct replica_change change = add(c, slot);

    cluster_join(c, slot);
    assert_ok(cluster_change(c, 0, &change), true);
    for (int i = 0; i < 40; i++) {
        cluster_submit(c, 0, l);
        node_world_run(c, 20);
    }
    cluster_await(c, voters, 0);
}

static void shrink(struct node_world *c, unsigned slot, struct cluster_load *l, unsigned voters) {
    struct replica_change change = of(REPLICA_CHANGE_REMOVE, slot + 1);

    assert_ok(cluster_change(c, 0, &change), true);
    for (int i = 0; i < 40; i++) {
        cluster_submit(c, 0, l);
        node_world_run(c, 20);
    }
    cluster_await(c, voters, 0);
    node_world_run(c, 6000);
    assert_null(c->nodes[slot].replica);
    assert_int_equal(c->nodes[slot].failed, ERR_FOREIGN);
}

static void test_grow_and_shrink(void **state) {
    struct node_world *c = cluster_new(1);
    struct cluster_load load = {0};
    uint8_t a[16], b[16];

    (void) state;
    for (unsigned slot = 1; slot < 5; slot++)
        grow(c, slot, &load, slot + 1);
    node_world_run(c, 2000);
    for (unsigned i = 1; i < 5; i++) {
        fsm_digest(replica_fsm(c->nodes[0].replica), a);
        fsm_digest(replica_fsm(c->nodes[i].replica), b);
        assert_memory_equal(a, b, sizeof(a));
    }
    for (unsigned slot = 4; slot > 0; slot--)
        shrink(c, slot, &load, slot);
    node_world_run(c, 6000);
    assert_int_equal(load.other, 0);
    assert_int_equal(load.acked, load.sent);
    for (unsigned i = 0; i < load.acked; i++)
        assert_non_null(fsm_job_find(replica_fsm(c->nodes[0].replica), load.seqs[i]));
    cluster_free(c);
}

/* Goal: leadership goes to who was asked for, or to anybody; the answer comes when it is there, at
 * whichever node one asks. */
static void test_transfer(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), a = (leader + 1) % 3, b = (leader + 2) % 3;
    struct replica_change change = add(c, 3);
    struct change_answer got;

    (void) state;
    got = cluster_transfer(c, b, a + 1);
    assert_int_equal(got.code, 0);
    assert_int_equal(replica_leader(c->nodes[b].replica), a + 1);
    assert_int_equal(cluster_transfer(c, a, b + 1).code, 0);
    assert_int_equal(replica_leader(c->nodes[a].replica), b + 1);
    assert_int_equal(cluster_transfer(c, a, b + 1).code, 0); /* leads already */
    assert_int_equal(cluster_transfer(c, leader, 0).code, 0);
    assert_int_not_equal(replica_leader(c->nodes[leader].replica), b + 1);
    got = cluster_transfer(c, leader, 9);
    assert_int_equal(got.code, 5);
    change.stay_learner = true;
    assert_ok(cluster_change(c, 0, &change), true);
    got = cluster_transfer(c, leader, 4);
    assert_int_equal(got.code, 9);
    assert_non_null(strstr(got.message, "not a voter"));
    leader = node_world_lead(c);
    a = (leader + 1) % 3;
    node_world_stop(c, a);
    got = cluster_transfer(c, leader, a + 1); /* not yet known to be dead */
    assert_int_equal(got.code, 9);
    assert_non_null(strstr(got.message, "could not take over"));
    node_world_run(c, 5000);
    got = cluster_transfer(c, leader, a + 1);
    assert_int_equal(got.code, 9);
    assert_non_null(strstr(got.message, "is unreachable"));
    cluster_free(c);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_add),
        cmocka_unit_test(test_waiting),
        cmocka_unit_test(test_promote_and_demote),
        cmocka_unit_test(test_remove),
        cmocka_unit_test(test_leader_removes_itself),
        cmocka_unit_test(test_replace),
        cmocka_unit_test(test_replace_at_same_address),
        cmocka_unit_test(test_add_older_program),
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_removal_after_a_death),
        cmocka_unit_test(test_last_voter),
        cmocka_unit_test(test_caught_up),
        cmocka_unit_test(test_settling),
        cmocka_unit_test(test_removal_not_applied),
        cmocka_unit_test(test_new_leader_waits),
        cmocka_unit_test(test_one_at_a_time),
        cmocka_unit_test(test_asked_twice),
        cmocka_unit_test(test_next_leader_goes_on),
        cmocka_unit_test(test_leader_lost),
        cmocka_unit_test(test_grow_and_shrink),
        cmocka_unit_test(test_transfer),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
