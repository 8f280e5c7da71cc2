/* Goal: a node whose state differs from the majority's is quarantined and repaired, and nothing is
 * repaired without a majority. Method: real replicas in a node_world; a record that no log entry
 * produced is planted in some states. Holding a node's bulk thread keeps it in quarantine. */
#include "unit/core/node/cluster_world.h"
#include "unit/core/node/node_snapshot_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <errno.h>

#include "core/node/replica_internal.h"
#include "core/storage/io.h"
#include "sim/faults/divergence.h"

static struct node_world world;
static struct node_world *const w = &world;

static struct replica *node(unsigned slot) {
    return w->nodes[slot].replica;
}

/* Returns the slot of the leader of a new cluster whose nodes have exchanged their facts. */
static unsigned begin(unsigned count) {
    snapshot_world_init(w, count);
    w->options.snapshot_chunk_bytes = 1024;
    node_world_open(w);
    submit_jobs(w, node_world_lead(w), 20, 200);
    node_world_run(w, 2000);
    return node_world_lead(w);
}

static int teardown(void **state) {
    (void) state;
    node_world_close(w);
    memset(w, 0, sizeof(*w));
    return 0;
}

static void plant(unsigned slot, unsigned variant) {
    assert_int_equal(divergence_plant(node(slot)->fsm, variant), 0);
}

/* Applies one more entry, so that planted records appear in the digests, and waits. */
static void apply_and_wait(uint64_t ms) {
    submit_jobs(w, node_world_lead(w), 1, 10);
    node_world_run(w, ms);
}

static void hold_in_quarantine(unsigned slot) {
    w->nodes[slot].hold_bulk = true;
    plant(slot, slot);
    apply_and_wait(2000);
    assert_true(replica_is_quarantined(node(slot)));
}

static bool has_alarm(unsigned slot, enum alarm_kind kind) {
    return node_alarm(node(slot), kind)->kind == kind;
}

static uint64_t repairs(unsigned slot) {
    return node(slot)->divergence.record.repair.count;
}

/* All running nodes have the same healthy state and know it. */
static void assert_converged(void) {
    uint8_t want[DIGEST_BYTES], got[DIGEST_BYTES];

    apply_and_wait(2500);
    fsm_digest(node(node_world_lead(w))->fsm, want);
    for (unsigned i = 0; i < w->count; i++) {
        if (!node(i))
            continue;
        fsm_digest(node(i)->fsm, got);
        assert_memory_equal(got, want, sizeof(want));
        assert_false(divergence_is_planted(node(i)->fsm));
        assert_false(replica_is_quarantined(node(i)));
        assert_false(has_alarm(i, ALARM_NO_MAJORITY));
        if (!w->nodes[i].older_version)
            assert_int_equal(node(i)->divergence.verified_index, replica_applied(node(i)));
    }
}

static struct change_answer change(enum replica_change_kind kind, unsigned slot) {
    const struct replica_change c = {.kind = kind, .id = slot + 1};
    struct change_answer a = cluster_change(w, node_world_lead(w), &c);

    node_world_run(w, 200);
    return a;
}

/* Returns the digest in the header of the saved copy, after checking every block of the file. */
static bool read_copy(unsigned slot, uint8_t ret_digest[DIGEST_BYTES]) {
    const struct disk *disk = sim_disk_interface(w->nodes[slot].disk);
    static uint8_t data[1 << 20];
    struct snapshot_block b = {0};
    struct disk_file *f = NULL;
    size_t len = 0, used = 0;

    if (disk->ops->open(disk->ctx, DIVERGED_COPY_NAME, DISK_RDONLY, &f) == -ENOENT)
        return false;
    assert_int_equal(io_read_full(disk, f, 0, data, sizeof(data), &len), 0);
    (void) io_close(disk, f);
    for (size_t at = 0; at < len; at += used) {
        Chronos__Internal__V1__SnapshotHeader *h;

        assert_int_equal(snapshot_block_parse(slice_of(data + at, len - at), &b, &used, NULL), 0);
        if (at > 0)
            continue;
        h = chronos__internal__v1__snapshot_header__unpack(NULL, b.payload.len, b.payload.data);
        memcpy(ret_digest, &h->digest_low, 8);
        memcpy(ret_digest + 8, &h->digest_high, 8);
        chronos__internal__v1__snapshot_header__free_unpacked(h, NULL);
    }
    assert_int_equal(b.kind, SNAPSHOT_BLOCK_LAST);
    return true;
}

