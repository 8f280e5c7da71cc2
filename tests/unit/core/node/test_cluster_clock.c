/* Nodes whose clocks are wrong, through real replicas.
 *
 * Goal: what is stamped follows the time of most voters, whoever leads; a leader whose clock is off
 * gives leadership to a node whose clock is right, once; without a majority that agrees the time
 * goes on. Method: three nodes under virtual time, each with a clock that the test sets; the log's
 * stamps are read from the state. */
#include "unit/core/node/cluster_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/fsm/fsm_state.h"
#include "core/node/replica_internal.h"
#include "sim/fakes/kv_mem.h"

#define DAY_MS 86400000LL
#define SLACK_MS 1100 /* clocks that agree may be a second apart, and a message takes a while */

static int64_t right_ms(const struct node_world *c) {
    return 1700000000000 + (int64_t) (c->now_ns / NS_PER_MS);
}

/* A job is submitted at @slot: the state's newest stamp less the right time. */
static int64_t stamp_off(struct node_world *c, unsigned slot) {
    struct cluster_load l = {.cluster = c};

    cluster_submit(c, slot, &l);
    for (int i = 0; i < 100 && l.acked == 0; i++)
        node_world_run(c, 1);
    assert_int_equal(l.acked, 1);
    return fsm_last_now_ms(replica_fsm(c->nodes[slot].replica)) - right_ms(c);
}

static void assert_right(struct node_world *c, unsigned slot) {
    int64_t off_ms = stamp_off(c, slot);

    if (llabs(off_ms) > SLACK_MS)
        fail_msg("a stamp is off by %lld ms", (long long) off_ms);
}

/* From the first moment on, and for as long as it is off. */
static void test_leader_is_off(void **state) {
    static const int64_t off_ms[] = {3 * DAY_MS, -3 * DAY_MS, 5000, 7000 * DAY_MS};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(off_ms); i++) {
        struct node_world *c = cluster_new(3);
        unsigned first = node_world_lead(c), next;

        assert_right(c, first);
        c->nodes[first].wall_off_ms = off_ms[i];
        assert_right(c, first);
        node_world_run(c, 2000);
        next = node_world_lead(c);
        assert_int_not_equal(next, first);
        assert_right(c, next);
        for (int s = 0; s < 20; s++) {
            node_world_run(c, 1000);
            assert_int_equal(node_world_lead(c), next);
        }
        assert_right(c, next);
        c->nodes[first].wall_off_ms = 0;
        node_world_run(c, 2000);
        assert_right(c, next);
        cluster_free(c);
    }
}

/* It is made the leader by hand, and the others cannot take over: it leads on, by their time. */
static void test_nobody_better(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), dead = (leader + 1) % 3;
    int64_t off_ms;

    (void) state;
    node_world_stop(c, dead);
    node_world_run(c, 6000);
    c->nodes[leader].wall_off_ms = DAY_MS;
    node_world_run(c, 5000);
    assert_int_equal(node_world_lead(c), leader);
    assert_right(c, leader); /* of two that differ neither is believed: the time goes on */
    assert_true(cluster_clock_is_off(c->nodes[leader].replica, leader + 1, &off_ms));
    cluster_restart(c, dead);
    node_world_run(c, 3000);
    assert_int_not_equal(node_world_lead(c), leader);
    assert_right(c, node_world_lead(c));
    cluster_free(c);
}

/* Who starts with a wrong clock and is elected at once has heard the others with their votes. */
static void test_cold_start(void **state) {
    (void) state;
    for (unsigned wrong = 0; wrong < 3; wrong++) {
        struct node_world *c = cluster_new(3);
        unsigned leader;

        for (unsigned i = 0; i < 3; i++)
            node_world_stop(c, i);
        c->nodes[wrong].wall_off_ms = DAY_MS;
        for (unsigned i = 0; i < 3; i++)
            cluster_restart(c, i);
        leader = node_world_lead(c);
        assert_right(c, leader);
        node_world_run(c, 15000);
        assert_int_not_equal(node_world_lead(c), wrong);
        assert_right(c, node_world_lead(c));
        cluster_free(c);
    }
}

/* Two of three nodes start, and the clock of one is behind. Only the end of the log tells which is
 * right, and their states do not have it yet. */
static void test_cold_start_without_agreement(void **state) {
    (void) state;
    for (unsigned wrong = 0; wrong < 2; wrong++) {
        struct node_world *c = cluster_new(3);

        assert_right(c, node_world_lead(c));
        node_world_run(c, 200);
        for (unsigned i = 0; i < 3; i++)
            node_world_stop(c, i);
        c->nodes[wrong].wall_off_ms = -DAY_MS;
        for (unsigned i = 0; i < 2; i++) {
            c->nodes[i].kv->ops->close(c->nodes[i].kv);
            assert_int_equal(kv_mem_new(0, &c->nodes[i].kv), 0);
            cluster_restart(c, i);
        }
        node_world_run(c, 3000);
        assert_right(c, node_world_lead(c));
        cluster_free(c);
    }
}

/* One node alone is its own majority. */
static void test_single(void **state) {
    struct node_world *c = cluster_new(1);

    (void) state;
    assert_right(c, 0);
    c->nodes[0].wall_off_ms = DAY_MS;
    node_world_run(c, 1000);
    assert_true(llabs(stamp_off(c, 0) - DAY_MS) <= SLACK_MS);
    cluster_free(c);
}

