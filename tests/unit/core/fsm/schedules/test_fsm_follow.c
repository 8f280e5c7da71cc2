/* Schedules that follow schedules, in the state machine.
 * Method: commands in, outcomes, records and refusals out; every rule against every way in which
 * two others can end, against its definition; each test ends with a state that is opened anew. */
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static void assert_line(struct fixture *x, uint64_t seq, uint64_t ordinal, int64_t tick_s,
                        int reason, uint64_t job, const char *after) {
    Chronos__Internal__V1__TickRecord *t = NULL;
    struct arena arena;

    arena_init(&arena, 1 << 20);
    assert_int_equal(fsm_read_tick(x->f, seq, ordinal, &arena, &t), 0);
    assert_int_equal(t->tick_s, tick_s);
    assert_int_equal(t->reason, reason);
    assert_int_equal(t->job_seq, job);
    assert_string_equal(t->after, after);
    arena_done(&arena);
}

static uint64_t lines(struct fixture *x, uint64_t seq) {
    struct arena arena;
    uint64_t n;

    arena_init(&arena, 1 << 20);
    n = steps_record(x, seq, &arena)->next_ordinal - 1;
    arena_done(&arena);
    return n;
}

/* Goal: the next run is made by the entry that ends the one before it, for the same tick, once. */
static void test_follows(void **state) {
    const struct put_args backup = {.name = "backup"};
    const struct put_args verify = {.name = "verify", .after = {"backup"}};
    const struct fsm_schedule *v;
    struct fixture x;
    uint64_t b, seq;

    (void) state;
    steps_begin_at(&x, 2);
    b = steps_put(&x, &backup);
    seq = steps_put(&x, &verify);
    v = fsm_schedule_by_seq(x.f, seq);
    (void) steps_tick(&x, b, 1010);
    assert_int_equal(v->open_runs, 0);
    fixture_restart(&x);
    v = fsm_schedule_by_seq(x.f, seq);
    x.now_ms = 1500 * 1000;
    (void) steps_run_to_end(&x, 1, SUCCESS);
    assert_int_equal(x.out->ticks_count, 1);
    steps_assert_tick(x.out->ticks, 1010, R_(FOLLOWED), 2);
    assert_int_equal(x.out->ticks->schedule_seq, seq);
    assert_int_equal(v->open_runs, 1);
    assert_int_equal(v->watermark_s, 0);
    /* What failed is followed by nothing, at once, and the line says by whose fault. */
    (void) steps_tick(&x, b, 1510);
    (void) steps_run_to_end(&x, 3, FAILURE);
    steps_assert_tick(x.out->ticks, 1510, R_(NOT_FOLLOWED), 3);
    assert_line(&x, seq, 2, 1510, R_(NOT_FOLLOWED), 3, "backup");
    /* Its own overlap policy holds. */
    (void) steps_tick(&x, b, 1520);
    (void) steps_run_to_end(&x, 4, SUCCESS);
    steps_assert_tick(x.out->ticks, 1520, R_(OVERLAP), 2);
    (void) steps_run_to_end(&x, 2, SUCCESS);
    steps_end(&x);
}

/* Goal: a tick for each worker is one run: it is over with the last of its jobs, and has failed
 * when one has. Method: two workers, one of which the fixture has; after each end what follows. */
static void test_for_each_worker(void **state) {
    const struct put_args sweep = {.name = "sweep", .on_each = true, .overlap = P_(ALLOW)};
    const struct put_args report = {.name = "report", .after = {"sweep"}};
    struct fixture x;
    uint64_t s, seq;

    (void) state;
    steps_begin_at(&x, 2);
    assert_int_equal(fixture_do(&x, cmd_register("w2", 2, 10, 1, NULL, 0, x.now_ms)), FSM_OK);
    s = steps_put(&x, &sweep);
    seq = steps_put(&x, &report);
    (void) steps_tick(&x, s, 1010);
    (void) steps_tick(&x, s, 1020); /* beside the first */
    assert_int_equal(fsm_schedule_by_seq(x.f, s)->open_runs, 4);
    fixture_restart(&x);
    (void) steps_run_to_end(&x, 1, SUCCESS);
    assert_int_equal(x.out->ticks_count, 0);
    assert_int_equal(fixture_assign(&x, 2, "w2", 2), FSM_OK);
    steps_end_job(&x, 2, SUCCESS);
    steps_assert_tick(x.out->ticks, 1010, R_(FOLLOWED), 5);
    (void) steps_run_to_end(&x, 3, FAILURE);
    fixture_restart(&x);
    assert_int_equal(lines(&x, seq), 1);
    assert_int_equal(fixture_assign(&x, 4, "w2", 2), FSM_OK);
    steps_end_job(&x, 4, SUCCESS);
    assert_line(&x, seq, 2, 1020, R_(NOT_FOLLOWED), 3, "sweep");
    (void) steps_run_to_end(&x, 5, SUCCESS);
    steps_end(&x);
}

