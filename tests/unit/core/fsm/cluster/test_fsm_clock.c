/* A clock that was ahead, in the state machine: StepClock and RewindSchedules.
 *
 * Goal: no tick that made a job, or will, makes another one; every other decision about the future
 * is withdrawn and made anew; nothing gets older, younger, or loses its time limit by a step.
 * Method: by hand, each overlap policy with and without an open run; the clock is three days ahead
 * for a tick. */
#include "unit/core/fsm/schedule_steps.h"

#include "core/fsm/calendars/calendars.h"
#include "core/fsm/schedules/schedule_internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define DAY_MS 86400000LL
#define AHEAD_MS (3 * DAY_MS)
#define AHEAD_S (AHEAD_MS / 1000)

static void step(struct fixture *x, int64_t by_ms) {
    x->now_ms += by_ms;
    assert_int_equal(fixture_do(x, cmd_step_clock(by_ms, x->now_ms)), FSM_OK);
    assert_true(fsm_last_now_ms(x->f) == x->now_ms);
    fsm_check_invariants(x->f);
}

static enum fsm_code rewind_to_now(struct fixture *x, uint64_t seq) {
    enum fsm_code code = fixture_do(x, cmd_rewind(seq, x->now_ms));

    fsm_check_invariants(x->f);
    return code;
}

static int64_t watermark(struct fixture *x, uint64_t seq) {
    return fsm_schedule_by_seq(x->f, seq)->watermark_s;
}

static uint64_t jobs_made(const struct fixture *x) {
    return fsm_next_seq(x->f) - 1;
}

/* All its runs end; what waits runs and ends too. */
static void end_all(struct fixture *x, uint64_t seq) {
    for (uint64_t job = 1; job <= jobs_made(x); job++) {
        const struct fsm_job *j = fsm_job_find(x->f, job);

        if (!j)
            continue;
        if (j->state == S(PENDING))
            (void) steps_run_job(x, job);
        steps_end_job(x, job, SUCCESS);
    }
    assert_int_equal(fsm_schedule_by_seq(x->f, seq)->open_runs, 0);
    assert_int_equal(fsm_schedule_by_seq(x->f, seq)->buffered, 0);
}

static void check_policy(int policy, bool open) {
    bool runs = !open || policy != P_(SKIP);
    int64_t tick_s = 1020 + AHEAD_S;
    const struct tick_args ticks[] = {{1020, tick_s - 10, AHEAD_S / 10, R_(MISSED)},
                                      {tick_s, 0, 0, R_(ON_TIME)}};
    struct fixture x;
    uint64_t seq, made;

    steps_begin_cluster(&x);
    seq = steps_put(&x, &(struct put_args){.name = "s", .overlap = policy});
    if (open)
        (void) steps_run_job(&x, steps_tick(&x, seq, 1010)->job_seq);
    step(&x, AHEAD_MS);
    x.now_ms = tick_s * 1000;
    assert_int_equal(fixture_do(&x, cmd_ticks(seq, 1, tick_s, ticks, 2, x.now_ms)), FSM_OK);
    step(&x, -AHEAD_MS);
    assert_true(watermark(&x, seq) == tick_s);
    assert_int_equal(rewind_to_now(&x, seq), FSM_OK);
    assert_true(watermark(&x, seq) == 1019);
    assert_int_equal(x.out->ticks_count, runs ? 1 : 2);
    for (size_t i = 0; i < x.out->ticks_count; i++)
        assert_int_equal(x.out->ticks[i].reason, R_(WITHDRAWN));
    assert_int_equal(rewind_to_now(&x, seq), FSM_STALE);
    end_all(&x, seq);
    /* Its next tick, and in three days the one that was decided before. */
    made = jobs_made(&x);
    (void) steps_tick(&x, seq, 1030);
    assert_int_equal(jobs_made(&x), made + 1);
    end_all(&x, seq);
    (void) steps_tick(&x, seq, tick_s);
    assert_int_equal(jobs_made(&x), made + 1 + !runs);
    if (runs)
        steps_assert_tick(x.out->ticks, tick_s, R_(RAN_BEFORE), 0);
    end_all(&x, seq);
    (void) steps_tick(&x, seq, tick_s + 10);
    assert_int_equal(jobs_made(&x), made + 2 + !runs);
    steps_end(&x);
}

