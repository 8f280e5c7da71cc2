/* The number of sets that a write-back of the job index reads. */
#include "unit/core/fsm/fsm_fixture.h"

#include "core/fsm/index/find.h"
#include "core/fsm/index/index_shared.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static const struct kv_ops *real_ops;
static size_t reads;

static int counting_get(struct kv *kv, struct slice key, struct buf *out) {
    reads += key.len == INDEX_KEY_BYTES;
    return real_ops->get(kv, key, out);
}

/* Returns the number of sets that the write-back has read. */
static size_t write_back(struct fixture *x) {
    struct kv_ops ops = *(real_ops = x->kv->ops);

    ops.get = counting_get;
    x->kv->ops = &ops;
    reads = 0;
    assert_int_equal(fsm_write_back(x->f), 0);
    x->kv->ops = real_ops;
    return reads;
}

static void apply(struct fixture *x, struct bytes *command) {
    assert_int_equal(fixture_do(x, command), FSM_OK);
}

/* Submits @count jobs, whose labels have the values from @first on. */
static void submit(struct fixture *x, unsigned first, unsigned count) {
    Chronos__V1__JobSpec__LabelsEntry label = CHRONOS__V1__JOB_SPEC__LABELS_ENTRY__INIT;
    Chronos__V1__JobSpec__LabelsEntry *labels = &label;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    char key[] = "tenant", value[16];

    label.key = key;
    label.value = value;
    spec.labels = &labels;
    spec.n_labels = 1;
    for (unsigned i = first; i < first + count; i++) {
        (void) snprintf(value, sizeof(value), "%u", i);
        apply(x, cmd_submit_spec(&spec, 1, x->now_ms));
    }
}

/* Goal: a label that is new in its piece costs no read, and one that is not new is never missed,
 * also after a restart. The invariant check compares the index with the records. */
static void test_new_labels(void **state) {
    struct fixture x;

    (void) state;
    fixture_init(&x, NULL);
    submit(&x, 0, FIND_SET_JOBS + 100);
    (void) write_back(&x);
    submit(&x, 10000, 500);
    assert_in_range(write_back(&x), 1, 25);
    submit(&x, 10000, 500);
    assert_in_range(write_back(&x), 500, 510);
    fixture_restart(&x);
    submit(&x, 10000, 500);
    assert_in_range(write_back(&x), 500, 510);
    fixture_end(&x);
}

/* Goal: removals make a write-back due before it has many sets to read, although they need little
 * memory. */
static void test_removals(void **state) {
    Chronos__Internal__V1__SetRetention rules = CHRONOS__INTERNAL__V1__SET_RETENTION__INIT;
    const unsigned jobs = INDEX_READS_MAX + 100;
    struct fixture x;

    (void) state;
    fixture_begin(&x, (struct fixture_setup){.node_level = 2, .level = 2});
    submit(&x, 0, jobs);
    for (uint64_t seq = 1; seq <= jobs; seq++)
        apply(&x, cmd_cancel(seq, x.now_ms));
    (void) write_back(&x);
    rules.ended_ms = 1000;
    apply(&x, cmd_retention(&rules, x.now_ms));
    x.now_ms += 60000;
    for (uint64_t seq = 1; !fsm_wants_write_back(x.f); seq++)
        apply(&x, cmd_remove(seq, x.now_ms));
    assert_in_range(write_back(&x), INDEX_READS_MAX / 4, INDEX_READS_MAX);
    assert_false(fsm_wants_write_back(x.f));
    fixture_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_new_labels),
                                       cmocka_unit_test(test_removals)};

    return cmocka_run_group_tests_name("fsm_index_reads", tests, NULL, NULL);
}