/* Goal: the end of the job counts, not that of an attempt. */
static void test_retries(void **state) {
    const struct put_args backup = {.name = "backup", .max_attempts = 3};
    const struct put_args verify = {.name = "verify", .after = {"backup"}};
    struct fixture x;
    uint64_t b;

    (void) state;
    steps_begin_at(&x, 2);
    b = steps_put(&x, &backup);
    (void) steps_put(&x, &verify);
    (void) steps_tick(&x, b, 1010);
    (void) steps_run_job(&x, 1);
    assert_int_equal(fixture_do(&x, cmd_lose(WORKER, 1, x.now_ms)), FSM_OK);
    assert_non_null(fsm_job_find(x.f, 1));
    assert_int_equal(x.out->ticks_count, 0);
    assert_int_equal(fixture_do(&x, cmd_register(WORKER, 1, 5000, 1, NULL, 0, x.now_ms)), FSM_OK);
    (void) steps_run_to_end(&x, 1, SUCCESS);
    steps_assert_tick(x.out->ticks, 1010, R_(FOLLOWED), 2);
    steps_end(&x);
}

/* Goal: ticks that were not run are not followed: spans stay spans, lines are shared where those
 * before share theirs, and it is told on. */
static void test_not_run(void **state) {
    const struct tick_args span = {
        .tick_s = 1020, .last_tick_s = 1090, .count = 8, .reason = R_(MISSED)};
    const struct put_args first = {.name = "a"}, second = {.name = "b", .after = {"a"}};
    const struct put_args third = {.name = "c", .after = {"b"}, .when = RULE(ALL_DONE)};
    struct fixture x;
    uint64_t a, b, c;

    (void) state;
    steps_begin_at(&x, 2);
    a = steps_put(&x, &first);
    b = steps_put(&x, &second);
    c = steps_put(&x, &third);
    x.now_ms = 1100 * 1000;
    assert_int_equal(fixture_do(&x, cmd_ticks(a, 1, 1095, &span, 1, x.now_ms)), FSM_OK);
    assert_int_equal(x.out->ticks_count, 3);
    for (size_t i = 1; i < 3; i++) {
        assert_int_equal(x.out->ticks[i].count, 8);
        assert_int_equal(x.out->ticks[i].last_tick_s, 1090);
        assert_int_equal(x.out->ticks[i].reason, R_(NOT_FOLLOWED));
    }
    assert_line(&x, c, 1, 1020, R_(NOT_FOLLOWED), 0, "b");
    (void) steps_tick(&x, a, 1100);
    (void) steps_tick(&x, a, 1110);
    (void) steps_tick(&x, a, 1120); /* one line for both: run 1 is open */
    assert_int_equal(lines(&x, a), 3);
    assert_int_equal(lines(&x, b), 2);
    assert_int_equal(lines(&x, c), 2);
    steps_end(&x);
}

/* Goal: pause, max_runs, start, end and pause_on_failure are its own. A pause counts when it would
 * begin, not by the tick. */