static void test_policies(void **state) {
    (void) state;
    for (int policy = P_(SKIP); policy <= P_(ALLOW); policy++) {
        check_policy(policy, false);
        check_policy(policy, true);
    }
}

/* Goal: what waited and was dropped did not run, so its tick is decided anew. */
static void test_dropped(void **state) {
    int64_t tick_s = 1020 + AHEAD_S;
    struct fixture x;
    uint64_t seq, made;

    (void) state;
    steps_begin_cluster(&x);
    seq = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(CANCEL_OTHER)});
    (void) steps_run_job(&x, steps_tick(&x, seq, 1010)->job_seq);
    step(&x, AHEAD_MS);
    (void) steps_tick(&x, seq, tick_s);
    (void) steps_tick(&x, seq, tick_s + 10); /* instead of the one before */
    step(&x, -AHEAD_MS);
    assert_int_equal(rewind_to_now(&x, seq), FSM_OK);
    end_all(&x, seq);
    made = jobs_made(&x);
    (void) steps_tick(&x, seq, tick_s);
    assert_int_equal(jobs_made(&x), made + 1);
    end_all(&x, seq);
    (void) steps_tick(&x, seq, tick_s + 10);
    steps_assert_tick(x.out->ticks, tick_s + 10, R_(RAN_BEFORE), 0);
    assert_int_equal(jobs_made(&x), made + 1);
    steps_end(&x);
}

/* Goal: ranges that were decided away while the clock was ahead are decided again from their first
 * tick on, and counted once. */
static void test_ranges(void **state) {
    struct tick_args t = {1010, 1010 + AHEAD_S, 1000, R_(MISSED)};
    struct arena arena;
    struct fixture x;
    uint64_t seq;

    (void) state;
    arena_init(&arena, 1 << 20);
    steps_begin_cluster(&x);
    seq = steps_put(&x, &(struct put_args){.name = "s"});
    step(&x, AHEAD_MS);
    x.now_ms += 20000;
    assert_int_equal(fixture_do(&x, cmd_ticks(seq, 1, t.last_tick_s, &t, 1, x.now_ms)), FSM_OK);
    step(&x, -AHEAD_MS);
    assert_int_equal(rewind_to_now(&x, seq), FSM_OK);
    assert_true(watermark(&x, seq) == 1009);
    assert_int_equal(steps_record(&x, seq, &arena)->skipped, 0);
    (void) steps_tick(&x, seq, 1010);
    assert_int_equal(x.out->ticks[0].reason, R_(ON_TIME));
    arena_done(&arena);
    steps_end(&x);
}

/* Goal: at feature level 1 nothing of it is written; what a leader of then left is found in the
 * history. */
static void test_from_level_one(void **state) {
    static const uint64_t one[] = {1};
    struct fixture x;
    uint64_t seq, made;

    (void) state;
    steps_begin(&x);
    fixture_config(&x, config_of(one, 1));
    seq = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(ALLOW)});
    for (int64_t i = 0; i < 30; i++)
        (void) steps_tick(&x, seq, 1010 + AHEAD_S + 10 * i);
    assert_int_equal(fixture_do(&x, cmd_set_node(1, 0xd1, "", "", 2, 0)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_set_feature_level(2, 0)), FSM_OK);
    x.now_ms = 1010 * 1000;
    assert_int_equal(fixture_do(&x, cmd_step_clock(-AHEAD_MS, x.now_ms)), FSM_OK);
    assert_int_equal(rewind_to_now(&x, seq), FSM_OK);
    assert_true(watermark(&x, seq) == 1010);
    made = jobs_made(&x);
    (void) steps_tick(&x, seq, 1020);
    assert_int_equal(jobs_made(&x), made + 1);
    for (int64_t i = 0; i < 30; i++)
        (void) steps_tick(&x, seq, 1010 + AHEAD_S + 10 * i);
    assert_int_equal(jobs_made(&x), made + 1);
    (void) steps_tick(&x, seq, 1310 + AHEAD_S);
    assert_int_equal(jobs_made(&x), made + 2);
    steps_end(&x);
}

/* Goal: with more gaps than are remembered a tick is rather not run again than run twice, and what
 * lies between now and the ticks ahead is not taken for run. */