/* Its state is behind its log: an hour after it was written, the log tells again that the clock was
 * set. The hour in which the node was off is no step. */
static void test_step_read_again(void **state) {
    struct node_world *c = cluster_new(1);
    struct node_world_node *n = &c->nodes[0];

    (void) state;
    n->wall_off_ms = DAY_MS;
    node_world_run(c, 1000);
    assert_true(llabs(replica_fsm(n->replica)->clock_steps_ms - DAY_MS) <= SLACK_MS);
    node_world_stop(c, 0);
    n->kv->ops->close(n->kv);
    assert_int_equal(kv_mem_new(0, &n->kv), 0);
    c->now_ns += 3600 * NS_PER_S;
    cluster_restart(c, 0);
    (void) node_world_lead(c);
    assert_true(llabs(stamp_off(c, 0) - DAY_MS) <= SLACK_MS);
    assert_true(llabs(replica_fsm(n->replica)->clock_steps_ms - DAY_MS) <= SLACK_MS);
    cluster_free(c);
}

/* All clocks are set, and each node tells the others. */
static void set_clocks(struct node_world *c, int64_t off_ms) {
    for (unsigned i = 0; i < 3; i++) {
        c->nodes[i].wall_off_ms = off_ms;
        c->nodes[i].replica->facts_at = (struct mono){0};
    }
    node_world_run(c, 5);
}

/* Ages are stamps less the sum of steps. If they leapt, every idempotency key would be forgotten.
 */
static void assert_nothing_aged(struct node_world *c, unsigned slot) {
    int64_t off_ms = stamp_off(c, slot) - fsm_clock_steps_ms(replica_fsm(c->nodes[slot].replica));

    if (llabs(off_ms) > SLACK_MS)
        fail_msg("ages are off by %lld ms", (long long) off_ms);
}

/* A new leader has its predecessor's step in its log, and stamps before it has applied it. */
static void test_step_inherited(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned first = node_world_lead(c);
    struct answer answers[2];

    (void) state;
    node_world_run(c, 2000);
    for (unsigned i = 1; i < 3; i++)
        c->nodes[(first + i) % 3].hold_disk = true;
    set_clocks(c, -3 * DAY_MS);
    assert_true(cluster_clock_steps(c->nodes[first].replica));
    node_world_cut_off(c, first, true);
    for (unsigned i = 1; i < 3; i++) {
        c->nodes[(first + i) % 3].hold_disk = false;
        assert_int_equal(node_world_submit(c, (first + i) % 3, "key", REPLICA_RETRY_SAFE,
                                           MONO_NEVER, &answers[i - 1]),
                         0);
    }
    node_world_run(c, 2000);
    assert_true(answers[0].count == 1 && answers[1].count == 1);
    assert_nothing_aged(c, node_world_lead(c));
    cluster_free(c);
}

/* A leader's step reaches nobody, the clocks are set back, and the node leads again. */
static void test_step_lost(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned first = node_world_lead(c);
    const struct raft_event back = {.type = RAFT_EV_TRANSFER, .transfer_to = c->nodes[first].id};

    (void) state;
    node_world_run(c, 2000);
    c->cut[first][(first + 1) % 3] = c->cut[first][(first + 2) % 3] = true;
    set_clocks(c, 3 * DAY_MS);
    assert_true(cluster_clock_steps(c->nodes[first].replica));
    set_clocks(c, 0);
    node_world_run(c, 2000);
    node_world_cut_off(c, first, false);
    node_world_run(c, 2000);
    assert_int_equal(replica_step(c->nodes[node_world_lead(c)].replica, &back, NULL), 0);
    node_world_run(c, 2000);
    assert_int_equal(node_world_lead(c), first);
    assert_nothing_aged(c, first);
    cluster_free(c);
}

/* A leader that is still choosing among clocks stamps an entry by one that is ahead, and then
 * chooses another. A step before that entry is applied must be measured from its stamp. Otherwise
 * the time less the steps goes back, and every delay grows by the difference. */
static void test_step_after_unapplied_stamp(void **state) {
    const int64_t ahead_ms = 120000;
    struct node_world *c = cluster_new(1);
    struct node_world_node *n = &c->nodes[0];
    struct answer answer;

    (void) state;
    n->hold_disk = true;
    cluster_clock_forget(n->replica);
    n->wall_off_ms = ahead_ms;
    assert_int_equal(node_world_submit(c, 0, "", 0, MONO_NEVER, &answer), 0);
    node_world_settle(c);
    cluster_clock_forget(n->replica);
    n->wall_off_ms = 0;
    (void) cluster_clock_now(n->replica);
    n->wall_off_ms = -DAY_MS;
    replica_on_clock_changed(n->replica);
    node_world_settle(c);
    assert_true(cluster_clock_steps(n->replica));
    n->hold_disk = false;
    node_world_run(c, 100);
    assert_true(llabs(stamp_off(c, 0) - fsm_clock_steps_ms(replica_fsm(n->replica)) - ahead_ms) <=
                SLACK_MS);
    cluster_free(c);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_leader_is_off),
        cmocka_unit_test(test_nobody_better),
        cmocka_unit_test(test_cold_start),
        cmocka_unit_test(test_single),
        cmocka_unit_test(test_step_read_again),
        cmocka_unit_test(test_step_inherited),
        cmocka_unit_test(test_step_lost),
        cmocka_unit_test(test_cold_start_without_agreement),
        cmocka_unit_test(test_step_after_unapplied_stamp),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
