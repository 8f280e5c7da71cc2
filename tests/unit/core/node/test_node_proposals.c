/* Proposals: the bounded channel, deadlines and what they say, forwarding, what is tried again. */
#include "unit/core/node/node_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "unit/core/fsm/log_commands.h"
#include "core/node/replica_internal.h"

/* Goal: a committed submit is answered once, with its index and job; the same key gives the same
 * job. Method: one node. */
static void test_submit_answered(void **state) {
    struct node_world w;
    struct answer a, b;

    (void) state;
    (void) node_world_begin(&w, 1);
    assert_int_equal(node_world_submit(&w, 0, "k", REPLICA_RETRY_SAFE, MONO_NEVER, &a), 0);
    assert_int_equal(a.count, 0); /* never from within the call */
    node_world_settle(&w);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(a.code, FSM_OK);
    assert_true(a.index > 0 && a.index <= replica_applied(w.nodes[0].replica));
    assert_int_equal(node_world_submit(&w, 0, "k", REPLICA_RETRY_SAFE, MONO_NEVER, &b), 0);
    node_world_settle(&w);
    assert_int_equal(b.code, FSM_EXISTING);
    assert_int_equal(b.job_seq, a.job_seq);
    node_world_close(&w);
}

/* Goal: without a leader the channel takes what its bound says, then refuses at once; what waited
 * is told that nothing was submitted. Method: a follower alone, four places. */
static void test_channel_full_and_no_leader(void **state) {
    struct node_world w;
    struct answer a[5];

    (void) state;
    node_world_init(&w, 3);
    w.options.pending_proposals_max = 4;
    w.options.fsm.feature_level_max = 1; /* accepts work before it has formed */
    node_world_open(&w);
    for (unsigned i = 0; i < 3; i++)
        for (unsigned k = 0; k < 3; k++)
            w.cut[i][k] = true;
    for (int i = 0; i < 4; i++)
        assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a[i]), 0);
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a[4]), REPLICA_FULL);
    node_world_run(&w, 4900);
    assert_int_equal(a[0].count, 0);
    node_world_run(&w, 200);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(a[i].count, 1);
        assert_int_equal(a[i].status, REPLICA_NO_LEADER);
        assert_int_equal(a[i].at_ns, NS_PER_S + 5 * NS_PER_S);
    }
    assert_int_equal(a[4].count, 0);
    node_world_close(&w);
}

/* Goal: the caller's shorter deadline counts. Method: a node whose disk stands still: the entry is
 * appended and not durable, so the outcome is unknown. */
static void test_unknown_at_own_deadline(void **state) {
    struct node_world w;
    struct answer a;

    (void) state;
    (void) node_world_begin(&w, 1);
    w.nodes[0].hold_disk = true;
    assert_int_equal(node_world_submit(&w, 0, "", 0, node_world_in_ms(&w, 100), &a), 0);
    node_world_run(&w, 99);
    assert_int_equal(a.count, 0);
    node_world_run(&w, 2);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_UNKNOWN);
    w.nodes[0].hold_disk = false;
    node_world_run(&w, 50);
    assert_int_equal(a.count, 1); /* it commits now, and nobody is told twice */
    assert_int_equal(fsm_next_seq(replica_fsm(w.nodes[0].replica)), 2);
    node_world_close(&w);
}

/* Goal: a follower's submit is carried to the leader and answered from the follower's own log.
 * Method: three nodes. */
