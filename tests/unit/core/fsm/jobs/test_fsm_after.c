/* Jobs that follow others, in the state machine.
 * Method: every rule against every way in which the others can end, against its definition; random
 * graphs on two state machines, one of which is opened anew all the time, against a plain model;
 * long chains that fall at once. */
#include "unit/core/fsm/schedule_fixture.h"

#include "base/rand.h"
#include "unit/seed.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

static const struct fixture_setup setup = {.level = 2, .slots = 10000};

static void end(struct fixture *x, uint64_t seq, bool ok) {
    assert_int_equal(fixture_assign(x, seq, "w1", 7), FSM_OK);
    assert_int_equal(fixture_update(x, seq, fsm_applied_index(x->f), ok ? O(COMPLETED) : O(FAILED)),
                     FSM_OK);
}

static int state_of(struct fixture *x, uint64_t seq, char *message, size_t n) {
    const Chronos__Internal__V1__JobRecord *rec = fixture_read_job(x, seq);

    if (message)
        (void) snprintf(message, n, "%s", rec->failure_message);
    return (int) rec->state;
}

static bool is_ready(struct fixture *x, uint64_t seq) {
    const struct fsm_job *j = fsm_job_find(x->f, seq);

    return j && j->state == S(PENDING) && j->holds == 0;
}

/* What the definition says of a job that follows two which ended so. */
static int expected(int when, bool first_ok, bool second_ok) {
    if (when == RULE(ALL_SUCCESS))
        return first_ok && second_ok ? S(PENDING) : S(CANCELLED);
    if (when == RULE(ANY_FAILED))
        return first_ok && second_ok ? S(CANCELLED) : S(PENDING);
    return S(PENDING);
}

/* Goal: each rule means what it says, whether the others end before the submit or after it. */
static void test_rules(void **state) {
    (void) state;
    for (int n = 0; n < 3 * 4 * 3; n++) {
        int when = n % 3, ended_before = n / 12;
        bool ok[2] = {n / 3 % 2 == 0, n / 6 % 2 == 0};
        struct fixture x;
        uint64_t jobs[2], seq = 0;
        char why[200];

        fixture_begin(&x, setup);
        jobs[0] = fixture_add_job(&x, JOB(0));
        jobs[1] = fixture_add_job(&x, JOB(0));
        for (int i = 0; i <= 2; i++) {
            if (i == ended_before)
                seq =
                    fixture_add_job(&x, JOB(.upstreams = jobs, .upstreams_count = 2, .when = when));
            if (i == ended_before && i < 2 && state_of(&x, seq, NULL, 0) == S(PENDING))
                assert_true(!is_ready(&x, seq) || (when == RULE(ANY_FAILED) && i == 1 && !ok[0]));
            if (i < 2)
                end(&x, jobs[i], ok[i]);
        }
        assert_int_equal(state_of(&x, seq, why, sizeof(why)), expected(when, ok[0], ok[1]));
        assert_int_equal(is_ready(&x, seq), expected(when, ok[0], ok[1]) == S(PENDING));
        assert_int_equal(strstr(why, "follow") != NULL,
                         expected(when, ok[0], ok[1]) == S(CANCELLED));
        fixture_end(&x);
    }
}

/* Goal: a job that is held for others is given to nobody, survives a restart, can be cancelled, and
 * those that it names are marked as needed for so long. */
static void test_held(void **state) {
    struct fixture x;
    uint64_t first, second, third, open;

    (void) state;
    fixture_begin(&x, setup);
    first = fixture_add_job(&x, JOB(0));
    second = fixture_add_job(&x, JOB(.after = first));
    third = fixture_add_job(
        &x, JOB(.upstreams = (uint64_t[]){first, second, first}, .upstreams_count = 3));
    assert_int_equal(fsm_after_open(x.f, third, &open), 2);
    assert_int_equal(open, first);
    assert_int_equal(fixture_assign(&x, second, "w1", 7), FSM_NOT_PENDING);
    fixture_restart(&x);
    end(&x, first, true);
    assert_true(x.out->jobs_released);
    assert_true(is_ready(&x, second));
    assert_true(fsm_after_needs(x.f, first));
    assert_int_equal(fixture_do(&x, cmd_cancel(second, x.now_ms)), FSM_OK);
    assert_int_equal(state_of(&x, third, NULL, 0), S(CANCELLED));
    assert_false(fsm_after_needs(x.f, first));
    assert_int_equal(
        fixture_try_job(&x, JOB(.upstreams = (uint64_t[]){first, 999}, .upstreams_count = 2))->code,
        FSM_NOT_FOUND);
    assert_int_equal(x.out->results[0].job_seq, 999);
    fixture_end(&x);
}

static bool due(struct fixture *x) {
    if (fsm_due_ms(x->f) > x->now_ms)
        return false;
    fixture_ok(x, cmd_due(x->now_ms));
    return true;
}

/* Goal: no command decides about more than FSM_DEPENDENTS_MAX jobs, a node that starts in between
 * does what the others do, and in the end all have fallen. */
