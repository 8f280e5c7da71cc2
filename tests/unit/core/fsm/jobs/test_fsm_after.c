/* Jobs that follow others, in the state machine.
 * Method: every rule against every way in which the others can end, against its definition; random
 * graphs on two state machines, one of which is opened anew all the time, against a plain model;
 * long chains that fall at once. */
#include "unit/core/fsm/schedule_fixture.h"

#include "base/rand.h"
#include "lib/domain/job_id.h"
#include "unit/seed.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#define RULE(x) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_##x
#define STATE(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x
#define OUTCOME(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x

static void begin(struct fixture *x) {
    fixture_init(x, NULL);
    assert_int_equal(fixture_do(x, cmd_set_feature_level(2, x->now_ms)), FSM_OK);
    assert_int_equal(fixture_register(x, "w1", 7, 10000), FSM_OK);
}

static void done(struct fixture *x) {
    fsm_check_invariants(x->f);
    fixture_done(x);
}

static enum fsm_code submit(struct fixture *x, const uint64_t *after, size_t n, int when) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    char ids[FSM_AFTER_MAX + 1][JOB_ID_BYTES_MAX], *pointers[FSM_AFTER_MAX + 1];
    static char packed[4096];

    for (size_t i = 0; i < n; i++) {
        job_id_format(after[i], ids[i]);
        pointers[i] = ids[i];
    }
    spec.after = pointers;
    spec.n_after = n;
    spec.when = (Chronos__V1__DependencyRule) when;
    memset(packed, 0, sizeof(packed));
    assert_true(chronos__v1__job_spec__get_packed_size(&spec) < sizeof(packed));
    (void) chronos__v1__job_spec__pack(&spec, (uint8_t *) packed);
    return fixture_do(x, cmd_submit(packed, "", "", 3, x->now_ms));
}

static uint64_t submitted(struct fixture *x, const uint64_t *after, size_t n, int when) {
    assert_int_equal(submit(x, after, n, when), FSM_OK);
    return x->out->results[0].job_seq;
}

static void end(struct fixture *x, uint64_t seq, bool ok) {
    assert_int_equal(fixture_assign(x, seq, "w1", 7), FSM_OK);
    assert_int_equal(
        fixture_update(x, seq, fsm_applied_index(x->f), ok ? OUTCOME(COMPLETED) : OUTCOME(FAILED)),
        FSM_OK);
}

static int state_of(struct fixture *x, uint64_t seq, char *message, size_t n) {
    Chronos__Internal__V1__JobRecord *rec;
    struct arena arena;
    int state;

    arena_init(&arena, 1 << 20);
    assert_int_equal(fsm_read_job(x->f, seq, &arena, &rec), 0);
    state = (int) rec->state;
    if (message)
        (void) snprintf(message, n, "%s", rec->failure_message);
    arena_done(&arena);
    return state;
}

static bool is_ready(struct fixture *x, uint64_t seq) {
    const struct fsm_job *j = fsm_job_find(x->f, seq);

    return j && j->state == STATE(PENDING) && j->holds == 0;
}

/* What the definition says of a job that follows two which ended so. */
static int expected(int when, bool first_ok, bool second_ok) {
    if (when == RULE(ALL_SUCCESS))
        return first_ok && second_ok ? STATE(PENDING) : STATE(CANCELLED);
    if (when == RULE(ANY_FAILED))
        return first_ok && second_ok ? STATE(CANCELLED) : STATE(PENDING);
    return STATE(PENDING);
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

        begin(&x);
        jobs[0] = submitted(&x, NULL, 0, 0);
        jobs[1] = submitted(&x, NULL, 0, 0);
        for (int i = 0; i <= 2; i++) {
            if (i == ended_before)
                seq = submitted(&x, jobs, 2, when);
            if (i == ended_before && i < 2 && state_of(&x, seq, NULL, 0) == STATE(PENDING))
                assert_true(!is_ready(&x, seq) || (when == RULE(ANY_FAILED) && i == 1 && !ok[0]));
            if (i < 2)
                end(&x, jobs[i], ok[i]);
        }
        assert_int_equal(state_of(&x, seq, why, sizeof(why)), expected(when, ok[0], ok[1]));
        assert_int_equal(is_ready(&x, seq), expected(when, ok[0], ok[1]) == STATE(PENDING));
        assert_int_equal(strstr(why, "follow") != NULL,
                         expected(when, ok[0], ok[1]) == STATE(CANCELLED));
        done(&x);
    }
}

/* Goal: a job that is held for others is given to nobody, survives a restart, can be cancelled, and
 * those that it names are marked as needed for so long. */
static void test_held(void **state) {
    struct fixture x;
    uint64_t first, second, third, open;

    (void) state;
    begin(&x);
    first = submitted(&x, NULL, 0, 0);
    second = submitted(&x, &first, 1, 0);
    third = submitted(&x, (uint64_t[]){first, second, first}, 3, 0);
    assert_int_equal(fsm_after_open(x.f, third, &open), 2);
    assert_int_equal(open, first);
    assert_int_equal(fixture_assign(&x, second, "w1", 7), FSM_NOT_PENDING);
    assert_int_equal(fsm_write_back(x.f), 0);
    fixture_reopen(&x);
    fsm_check_invariants(x.f);
    end(&x, first, true);
    assert_true(x.out->jobs_released);
    assert_true(is_ready(&x, second));
    assert_true(fsm_after_needs(x.f, first));
    assert_int_equal(fixture_do(&x, cmd_cancel(second, x.now_ms)), FSM_OK);
    assert_int_equal(state_of(&x, third, NULL, 0), STATE(CANCELLED));
    assert_false(fsm_after_needs(x.f, first));
    assert_int_equal(submit(&x, (uint64_t[]){first, 999}, 2, 0), FSM_NOT_FOUND);
    assert_int_equal(x.out->results[0].job_seq, 999);
    done(&x);
}