static void test_forwarded(void **state) {
    struct node_world w;
    struct answer a;
    unsigned leader;

    (void) state;
    leader = node_world_begin(&w, 3);
    node_world_run(&w, 100);
    assert_int_equal(node_world_submit(&w, (leader + 1) % 3, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 100);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(a.code, FSM_OK);
    node_world_close(&w);
}

/* True when @r takes this sending of a forwarded proposal for new. */
static bool takes_forward(struct replica *r, uint64_t origin, uint32_t attempt, uint64_t term) {
    Chronos__Internal__V1__ForwardProposal m = CHRONOS__INTERNAL__V1__FORWARD_PROPOSAL__INIT;
    _cleanup_(bytes_unrefp) struct bytes *command = log_cancel(77);
    _cleanup_(bytes_unrefp) struct bytes *data = proposals_wrap(command, origin);
    size_t before = r->forwards.inbox_count;

    assert_non_null(data);
    m.id = origin;
    m.attempt = attempt;
    m.term = term;
    m.command = (ProtobufCBinaryData){.data = data->data, .len = data->len};
    forwards_on_proposal(r, origin >> ORIGIN_COUNTER_BITS, &m);
    return r->forwards.inbox_count > before;
}

/* Goal: a late copy of a forwarded proposal is known, however often another one was tried
 * meanwhile. Its client may have been told that nothing was done. */
static void test_late_copy(void **state) {
    const uint64_t first = 2ULL << ORIGIN_COUNTER_BITS | 1, other = first + 1;
    struct node_world w;
    struct replica *r;

    (void) state;
    (void) node_world_begin(&w, 3);
    r = w.nodes[0].replica;
    assert_true(takes_forward(r, first, 2, 0));
    for (uint32_t attempt = 1; attempt <= FORWARD_SEEN_MAX + 1; attempt++)
        assert_true(takes_forward(r, other, attempt, 0));
    assert_false(takes_forward(r, first, 2, 0));
    assert_false(takes_forward(r, first, 1, 0));
    assert_true(takes_forward(r, first, 3, 0));
    node_world_close(&w);
}

/* Goal: a leader appends a fenced proposal only in the term of the fence. */
static void test_fence(void **state) {
    struct node_world w;
    unsigned leader = node_world_begin(&w, 3);
    struct replica *r = w.nodes[leader].replica;
    uint64_t origin = w.nodes[(leader + 1) % 3].id << ORIGIN_COUNTER_BITS;

    (void) state;
    node_world_run(&w, 1000);
    const uint64_t term = raft_term(r->raft), fences[] = {term + 1, term, 0};
    for (size_t i = 0; i < ARRAY_LEN(fences); i++) {
        const uint64_t index = raft_last_index(r->raft);

        assert_true(takes_forward(r, ++origin, 1, fences[i]));
        node_world_settle(&w);
        assert_int_equal(raft_last_index(r->raft) - index, i > 0);
    }
    node_world_close(&w);
}

/* Goal: a follower does not repeat a rejected proposal in a busy loop, and still delivers it.
 * Method: the leader restarts before the election timeout. A loop would never let the world settle.
 */
static void test_leader_restarted(void **state) {
    struct node_world w;
    unsigned old = node_world_begin(&w, 3), follower = (old + 1) % 3;
    struct answer a;

    (void) state;
    node_world_run(&w, 1000);
    node_world_crash(&w, old, SIM_DISK_KEEP_ALL, 0);
    node_world_restart(&w, old);
    assert_int_equal(node_world_submit(&w, follower, "", 0, MONO_NEVER, &a), 0);
    node_world_settle(&w);
    assert_int_equal(replica_leader(w.nodes[follower].replica), w.nodes[old].id);
    assert_int_equal(a.count, 0);
    node_world_run(&w, 3000);
    assert_true(a.count == 1 && a.status == REPLICA_OK);
    node_world_close(&w);
}

/* Goal: the late answers of an old leader do not affect the next transmission of a proposal.
 * Method: the proposal is lost, and the answers arrive while its repetition is on the way. */
static void test_late_answers(void **state) {
    Chronos__Internal__V1__ForwardResult res = CHRONOS__INTERNAL__V1__FORWARD_RESULT__INIT;
    struct node_world w;
    unsigned old = node_world_begin(&w, 3), follower = (old + 1) % 3, next = (old + 2) % 3;
    struct replica *r = w.nodes[follower].replica;
    struct answer a, other;

    (void) state;
    node_world_run(&w, 1000);
    w.cut[follower][old] = true;
    assert_int_equal(node_world_submit(&w, follower, "", 0, MONO_NEVER, &a), 0);
    node_world_settle(&w);
    res.id = r->proposals.in_flight.head->origin;
    res.attempt = 1;
    res.term = raft_term(r->raft);
    res.index = raft_last_index(r->raft) + 1;
    /* The next leader's log becomes longer than the follower's, so only it can be elected. */
    w.cut[old][follower] = true;
    assert_int_equal(node_world_submit(&w, next, "", 0, MONO_NEVER, &other), 0);
    node_world_run(&w, 10);
    node_world_cut_off(&w, old, true);
    r->proposals.forwarded += FORWARDED_MAX; /* holds back the repetition */
    node_world_run(&w, 1000);
    assert_int_equal(node_world_leader(&w), next);
    assert_int_equal(r->proposals.client.count, 1);
    r->proposals.forwarded -= FORWARDED_MAX;
    r->wants_turn = w.hold_delivery = true;
    node_world_settle(&w);
    for (int outcome = 1; outcome <= 4; outcome++) {
        res.outcome = (Chronos__Internal__V1__ForwardOutcome) outcome;
        proposals_on_forward_result(r, &res);
        assert_int_equal(r->proposals.forwarded, 1);
    }
    w.hold_delivery = false;
    node_world_run(&w, 100);
    assert_true(a.count == 1 && a.status == REPLICA_OK);
    assert_int_equal(fsm_next_seq(r->fsm), 3);
    node_world_close(&w);
}

/* Goal: a proposal that has reached the old leader is applied once, whether or not its entry
 * survives. Method: the follower hears nothing more from that leader, and the third node may get
 * the entry. */
static void test_answer_lost(void **state) {
    (void) state;
    for (int survives = 0; survives <= 1; survives++) {
        struct node_world w;
        unsigned old = node_world_begin(&w, 3), follower = (old + 1) % 3;
        struct answer a;

        node_world_run(&w, 1000);
        w.cut[old][follower] = true;
        w.cut[old][(old + 2) % 3] = !survives;
        assert_int_equal(node_world_submit(&w, follower, "", 0, MONO_NEVER, &a), 0);
        node_world_run(&w, 10);
        node_world_cut_off(&w, old, true);
        node_world_run(&w, 990);
        assert_true(a.count == 1 && a.status == REPLICA_OK);
        node_world_cut_off(&w, old, false);
        node_world_run(&w, 1000);
        assert_int_equal(fsm_next_seq(w.nodes[old].replica->fsm), 2);
        node_world_close(&w);
    }
}

/* Goal: after the loss of the leader, a proposal is applied once and within a second.
 * Method: the leader is cut
 * off with both on the way. */
static void test_leader_lost(_unused_ void **state) {
    struct node_world w;
    struct answer once, again;
    unsigned leader, follower;

    node_world_init(&w, 3);
    node_world_open(&w);
    leader = node_world_lead(&w);
    follower = (leader + 1) % 3;
    node_world_run(&w, 1000);
    node_world_cut_off(&w, leader, true);
    assert_int_equal(node_world_submit(&w, follower, "", 0, MONO_NEVER, &once), 0);
    assert_int_equal(node_world_submit(&w, follower, "key", REPLICA_RETRY_SAFE, MONO_NEVER, &again),
                     0);
    node_world_run(&w, 1000);
    assert_int_equal(again.count, 1);
    assert_int_equal(again.status, REPLICA_OK);
    assert_int_equal(once.count, 1);
    node_world_run(&w, 4100);
    assert_int_equal(once.count, 1);
    assert_int_equal(once.status, REPLICA_OK);
    assert_int_equal(fsm_next_seq(replica_fsm(w.nodes[follower].replica)), 3);
    node_world_close(&w);
}

/* Goal: a "no" that another try may still turn into a "yes" is no answer. Method: there is no such
 * job; asked of a healthy cluster, and of one whose leader was lost with the first try. */
static void test_no_of_one_try(void **state) {
    struct node_world w;
    struct answer a;
    unsigned leader, follower;

    (void) state;
    for (int lost = 0; lost <= 1; lost++) {
        leader = node_world_begin(&w, 3);
        follower = (leader + 1) % 3;
        node_world_run(&w, 100);
        node_world_cut_off(&w, leader, lost);
        assert_int_equal(
            node_world_propose(&w, follower, log_cancel(77), REPLICA_RETRY_SAFE, MONO_NEVER, &a),
            0);
        node_world_run(&w, 2000);
        assert_int_equal(a.count, 1);
        assert_int_equal(a.status, lost ? REPLICA_UNKNOWN : REPLICA_OK);
        assert_int_equal(a.code, lost ? -1 : FSM_NOT_FOUND);
        node_world_close(&w);
    }
}

static struct bytes *submit_unique(const char *key, Chronos__V1__UniqueConflict on_conflict) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    uint8_t packed[64];

    unique.key = pb_text("K");
    unique.on_conflict = on_conflict;
    spec.unique = &unique;
    return log_submit(slice_of(packed, chronos__v1__job_spec__pack(&spec, packed)), key);
}