static void test_many_gaps(void **state) {
    struct fixture x;
    uint64_t seq, made;

    (void) state;
    steps_begin_cluster(&x);
    seq = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(ALLOW)});
    step(&x, AHEAD_MS);
    for (int64_t i = 0; i < 40; i++)
        assert_int_equal(
            steps_tick_as(&x, seq, 1010 + AHEAD_S + 10 * i, i % 2 == 0 ? R_(ON_TIME) : R_(MISSED)),
            FSM_OK);
    x.now_ms = 1400 * 1000 + AHEAD_MS;
    step(&x, -AHEAD_MS);
    assert_int_equal(rewind_to_now(&x, seq), FSM_OK);
    made = jobs_made(&x);
    for (int64_t i = 1; i <= 20; i++) { /* with gaps again */
        (void) steps_tick(&x, seq, 1400 + 20 * i);
        assert_int_equal(jobs_made(&x), made + (uint64_t) i);
        assert_int_equal(steps_tick_as(&x, seq, 1410 + 20 * i, R_(MISSED)), FSM_OK);
    }
    made = jobs_made(&x);
    for (int64_t i = 0; i < 40; i += 2) {
        (void) steps_tick(&x, seq, 1010 + AHEAD_S + 10 * i);
        assert_int_equal(jobs_made(&x), made);
    }
    steps_end(&x);
}

/* Goal: ticks that waited ahead are dropped, and each leaves a gap. The time between now and them
 * is not taken for run. Method: the policy becomes one that drops what waits. */
static void test_many_dropped(void **state) {
    const struct put_args newest_wins = {.name = "s", .overlap = P_(CANCEL_OTHER), .replace = true};
    struct fixture x;
    uint64_t seq, made;

    (void) state;
    steps_begin_cluster(&x);
    seq = steps_put(&x, &(struct put_args){.name = "s", .overlap = P_(BUFFER_ALL)});
    (void) steps_run_job(&x, steps_tick(&x, seq, 1010)->job_seq);
    step(&x, AHEAD_MS);
    assert_int_equal(steps_tick_as(&x, seq, 1010 + AHEAD_S, R_(MISSED)), FSM_OK);
    for (int64_t i = 1; i <= 20; i++)
        (void) steps_tick(&x, seq, 1010 + AHEAD_S + 10 * i);
    step(&x, -AHEAD_MS);
    assert_int_equal(rewind_to_now(&x, seq), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_put_schedule(&newest_wins, x.now_ms)), FSM_OK);
    assert_int_equal(steps_tick_as(&x, seq, 1300, R_(ON_TIME)), FSM_OK);
    end_all(&x, seq);
    made = jobs_made(&x);
    (void) steps_tick(&x, seq, 1310);
    assert_int_equal(jobs_made(&x), made + 1);
    steps_end(&x);
}