static void test_own_bounds(void **state) {
    const struct put_args first = {.name = "a", .overlap = P_(ALLOW)};
    struct put_args second = {.name = "b",
                              .after = {"a"},
                              .max_runs = 2,
                              .overlap = P_(ALLOW),
                              .pause_on_failure = true,
                              .start_ms = 1015 * 1000,
                              .end_ms = 1060 * 1000};
    struct fixture x;
    uint64_t a, b;

    (void) state;
    steps_begin_at(&x, 2);
    a = steps_put(&x, &first);
    b = steps_put(&x, &second);
    for (int64_t at = 1010; at <= 1060; at += 10)
        (void) steps_tick(&x, a, at);
    (void) steps_run_to_end(&x, 1, SUCCESS);
    assert_int_equal(x.out->ticks_count, 0); /* before its start */
    (void) steps_run_to_end(&x, 6, SUCCESS);
    assert_int_equal(x.out->ticks_count, 0); /* at its end */
    assert_int_equal(steps_pause(&x, "b", true, 0), FSM_OK);
    (void) steps_run_to_end(&x, 2, SUCCESS);
    steps_assert_tick(x.out->ticks, 1020, R_(PAUSED), 0);
    assert_int_equal(steps_pause(&x, "b", false, 0), FSM_OK);
    (void) steps_run_to_end(&x, 3, SUCCESS);
    steps_assert_tick(x.out->ticks, 1030, R_(FOLLOWED), 7);
    (void) steps_run_to_end(&x, 7, FAILURE);
    assert_true(fsm_schedule_by_seq(x.f, b)->paused);
    assert_int_equal(steps_pause(&x, "b", false, 0), FSM_OK);
    (void) steps_run_to_end(&x, 4, SUCCESS);
    steps_assert_tick(x.out->ticks, 1040, R_(FOLLOWED), 8);
    (void) steps_run_to_end(&x, 5, SUCCESS);
    steps_assert_tick(x.out->ticks, 1050, R_(EXPIRED), 0);
    steps_end(&x);
}

/* Goal: what somebody starts by hand is followed, also for a tick that was followed before. */
static void test_by_hand(void **state) {
    static const int64_t past[] = {900};
    const struct put_args first = {.name = "a"}, second = {.name = "b", .after = {"a"}};
    struct fixture x;
    uint64_t a;

    (void) state;
    steps_begin_at(&x, 2);
    a = steps_put(&x, &first);
    (void) steps_put(&x, &second);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(fixture_do(&x, cmd_run_schedule("a", R_(BACKFILL), past, 1, false, NULL,
                                                         NULL, x.now_ms)),
                         FSM_OK);
        (void) steps_run_to_end(&x, 1 + i * 2, SUCCESS);
        steps_assert_tick(x.out->ticks, 900, R_(FOLLOWED), 2 + i * 2);
        (void) steps_run_to_end(&x, 2 + i * 2, SUCCESS);
    }
    assert_int_equal(
        fixture_do(&x, cmd_run_schedule("a", R_(TRIGGER), NULL, 0, false, NULL, NULL, x.now_ms)),
        FSM_OK);
    (void) steps_run_to_end(&x, 5, SUCCESS);
    steps_assert_tick(x.out->ticks, 1000, R_(FOLLOWED), 6);
    (void) a;
    steps_end(&x);
}

/* ---- several before it -------------------- */

enum { OK_, BAD_, NONE_, ENDS };

/* By its definition, once both have ended: 1 it runs, 0 not. */
static bool must_run(int when, const int ends[2]) {
    bool ran = ends[0] != NONE_ || ends[1] != NONE_, good = ends[0] == OK_ && ends[1] == OK_;

    if (when == RULE(ALL_SUCCESS))
        return good;
    return ran && (when == RULE(ALL_DONE) || !good);
}

/* Goal: each rule decides as it says, in whichever order the two end, and once. */
static void test_rules(void **state) {
    (void) state;
    for (int when = RULE(ALL_SUCCESS); when <= RULE(ANY_FAILED); when++) {
        for (int n = 0; n < ENDS * ENDS * 2; n++) {
            const int ends[2] = {n / 2 % ENDS, n / 2 / ENDS};
            struct put_args p[3] = {
                {.name = "a"}, {.name = "b"}, {.name = "c", .after = {"a", "b"}, .when = when}};
            uint64_t seq[3], job = 1, jobs[2] = {0};
            struct fixture x;

            steps_begin_at(&x, 2);
            for (size_t i = 0; i < 3; i++) {
                p[i].paused = i < 2 && ends[i] == NONE_;
                seq[i] = steps_put(&x, &p[i]);
            }
            for (size_t i = 0; i < 2; i++) {
                assert_int_equal(lines(&x, seq[2]), 0);
                (void) steps_tick(&x, seq[i], 1010);
                jobs[i] = ends[i] == NONE_ ? 0 : job++;
            }
            for (size_t k = 0; k < 2; k++) {
                size_t i = n % 2 ? 1 - k : k;

                fixture_restart(&x);
                if (jobs[i] > 0)
                    (void) steps_run_to_end(&x, jobs[i], ends[i] == OK_ ? SUCCESS : FAILURE);
            }
            assert_int_equal(lines(&x, seq[2]), 1);
            assert_int_equal(fsm_schedule_by_seq(x.f, seq[2])->open_runs, must_run(when, ends));
            steps_end(&x);
        }
    }
}