static struct bytes *limit_pending_to_one(void) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    body.name = pb_text("default");
    body.fields = 1U << 6;
    body.max_pending = 1;
    return COMMAND(SET_QUEUE, body, 0);
}

/* Goal: a submit that met a held unique key or a full queue has an unknown result if an earlier
 * proposal of it can still commit. That one would create the job once the obstacle is gone. */
static void test_no_job_from_one_try(void **state) {
    (void) state;
    for (unsigned i = 0; i < 3; i++) {
        struct node_world w;
        struct answer a;
        unsigned leader = node_world_begin(&w, 3), follower = (leader + 1) % 3;
        struct bytes *commands[] = {limit_pending_to_one(), submit_unique("holder", 0),
                                    i < 2 ? submit_unique("key", (Chronos__V1__UniqueConflict) i)
                                          : log_submit((struct slice){0}, "key")};

        node_world_run(&w, 1000);
        for (size_t k = 0; k < ARRAY_LEN(commands); k++) {
            bool last = k + 1 == ARRAY_LEN(commands);

            node_world_cut_off(&w, leader, last);
            assert_int_equal(
                node_world_propose(&w, follower, commands[k], REPLICA_RETRY_SAFE, MONO_NEVER, &a),
                0);
            node_world_run(&w, 2000);
            assert_int_equal(a.count, 1);
            assert_int_equal(a.status, last ? REPLICA_UNKNOWN : REPLICA_OK);
        }
        node_world_close(&w);
    }
}