/* Goal: a key is remembered for 24 hours, however the clock is set meanwhile. */
static void test_keys(void **state) {
    struct fixture x;

    (void) state;
    steps_begin_cluster(&x);
    assert_int_equal(fixture_do(&x, cmd_submit("a", "early", "h", 1, x.now_ms)), FSM_OK);
    step(&x, AHEAD_MS);
    assert_int_equal(fixture_do(&x, cmd_submit("a", "early", "h", 1, x.now_ms)), FSM_EXISTING);
    assert_int_equal(fixture_do(&x, cmd_submit("a", "ahead", "h", 1, x.now_ms)), FSM_OK);
    step(&x, -AHEAD_MS);
    x.now_ms += DAY_MS - 1;
    assert_int_equal(fixture_do(&x, cmd_submit("a", "early", "h", 1, x.now_ms)), FSM_EXISTING);
    assert_int_equal(fixture_do(&x, cmd_submit("a", "ahead", "h", 1, x.now_ms)), FSM_EXISTING);
    fixture_restart(&x);
    x.now_ms += 1;
    assert_int_equal(fixture_do(&x, cmd_submit("a", "early", "h", 1, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_submit("a", "ahead", "h", 1, x.now_ms)), FSM_OK);
    steps_end(&x);
}

/* Goal: who drains has as long as before. */
static void test_drains(void **state) {
    struct fixture x;

    (void) state;
    steps_begin_cluster(&x);
    assert_int_equal(fixture_do(&x, cmd_drain(0, WORKER, true, 30000, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_drain(1, "", true, 40000, x.now_ms)), FSM_OK);
    for (int i = 0; i < 2; i++) {
        step(&x, i == 0 ? AHEAD_MS : -AHEAD_MS);
        assert_true(fsm_worker_find(x.f, WORKER)->drain_until_ms == x.now_ms + 30000);
        assert_true(fsm_node_find(x.f, 1)->drain_until_ms == x.now_ms + 40000);
    }
    steps_end(&x);
}

/* Goal: a pause that ran out while the clock was ahead goes on; one that was lifted by hand then is
 * lifted now, not in three days. */
static void test_pauses(void **state) {
    struct fixture x;
    uint64_t until, by_hand;

    (void) state;
    steps_begin_cluster(&x);
    until = steps_put(&x, &(struct put_args){.name = "until", .overlap = P_(ALLOW)});
    by_hand = steps_put(&x, &(struct put_args){.name = "by_hand", .overlap = P_(ALLOW)});
    assert_int_equal(steps_pause(&x, "until", true, x.now_ms + DAY_MS), FSM_OK);
    assert_int_equal(steps_pause(&x, "by_hand", true, 0), FSM_OK);
    step(&x, AHEAD_MS);
    assert_int_equal(steps_pause(&x, "by_hand", false, 0), FSM_OK);
    assert_int_equal(steps_tick(&x, until, 1010 + AHEAD_S)->reason, R_(ON_TIME));
    assert_int_equal(steps_tick(&x, by_hand, 1010 + AHEAD_S)->reason, R_(ON_TIME));
    step(&x, -AHEAD_MS);
    assert_int_equal(rewind_to_now(&x, until), FSM_OK);
    assert_int_equal(rewind_to_now(&x, by_hand), FSM_OK);
    assert_true(fsm_schedule_paused(x.f, fsm_schedule_by_seq(x.f, until), x.now_ms));
    assert_int_equal(steps_tick(&x, until, 1020)->reason, R_(PAUSED));
    assert_int_equal(steps_tick(&x, by_hand, 1020)->reason, R_(ON_TIME));
    assert_int_equal(steps_tick(&x, until, 1020 + DAY_MS / 1000)->reason, R_(ON_TIME));
    steps_end(&x);
}

/* Goal: nonsense is refused, and what is not ahead is left alone. */
/* No run moves to a time before the last edit of its calendar, so that edit must not stay in the
 * future. */
static void test_calendar_edits(void **state) {
    const struct calendars *set;
    struct fixture x;
    int64_t before_ms;

    (void) state;
    steps_begin_cluster(&x);
    assert_int_equal(fixture_do(&x, cmd_set_node(1, 0xd1, "", "", FSM_CALENDARS_LEVEL, x.now_ms)),
                     FSM_OK);
    fixture_set_level(&x, FSM_CALENDARS_LEVEL);
    before_ms = x.now_ms;
    assert_int_equal(fixture_do(&x, cmd_set_calendar("a", 1, x.now_ms)), FSM_OK);
    step(&x, AHEAD_MS + 1000);
    assert_int_equal(fixture_do(&x, cmd_set_calendar("b", 1, x.now_ms)), FSM_OK);
    step(&x, -AHEAD_MS);
    set = fsm_calendars(x.f);
    assert_int_equal(set->items[0]->updated_at_ms, before_ms);
    assert_int_equal(set->items[1]->updated_at_ms, x.now_ms);
    steps_end(&x);
}

static void test_refused(void **state) {
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin_cluster(&x);
    seq = steps_put(&x, &(struct put_args){.name = "s"});
    assert_int_equal(fixture_do(&x, cmd_step_clock(INT64_MAX, x.now_ms)), FSM_REFUSED);
    assert_int_equal(fixture_do(&x, cmd_step_clock(INT64_MIN, x.now_ms)), FSM_REFUSED);
    assert_int_equal(fixture_do(&x, cmd_rewind(seq, x.now_ms)), FSM_STALE);
    assert_int_equal(fixture_do(&x, cmd_rewind(seq + 1, x.now_ms)), FSM_NOT_FOUND);
    steps_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_policies),       cmocka_unit_test(test_dropped),
        cmocka_unit_test(test_ranges),         cmocka_unit_test(test_from_level_one),
        cmocka_unit_test(test_many_gaps),      cmocka_unit_test(test_keys),
        cmocka_unit_test(test_drains),         cmocka_unit_test(test_pauses),
        cmocka_unit_test(test_refused),        cmocka_unit_test(test_many_dropped),
        cmocka_unit_test(test_calendar_edits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
