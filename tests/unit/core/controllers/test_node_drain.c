/* Drains that an operator orders: whoever leads on a drained node hands over. */
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "unit/core/fsm/log_commands.h"
#include "core/node/replica_internal.h"

static void drain(struct node_world *w, unsigned slot, uint64_t node_id, bool on) {
    struct answer a;

    assert_int_equal(
        node_world_propose(w, slot, log_drain(node_id, "", on, 1000), 0, MONO_NEVER, &a), 0);
    for (int ms = 0; ms < 1000 && a.count == 0; ms++)
        node_world_run(w, 1);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(a.code, FSM_OK);
}

/* Goal: leadership leaves a drained node, goes to none that is drained, and stays where it is when
 * all are. Method: the leaders of three nodes are drained one after the other. */
static void test_leader_hands_over(void **state) {
    struct node_world w;
    unsigned first, second, third;
    uint64_t term;

    (void) state;
    first = node_world_begin(&w, 3);
    node_world_run(&w, 2000);
    drain(&w, first, first + 1, true);
    node_world_run(&w, 1000);
    second = node_world_lead(&w);
    assert_int_not_equal(second, first);
    drain(&w, second, second + 1, true);
    node_world_run(&w, 1000);
    third = node_world_lead(&w);
    assert_int_not_equal(third, first);
    assert_int_not_equal(third, second);
    drain(&w, third, third + 1, true);
    term = raft_term(w.nodes[third].replica->raft);
    node_world_run(&w, 3000);
    assert_int_equal(node_world_lead(&w), third);
    assert_int_equal(raft_term(w.nodes[third].replica->raft), term);
    drain(&w, third, first + 1, false);
    node_world_run(&w, 1000);
    assert_int_equal(node_world_lead(&w), first);
    node_world_close(&w);
}

/* Connects the worker "w" to node 1. It has the name of that node's host, but another address. */
static void connect_remote(struct node_world *w, struct stream *s, uint64_t hello) {
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;
    char abilities[] = "host:clone";

    h.incarnation = h.directory = h.start = h.slots = 1;
    h.hello = hello;
    h.tells_gone = true;
    h.abilities = abilities;
    stream_open(s, w->nodes[0].replica);
    worker_session_set_host(s->session, "clone", /* is_local= */ false);
    stream_greet(s, "w", &h);
    node_world_run(w, 100);
}

/* Goal: a remote worker is never told to stop its jobs. It is asked to move unless that could lose
 * a job or all nodes are drained, and it is accepted if it returns. */
static void test_remote_worker(void **state) {
    static const struct {
        uint64_t lost_after_s;
        bool all_drained, moves;
    } cases[] = {{120, false, true}, {15, false, false}, {120, true, false}};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct fsm_worker *k;
        struct node_world w;
        struct answer a;
        struct stream s;

        node_world_init(&w, 3);
        w.options.worker_lost_after_ns = cases[i].lost_after_s * NS_PER_S;
        node_world_open(&w);
        (void) node_world_lead(&w);
        node_world_run(&w, 2000);
        connect_remote(&w, &s, 1);
        assert_int_equal(node_world_submit(&w, 0, "", 0, MONO_NEVER, &a), 0);
        node_world_run(&w, 100);
        for (uint64_t id = cases[i].all_drained ? 3 : 1; id > 0; id--)
            drain(&w, 0, id, true);
        node_world_run(&w, 3000);
        assert_int_equal(s.end_code, cases[i].moves ? 14 : 0);
        assert_null(stream_last(&s, CHRONOS__V1__NODE_MESSAGE__BODY_DRAIN));
        stream_close(&s);
        connect_remote(&w, &s, 2);
        assert_int_equal(s.end_code, 0);
        assert_null(stream_last(&s, CHRONOS__V1__NODE_MESSAGE__BODY_DRAIN));
        k = fsm_worker_find(replica_fsm(w.nodes[0].replica), "w");
        assert_int_equal(k->running, 1);
        assert_false(k->draining);
        stream_close(&s);
        node_world_close(&w);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_leader_hands_over),
                                       cmocka_unit_test(test_remote_worker)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