/* Goal: it runs for ticks that all of them have; one that an other passes is no tick of it, and
 * what can never start is recorded before the others have ended. */
static void test_common_ticks(void **state) {
    const struct put_args hourly = {.name = "a", .overlap = P_(ALLOW)};
    const struct put_args daily = {.name = "b", .overlap = P_(ALLOW)};
    const struct put_args both = {.name = "c", .after = {"a", "b"}};
    struct fixture x;
    uint64_t a, b, c;

    (void) state;
    steps_begin_at(&x, 2);
    a = steps_put(&x, &hourly);
    b = steps_put(&x, &daily);
    c = steps_put(&x, &both);
    for (int64_t at = 1010; at <= 1030; at += 10) {
        (void) steps_tick(&x, a, at);
        (void) steps_run_to_end(&x, (uint64_t) (at - 1000) / 10, SUCCESS);
    }
    (void) steps_tick(&x, b, 1030);
    (void) steps_run_to_end(&x, 4, SUCCESS);
    steps_assert_tick(x.out->ticks, 1030, R_(FOLLOWED), 5);
    assert_int_equal(lines(&x, c), 1);
    (void) steps_tick(&x, a, 1040);
    (void) steps_tick(&x, b, 1040);
    (void) steps_run_to_end(&x, 6, FAILURE);
    assert_line(&x, c, 2, 1040, R_(NOT_FOLLOWED), 6, "a");
    (void) steps_run_to_end(&x, 7, SUCCESS);
    assert_int_equal(lines(&x, c), 2);
    steps_end(&x);
}

/* Goal: backfilled ticks wait for each other, whatever ticks the clock brings meanwhile. */
static void test_backfilled(void **state) {
    static const int64_t past[] = {900};
    const struct put_args p[] = {{.name = "a"}, {.name = "b"}, {.name = "c", .after = {"a", "b"}}};
    struct fixture x;
    uint64_t seq[3];

    (void) state;
    steps_begin_at(&x, 2);
    for (size_t i = 0; i < 3; i++)
        seq[i] = steps_put(&x, &p[i]);
    for (uint64_t i = 0; i < 2; i++) {
        assert_int_equal(fixture_do(&x, cmd_run_schedule(p[i].name, R_(BACKFILL), past, 1, false,
                                                         NULL, NULL, x.now_ms)),
                         FSM_OK);
        (void) steps_run_to_end(&x, 1 + i * 3, SUCCESS);
        if (i == 1)
            break;
        for (uint64_t k = 0; k < 2; k++) {
            (void) steps_tick(&x, seq[k], 1010);
            (void) steps_run_to_end(&x, 2 + k, FAILURE);
        }
    }
    steps_assert_tick(x.out->ticks, 900, R_(FOLLOWED), 5);
    assert_int_equal(lines(&x, seq[2]), 2);
    steps_end(&x);
}