/* ---- detection and repair -------------------------------------------------------------------- */

/* The largest possible minority diverges, with and without the leader. */
static void test_minorities_are_repaired(void **state) {
    for (unsigned count = 3; count <= 7; count++)
        for (unsigned offset = 0; offset < 2; offset++) {
            unsigned first = begin(count) + offset, minority = (count - 1) / 2;

            for (unsigned i = 0; i < minority; i++)
                plant((first + i) % count, 0);
            apply_and_wait(3000);
            assert_converged();
            for (unsigned i = 0; i < count; i++)
                assert_int_equal(repairs((first + i) % count), i < minority);
            (void) teardown(state);
        }
}

static void test_single_node_raises_nothing(void **state) {
    (void) state;
    plant(begin(1), 0);
    apply_and_wait(10000);
    assert_int_equal(node(0)->divergence.alarm.kind, ALARM_NONE);
    assert_int_equal(node(0)->divergence.verified_index, replica_applied(node(0)));
}

/* The nodes restart at different times, so they report at different times, and entries are applied
 * between any two reports. */
static void test_detection_under_load(void **state) {
    unsigned leader = begin(3), victim = (leader + 1) % 3;

    (void) state;
    for (unsigned i = 1; i <= 2; i++) {
        node_world_stop(w, (leader + i) % 3);
        node_world_restart(w, (leader + i) % 3);
        node_world_run(w, 330);
    }
    plant(victim, 0);
    for (unsigned ms = 0; ms < 4000 && repairs(victim) == 0; ms += 2) {
        submit_jobs(w, leader, 1, 10);
        node_world_run(w, 2);
    }
    assert_int_equal(repairs(victim), 1);
    assert_converged();
}

static void test_learner_of_a_single_voter_is_repaired(void **state) {
    unsigned learner = 1 - begin(2);

    (void) state;
    assert_int_equal(change(REPLICA_CHANGE_DEMOTE, learner).code, 0);
    hold_in_quarantine(learner);
    assert_int_equal(change(REPLICA_CHANGE_PROMOTE, learner).code, 0);
    node_world_run(w, 2000);
    assert_int_equal(membership_voters(cluster_config(w, learner)), 1);
    w->nodes[learner].hold_bulk = false;
    cluster_await(w, 2, 0);
    assert_int_equal(repairs(learner), 1);
    assert_converged();
}

/* ---- quarantine ------------------------------------------------------------------------------ */

static void on_status(void *arg, enum replica_status status, struct slice bytes) {
    assert_int_equal(status, REPLICA_OK);
    *(Chronos__V1__GetClusterStatusResponse **) arg =
        chronos__v1__get_cluster_status_response__unpack(NULL, bytes.len, bytes.data);
}

static void assert_status_shows_quarantine(unsigned asked, unsigned victim) {
    Chronos__V1__GetClusterStatusResponse *s = NULL;

    assert_int_equal(replica_cluster_status(node(asked), 0, MONO_NEVER, on_status, &s), 0);
    node_world_run(w, 10);
    assert_non_null(s);
    assert_true(s->nodes[victim]->quarantined);
    assert_int_equal(s->n_alarms, 1);
    assert_non_null(strstr(s->alarms[0], ": diverged: "));
    assert_int_equal(s->active_alarms[0]->severity, SEVERITY(CRITICAL));
    chronos__v1__get_cluster_status_response__free_unpacked(s, NULL);
}