/* Goal: an entry that a deposed leader appended and nobody else has is proposed again, since it
 * certainly is lost. Method: the leader is cut off, appends, sees the new leader's log. */
static void test_lost_entry_proposed_again(void **state) {
    struct node_world w;
    struct answer a;
    unsigned leader;

    (void) state;
    leader = node_world_begin(&w, 3);
    node_world_run(&w, 100);
    node_world_cut_off(&w, leader, true);
    assert_int_equal(node_world_submit(&w, leader, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 2000);
    assert_int_equal(a.count, 0);
    node_world_cut_off(&w, leader, false);
    node_world_run(&w, 1000);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(fsm_next_seq(replica_fsm(w.nodes[leader].replica)), 2);
    node_world_close(&w);
}

/* Runs an election between nodes @a and @b, and returns the winner before the other node has
 * written the winner's first entry. */
static unsigned elect_without_commit(struct node_world *w, unsigned a, unsigned b) {
    const unsigned slots[] = {a, b};

    w->nodes[a].hold_disk = w->nodes[b].hold_disk = true;
    for (unsigned i = 0; i < 5000; i++) {
        (void) held_jobs_run(&w->nodes[slots[i % 2]].jobs);
        node_world_run(w, 1);
        for (unsigned k = 0; k < 2; k++)
            if (raft_role(replica_raft(w->nodes[slots[k]].replica)) == RAFT_LEADER) {
                w->nodes[slots[k]].hold_disk = false;
                return slots[k];
            }
    }
    fail_msg("no leader after 5 s");
    return 0;
}

/* Goal: a proposal does not get the result of another entry that commits at its index, and is
 * proposed again. Method: the second leader's entries reach no other disk, and the first leader
 * returns and commits its own. */
static void test_entry_replaced_by_older_term(void **state) {
    struct node_world w;
    unsigned first = node_world_begin(&w, 3), second, third;
    struct answer old[4], a;
    uint64_t index;

    (void) state;
    node_world_run(&w, 1000);
    node_world_cut_off(&w, first, true);
    for (size_t i = 0; i < ARRAY_LEN(old); i++)
        assert_int_equal(node_world_propose(&w, first, log_cancel(77), 0, MONO_NEVER, &old[i]), 0);
    second = elect_without_commit(&w, (first + 1) % 3, (first + 2) % 3);
    third = 3 - first - second;
    assert_int_equal(node_world_submit(&w, second, "", 0, MONO_NEVER, &a), 0);
    node_world_settle(&w);
    index = raft_last_index(replica_raft(w.nodes[second].replica));
    assert_int_equal(w.nodes[second].replica->proposals.in_flight.count, 1);
    node_world_crash(&w, third, SIM_DISK_KEEP_NONE, 0);
    node_world_restart(&w, third);
    node_world_cut_off(&w, first, false);
    node_world_cut_off(&w, second, true);
    node_world_run(&w, 2000);
    assert_in_range(index, old[0].index, old[ARRAY_LEN(old) - 1].index);
    node_world_cut_off(&w, second, false);
    node_world_run(&w, 3100);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(a.code, FSM_OK);
    assert_true(a.index > index);
    assert_int_equal(fsm_next_seq(w.nodes[second].replica->fsm), 2);
    node_world_close(&w);
}

/* Goal: what a leader decided is worth nothing under the next one: neither what it appended nor
 * what still waits is passed on, and it is told that nothing came of it. Method: the leader is cut
 * off; one decision goes into its log, one comes when the log takes no more. */
static void test_decision_of_a_deposed_leader(void **state) {
    const unsigned flags = REPLICA_INTERNAL | REPLICA_OWN_TERM;
    struct node_world w;
    struct answer a, b;
    unsigned leader;

    (void) state;
    leader = node_world_begin(&w, 3);
    node_world_run(&w, 100);
    node_world_cut_off(&w, leader, true);
    assert_int_equal(node_world_submit(&w, leader, "", flags, MONO_NEVER, &a), 0);
    node_world_run(&w, 1);
    w.nodes[leader].replica->proposals.raft_full = true;
    assert_int_equal(node_world_submit(&w, leader, "", flags, MONO_NEVER, &b), 0);
    node_world_run(&w, 1);
    assert_int_equal(w.nodes[leader].replica->proposals.internal.count, 1);
    node_world_run(&w, 2000);
    node_world_cut_off(&w, leader, false);
    node_world_run(&w, 1000);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_NO_LEADER);
    assert_int_equal(b.count, 1);
    assert_int_equal(b.status, REPLICA_NO_LEADER);
    assert_int_equal(fsm_next_seq(replica_fsm(w.nodes[leader].replica)), 1);
    node_world_close(&w);
}