/* Goal: spans that several did not run are recorded once, and close what was open in them. */
static void test_spans(void **state) {
    const struct tick_args span = {
        .tick_s = 1010, .last_tick_s = 1090, .count = 9, .reason = R_(MISSED)};
    const struct tick_args rest = {
        .tick_s = 1030, .last_tick_s = 1090, .count = 7, .reason = R_(MISSED)};
    const struct put_args p[] = {
        {.name = "a", .overlap = P_(ALLOW)}, {.name = "b"}, {.name = "c", .after = {"a", "b"}}};
    struct fixture x;
    uint64_t seq[3];

    (void) state;
    for (int late = 0; late < 2; late++) {
        steps_begin_at(&x, 2);
        for (size_t i = 0; i < 3; i++)
            seq[i] = steps_put(&x, &p[i]);
        (void) steps_tick(&x, seq[0], 1010);
        if (!late)
            (void) steps_run_to_end(&x, 1, SUCCESS);
        x.now_ms = 1100 * 1000;
        assert_int_equal(fixture_do(&x, cmd_ticks(seq[1], 1, 1095, &span, 1, x.now_ms)), FSM_OK);
        assert_line(&x, seq[2], 1, 1010, R_(NOT_FOLLOWED), 0, "b");
        if (late)
            (void) steps_run_to_end(&x, 1, SUCCESS);
        (void) steps_tick(&x, seq[0], 1020);
        (void) steps_run_to_end(&x, 2, SUCCESS);
        assert_int_equal(lines(&x, seq[2]), 1);
        assert_int_equal(fixture_do(&x, cmd_ticks(seq[0], 1, 1095, &rest, 1, x.now_ms)), FSM_OK);
        assert_int_equal(lines(&x, seq[2]), 1);
        steps_end(&x);
    }
}

/* Goal: what has no room is recorded, the oldest first; an edit ends what is open, recorded. */
static void test_bound(void **state) {
    struct put_args p[] = {
        {.name = "a", .overlap = P_(ALLOW)}, {.name = "b"}, {.name = "c", .after = {"a", "b"}}};
    struct fixture x;
    uint64_t seq[3], n = 0;

    (void) state;
    steps_begin_at(&x, 2);
    for (size_t i = 0; i < 3; i++)
        seq[i] = steps_put(&x, &p[i]);
    for (; n < FSM_SCHEDULE_OPEN_TICKS_MAX; n++)
        (void) steps_tick(&x, seq[0], 1010 + (int64_t) n);
    assert_int_equal(lines(&x, seq[2]), 0);
    (void) steps_tick(&x, seq[0], 1010 + (int64_t) n);
    assert_line(&x, seq[2], 1, 1010, R_(CAP), 0, "b");
    (void) steps_tick(&x, seq[0], 1011 + (int64_t) n);
    assert_int_equal(lines(&x, seq[2]), 1); /* they share a line */
    p[2].replace = true;
    p[2].when = RULE(ALL_DONE);
    (void) steps_put(&x, &p[2]);
    assert_int_equal(x.out->ticks_count, FSM_SCHEDULE_OPEN_TICKS_MAX);
    assert_int_equal(x.out->ticks[0].reason, R_(DELETED));
    assert_int_equal(fsm_schedule_by_seq(x.f, seq[2])->generation, 2);
    steps_end(&x);
}

/* ---- definitions -------------------- */

static void assert_refused(struct fixture *x, const struct put_args *p, const char *why) {
    assert_int_equal(fixture_do(x, cmd_put_schedule(p, x->now_ms)), FSM_REFUSED);
    assert_string_equal(x->out->results[0].reason, why);
    fsm_check_invariants(x->f);
}

/* Goal: cycles are refused with the chain in words, and so is what names nobody; what others follow
 * stays. */
static void test_refusals(void **state) {
    struct put_args a = {.name = "a"}, b = {.name = "b", .after = {"a"}};
    struct put_args c = {.name = "c", .after = {"b"}}, d = {.name = "d", .after = {"a", "a"}};
    struct fixture x;

    (void) state;
    steps_begin_at(&x, 2);
    assert_int_equal(fixture_do(&x, cmd_put_schedule(&b, x.now_ms)), FSM_NOT_FOUND);
    assert_string_equal(x.out->results[0].reason, "a");
    (void) steps_put(&x, &a);
    (void) steps_put(&x, &b);
    (void) steps_put(&x, &c);
    assert_refused(&x, &d, "spec.after: a is named twice");
    d.after[1] = "d";
    assert_refused(&x, &d, "spec.after: a schedule cannot follow itself");
    a.replace = true;
    a.after[0] = "c";
    assert_refused(
        &x, &a,
        "spec.after: a would follow itself: it follows c, which follows b, which follows a");
    a.after[0] = "b";
    assert_refused(&x, &a, "spec.after: a would follow itself: it follows b, which follows a");
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("a", 0, false, x.now_ms)), FSM_REFUSED);
    assert_string_equal(x.out->results[0].reason,
                        "name: it is followed by b: delete what follows first, "
                        "or have it follow others");
    b.replace = true;
    b.after[0] = NULL;
    (void) steps_put(&x, &b); /* it has instants of its own again */
    assert_int_equal(fsm_schedule_by_seq(x.f, 2)->watermark_s, 1000);
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("a", 0, false, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("c", 0, false, x.now_ms)), FSM_OK);
    steps_end(&x);
}