static void test_quarantined_leader_serves_nothing(void **state) {
    unsigned victim = begin(3), leader;
    struct replica_view *view = NULL;
    struct answer a = {.world = w};

    (void) state;
    hold_in_quarantine(victim);
    leader = node_world_lead(w);
    assert_int_not_equal(leader, victim);
    assert_int_equal(node_world_submit(w, victim, "", 0, MONO_NEVER, &a), REPLICA_DIVERGED);
    assert_int_equal(replica_read(node(victim), MONO_NEVER, answer_read, &a), REPLICA_DIVERGED);
    assert_int_equal(replica_view_open(node(victim), &view), -EBUSY);
    for (unsigned i = 0; i < 3; i++)
        assert_status_shows_quarantine(i, victim);
    assert_non_null(strstr(cluster_transfer(w, leader, victim + 1).message, "quarantined"));
    assert_int_equal(cluster_transfer(w, leader, 0).code, 0);
    assert_int_equal(node_world_lead(w), 3 - leader - victim);
    assert_int_equal(change(REPLICA_CHANGE_DEMOTE, leader).code, 0);
    assert_non_null(
        strstr(change(REPLICA_CHANGE_DEMOTE, 3 - leader - victim).message, "quarantined"));
}

static void on_view(void *arg, int rc, struct slice blocks, bool last) {
    (void) blocks;
    (void) last;
    *(int *) arg = rc;
}

/* The victim's disk is held, so it applies nothing and its requests stay pending. */
static void test_pending_requests_fail(void **state) {
    unsigned leader = begin(3), victim = (leader + 1) % 3;
    struct answer write, read = {.world = w};
    struct replica_view *view = NULL;
    int view_result = 1;

    (void) state;
    plant(victim, 0);
    apply_and_wait(100);
    assert_int_equal(replica_view_open(node(victim), &view), 0);
    w->nodes[victim].hold_disk = true;
    assert_int_equal(node_world_submit(w, victim, "", 0, MONO_NEVER, &write), 0);
    node_world_run(w, 10);
    assert_int_equal(replica_read(node(victim), MONO_NEVER, answer_read, &read), 0);
    node_world_run(w, 1500);
    assert_true(replica_is_quarantined(node(victim)));
    assert_int_equal(write.status, REPLICA_UNKNOWN);
    assert_int_equal(read.status, REPLICA_DIVERGED);
    replica_view_next(view, 1024, on_view, &view_result);
    node_world_run(w, 1);
    assert_int_equal(view_result, ERR_CLOSED);
    (void) replica_view_close(view);
    /* The received state is ahead of the durable log, so it must not be the current one yet. */
    node_world_crash(w, victim, SIM_DISK_KEEP_NONE, 0);
    node_world_restart(w, victim);
    assert_true(replica_is_quarantined(node(victim)));
    node_world_run(w, 5000);
    assert_converged();
}

/* With one node down, commits need the quarantined node, and the source cannot be verified anew. */
static void test_quarantined_node_counts_for_the_quorum(void **state) {
    unsigned leader = begin(3), victim = (leader + 1) % 3;

    (void) state;
    hold_in_quarantine(victim);
    node_world_stop(w, leader);
    submit_jobs(w, node_world_lead(w), 10, 10);
    node_world_run(w, 5000);
    w->nodes[victim].hold_bulk = false;
    node_world_run(w, 1000);
    assert_int_equal(repairs(victim), 1);
    assert_converged();
}

/* ---- crashes --------------------------------------------------------------------------------- */

/* The power fails after each job of the bulk thread in turn. Entries that the victim acknowledged
 * after the snapshot's index must survive, and so must the quarantine once the copy has started. */
static void test_crash_at_every_step(void **state) {
    bool repaired = false;

    for (unsigned jobs = 0; !repaired; jobs++) {
        unsigned leader = begin(3), victim = (leader + 1) % 3;
        struct node_world_node *n = &w->nodes[victim];
        uint8_t diverged[DIGEST_BYTES], saved[DIGEST_BYTES];
        uint64_t acknowledged;
        bool marked;

        hold_in_quarantine(victim);
        fsm_digest(node(victim)->fsm, diverged);
        n->hold_bulk = false;
        n->bulk_counted = true;
        for (unsigned i = 0; i < jobs && repairs(victim) == 0; i++) {
            n->bulk_budget = 1;
            submit_jobs(w, leader, 1, 10);
            node_world_run(w, 5);
        }
        repaired = repairs(victim) == 1;
        marked = node(victim)->divergence.copy.offset > 0;
        acknowledged = raft_durable_index(node(victim)->raft);
        node_world_crash(w, victim, SIM_DISK_KEEP_NONE, 0);
        node_world_restart(w, victim);
        assert_int_equal(raft_last_index(node(victim)->raft), acknowledged);
        if (marked)
            assert_true(replica_is_quarantined(node(victim)));
        node_world_run(w, 5000);
        assert_converged();
        if (marked || repaired) {
            assert_int_equal(repairs(victim), 1);
            assert_true(read_copy(victim, saved));
            assert_memory_equal(saved, diverged, sizeof(saved));
        }
        assert_in_range(jobs, 0, 100);
        (void) teardown(state);
    }
}