/* Goal: a leader that waits longer than the commit timeout for what it decided does not take it for
 * lost: it would decide the same again. Method: a node whose disk stands still, beside a submit. */
static void test_decision_waits(void **state) {
    struct node_world w;
    struct answer decided, asked;

    (void) state;
    (void) node_world_begin(&w, 1);
    w.nodes[0].hold_disk = true;
    assert_int_equal(
        node_world_submit(&w, 0, "", REPLICA_INTERNAL | REPLICA_OWN_TERM, MONO_NEVER, &decided), 0);
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &asked), 0);
    node_world_run(&w, 6000);
    assert_int_equal(asked.count, 1);
    assert_int_equal(asked.status, REPLICA_UNKNOWN);
    assert_int_equal(decided.count, 0);
    w.nodes[0].hold_disk = false;
    node_world_run(&w, 50);
    assert_int_equal(decided.count, 1);
    assert_int_equal(decided.status, REPLICA_OK);
    node_world_close(&w);
}

/* Goal: a stopping node answers everything that waits. Method: free it with a full channel. */
static void test_stopping(void **state) {
    struct node_world w;
    struct answer a;

    (void) state;
    node_world_init(&w, 3);
    w.options.fsm.feature_level_max = 1; /* accepts work before it has formed */
    node_world_open(&w);
    assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), 0);
    node_world_close(&w);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_STOPPING);
}