/* Goal: what hangs together is bounded, in both directions and over more than one step. */
static void test_group(void **state) {
    char name[16];
    struct put_args p = {.name = name, .overlap = P_(ALLOW)};
    struct fixture x;
    uint64_t first = 0;

    (void) state;
    steps_begin_at(&x, 2);
    for (unsigned i = 0; i < FSM_SCHEDULE_GROUP_MAX; i++) {
        char before[16];

        (void) snprintf(name, sizeof(name), "s%u", i);
        (void) snprintf(before, sizeof(before), "s%u", i / 2);
        p.after[0] = i > 0 ? before : NULL;
        if (i == 0)
            first = steps_put(&x, &p);
        else
            (void) steps_put(&x, &p);
    }
    (void) snprintf(name, sizeof(name), "more");
    p.after[0] = "s7";
    assert_refused(&x, &p, "spec.after: more than 100 schedules would hang together");
    p.after[0] = NULL;
    (void) steps_put(&x, &p);
    /* All of them hear of one failure, each once. */
    (void) steps_tick(&x, first, 1010);
    (void) steps_run_to_end(&x, 1, FAILURE);
    assert_int_equal(x.out->ticks_count, FSM_SCHEDULE_GROUP_MAX - 1);
    steps_end(&x);
}

/* Goal: nodes of level 1 know nothing of it, and so must those of level 2 among them. */
static void test_level_1(void **state) {
    const struct put_args a = {.name = "a"}, b = {.name = "b", .after = {"a"}};
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin(&x);
    seq = steps_put(&x, &a);
    (void) steps_put(&x, &b);
    (void) steps_tick(&x, seq, 1010);
    (void) steps_run_to_end(&x, 1, SUCCESS);
    assert_int_equal(x.out->ticks_count, 0);
    steps_end(&x);
}

/* Goal: ticks that were not run while the clock was ahead are decided again, and followed then;
 * what said that they could not be is withdrawn, down the chain. */
static void test_clock_ahead(void **state) {
    const struct put_args p[] = {
        {.name = "a"}, {.name = "b", .after = {"a"}}, {.name = "c", .after = {"b"}}};
    struct fixture x;
    uint64_t seq[3];

    (void) state;
    steps_begin_at(&x, 2);
    for (size_t i = 0; i < 3; i++)
        seq[i] = steps_put(&x, &p[i]);
    (void) steps_tick(&x, seq[0], 1010);
    (void) steps_run_to_end(&x, 1, SUCCESS); /* job 2 follows it */
    (void) steps_run_to_end(&x, 2, SUCCESS); /* and job 3 that */
    assert_int_equal(steps_pause(&x, "a", true, 0), FSM_OK);
    (void) steps_tick(&x, seq[0], 1020); /* right */
    (void) steps_tick(&x, seq[0], 5000); /* ahead */
    assert_int_equal(steps_pause(&x, "a", false, 0), FSM_OK);
    x.now_ms = 1030 * 1000;
    assert_int_equal(fixture_do(&x, cmd_step_clock(-3970 * 1000, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_rewind(seq[0], x.now_ms)), FSM_OK);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(fsm_schedule_by_seq(x.f, seq[i])->open_runs, i == 2);
    for (size_t i = 1; i < 3; i++)
        assert_line(&x, seq[i], 2, 1020, R_(WITHDRAWN), 0, "");
    steps_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_follows),     cmocka_unit_test(test_for_each_worker),
        cmocka_unit_test(test_retries),     cmocka_unit_test(test_not_run),
        cmocka_unit_test(test_own_bounds),  cmocka_unit_test(test_by_hand),
        cmocka_unit_test(test_rules),       cmocka_unit_test(test_common_ticks),
        cmocka_unit_test(test_spans),       cmocka_unit_test(test_backfilled),
        cmocka_unit_test(test_bound),       cmocka_unit_test(test_refusals),
        cmocka_unit_test(test_group),       cmocka_unit_test(test_level_1),
        cmocka_unit_test(test_clock_ahead),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
