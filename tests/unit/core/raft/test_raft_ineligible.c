/* Goal: an ineligible node gives up leadership and does not seek it, but still votes and stores
 * entries, up to a bound. Method: one raft is driven by hand-made messages. */
#include "unit/core/raft/raft_solo.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void start(struct solo *s, size_t unapplied_bytes_max) {
    struct raft_config c = solo_voters(3);
    struct raft_options o;

    raft_options_default(&o, 1, 7);
    o.unapplied_bytes_max = unapplied_bytes_max;
    solo_start_with(s, &o, &c, (struct raft_hard_state){.term = 1}, NULL, 0, 0, 0);
}

static void set_ineligible(struct solo *s, bool on, uint64_t successor) {
    solo_step(s, (struct raft_event){.type = RAFT_EV_INELIGIBLE, .ineligible = {on, successor}});
}

static void time_out(struct solo *s) {
    s->now = raft_deadline(s->raft);
    solo_step(s, (struct raft_event){.type = RAFT_EV_TIMEOUT});
}

static void test_votes_but_does_not_campaign(void **state) {
    struct solo s;

    (void) state;
    start(&s, SIZE_MAX);
    set_ineligible(&s, true, 0);
    solo_append_req(&s, 1, 0, 0, NULL, 0, 0);
    solo_recv(&s, (struct raft_message){.type = RAFT_MSG_TIMEOUT_NOW, .from = 2, .term = 1});
    assert_int_equal(raft_role(s.raft), RAFT_FOLLOWER);
    time_out(&s);
    assert_int_equal(raft_role(s.raft), RAFT_FOLLOWER);
    assert_int_equal(s.fx->messages_count, 0);
    solo_recv(&s, (struct raft_message){.type = RAFT_MSG_VOTE_REQ, .from = 3, .term = 2});
    assert_false(solo_sent(&s, 3, RAFT_MSG_VOTE_RESP)->reject);
    solo_persisted(&s, s.fx->persist_seq);
    set_ineligible(&s, false, 0);
    time_out(&s);
    assert_int_equal(raft_role(s.raft), RAFT_PRE_CANDIDATE);
    set_ineligible(&s, true, 0);
    assert_int_equal(raft_role(s.raft), RAFT_FOLLOWER);
    s.raft = raft_free(s.raft);
}

/* The successor never takes over, although it keeps responding. */
static void test_leader_steps_down_if_the_transfer_fails(void **state) {
    struct mono deadline;
    uint64_t seq, session;
    struct solo s;

    (void) state;
    start(&s, SIZE_MAX);
    seq = solo_elect(&s, 2, 0);
    session = solo_session_of(&s, 2);
    solo_persisted(&s, seq);
    solo_ack(&s, 2, session, 1);
    set_ineligible(&s, true, 2);
    assert_non_null(solo_sent(&s, 2, RAFT_MSG_TIMEOUT_NOW));
    deadline = mono_add_ns(s.now, s.options.election_timeout_max_ns);
    while (!mono_reached(s.now, deadline)) {
        assert_int_equal(raft_role(s.raft), RAFT_LEADER);
        solo_ack(&s, 2, session, 1);
        solo_step(&s, (struct raft_event){.type = RAFT_EV_TRANSFER, .transfer_to = 3});
        time_out(&s);
    }
    assert_int_equal(raft_role(s.raft), RAFT_FOLLOWER);
    s.raft = raft_free(s.raft);
}

static void test_leader_without_successor_steps_down(void **state) {
    struct solo s;

    (void) state;
    start(&s, SIZE_MAX);
    solo_persisted(&s, solo_elect(&s, 2, 0));
    set_ineligible(&s, true, 0);
    assert_int_equal(raft_role(s.raft), RAFT_FOLLOWER);
    s.raft = raft_free(s.raft);
}

static void test_unapplied_entries_are_bounded(void **state) {
    static const uint64_t term_1[] = {1}, term_2[] = {2};
    struct solo s;
    uint64_t seq;

    (void) state;
    start(&s, 0);
    set_ineligible(&s, true, 0);
    solo_append_req(&s, 1, 0, 0, term_1, 1, 1);
    solo_append_req(&s, 1, 1, 1, term_1, 1, 1);
    assert_int_equal(raft_last_index(s.raft), 1);
    assert_int_equal(s.fx->messages_count, 0);
    /* A new leader can still commit its first entry. */
    solo_append_req(&s, 2, 1, 1, term_2, 1, 1);
    seq = s.fx->persist_seq;
    solo_append_req(&s, 2, 2, 2, term_2, 1, 1);
    assert_int_equal(raft_last_index(s.raft), 2);
    set_ineligible(&s, false, 0);
    solo_append_req(&s, 2, 2, 2, term_2, 1, 1);
    assert_int_equal(raft_last_index(s.raft), 2);
    solo_persisted(&s, seq);
    solo_step(&s, (struct raft_event){.type = RAFT_EV_APPLIED, .applied_index = 1});
    solo_append_req(&s, 2, 2, 2, term_2, 1, 1);
    assert_int_equal(raft_last_index(s.raft), 3);
    s.raft = raft_free(s.raft);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_votes_but_does_not_campaign),
        cmocka_unit_test(test_leader_steps_down_if_the_transfer_fails),
        cmocka_unit_test(test_leader_without_successor_steps_down),
        cmocka_unit_test(test_unapplied_entries_are_bounded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