/* The victim stops accepting entries, and the leader compacts its log past them. */
static void test_repair_of_a_node_that_fell_behind(void **state) {
    unsigned leader = begin(3), victim = (leader + 1) % 3;

    (void) state;
    w->options.raft.unapplied_bytes_max = (size_t) 16 * JOB_BYTES;
    node_world_stop(w, victim);
    node_world_restart(w, victim);
    node_world_run(w, 500);
    hold_in_quarantine(victim);
    submit_jobs(w, leader, 600, JOB_BYTES);
    node_world_run(w, 2000);
    assert_true(raft_last_index(node(victim)->raft) < node(leader)->persist.log.base_index);
    w->nodes[victim].hold_bulk = false;
    node_world_run(w, 6000);
    assert_int_equal(repairs(victim), 1);
    assert_converged();
}

/* ---- what remains of a repair ---------------------------------------------------------------- */

static void test_second_repair_waits_and_replaces_the_copy(void **state) {
    unsigned victim = (begin(3) + 1) % 3;
    uint8_t diverged[DIGEST_BYTES], saved[DIGEST_BYTES];

    (void) state;
    plant(victim, 0);
    apply_and_wait(2000);
    assert_true(has_alarm(victim, ALARM_REPAIRED));
    plant(victim, 1);
    apply_and_wait(5000);
    assert_true(has_alarm(victim, ALARM_DIVERGED));
    fsm_digest(node(victim)->fsm, diverged);
    node_world_run(w, 6000);
    assert_int_equal(repairs(victim), 2);
    assert_true(read_copy(victim, saved));
    assert_memory_equal(saved, diverged, sizeof(saved));
    node_world_run(w, 600000);
    assert_int_equal(node(victim)->divergence.alarm.kind, ALARM_NONE);
}

static void test_repair_record_survives_an_ordinary_snapshot(void **state) {
    unsigned leader = begin(3), victim = (leader + 1) % 3;
    struct lag l = {.w = w, .leader = leader, .follower = victim};

    (void) state;
    plant(victim, 0);
    apply_and_wait(2000);
    node_world_cut_off(w, victim, true);
    lag_compact(&l, 600);
    lag_heal(&l);
    lag_wait_equal(&l);
    assert_int_equal(node(victim)->snapshots.installed, 2);
    assert_int_equal(repairs(victim), 1);
}

static void test_full_disk_skips_the_copy(void **state) {
    unsigned victim = (begin(3) + 1) % 3;
    uint8_t saved[DIGEST_BYTES];

    (void) state;
    w->nodes[victim].disk_total = 1ULL << 30;
    w->nodes[victim].disk_free = 1ULL << 20;
    node_world_run(w, 1500);
    plant(victim, 0);
    apply_and_wait(2000);
    assert_int_equal(repairs(victim), 1);
    assert_false(node(victim)->divergence.record.repair.copy_saved);
    assert_false(read_copy(victim, saved));
}

/* ---- no majority ----------------------------------------------------------------------------- */

static void assert_undecided(void) {
    for (unsigned i = 0; i < w->count; i++) {
        if (!node(i) || w->nodes[i].older_version)
            continue;
        assert_true(has_alarm(i, ALARM_NO_MAJORITY));
        assert_int_equal(repairs(i), 0);
    }
}

