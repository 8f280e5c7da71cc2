/* A disk that fills up, and one that rots. */
#include "unit/core/node/node_snapshot_fixture.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "unit/core/fsm/log_commands.h"
#include "core/node/replica_internal.h"
#include "sim/fakes/kv_mem.h"

#include "chronos/v1/cluster_service.pb-c.h"

#define MIB (1024ULL * 1024)

static void set_space(struct node_world *w, unsigned slot, uint64_t free_mib, uint64_t total_mib) {
    w->nodes[slot].disk_free = free_mib * MIB;
    w->nodes[slot].disk_total = total_mib * MIB;
    node_world_run(w, 2100); /* two looks, and the word spread */
}

struct status {
    unsigned count;
    Chronos__V1__GetClusterStatusResponse *s;
};

static void on_status(void *arg, enum replica_status status, struct slice bytes) {
    struct status *st = arg;

    assert_int_equal(status, REPLICA_OK);
    st->count++;
    st->s = chronos__v1__get_cluster_status_response__unpack(NULL, bytes.len, bytes.data);
    assert_non_null(st->s);
}

/* Goal: a nearly full disk refuses new jobs and nothing else, says so, and heals by itself. Method:
 * a single node; free space as told. */
static void test_disk_full(void **state) {
    struct node_world w;
    struct answer a;
    struct status st = {0};
    struct replica *r;
    uint64_t seq;

    (void) state;
    snapshot_world_init(&w, 1);
    w.options.disk_reserve_bytes = 256 * MIB;
    node_world_open(&w);
    (void) node_world_lead(&w);
    r = w.nodes[0].replica;
    set_space(&w, 0, 300, 1000);
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 10);
    assert_int_equal(a.status, REPLICA_OK);
    seq = a.job_seq;
    set_space(&w, 0, 255, 1000);
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), REPLICA_NO_SPACE);
    assert_int_equal(node_world_propose(&w, 0, log_cancel(seq), 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 10);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(replica_cluster_status(r, REPLICA_VIEW_LOCAL, MONO_NEVER, on_status, &st), 0);
    assert_int_equal(st.count, 1);
    assert_int_equal(st.s->n_alarms, 1);
    assert_int_equal(strncmp(st.s->alarms[0], "node 1: disk_full", 17), 0);
    assert_int_equal(st.s->nodes[0]->disk_free_bytes, 255 * MIB);
    chronos__v1__get_cluster_status_response__free_unpacked(st.s, NULL);
    set_space(&w, 0, 270, 1000); /* not enough beyond: no flapping */
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), REPLICA_NO_SPACE);
    set_space(&w, 0, 300, 1000);
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 10);
    assert_int_equal(a.status, REPLICA_OK);
    set_space(&w, 0, 400, 10000); /* 5% of a large one are more than the reserve */
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), REPLICA_NO_SPACE);
    node_world_close(&w);
}

/* Goal: a leader without room hands over to one with; while it leads all the same, it refuses what
 * others forward. Method: three nodes, first the leader's disk, then everybody's. */