static bool due(struct fixture *x) {
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__DueJobs m = CHRONOS__INTERNAL__V1__DUE_JOBS__INIT;

    if (fsm_due_ms(x->f) > x->now_ms)
        return false;
    c.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_DUE_JOBS;
    c.due_jobs = &m;
    assert_int_equal(fixture_do(x, fixture_encode(&c, x->now_ms)), FSM_OK);
    return true;
}

static void restart(struct fixture *x) {
    assert_int_equal(fsm_write_back(x->f), 0);
    fixture_reopen(x);
    fsm_check_invariants(x->f);
}

/* Goal: no command decides about more than FSM_FOLLOWERS_MAX jobs, a node that starts in between
 * does what the others do, and in the end all have fallen. */
static void test_long_fall(void **state) {
    const unsigned length = 3 * FSM_FOLLOWERS_MAX + 10;
    struct fixture x[2];
    uint8_t digest[2][16];
    uint64_t last = 0;
    unsigned commands = 0;

    (void) state;
    for (size_t i = 0; i < 2; i++) {
        begin(&x[i]);
        last = submitted(&x[i], NULL, 0, 0);
        for (unsigned n = 1; n < length; n++)
            last = submitted(&x[i], &last, 1, 0);
        end(&x[i], 1, false);
        assert_true(x[i].out->events_count <= FSM_FOLLOWERS_MAX + 1);
    }
    for (bool more = true; more; commands++) {
        restart(&x[1]);
        more = due(&x[0]);
        assert_int_equal(due(&x[1]), more);
        assert_true(x[0].out->events_count <= FSM_FOLLOWERS_MAX);
        fsm_digest(x[0].f, digest[0]);
        fsm_digest(x[1].f, digest[1]);
        assert_memory_equal(digest[0], digest[1], 16);
    }
    assert_int_equal(commands, 4);
    assert_int_equal(fsm_jobs_count(x[0].f, STATE(CANCELLED)), length - 1);
    done(&x[0]);
    done(&x[1]);
}

/* Goal: the bounds hold: followers of one job, jobs that one follows. */
static void test_bounds(void **state) {
    uint64_t all[FSM_AFTER_MAX + 1];
    struct fixture x;

    (void) state;
    begin(&x);
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        all[i] = submitted(&x, NULL, 0, 0);
    assert_int_equal(submit(&x, all, FSM_AFTER_MAX, 0), FSM_OK);
    assert_int_equal(submit(&x, all, FSM_AFTER_MAX + 1, 0), FSM_REFUSED);
    for (unsigned i = 1; i < FSM_FOLLOWERS_MAX; i++)
        (void) submitted(&x, all, 1, 0);
    assert_int_equal(submit(&x, all, 1, 0), FSM_REFUSED);
    assert_non_null(x.out->results[0].reason);
    end(&x, all[0], true);
    assert_int_equal(submit(&x, all, 1, 0), FSM_OK);
    assert_true(is_ready(&x, x.out->results[0].job_seq));
    done(&x);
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

                open += s == 0 || s == STATE(PENDING);
                failed += s == STATE(FAILED) || s == STATE(CANCELLED);
            }
            if ((j->when == RULE(ALL_SUCCESS) && failed > 0) ||
                (j->when == RULE(ANY_FAILED) && failed == 0 && open == 0))
                j->state = STATE(CANCELLED);
            else if ((j->when == RULE(ANY_FAILED) && failed > 0) || open == 0)
                j->state = STATE(PENDING);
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

        begin(&x);
        for (int step = 0; step < 3 * JOBS; step++) {
            uint64_t one = count > 0 ? 1 + rng_below(&rng, count) : 0;

            if (count < JOBS && (count == 0 || rng_below(&rng, 2))) {
                struct plain *j = &jobs[++count];

                j->n = count > 1 ? rng_below(&rng, 4) : 0;
                j->when = j->n > 0 ? (int) rng_below(&rng, 3) : 0;
                for (size_t i = 0; i < j->n; i++)
                    j->after[i] = 1 + rng_below(&rng, count - 1);
                assert_int_equal(submitted(&x, j->after, j->n, j->when), count);
            } else if (rng_below(&rng, 5) == 0) {
                bool open = jobs[one].state == 0 || jobs[one].state == STATE(PENDING);

                assert_int_equal(fixture_do(&x, cmd_cancel(one, x.now_ms)),
                                 open ? FSM_OK : FSM_TERMINAL);
                jobs[one].state = open ? STATE(CANCELLED) : jobs[one].state;
            } else if (jobs[one].state == STATE(PENDING)) {
                bool ok = rng_below(&rng, 3) > 0;

                end(&x, one, ok);
                jobs[one].state = ok ? STATE(COMPLETED) : STATE(FAILED);
            }
            settle(jobs, count);
            if (rng_below(&rng, 8) == 0)
                restart(&x);
            for (uint64_t i = 1; i <= count; i++) {
                assert_int_equal(state_of(&x, i, NULL, 0),
                                 jobs[i].state ? jobs[i].state : STATE(PENDING));
                assert_int_equal(is_ready(&x, i), jobs[i].state == STATE(PENDING));
            }
        }
        done(&x);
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
