/* The set of the schedules that may be overdue.
 *
 * Goal: a silent host adds only the dependents of its schedules, each once. Method: one replica in
 * simulated time, with a host that takes over two schedules and then reports no tick. */
#include "unit/core/fsm/schedule_fixture.h"
#include "unit/core/node/node_snapshot_fixture.h"

#include "core/controllers/overdue.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static struct node_world w;

static struct replica *leader(void) {
    return w.nodes[node_world_lead(&w)].replica;
}

static void propose(struct bytes *command) {
    struct answer a;

    assert_int_equal(node_world_propose(&w, node_world_lead(&w), command, 0, MONO_NEVER, &a), 0);
    node_world_settle(&w);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(a.code, FSM_OK);
}

static const struct fsm_schedule *put(struct put_args args) {
    const struct fsm_schedule *s;

    propose(cmd_put_schedule(&args, 0));
    assert_int_equal(fsm_schedule_find(replica_fsm(leader()), slice_of_text(args.name), &s), 0);
    return s;
}

static void register_host(void) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text("w1");
    item.incarnation = item.start = item.directory = item.hello = item.node_id = item.slots = 1;
    item.abilities = pb_text("cron");
    propose(COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, 0));
}

static void put_on_host(const char *name) {
    Chronos__Internal__V1__RecordHostTicksItem item =
        CHRONOS__INTERNAL__V1__RECORD_HOST_TICKS_ITEM__INIT;
    const struct fsm_schedule *s = put((struct put_args){.name = name});
    _cleanup_(arena_done) struct arena arena = {.max_bytes = 1 << 20};
    Chronos__Internal__V1__ScheduleRecord *rec;

    assert_int_equal(fsm_read_schedule(replica_fsm(leader()), s->seq, &arena, &rec), 0);
    item.worker_id = pb_text("w1");
    item.registered_index = fsm_worker_find(replica_fsm(leader()), "w1")->registered_index;
    item.schedule_seq = s->seq;
    item.version = rec->version;
    item.from_s = item.watermark_s = s->watermark_s;
    item.next_s = s->watermark_s + 60;
    item.by_host = true;
    propose(COMMAND_OF(RECORD_HOST_TICKS, RecordHostTicks, item, 0));
}

static void test_silent_host(_unused_ void **state) {
    _cleanup_(u64map_done) struct u64map set = {0};
    const struct u64map_slot *slot;
    struct overdue_rule rule;
    size_t overdue = 0;

    (void) node_world_begin(&w, 1);
    node_world_run(&w, 5000);
    register_host();
    put_on_host("a");
    put_on_host("b");
    (void) put((struct put_args){.name = "both", .after = {"a", "b"}});
    (void) put((struct put_args){.name = "last", .after = {"a", "both"}});
    (void) put((struct put_args){.name = "indirect", .after = {"last"}});
    node_world_run(&w, 3 * 60 * 1000);
    assert_int_equal(put((struct put_args){.name = "unrelated", .retired = true})->health, 0);
    rule = overdue_rule_of(leader());
    assert_int_equal(overdue_set_fill(&rule, &set), 0);
    for (size_t pos = 0; (slot = u64map_next(&set, &pos));)
        overdue += overdue_of(&rule, slot->value).since_ms != 0;
    assert_int_equal(overdue, 3);
    assert_int_equal(set.count, 5);
    node_world_close(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_silent_host)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
