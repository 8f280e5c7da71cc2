/* A write-back that is prepared in steps, and the limits that make one due. */
#include "unit/core/fsm/fsm_fixture.h"

#include "core/fsm/index/find.h"
#include "core/fsm/index/index_shared.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#define STEP_RECORDS 8
#define JOBS 20UL

static const struct kv_ops *real_ops;
static size_t reads;
static int get_error;

static int counting_get(struct kv *kv, struct slice key, struct buf *out) {
    reads++;
    return get_error ? get_error : real_ops->get(kv, key, out);
}

static void submit_labelled(struct fixture *x, unsigned number) {
    Chronos__V1__JobSpec__LabelsEntry label = CHRONOS__V1__JOB_SPEC__LABELS_ENTRY__INIT;
    Chronos__V1__JobSpec__LabelsEntry *labels = &label;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    char key[] = "tenant", value[16];

    (void) snprintf(value, sizeof(value), "%u", number);
    label.key = key;
    label.value = value;
    spec.labels = &labels;
    spec.n_labels = 1;
    (void) fixture_add_spec(x, &spec);
}

/* Stores JOBS pending jobs, and returns that index. In the overlay, they are then cancelled, and as
 * many jobs are added to the same sets of the index. */
static uint64_t begin(struct fixture *x) {
    uint64_t stored;

    fixture_init(x, &(struct fsm_options){.write_step_records = STEP_RECORDS});
    for (unsigned i = 0; i < JOBS; i++)
        submit_labelled(x, i);
    fixture_restart(x);
    assert_int_equal(x->kv->ops->flush(x->kv), 0);
    stored = fsm_applied_index(x->f);
    for (unsigned i = 0; i < JOBS; i++) {
        fixture_ok(x, cmd_cancel(i + 1, x->now_ms));
        submit_labelled(x, i);
    }
    return stored;
}

/* Returns false if the write-back has no more than @steps steps. */
static bool pause_after(struct fixture *x, unsigned steps) {
    int r = FSM_WRITE_BACK_MORE;

    for (unsigned i = 0; i < steps; i++)
        assert_in_range(r = fsm_prepare_write_back(x->f), 0, FSM_WRITE_BACK_MORE);
    assert_true(fsm_write_back_is_paused(x->f));
    assert_int_equal(kv_mem_unflushed(x->kv), 0);
    return r == FSM_WRITE_BACK_MORE;
}

static int count_job(void *arg, uint64_t seq, const struct record_job *rec) {
    (void) seq;
    *(size_t *) arg += rec->state == S(CANCELLED);
    return 0;
}

static size_t find_cancelled(struct fixture *x) {
    const struct fsm_query q = {.states = 1U << S(CANCELLED)};
    uint64_t at = 1;
    size_t count = 0;

    assert_int_equal(fsm_find_jobs(x->f, &q, &at, true, &x->arena, count_job, &count), 0);
    return count;
}

/* Goal: after any step, reads see the newest state, and a search completes the write-back as one
 * batch. The invariant check compares the index with the records. */
static void test_reads_in_each_pause(void **state) {
    unsigned steps = 0;

    (void) state;
    for (bool has_more = true; has_more;) {
        struct fixture x;

        (void) begin(&x);
        has_more = pause_after(&x, ++steps);
        assert_int_equal(fixture_read_job(&x, 1)->state, S(CANCELLED));
        assert_int_equal(fixture_read_job(&x, 2 * JOBS)->state, S(PENDING));
        fsm_check_invariants(x.f);
        assert_int_equal(find_cancelled(&x), JOBS);
        assert_false(fsm_write_back_is_paused(x.f));
        assert_int_equal(kv_mem_unflushed(x.kv), 1);
        fixture_restart(&x);
        fixture_end(&x);
    }
    assert_true(steps > 2 * JOBS / STEP_RECORDS + 3); /* the sets needed several steps too */
}