static void test_leader_without_room(void **state) {
    struct node_world w;
    struct answer a;
    unsigned old, leader, other;

    (void) state;
    snapshot_world_init(&w, 3);
    w.options.disk_reserve_bytes = 256 * MIB;
    node_world_open(&w);
    old = node_world_lead(&w);
    node_world_run(&w, 2000);
    set_space(&w, old, 10, 1000);
    leader = node_world_lead(&w);
    assert_int_not_equal(leader, old);
    assert_int_equal(node_world_submit(&w, leader, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 100);
    assert_int_equal(a.status, REPLICA_OK);
    for (unsigned i = 0; i < 3; i++)
        if (i != leader)
            set_space(&w, i, 10, 1000);
    set_space(&w, leader, 10, 1000);
    assert_int_equal(node_world_lead(&w), leader); /* there is nobody better */
    other = (leader + 1) % 3;
    set_space(&w, other, 900, 1000);
    w.nodes[other].replica->disk_space.low = false;
    leader = node_world_lead(&w);
    for (unsigned i = 0; i < 3; i++) {
        struct replica *r = w.nodes[i].replica;

        if (i == leader) /* make sure that one without room leads */
            r->disk_space.low = true;
        else
            r->disk_space.low = false;
    }
    assert_int_equal(node_world_submit(&w, (leader + 1) % 3, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 60);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_NO_SPACE);
    node_world_close(&w);
}

/* Goal: a node without room that is elected all the same gives leadership away again, each time.
 * Method: it is handed leadership back, three times. */
static void test_elected_without_room(void **state) {
    struct node_world w;
    struct answer a;
    unsigned full, leader;

    (void) state;
    snapshot_world_init(&w, 3);
    w.options.disk_reserve_bytes = 256 * MIB;
    node_world_open(&w);
    full = node_world_lead(&w);
    node_world_run(&w, 2000);
    set_space(&w, full, 10, 1000);
    for (int i = 0; i < 3; i++) {
        uint64_t term;

        leader = node_world_lead(&w);
        assert_int_not_equal(leader, full);
        term = raft_term(replica_raft(w.nodes[leader].replica));
        replica_transfer_leadership(w.nodes[leader].replica, w.nodes[full].id);
        node_world_run(&w, 8000);
        /* There and back. */
        assert_true(raft_term(replica_raft(w.nodes[full].replica)) >= term + 2);
    }
    leader = node_world_lead(&w);
    assert_int_not_equal(leader, full);
    assert_int_equal(node_world_submit(&w, leader, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 100);
    assert_int_equal(a.status, REPLICA_OK);
    node_world_close(&w);
}

/* Goal: a follower without room passes submits on, for what the leader takes is written there all
 * the same; when the nodes with room are no majority nobody takes any. Method: three nodes, one
 * follower's disk, then the other's; all ways in. */
static void test_follower_without_room(void **state) {
    struct node_world w;
    struct answer a;
    unsigned leader, one, two;

    (void) state;
    snapshot_world_init(&w, 3);
    w.options.disk_reserve_bytes = 256 * MIB;
    node_world_open(&w);
    leader = node_world_lead(&w);
    node_world_run(&w, 2000);
    one = (leader + 1) % 3;
    two = (leader + 2) % 3;
    set_space(&w, one, 10, 1000);
    assert_true(w.nodes[one].replica->disk_space.low);
    assert_int_equal(node_world_submit(&w, one, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 100);
    assert_int_equal(a.status, REPLICA_OK);
    set_space(&w, two, 10, 1000);
    node_world_run(&w, 2100); /* the leader hears of it, and looks */
    assert_int_equal(node_world_lead(&w), leader);
    assert_int_equal(node_world_submit(&w, leader, "", 0, MONO_NEVER, &a), REPLICA_NO_SPACE);
    assert_int_equal(node_world_submit(&w, two, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 100);
    assert_int_equal(a.status, REPLICA_NO_SPACE);
    set_space(&w, one, 900, 1000);
    node_world_run(&w, 2100);
    assert_int_equal(node_world_submit(&w, leader, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 100);
    assert_int_equal(a.status, REPLICA_OK);
    node_world_close(&w);
}

/* Goal: a flipped bit in an old log segment is found by the scrub within a round, and repaired when
 * the state has those entries durably. */
static void test_scrub_repairs(void **state) {
    struct node_world w;
    struct replica *r;
    uint8_t *bytes;
    uint64_t len = 0, rounds;
    const char *name = NULL;

    (void) state;
    snapshot_world_init(&w, 1);
    w.options.scrub_interval_ns = 240 * NS_PER_S; /* the first after 10 s */
    w.options.snapshot_entries = 100000;
    node_world_open(&w);
    (void) node_world_lead(&w);
    r = w.nodes[0].replica;
    submit_jobs(&w, 0, 300, JOB_BYTES);
    node_world_run(&w, 15000);
    assert_true(r->scrub.rounds >= 1);
    assert_int_equal(r->scrub.repaired, 0);
    assert_int_equal(r->scrub.alarm.kind, ALARM_NONE);
    for (size_t i = 0; !name && sim_disk_name(w.nodes[0].disk, i); i++)
        if (strncmp(sim_disk_name(w.nodes[0].disk, i), "wal-", 4) == 0)
            name = sim_disk_name(w.nodes[0].disk, i);
    assert_non_null(name);
    bytes = sim_disk_bytes(w.nodes[0].disk, name, &len);
    assert_non_null(bytes);
    bytes[len / 2] ^= 4;
    rounds = r->scrub.rounds;
    node_world_run(&w, 300000);
    assert_true(r->scrub.rounds > rounds);
    assert_int_equal(r->scrub.repaired, 1);
    assert_int_equal(r->scrub.alarm.kind, ALARM_SCRUB);
    assert_true(r->persist.log.base_index > 0);
    submit_jobs(&w, 0, 10, 10);
    node_world_close(&w);
}

/* Goal: a damaged state ends the node, with the way out in words; it is never served on. */
static void test_scrub_stops(void **state) {
    struct node_world w;
    struct replica *r;
    struct errtext why = {0};

    (void) state;
    snapshot_world_init(&w, 1);
    w.options.scrub_interval_ns = 24 * NS_PER_S;
    node_world_open(&w);
    (void) node_world_lead(&w);
    r = w.nodes[0].replica;
    submit_jobs(&w, 0, 50, 100);
    replica_snapshot_now(r);
    node_world_run(&w, 100);
    assert_true(kv_mem_damage(w.nodes[0].kv, 7));
    w.nodes[0].may_fail = true;
    node_world_run(&w, 30000);
    assert_int_equal(replica_failed(r, &why), ERR_CORRUPT);
    assert_non_null(strstr(why.s, "chronos cluster replace"));
    node_world_close(&w);
}

/* Goal: a commit waits for one step of a spare segment at most, also after a time in which none was
 * needed. Method: one disk job at a time, and a submit always waits. */
static void test_spares_in_steps(void **state) {
    static const uint8_t spec[48 * 1024];
    static struct answer answers[140];
    unsigned steps = 0, in_a_row = 0;
    struct node_world w;

    (void) state;
    node_world_init(&w, 1);
    w.options.wal.segment_bytes = 4 * WAL_PREPARE_STEP_BYTES;
    w.options.wal.spare_segments = 2;
    node_world_open(&w);
    (void) node_world_lead(&w);
    w.nodes[0].hold_disk = true;
    for (size_t i = 0; i < ARRAY_LEN(answers); i++) {
        struct bytes *command = log_submit(slice_of(spec, sizeof(spec)), "");

        assert_int_equal(node_world_propose(&w, 0, command, 0, MONO_NEVER, &answers[i]), 0);
        node_world_settle(&w);
        in_a_row = w.nodes[0].replica->persist.kind == PERSIST_PREPARE ? in_a_row + 1 : 0;
        assert_true(in_a_row <= 1);
        steps += in_a_row;
        assert_true(held_jobs_run(&w.nodes[0].jobs));
    }
    assert_true(steps >= 8); /* two of the three segments that were used are replaced by now */
    w.nodes[0].hold_disk = false;
    node_world_settle(&w);
    node_world_close(&w);
}

/* Goal: a snapshot gives the log back one segment a disk job, until only what is to be kept is
 * left. */
static void test_release_in_steps(void **state) {
    const uint32_t segment = 64 * 1024;
    const struct persist *p;
    struct node_world w;

    (void) state;
    node_world_init(&w, 1);
    w.options.wal.segment_bytes = segment;
    w.options.log_bytes_kept = 2 * segment;
    node_world_open(&w);
    (void) node_world_lead(&w);
    p = &w.nodes[0].replica->persist;
    submit_jobs(&w, 0, 60, 8 * 1024);
    assert_true(p->log.bytes >= 8 * segment);
    w.nodes[0].hold_disk = true;
    replica_snapshot_now(w.nodes[0].replica);
    node_world_settle(&w);
    for (uint64_t before = p->log.bytes; held_jobs_run(&w.nodes[0].jobs); before = p->log.bytes) {
        assert_true(p->log.bytes + segment >= before);
        node_world_settle(&w);
    }
    assert_int_equal(p->log.bytes, 2 * segment);
    node_world_close(&w);
}

/* Goal: if one disk job covers several changes of the term, it saves the newest term. Method: a
 * follower's disk is blocked while the other two nodes transfer leadership back and forth. */
static void test_newest_term_is_saved(void **state) {
    struct node_world w;
    unsigned first = node_world_begin(&w, 3), second = (first + 1) % 3, slow = (first + 2) % 3;
    struct answer a;
    uint64_t term;

    (void) state;
    node_world_run(&w, 2000);
    w.nodes[slow].hold_disk = true;
    assert_int_equal(node_world_submit(&w, first, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 100);
    term = raft_term(replica_raft(w.nodes[slow].replica));
    replica_transfer_leadership(w.nodes[first].replica, w.nodes[second].id);
    node_world_run(&w, 100);
    replica_transfer_leadership(w.nodes[second].replica, w.nodes[first].id);
    node_world_run(&w, 100);
    assert_int_equal(raft_term(replica_raft(w.nodes[slow].replica)), term + 2);
    w.nodes[slow].hold_disk = false;
    node_world_settle(&w);
    node_world_stop(&w, slow);
    node_world_restart(&w, slow);
    assert_int_equal(raft_term(replica_raft(w.nodes[slow].replica)), term + 2);
    node_world_close(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_release_in_steps),      cmocka_unit_test(test_spares_in_steps),
        cmocka_unit_test(test_newest_term_is_saved),  cmocka_unit_test(test_disk_full),
        cmocka_unit_test(test_leader_without_room),   cmocka_unit_test(test_elected_without_room),
        cmocka_unit_test(test_follower_without_room), cmocka_unit_test(test_scrub_repairs),
        cmocka_unit_test(test_scrub_stops),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