/* All nodes differ. The documented procedure demotes all but the one whose state is to be kept. */
static void test_no_majority_needs_the_operator(void **state) {
    for (unsigned count = 2; count <= 3; count++) {
        (void) begin(count);
        for (unsigned i = 1; i < count; i++)
            plant(i, i);
        apply_and_wait(30000);
        assert_undecided();
        for (unsigned i = 1; i < count; i++)
            assert_int_equal(change(REPLICA_CHANGE_DEMOTE, i).code, 0);
        node_world_run(w, 3000);
        for (unsigned i = 1; i < count; i++) {
            assert_int_equal(repairs(i), 1);
            assert_int_equal(change(REPLICA_CHANGE_PROMOTE, i).code, 0);
        }
        cluster_await(w, count, 0);
        assert_converged();
        (void) teardown(state);
    }
}

/* A copy of the diverged leader's state would outvote the healthy follower. */
static void test_disputed_state_is_not_spread(void **state) {
    unsigned leader = begin(3), healthy = (leader + 1) % 3, lagging = (leader + 2) % 3;
    struct lag l = {.w = w, .leader = leader, .follower = lagging};

    (void) state;
    node_world_cut_off(w, lagging, true);
    plant(leader, 0);
    lag_compact(&l, 600);
    node_world_run(w, 2000);
    lag_heal(&l);
    node_world_run(w, 20000);
    assert_int_equal(node(lagging)->snapshots.installed, 0);
    assert_true(has_alarm(healthy, ALARM_NO_MAJORITY));
    assert_int_equal(cluster_transfer(w, leader, healthy + 1).code, 0);
    assert_int_equal(change(REPLICA_CHANGE_DEMOTE, leader).code, 0);
    node_world_run(w, 10000);
    assert_int_equal(repairs(leader), 1);
    assert_converged();
}

/* The leader has diverged too, but does not know it: it hears only the victim and one other node.
 */
static void test_outvoted_leader_is_no_source(void **state) {
    unsigned leader = begin(5), victim = (leader + 1) % 5;

    (void) state;
    plant(leader, 0);
    plant(victim, 1);
    apply_and_wait(100);
    w->cut[(leader + 2) % 5][leader] = w->cut[(leader + 3) % 5][leader] = true;
    node_world_run(w, 4000);
    assert_false(replica_is_quarantined(node(leader)));
    assert_true(replica_is_quarantined(node(victim)));
    assert_int_equal(node(victim)->divergence.source, 0);
    memset(w->cut, 0, sizeof(w->cut));
    node_world_run(w, 5000);
    assert_converged();
}

/* ---- mixed versions -------------------------------------------------------------------------- */

static void test_older_node_does_not_break_a_tie(void **state) {
    unsigned older = begin(3);

    (void) state;
    w->nodes[older].older_version = true;
    node_world_run(w, 1500);
    plant((older + 1) % 3, 0);
    apply_and_wait(20000);
    assert_undecided();
    w->nodes[older].older_version = false;
    node_world_run(w, 3000);
    assert_converged();
}

static void test_older_leader_is_asked_to_transfer(void **state) {
    unsigned older = begin(5), victim = (older + 1) % 5;

    (void) state;
    w->nodes[older].older_version = true;
    node_world_run(w, 1500);
    plant(victim, 0);
    apply_and_wait(10000);
    assert_int_equal(repairs(victim), 1);
    assert_int_not_equal(node_world_lead(w), older);
    assert_converged();
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(test_minorities_are_repaired),
        TEST(test_single_node_raises_nothing),
        TEST(test_detection_under_load),
        TEST(test_learner_of_a_single_voter_is_repaired),
        TEST(test_quarantined_leader_serves_nothing),
        TEST(test_pending_requests_fail),
        TEST(test_quarantined_node_counts_for_the_quorum),
        TEST(test_crash_at_every_step),
        TEST(test_repair_of_a_node_that_fell_behind),
        TEST(test_second_repair_waits_and_replaces_the_copy),
        TEST(test_repair_record_survives_an_ordinary_snapshot),
        TEST(test_full_disk_skips_the_copy),
        TEST(test_no_majority_needs_the_operator),
        TEST(test_disputed_state_is_not_spread),
        TEST(test_outvoted_leader_is_no_source),
        TEST(test_older_node_does_not_break_a_tie),
        TEST(test_older_leader_is_asked_to_transfer),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
