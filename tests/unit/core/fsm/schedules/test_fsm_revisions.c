/* The revisions of schedules in the state machine (ADR-0097).
 *
 * Goal: only a changed definition is a new revision, the last 10 are kept until the schedule is
 * deleted, runs record their revision, and level 4 is unaffected. Method: commands are applied by
 * hand, and the records are read back, also after a restart. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static struct fixture x;

/* Creates the schedule "s", which gets the number 1. */
static void begin_with_schedule(uint32_t level, const char *steps) {
    steps_begin_at(&x, level);
    (void) steps_put(&x, &(struct put_args){.name = "s", .steps = steps});
}

static int end(_unused_ void **state) {
    steps_end(&x);
    return 0;
}

/* Sets longer_than_ms of "s", one second later. */
static void edit(const char *author, int64_t longer_than_ms, const char *steps) {
    const struct put_args p = {
        .name = "s", .replace = true, .longer_than_ms = longer_than_ms, .steps = steps};

    x.now_ms += 1000;
    fixture_ok(&x, cmd_asked(cmd_put_schedule(&p, x.now_ms), author, "10.0.0.1:1", "UpdateSchedule",
                             x.now_ms));
}

static uint64_t current(void) {
    return fsm_revision(x.f, steps_record(&x, 1, &x.arena)->earlier_revisions);
}

/* Returns longer_than_ms of an earlier revision, or -1 if it is not stored. */
static int64_t limit_of(uint64_t revision) {
    Chronos__Internal__V1__ScheduleRecord *rec;
    int r = fsm_read_revision(x.f, 1, revision, &x.arena, &rec);

    if (r == FSM_READ_NOT_FOUND)
        return -1;
    assert_int_equal(r, 0);
    return chronos__v1__schedule_spec__unpack(arena_pb(&x.arena), rec->spec.len, rec->spec.data)
        ->longer_than_ms;
}

static uint64_t revision_of(uint64_t job_seq) {
    Chronos__Internal__V1__JobRecord *rec;

    assert_int_equal(fsm_read_job(x.f, job_seq, &x.arena, &rec), 0);
    return rec->schedule_revision;
}

static uint64_t cancelled_run(void) {
    const uint64_t job = steps_tick(&x, 1, x.now_ms / 1000 + 1)->job_seq;

    fixture_ok(&x, cmd_cancel(job, x.now_ms));
    return job;
}

static void test_changes(_unused_ void **state) {
    Chronos__Internal__V1__ScheduleRecord *rec;
    int64_t edited_ms;

    begin_with_schedule(FSM_REVISIONS_LEVEL, NULL);
    edit("ann", 2, NULL);
    edited_ms = x.now_ms;
    edit("bob", 2, NULL);
    assert_int_equal(steps_pause(&x, "s", true, 0), FSM_OK);
    assert_int_equal(steps_pause(&x, "s", false, 0), FSM_OK);
    assert_int_equal(current(), 2);
    edit("eve", 3, NULL);
    assert_int_equal(fsm_read_revision(x.f, 1, 2, &x.arena, &rec), 0);
    assert_string_equal(rec->updated_by, "ann");
    assert_int_equal(rec->updated_at_ms, edited_ms);
    assert_string_equal(steps_record(&x, 1, &x.arena)->updated_by, "eve");
}

static void test_limit_and_deletion(_unused_ void **state) {
    begin_with_schedule(FSM_REVISIONS_LEVEL, NULL);
    for (int64_t n = 2; n <= 13; n++) {
        edit("ann", n, NULL);
        if (n % 6 == 0) {
            fixture_restart(&x);
        }
        fsm_check_invariants(x.f);
    }
    assert_int_equal(current(), 13);
    for (int64_t n = 1; n <= 13; n++)
        assert_int_equal(limit_of((uint64_t) n), n >= 4 && n < 13 ? n : -1);
    fixture_ok(&x, cmd_delete_schedule("s", 0, false, x.now_ms));
    for (uint64_t n = 1; n <= 13; n++)
        assert_int_equal(limit_of(n), -1);
}

static void test_upgrade(_unused_ void **state) {
    begin_with_schedule(FSM_REVISIONS_LEVEL - 1, NULL);
    edit("ann", 7, NULL);
    assert_int_equal(limit_of(1), -1);
    assert_int_equal(revision_of(cancelled_run()), 0);
    fixture_set_level(&x, FSM_REVISIONS_LEVEL);
    assert_int_equal(revision_of(cancelled_run()), 1);
    edit("bob", 8, NULL);
    assert_int_equal(current(), 2);
    assert_int_equal(limit_of(1), 7);
}

static void test_reruns(_unused_ void **state) {
    uint64_t first, second;

    begin_with_schedule(FSM_REVISIONS_LEVEL, "a");
    first = cancelled_run();
    second = cancelled_run();
    edit("ann", 2, "a");
    fixture_ok(&x, cmd_rerun(first, /* current_definition= */ false, "", true, x.now_ms));
    assert_int_equal(revision_of(x.out->results[0].job_seq), 1);
    fixture_ok(&x, cmd_rerun(second, /* current_definition= */ true, "", true, x.now_ms));
    assert_int_equal(revision_of(x.out->results[0].job_seq), 2);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_changes, end),
        cmocka_unit_test_teardown(test_limit_and_deletion, end),
        cmocka_unit_test_teardown(test_upgrade, end),
        cmocka_unit_test_teardown(test_reruns, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