/* Goal: a crash after any step leaves the state of the previous write-back. */
static void test_crash_in_each_pause(void **state) {
    unsigned steps = 0;

    (void) state;
    for (bool has_more = true; has_more;) {
        struct fixture x;
        const uint64_t stored = begin(&x);

        has_more = pause_after(&x, ++steps);
        fixture_crash(&x, 0);
        assert_int_equal(fsm_applied_index(x.f), stored);
        assert_int_equal(find_cancelled(&x), 0);
        fixture_end(&x);
    }
}

/* Goal: a step reads a bounded number of sets. A failed read ends the pause and loses nothing. */
static void test_steps_are_bounded(void **state) {
    struct fixture x;
    struct kv_ops ops;
    size_t total = 0;
    int r;

    (void) state;
    (void) begin(&x);
    ops = *(real_ops = x.kv->ops);
    ops.get = counting_get;
    x.kv->ops = &ops;
    do {
        reads = 0;
        r = fsm_prepare_write_back(x.f);
        assert_in_range(reads, 0, STEP_RECORDS / 2);
        total += reads;
        get_error = total >= JOBS / 2 ? ERR_CORRUPT : 0;
    } while (r == FSM_WRITE_BACK_MORE);
    assert_int_equal(r, ERR_CORRUPT);
    assert_true(fsm_store_damaged(x.f) && !fsm_write_back_is_paused(x.f));
    x.kv->ops = real_ops;
    assert_int_equal(find_cancelled(&x), JOBS);
    fixture_end(&x);
}

/* Goal: a rebuild of the index waits for a paused write-back, whose tables it shares. */
static void test_rebuild_waits(void **state) {
    const struct kv_op forget = {.key = slice_of(INDEX_PREFIX, INDEX_PREFIX_BYTES), .del = true};
    struct fixture x;

    (void) state;
    (void) begin(&x);
    fixture_restart(&x);
    x.f = fsm_free(x.f);
    assert_int_equal(x.kv->ops->write(x.kv, &forget, 1), 0);
    assert_int_equal(x.kv->ops->flush(x.kv), 0);
    fixture_reopen(&x);
    for (unsigned i = 0; i < JOBS; i++)
        fixture_ok(&x, cmd_cancel(JOBS + i + 1, x.now_ms));
    assert_true(pause_after(&x, 1));
    assert_int_equal(fsm_index_step(x.f), 0);
    assert_true(pause_after(&x, 1));
    assert_int_equal(fsm_write_behind(x.f), 0);
    while (!fsm_index_complete(x.f))
        assert_int_equal(fsm_index_step(x.f), 0);
    assert_int_equal(find_cancelled(&x), 2 * JOBS);
    fixture_end(&x);
}

static unsigned jobs_until_due(bool cancels) {
    struct fixture x;
    unsigned count = 0;

    fixture_init(&x, &(struct fsm_options){.overlay_bytes_max = 256UL * 1024});
    for (; !fsm_wants_write_back(x.f); count++) {
        fixture_ok(&x, cmd_submit("spec", "", "", 1, x.now_ms));
        if (cancels)
            fixture_ok(&x, cmd_cancel(count + 1, x.now_ms));
        assert_true(count > 10 || fsm_write_back_is_short(x.f));
    }
    assert_false(fsm_write_back_is_short(x.f));
    fixture_end(&x);
    return count;
}

/* Goal: the overlay grows to its limit only while it holds many unfinished jobs. */
static void test_early_write_back(void **state) {
    const unsigned finished = jobs_until_due(true);

    (void) state;
    assert_in_range(jobs_until_due(false), 3 * finished, 5 * finished);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reads_in_each_pause), cmocka_unit_test(test_crash_in_each_pause),
        cmocka_unit_test(test_steps_are_bounded),   cmocka_unit_test(test_rebuild_waits),
        cmocka_unit_test(test_early_write_back),
    };

    return cmocka_run_group_tests_name("fsm_write_back", tests, NULL, NULL);
}
