/* A replica leaves entries and reads for the next iteration when their share is spent. */
#include "unit/core/node/node_world.h"
#include "unit/share_clock.h"

#include "core/node/replica_internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define CALLS 200
#define UNAPPLIED_BYTES 1024

static struct answer answers[CALLS];

static size_t answered(void) {
    size_t count = 0;

    for (size_t i = 0; i < CALLS; i++)
        count += answers[i].count == 1 && answers[i].status == REPLICA_OK;
    return count;
}

/* Runs iterations until all calls are answered. Each must answer between 1 and @most. */
static void drain(struct replica *r, struct share_clock *c, size_t most) {
    for (size_t before; (before = answered()) < CALLS;) {
        assert_true(mono_diff_ns(replica_deadline(r), replica_now(r)) <= NS_PER_MS);
        share_finish(&c->meter, c->now, NULL);
        replica_turn(r);
        assert_in_range(answered() - before, 1, most);
    }
    r->env.shares = NULL;
}

/* Commits the submits, and lets enough time pass for an election. */
static void submit_all(struct node_world *w, unsigned leader) {
    const uint64_t term = raft_term(w->nodes[leader].replica->raft);

    for (size_t i = 0; i < CALLS; i++) {
        assert_int_equal(node_world_submit(w, leader, "", 0, MONO_NEVER, &answers[i]), 0);
        node_world_run(w, 5);
    }
    assert_int_equal(raft_term(w->nodes[leader].replica->raft), term);
}

/* Goal: a backlog of entries is applied in shares. Method: the share is not renewed while the
 * entries are committed. */
static void test_apply(void **state) {
    struct node_world w;
    const unsigned leader = node_world_begin(&w, 3);
    struct share_clock c;

    (void) state;
    share_clock_init(&c, SHARE_APPLY);
    w.nodes[leader].replica->env.shares = &c.meter;
    submit_all(&w, leader);
    assert_true(answered() < CALLS / 2);
    drain(w.nodes[leader].replica, &c, 4 * SLICES_PER_SHARE);
    node_world_close(&w);
}

static void test_reads(void **state) {
    struct node_world w;
    const unsigned leader = node_world_begin(&w, 1);
    struct replica *r = w.nodes[leader].replica;
    struct share_clock c;

    (void) state;
    node_world_run(&w, 100);
    share_clock_init(&c, SHARE_READS);
    r->env.shares = &c.meter;
    for (size_t i = 0; i < CALLS; i++) {
        answers[i] = (struct answer){.world = &w};
        assert_int_equal(replica_read(r, MONO_NEVER, answer_read, &answers[i]), 0);
    }
    drain(r, &c, SLICES_PER_SHARE);
    node_world_close(&w);
}

static bool always_busy(struct kv *kv) {
    (void) kv;
    return true;
}

/* Goal: while the store is busy and the overlay is full, applying pauses and heartbeats continue.
 */
static void test_busy_store(void **state) {
    const struct kv_ops *real;
    struct node_world w;
    struct kv_ops busy;
    unsigned leader;

    (void) state;
    node_world_init(&w, 3);
    w.options.fsm.overlay_bytes_max = 4096;
    node_world_open(&w);
    leader = node_world_lead(&w);
    busy = *(real = w.nodes[leader].kv->ops);
    busy.is_busy = always_busy;
    w.nodes[leader].kv->ops = &busy;
    submit_all(&w, leader);
    assert_true(answered() < CALLS / 2);
    w.nodes[leader].kv->ops = real;
    node_world_run(&w, 2);
    assert_int_equal(answered(), CALLS);
    node_world_close(&w);
}

/* Goal: a node with a busy store holds a bounded number of unapplied entries, postpones its
 * snapshot, and catches up later. Method: the calls go to another node, which can answer them. */
static void check_backlog(bool is_leader) {
    const struct kv_ops *real;
    struct node_world w;
    struct kv_ops busy;
    struct replica *r;
    unsigned leader, slow, other;
    uint64_t taken;

    node_world_init(&w, 3);
    w.options.fsm.overlay_bytes_max = 4096;
    w.options.raft.unapplied_bytes_max = UNAPPLIED_BYTES;
    node_world_open(&w);
    leader = node_world_lead(&w);
    other = (leader + 1) % 3;
    slow = is_leader ? leader : (leader + 2) % 3;
    r = w.nodes[slow].replica;
    node_world_run(&w, 100);
    busy = *(real = w.nodes[slow].kv->ops);
    busy.is_busy = always_busy;
    w.nodes[slow].kv->ops = &busy;
    submit_all(&w, other);
    assert_in_range(raft_last_index(r->raft) - fsm_applied_index(r->fsm), 1, CALLS / 4);
    assert_int_equal(raft_commit(r->raft), raft_last_index(r->raft));
    assert_true(is_leader || answered() == CALLS);
    taken = r->snapshots.taken;
    replica_snapshot_now(r);
    node_world_run(&w, 100);
    assert_int_equal(r->snapshots.taken, taken);

    w.nodes[slow].kv->ops = real;
    node_world_run(&w, 1000);
    assert_true(r->snapshots.taken > taken);
    assert_int_equal(node_world_submit(&w, slow, "", 0, MONO_NEVER, &answers[0]), 0);
    node_world_run(&w, 1000);
    assert_int_equal(answers[0].status, REPLICA_OK);
    assert_int_equal(fsm_applied_index(r->fsm), raft_last_index(w.nodes[leader].replica->raft));
    node_world_close(&w);
}

static void test_busy_store_backlog(void **state) {
    (void) state;
    check_backlog(/* is_leader= */ false);
    check_backlog(/* is_leader= */ true);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_apply), cmocka_unit_test(test_reads),
                                       cmocka_unit_test(test_busy_store),
                                       cmocka_unit_test(test_busy_store_backlog)};

    return cmocka_run_group_tests_name("node_shares", tests, NULL, NULL);
}