/* Goal: the single submits of one iteration share an entry, on the leader and on a follower, and
 * each gets its own result. One with another deadline or other flags does not join them. */
static void test_combined(void **state) {
    static const char *const keys[] = {"a", "b", "a", "c"};
    const unsigned flags = REPLICA_COMBINE | REPLICA_RETRY_SAFE;
    struct answer a[4], urgent, plain;
    struct node_world w;
    unsigned lead;

    (void) state;
    lead = node_world_begin(&w, 3);
    node_world_run(&w, 500);
    for (unsigned round = 0; round < 2; round++) {
        unsigned slot = (lead + round) % 3;

        for (size_t i = 0; i < ARRAY_LEN(keys); i++)
            assert_int_equal(node_world_submit(&w, slot, keys[i], flags, MONO_NEVER, &a[i]), 0);
        assert_int_equal(
            node_world_submit(&w, slot, "d", flags, node_world_in_ms(&w, 900), &urgent), 0);
        assert_int_equal(
            node_world_submit(&w, slot, "", REPLICA_COMBINE, node_world_in_ms(&w, 900), &plain), 0);
        node_world_run(&w, 100);
        for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
            assert_true(a[i].count == 1 && a[i].status == REPLICA_OK && a[i].index == a[0].index);
            assert_int_equal(a[i].job_seq, 1 + keys[i][0] - 'a');
            assert_int_equal(a[i].code, round > 0 || i == 2 ? FSM_EXISTING : FSM_OK);
        }
        assert_true(a[0].index < urgent.index && urgent.index < plain.index);
    }
    assert_int_equal(node_world_submit(&w, lead, "e", flags, MONO_NEVER, &plain), 0);
    node_world_close(&w);
    assert_true(plain.count == 1 && plain.status == REPLICA_STOPPING);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_submit_answered),
        cmocka_unit_test(test_channel_full_and_no_leader),
        cmocka_unit_test(test_unknown_at_own_deadline),
        cmocka_unit_test(test_forwarded),
        cmocka_unit_test(test_late_copy),
        cmocka_unit_test(test_fence),
        cmocka_unit_test(test_leader_restarted),
        cmocka_unit_test(test_late_answers),
        cmocka_unit_test(test_answer_lost),
        cmocka_unit_test(test_leader_lost),
        cmocka_unit_test(test_no_of_one_try),
        cmocka_unit_test(test_no_job_from_one_try),
        cmocka_unit_test(test_lost_entry_proposed_again),
        cmocka_unit_test(test_entry_replaced_by_older_term),
        cmocka_unit_test(test_decision_of_a_deposed_leader),
        cmocka_unit_test(test_decision_waits),
        cmocka_unit_test(test_stopping),
        cmocka_unit_test(test_combined),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
