/* Who may answer a worker's heartbeat, and so renew its lease. */
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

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

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_leader_cut_off),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
