/* Reads across long runs of removed jobs, which RocksDB would pass over one by one. */
#include "unit/core/fsm/fsm_fixture.h"

#include "core/fsm/index/find.h"
#include "core/fsm/index/index_shared.h"
#include "core/fsm/jobs/retention.h"
#include "core/fsm/schedules/schedules.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define JOBS 60000
/* The jobs that are not removed. Two lie on either side of the end of retention's first scan. */
static const uint64_t kept[] = {1, 16384, 16385, 58000, JOBS};

static const struct kv_ops *real_ops;
static struct kv_ops ranged_ops;
static uint64_t end_piece; /* the bound of the last cursor of the job index */

static int open_ranged(struct kv *kv, const struct kv_range *range, struct kv_iter **ret) {
    assert_non_null(range);
    if (range->first.data[0] == 'j')
        assert_true(get_be64(range->end.data + 1) - get_be64(range->first.data + 1) < JOBS / 3);
    if (range->end.len == INDEX_KEY_BYTES)
        end_piece = get_be64(range->end.data + INDEX_KEY_BYTES - 8);
    return real_ops->iter_open(kv, range, ret);
}

/* Leaves only the jobs in kept. Job n was created n milliseconds after the returned time. */
static int64_t begin(struct fixture *x) {
    Chronos__Internal__V1__SetRetention rules = CHRONOS__INTERNAL__V1__SET_RETENTION__INIT;
    int64_t start_ms;

    fixture_begin(x, (struct fixture_setup){.node_level = 2, .level = 2});
    rules.ended_ms = 1000;
    fixture_ok(x, cmd_retention(&rules, x->now_ms));
    start_ms = x->now_ms;
    for (uint64_t seq = 1; seq <= JOBS; seq++) {
        fixture_ok(x, cmd_submit("", "", "", 1, start_ms + (int64_t) seq));
        fixture_ok(x, cmd_cancel(seq, start_ms + (int64_t) seq));
    }
    x->now_ms = start_ms + JOBS + 60000;
    for (uint64_t seq = 1, i = 0; seq <= JOBS; seq++)
        if (seq == kept[i])
            i++;
        else
            fixture_ok(x, cmd_remove(seq, x->now_ms));
    assert_int_equal(fsm_write_back(x->f), 0);
    ranged_ops = *(real_ops = x->kv->ops);
    ranged_ops.iter_open = open_ranged;
    x->kv->ops = &ranged_ops;
    return start_ms;
}

static int expect_kept(void *arg, uint64_t seq, const struct record_job *rec) {
    size_t *found = arg;

    (void) rec;
    assert_in_range(*found, 0, ARRAY_LEN(kept) - 1);
    assert_int_equal(seq, kept[(*found)++]);
    return 0;
}

static int expect_none(void *arg, const struct fsm_schedule *s,
                       const Chronos__Internal__V1__ScheduleRecord *rec) {
    (void) arg;
    (void) s;
    (void) rec;
    return ERR_CORRUPT;
}

/* Goal: retention, a list without a filter and a search by time find every job. Neither their
 * iterators nor that of the schedules' names, which precede the jobs, can reach a long gap. */
static void test_gaps(void **state) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SIZE_MAX / 2};
    struct fsm_old_jobs o = {.next_seq = 1, .next_due = FSM_REMOVABLE_NOW};
    struct fixture x;
    const int64_t start_ms = begin(&x);
    size_t found = 0, scans = 0;
    uint64_t seq = 1;

    (void) state;
    for (; o.next_due.at_ms <= x.now_ms; scans++) {
        assert_int_equal(
            fsm_look_for_old(x.f, o.next_seq, UINT64_MAX, (struct fsm_excess){0}, x.now_ms, &o), 0);
        for (size_t i = 0; i < o.count; i++)
            (void) expect_kept(&found, o.seqs[i], NULL);
    }
    assert_int_equal(found, ARRAY_LEN(kept));
    assert_int_equal(scans, 4);

    found = 0;
    assert_int_equal(fsm_find_jobs(x.f, &(struct fsm_query){0}, &seq, /* ascending= */ true, &arena,
                                   expect_kept, &found),
                     FSM_FIND_END);
    assert_int_equal(found, ARRAY_LEN(kept));

    /* The probes narrow, so they do not all pass over the deleted pieces of the same gap. */
    for (size_t i = 0; i < 2 * ARRAY_LEN(kept); i++) {
        const size_t older = (i + 1) / 2;

        assert_int_equal(fsm_first_created(x.f, start_ms + (int64_t) (kept[i / 2] + i % 2), &seq),
                         0);
        assert_int_equal(seq, older == 0 ? 1 : kept[older - 1] + 1);
        assert_in_range(end_piece, 1, seq / FIND_SET_JOBS + 2);
    }
    assert_int_equal(fsm_scan_schedules(x.f, slice_of("", 0), &arena, expect_none, NULL), 0);
    x.kv->ops = real_ops;
    fixture_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_gaps)};

    return cmocka_run_group_tests_name("fsm_gaps", tests, NULL, NULL);
}
