/* The alarm for jobs that ask for a worker which is not there. */
#include "unit/core/fsm/fsm_fixture.h"
#include "unit/core/fsm/log_commands.h"
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "core/controllers/controllers.h"

/* require: "gpu", as it is encoded */
static const uint8_t wants_gpu[] = {0xe2, 0x01, 3, 'g', 'p', 'u'};

static const char *alarm_at(const struct node_world *w, unsigned slot) {
    return node_alarm(w->nodes[slot].replica, ALARM_NO_WORKER)->cause;
}

static void submit_picky(struct node_world *w, unsigned slot) {
    struct answer a;

    assert_int_equal(
        node_world_propose(w, slot, log_submit_for(slice_of(wants_gpu, sizeof(wants_gpu)), "", 1),
                           0, MONO_NEVER, &a),
        0);
    node_world_run(w, 100);
    assert_int_equal(a.status, REPLICA_OK);
}

/* Goal: it comes after a minute and not before, names the oldest job, how many there are and what
 * is missing, and goes when the last of them is gone. Method: a worker without labels, and
 * simulated time. */
static void test_comes_and_goes(void **state) {
    struct node_world w;
    struct stream s;
    struct answer a;
    unsigned lead;

    (void) state;
    lead = node_world_begin(&w, 3);
    stream_open(&s, w.nodes[lead].replica);
    stream_hello(&s, "w", 1, 4);
    node_world_settle(&w);
    submit_picky(&w, lead);
    submit_picky(&w, lead);
    for (uint64_t second = 1; second <= 63; second++) {
        stream_beat(&s, second);
        node_world_run(&w, 1000);
        if (second < 56)
            assert_string_equal(alarm_at(&w, lead), "");
    }
    assert_string_equal(alarm_at(&w, lead),
                        "job j11 needs a worker with 'gpu': the only connected worker does not "
                        "match; 1 other job also has no worker");
    assert_string_equal(alarm_at(&w, (lead + 1) % 3), "");
    for (uint64_t seq = 1; seq <= 2; seq++) {
        Chronos__Internal__V1__CancelJobItem item = CHRONOS__INTERNAL__V1__CANCEL_JOB_ITEM__INIT;

        item.job_seq = seq;
        assert_int_equal(node_world_propose(&w, lead, COMMAND_OF(CANCEL_JOB, CancelJob, item, 0), 0,
                                            MONO_NEVER, &a),
                         0);
        node_world_run(&w, 2000);
    }
    assert_string_equal(alarm_at(&w, lead), "");
    stream_close(&s);
    node_world_close(&w);
}

/* A key that is replaced each second with a longer delay never has a ready job. */
static void test_debounced_key(void **state) {
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    char key[] = "k", require[] = "gpu";
    struct node_world w;
    uint8_t packed[64];
    struct answer a;
    unsigned lead;

    (void) state;
    unique.key = key;
    unique.on_conflict = CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REPLACE;
    spec.unique = &unique;
    spec.require = require;
    spec.delay_ms = 5000;
    lead = node_world_begin(&w, 3);
    for (int second = 1; second <= 70; second++) {
        const struct slice bytes = slice_of(packed, chronos__v1__job_spec__pack(&spec, packed));

        assert_int_equal(
            node_world_propose(&w, lead, log_submit_for(bytes, "", 1), 0, MONO_NEVER, &a), 0);
        node_world_run(&w, 1000);
        if (second < 60)
            assert_string_equal(alarm_at(&w, lead), "");
    }
    assert_non_null(strstr(alarm_at(&w, lead), "needs a worker with 'gpu'"));
    node_world_close(&w);
}

/* Without any worker, a plain command raises the alarm only if its queue expects one to start. */
static void test_no_worker_starts(void **state) {
    Chronos__Internal__V1__SetQueue set = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    struct node_world w;
    struct answer a;
    unsigned lead;

    (void) state;
    set.name = pb_text("default");
    set.fields = 1U << 28;
    for (set.scale_up_within_ms = 0; set.scale_up_within_ms <= 30000;
         set.scale_up_within_ms += 30000) {
        lead = node_world_begin(&w, 1);
        assert_int_equal(
            node_world_propose(&w, lead, COMMAND(SET_QUEUE, set, 0), 0, MONO_NEVER, &a), 0);
        node_world_run(&w, 1000);
        assert_int_equal(
            node_world_propose(&w, lead, log_submit((struct slice){0}, ""), 0, MONO_NEVER, &a), 0);
        node_world_run(&w, 85000);
        assert_string_equal(alarm_at(&w, lead), "");
        node_world_run(&w, 10000);
        assert_string_equal(
            alarm_at(&w, lead),
            set.scale_up_within_ms == 0
                ? ""
                : "job j11 needs a worker for commands in queue default: no worker is connected");
        node_world_close(&w);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_comes_and_goes),
                                       cmocka_unit_test(test_debounced_key),
                                       cmocka_unit_test(test_no_worker_starts)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