static void test_long_fall(void **state) {
    const unsigned length = 3 * FSM_DEPENDENTS_MAX + 10;
    struct fixture x[2];
    uint8_t digest[2][16];
    uint64_t last = 0;
    unsigned commands = 0;

    (void) state;
    for (size_t i = 0; i < 2; i++) {
        fixture_begin(&x[i], setup);
        last = fixture_add_job(&x[i], JOB(0));
        for (unsigned n = 1; n < length; n++)
            last = fixture_add_job(&x[i], JOB(.after = last));
        end(&x[i], 1, false);
        assert_true(x[i].out->events_count <= FSM_DEPENDENTS_MAX + 1);
    }
    for (bool more = true; more; commands++) {
        fixture_restart(&x[1]);
        more = due(&x[0]);
        assert_int_equal(due(&x[1]), more);
        assert_true(x[0].out->events_count <= FSM_DEPENDENTS_MAX);
        fsm_digest(x[0].f, digest[0]);
        fsm_digest(x[1].f, digest[1]);
        assert_memory_equal(digest[0], digest[1], 16);
    }
    assert_int_equal(commands, 4);
    assert_int_equal(fsm_jobs_count(x[0].f, S(CANCELLED)), length - 1);
    fixture_end(&x[0]);
    fixture_end(&x[1]);
}

/* Goal: the bounds hold: followers of one job, jobs that one follows. */
static void test_bounds(void **state) {
    uint64_t all[FSM_AFTER_MAX + 1];
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        all[i] = fixture_add_job(&x, JOB(0));
    assert_int_equal(
        fixture_try_job(&x, JOB(.upstreams = all, .upstreams_count = FSM_AFTER_MAX))->code, FSM_OK);
    assert_int_equal(
        fixture_try_job(&x, JOB(.upstreams = all, .upstreams_count = FSM_AFTER_MAX + 1))->code,
        FSM_REFUSED);
    for (unsigned i = 1; i < FSM_DEPENDENTS_MAX; i++)
        (void) fixture_add_job(&x, JOB(.upstreams = all, .upstreams_count = 1));
    assert_int_equal(fixture_try_job(&x, JOB(.upstreams = all, .upstreams_count = 1))->code,
                     FSM_REFUSED);
    assert_non_null(x.out->results[0].reason);
    end(&x, all[0], true);
    assert_int_equal(fixture_try_job(&x, JOB(.upstreams = all, .upstreams_count = 1))->code,
                     FSM_OK);
    assert_true(is_ready(&x, x.out->results[0].job_seq));
    fixture_end(&x);
}

/* ---- random graphs --------------------------------------------------------------------------- */

#define JOBS 60

struct plain {
    int state;
    int when;
    uint64_t after[4];
    size_t n;
};

/* Again and again until nothing changes: obvious, and of no particular order. */
static void settle(struct plain *jobs, uint64_t count) {
    for (bool changed = true; changed;) {
        changed = false;
        for (uint64_t i = 1; i <= count; i++) {
            struct plain *j = &jobs[i];
            size_t open = 0, failed = 0;

            if (j->state != 0)
                continue;
            for (size_t k = 0; k < j->n; k++) {
                int s = jobs[j->after[k]].state;

                open += s == 0 || s == S(PENDING);
                failed += s == S(FAILED) || s == S(CANCELLED);
            }
            if ((j->when == RULE(ALL_SUCCESS) && failed > 0) ||
                (j->when == RULE(ANY_FAILED) && failed == 0 && open == 0))
                j->state = S(CANCELLED);
            else if ((j->when == RULE(ANY_FAILED) && failed > 0) || open == 0)
                j->state = S(PENDING);
            changed = changed || j->state != 0;
        }
    }
}

static void test_random(void **state) {
    uint64_t seed = test_seed();
    struct rng rng;

    (void) state;
    rng = rng_seed(seed);
    for (int round = 0; round < 40; round++) {
        struct plain jobs[JOBS + 1] = {0};
        struct fixture x;
        uint64_t count = 0;

        fixture_begin(&x, setup);
        for (int step = 0; step < 3 * JOBS; step++) {
            uint64_t one = count > 0 ? 1 + rng_below(&rng, count) : 0;

            if (count < JOBS && (count == 0 || rng_below(&rng, 2))) {
                struct plain *j = &jobs[++count];

                j->n = count > 1 ? rng_below(&rng, 4) : 0;
                j->when = j->n > 0 ? (int) rng_below(&rng, 3) : 0;
                for (size_t i = 0; i < j->n; i++)
                    j->after[i] = 1 + rng_below(&rng, count - 1);
                assert_int_equal(fixture_add_job(&x, JOB(.upstreams = j->after,
                                                         .upstreams_count = j->n, .when = j->when)),
                                 count);
            } else if (rng_below(&rng, 5) == 0) {
                bool open = jobs[one].state == 0 || jobs[one].state == S(PENDING);

                assert_int_equal(fixture_do(&x, cmd_cancel(one, x.now_ms)),
                                 open ? FSM_OK : FSM_TERMINAL);
                jobs[one].state = open ? S(CANCELLED) : jobs[one].state;
            } else if (jobs[one].state == S(PENDING)) {
                bool ok = rng_below(&rng, 3) > 0;

                end(&x, one, ok);
                jobs[one].state = ok ? S(COMPLETED) : S(FAILED);
            }
            settle(jobs, count);
            if (rng_below(&rng, 8) == 0)
                fixture_restart(&x);
            for (uint64_t i = 1; i <= count; i++) {
                assert_int_equal(state_of(&x, i, NULL, 0),
                                 jobs[i].state ? jobs[i].state : S(PENDING));
                assert_int_equal(is_ready(&x, i), jobs[i].state == S(PENDING));
            }
        }
        fixture_end(&x);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rules),     cmocka_unit_test(test_held),
        cmocka_unit_test(test_long_fall), cmocka_unit_test(test_bounds),
        cmocka_unit_test(test_random),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
