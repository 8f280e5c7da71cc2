/* Queues: their limits in the state machine, and which job the planner takes next. Method: commands
 * applied one by one, on a worker that has room for everything; the state is opened anew in
 * between. */
#include "base/rand.h"
#include "unit/core/fsm/schedule_fixture.h"
#include "core/scheduler/sched.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define SLOTS 10000
#define COMPLETED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED
#define FIELD(n) (1U << (n))
#define ALL (FIELD(3) | FIELD(4) | FIELD(5) | FIELD(6) | FIELD(7))
#define PAUSE FIELD(9)
#define BREAKER FIELD(20)
#define KEY_RATE FIELD(25)

static const struct fixture_setup setup = {.queue = "q", .level = 2, .slots = SLOTS};

static void restart_and_end(struct fixture *x) {
    fixture_restart(x);
    fixture_done(x);
}

static enum fsm_code set(struct fixture *x, uint32_t fields, struct fsm_queue_limits l) {
    Chronos__Internal__V1__SetQueue m = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    m.name = pb_text("q");
    m.fields = fields;
    m.max_running = l.max_running;
    m.max_running_per_key = l.max_running_per_key;
    m.fair = l.fair;
    m.max_pending = l.max_pending;
    m.rate_starts = l.rate_starts;
    m.rate_period_ms = l.rate_period_ms;
    m.key_rate_starts = l.key_rate_starts;
    m.key_rate_period_ms = l.key_rate_period_ms;
    m.breaker_failures = l.breaker_failures;
    m.breaker_cooldown_ms = l.breaker_cooldown_ms;
    m.paused = l.paused;
    m.paused_until_ms = l.paused_until_ms;
    return fixture_do(x, COMMAND(SET_QUEUE, m, x->now_ms));
}

static void limit(struct fixture *x, struct fsm_queue_limits l) {
    assert_int_equal(set(x, ALL, l), FSM_OK);
}

/* What the planner takes next, without giving it to anybody; 0: nothing. */
static uint64_t next(struct fixture *x) {
    const struct sched_liveness live = {.now_ms = x->now_ms};
    Chronos__Internal__V1__AssignJobItem item;
    struct sched *s = NULL;
    uint64_t plan = 0, seq = 0;
    size_t n = 0;

    assert_int_equal(sched_new(&s), 0);
    assert_int_equal(sched_plan(s, x->f, &live, &item, 1, &n, &plan), 0);
    if (n > 0) {
        seq = item.job_seq;
        sched_plan_done(s, plan);
        fsm_ready_queues_give_back(x->f, seq);
    }
    (void) sched_free(s);
    return seq;
}

/* Start what is next; 0: nothing. */
static uint64_t start(struct fixture *x) {
    uint64_t seq = next(x);

    if (seq > 0)
        assert_int_equal(fixture_assign(x, seq, "w1", 7), FSM_OK);
    return seq;
}

static void end(struct fixture *x, uint64_t seq) {
    assert_int_equal(fixture_update(x, seq, fsm_job_find(x->f, seq)->fencing_token, COMPLETED),
                     FSM_OK);
}

/* ---- order ----------------------------------------------------------------------------------- */

/* Goal: a job goes before all that were submitted up to its head start earlier, over all queues,
 * and a negative one behind what comes later. */
static void test_head_start(void **state) {
    struct fixture x;
    uint64_t want[5];

    (void) state;
    fixture_begin(&x, setup);
    want[1] = fixture_add_job(&x, JOB(0));
    x.now_ms += 1000;
    want[4] = fixture_add_job(&x, JOB(.head_start_ms = -5000));
    x.now_ms += 1000;
    want[0] = fixture_add_job(&x, JOB(.queue = "other", .head_start_ms = 3000));
    want[2] = fixture_add_job(&x, JOB(.head_start_ms = 1000));
    x.now_ms += 2000;
    want[3] = fixture_add_job(&x, JOB(.queue = "other"));
    fixture_restart(&x);
    for (size_t i = 0; i < ARRAY_LEN(want); i++)
        assert_int_equal(start(&x), want[i]);
    restart_and_end(&x);
}

/* Goal: in a fair queue keys take turns, whoever submitted how much; urgent jobs go first within
 * their key only. */
static void test_fair(void **state) {
    struct fixture x;
    uint64_t a[4], b[2], c;

    (void) state;
    fixture_begin(&x, setup);
    for (int i = 0; i < 3; i++)
        a[i] = fixture_add_job(&x, JOB(.limit_key = "a"));
    for (int i = 0; i < 2; i++)
        b[i] = fixture_add_job(&x, JOB(.limit_key = "b"));
    a[3] = fixture_add_job(&x, JOB(.limit_key = "a", .head_start_ms = 60000));
    assert_int_equal(next(&x), a[3]);
    limit(&x, (struct fsm_queue_limits){.fair = true, .max_running = 1});
    assert_int_equal(start(&x), a[3]);
    assert_int_equal(start(&x), 0);
    end(&x, a[3]);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(start(&x), b[i]);
        end(&x, b[i]);
        assert_int_equal(start(&x), a[i]);
        end(&x, a[i]);
    }
    limit(&x, (struct fsm_queue_limits){.fair = true});
    assert_int_equal(start(&x), a[2]);
    a[0] = fixture_add_job(&x, JOB(.limit_key = "a"));
    c = fixture_add_job(&x, JOB(.limit_key = "c"));
    assert_int_equal(start(&x), c); /* it has nothing running, a has */
    assert_int_equal(start(&x), a[0]);
    restart_and_end(&x);
}

/* ---- limits ---------------------------------------------------------------------------------- */

/* Goal: with a limit of 2 there are never 3, even when a leader asks for it; what waits for it is
 * in nobody's way; the limit holds after the state was opened anew, and goes when it is taken back.
 */
static void test_max_running(void **state) {
    struct fixture x;
    uint64_t j[4], other;

    (void) state;
    fixture_begin(&x, setup);
    limit(&x, (struct fsm_queue_limits){.max_running = 2});
    for (size_t i = 0; i < ARRAY_LEN(j); i++)
        j[i] = fixture_add_job(&x, JOB(0));
    other = fixture_add_job(&x, JOB(.queue = "other"));
    assert_int_equal(start(&x), j[0]);
    assert_int_equal(fixture_assign(&x, j[1], "w1", 7), FSM_OK);
    fixture_restart(&x);
    assert_int_equal(fixture_assign(&x, j[2], "w1", 7), FSM_QUEUE_CLOSED);
    assert_int_equal(start(&x), other);
    assert_int_equal(start(&x), 0);
    end(&x, j[0]);
    assert_int_equal(start(&x), j[2]);
    assert_int_equal(fixture_assign(&x, j[3], "w1", 7), FSM_QUEUE_CLOSED);
    limit(&x, (struct fsm_queue_limits){0});
    assert_int_equal(start(&x), j[3]);
    assert_int_equal(fsm_queue_find(x.f, "q")->running, 3);
    restart_and_end(&x);
}

/* Goal: a key has no more running than it may, others pass it, and jobs without a key have no such
 * limit. */
static void test_per_key(void **state) {
    struct fixture x;
    uint64_t a[2], b, none[2];

    (void) state;
    fixture_begin(&x, setup);
    limit(&x, (struct fsm_queue_limits){.max_running_per_key = 1});
    a[0] = fixture_add_job(&x, JOB(.limit_key = "a"));
    a[1] = fixture_add_job(&x, JOB(.limit_key = "a"));
    b = fixture_add_job(&x, JOB(.limit_key = "b"));
    none[0] = fixture_add_job(&x, JOB(0));
    none[1] = fixture_add_job(&x, JOB(0));
    assert_int_equal(start(&x), a[0]);
    assert_int_equal(start(&x), b);
    assert_int_equal(start(&x), none[0]);
    assert_int_equal(start(&x), none[1]);
    assert_int_equal(start(&x), 0);
    fixture_restart(&x);
    assert_int_equal(fixture_assign(&x, a[1], "w1", 7), FSM_QUEUE_CLOSED);
    end(&x, b);
    assert_int_equal(start(&x), 0);
    end(&x, a[0]);
    assert_int_equal(start(&x), a[1]);
    restart_and_end(&x);
}

/* Goal: within any period no more start than the rate says, and what may start does, nearly as many
 * as that. Method: drawn rates; time goes on by drawn steps, with everything started that can be;
 * the instants are counted by hand. */
static void test_rate(void **state) {
    struct rng rng = rng_seed(17);

    (void) state;
    print_message("seed 17\n");
    for (int round = 0; round < 30; round++) {
        const int64_t period_ms = (int64_t) rng_range(&rng, 1000, 60000);
        const uint32_t starts = (uint32_t) rng_range(&rng, 1, 20);
        int64_t at[600], began_ms;
        struct fixture x;
        size_t n = 0;

        fixture_begin(&x, setup);
        limit(&x, (struct fsm_queue_limits){.rate_starts = starts, .rate_period_ms = period_ms});
        for (size_t i = 0; i < ARRAY_LEN(at); i++)
            (void) fixture_add_job(&x, JOB(0));
        began_ms = x.now_ms;
        while (n < ARRAY_LEN(at)) {
            while (n < ARRAY_LEN(at) && start(&x) > 0) {
                at[n] = x.now_ms;
                assert_true(n < starts || at[n] - at[n - starts] >= period_ms);
                n++;
            }
            if (rng_chance(&rng, 20))
                fixture_restart(&x);
            x.now_ms += (int64_t) rng_range(&rng, 1, (uint64_t) MAX(period_ms / 20, 1));
        }
        assert_true(x.now_ms - began_ms <=
                    ((int64_t) (ARRAY_LEN(at) / starts) + 1) * (period_ms + period_ms / 8 + 34));
        restart_and_end(&x);
    }
}

/* Goal: the planner knows when a rate or a pause lets the next one start, and not before: at that
 * instant it does. */
static void test_wakes(void **state) {
    const struct sched_liveness live = {.now_ms = 0};
    Chronos__Internal__V1__AssignJobItem item;
    struct sched_liveness now = live;
    struct sched *s = NULL;
    struct fixture x;
    uint64_t plan = 0;
    size_t n = 0;

    (void) state;
    fixture_begin(&x, setup);
    limit(&x, (struct fsm_queue_limits){.rate_starts = 1, .rate_period_ms = 10000});
    (void) fixture_add_job(&x, JOB(0));
    (void) fixture_add_job(&x, JOB(0));
    assert_int_equal(start(&x), 1);
    assert_int_equal(sched_new(&s), 0);
    for (int i = 0; i < 2; i++) {
        now.now_ms = x.now_ms;
        assert_int_equal(sched_plan(s, x.f, &now, &item, 1, &n, &plan), 0);
        assert_int_equal(n, 0);
        assert_in_range(sched_wake_ms(s), x.now_ms + 1, x.now_ms + 11000);
        x.now_ms = sched_wake_ms(s) - 1;
        assert_int_equal(fixture_assign(&x, 2, "w1", 7), FSM_QUEUE_CLOSED);
        x.now_ms++;
        assert_int_equal(next(&x), 2);
        if (i == 0)
            assert_int_equal(
                set(&x, PAUSE,
                    (struct fsm_queue_limits){.paused = true, .paused_until_ms = x.now_ms + 500}),
                FSM_OK);
    }
    assert_int_equal(start(&x), 2);
    (void) sched_free(s);
    restart_and_end(&x);
}

/* Goal: a pause holds until it is lifted, and leaves the other settings alone. */
static void test_pause(void **state) {
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    limit(&x, (struct fsm_queue_limits){.max_running = 1});
    (void) fixture_add_job(&x, JOB(0));
    (void) fixture_add_job(&x, JOB(0));
    assert_int_equal(set(&x, PAUSE, (struct fsm_queue_limits){.paused = true}), FSM_OK);
    fixture_restart(&x);
    assert_int_equal(start(&x), 0);
    assert_int_equal(fixture_assign(&x, 1, "w1", 7), FSM_QUEUE_CLOSED);
    assert_int_equal(set(&x, PAUSE, (struct fsm_queue_limits){0}), FSM_OK);
    assert_int_equal(start(&x), 1);
    assert_int_equal(start(&x), 0);
    restart_and_end(&x);
}

/* Goal: a full queue takes no submit, others do; it takes one again when one has started. */
static void test_max_pending(void **state) {
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    limit(&x, (struct fsm_queue_limits){.max_pending = 2});
    (void) fixture_add_job(&x, JOB(0));
    (void) fixture_add_job(&x, JOB(0));
    fixture_restart(&x);
    assert_int_equal(fixture_try_job(&x, JOB(0))->code, FSM_QUEUE_FULL);
    (void) fixture_add_job(&x, JOB(.queue = "other"));
    assert_int_equal(start(&x), 1);
    (void) fixture_add_job(&x, JOB(0));
    assert_int_equal(fixture_try_job(&x, JOB(0))->code, FSM_QUEUE_FULL);
    restart_and_end(&x);
}

/* Goal: a queue of which nothing is left to know has no record, settings that cannot be are
 * refused, and so is one more than there may be. */
static void test_settings(void **state) {
    struct fixture x;

    (void) state;
    fixture_begin(&x, setup);
    limit(&x, (struct fsm_queue_limits){.max_running = 1, .fair = true});
    assert_int_equal(set(&x, FIELD(3), (struct fsm_queue_limits){0}), FSM_OK);
    assert_true(fsm_queue_find(x.f, "q")->limits.fair);
    assert_int_equal(set(&x, FIELD(7), (struct fsm_queue_limits){.rate_starts = 1}), FSM_REFUSED);
    assert_int_equal(set(&x, FIELD(5), (struct fsm_queue_limits){0}), FSM_OK);
    assert_null(fsm_queue_find(x.f, "q"));
    restart_and_end(&x);
}

/* ---- unique ---------------------------------------------------------------------------------- */

/* Goal: while a job with the key has not ended there is no second one: its id, or a refusal.
 * Whoever repeats a call gets the answer of the first time, also when that job has ended. */
static void test_unique(void **state) {
    struct fixture x;
    uint64_t first;

    (void) state;
    fixture_begin(&x, setup);
    first = fixture_add_job(&x, JOB(.unique = "backup"));
    fixture_restart(&x);
    assert_int_equal(
        fixture_try_job(&x, JOB(.unique = "backup", .on_conflict = CONFLICT(REFUSE)))->code,
        FSM_UNIQUE_TAKEN);
    assert_int_equal(x.out->results[0].job_seq, first);
    assert_int_equal(fixture_try_job(&x, JOB(.unique = "backup", .idempotency_key = "call"))->code,
                     FSM_EXISTING);
    assert_int_equal(x.out->results[0].job_seq, first);
    assert_int_equal(start(&x), first);
    assert_int_equal(fixture_try_job(&x, JOB(.unique = "backup"))->code, FSM_EXISTING);
    end(&x, first);
    fixture_restart(&x);
    assert_int_equal(fixture_try_job(&x, JOB(.unique = "backup", .idempotency_key = "call"))->code,
                     FSM_EXISTING);
    assert_int_equal(x.out->results[0].job_seq, first);
    assert_true(fixture_add_job(&x, JOB(.unique = "backup")) > first);
    restart_and_end(&x);
}

/* ---- against a slow planner ------------------------------------------------------------------ */

#define JOBS_MAX 400
#define KEYS 4

struct known {
    int64_t at_ms; /* its submit less its head start */
    int queue, key;
    int state; /* 0 ended, 1 waits, 2 runs */
};

static const char *const queue_names[] = {"q", "other"};
static const char *const key_names[] = {"", "a", "b", "c"};

static uint32_t running(const struct known *jobs, uint64_t count, int queue, int key) {
    uint32_t n = 0;

    for (uint64_t i = 1; i <= count; i++)
        n += jobs[i].state == 2 && jobs[i].queue == queue && (key < 0 || jobs[i].key == key);
    return n;
}

/* Returns the next job of @queue, or of any queue if that is -1. "other" has no limits. */
static uint64_t best(const struct known *jobs, uint64_t count, const struct fsm_queue_limits *l,
                     int queue) {
    bool closed = l->max_running > 0 && running(jobs, count, 0, -1) >= l->max_running;
    uint64_t found = 0;

    for (uint64_t i = 1; i <= count; i++) {
        const struct known *j = &jobs[i];

        if (j->state != 1 || (queue >= 0 && j->queue != queue) || (j->queue == 0 && closed) ||
            (j->queue == 0 && j->key > 0 && l->max_running_per_key > 0 &&
             running(jobs, count, 0, j->key) >= l->max_running_per_key))
            continue;
        if (found == 0 || j->at_ms < jobs[found].at_ms)
            found = i;
    }
    return found;
}

/* Goal: whatever the limits, the planner takes the oldest job of a queue, and apply agrees.
 * Method: drawn submits, ends, limits and restarts; each choice is compared with a look at all. */
static void test_against_all(void **state) {
    struct rng rng = rng_seed(23);

    (void) state;
    print_message("seed 23\n");
    for (int round = 0; round < 20; round++) {
        struct fsm_queue_limits l = {0};
        struct known jobs[JOBS_MAX + 1];
        struct fixture x;
        uint64_t count = 0;

        fixture_begin(&x, setup);
        while (count < JOBS_MAX) {
            uint64_t what = rng_below(&rng, 100), want, seq;

            x.now_ms += (int64_t) rng_below(&rng, 3);
            if (what < 45) {
                struct known *j = &jobs[++count];
                int64_t head_ms = rng_chance(&rng, 200) ? (int64_t) rng_below(&rng, 100) - 50 : 0;

                *j = (struct known){.at_ms = x.now_ms - head_ms,
                                    .queue = (int) rng_below(&rng, 2),
                                    .key = (int) rng_below(&rng, KEYS),
                                    .state = 1};
                assert_int_equal(fixture_add_job(&x, JOB(.queue = queue_names[j->queue],
                                                         .limit_key = key_names[j->key],
                                                         .head_start_ms = head_ms)),
                                 count);
            } else if (what < 75) {
                seq = start(&x);
                want = best(jobs, count, &l, seq > 0 ? jobs[seq].queue : -1);
                assert_int_equal(seq, want);
                jobs[want].state = 2;
            } else if (what < 95 && count > 0) {
                seq = rng_range(&rng, 1, count);
                if (jobs[seq].state == 2)
                    end(&x, seq);
                else if (jobs[seq].state == 1)
                    assert_int_equal(fixture_do(&x, cmd_cancel(seq, x.now_ms)), FSM_OK);
                jobs[seq].state = 0;
            } else if (what < 98) {
                l.max_running = (uint32_t) rng_below(&rng, 6);
                l.max_running_per_key = (uint32_t) rng_below(&rng, 3);
                limit(&x, l);
            } else {
                fixture_restart(&x);
            }
        }
        restart_and_end(&x);
    }
}

/* The job that an offer starts; 0: none. */
static uint64_t offer(struct fixture *x, uint32_t newest) {
    return fixture_do(x, cmd_offer(newest, "w1", 7, x->now_ms)) == FSM_OK
               ? x->out->results[0].job_seq
               : 0;
}

/* An offer starts a job only when the planner could have chosen no other. */
static void test_offers(void **state) {
    struct fixture x;
    uint64_t first, second;

    (void) state;
    fixture_begin(&x, setup);
    first = fixture_add_job(&x, JOB(0));
    assert_int_equal(offer(&x, 1), 0); /* nodes of level 2 would see no job in it */
    fixture_set_level(&x, 3);
    second = fixture_add_job(&x, JOB(0));
    assert_int_equal(offer(&x, 1), 0); /* the first waits ahead */
    assert_int_equal(offer(&x, 3), 0);
    assert_int_equal(offer(&x, UINT32_MAX), 0);
    assert_int_equal(offer(&x, 2), first);
    assert_int_equal(offer(&x, 1), second);
    assert_int_equal(offer(&x, 1), 0);

    first = fixture_add_job(&x, JOB(0));
    second = fixture_add_job(&x, JOB(.head_start_ms = 1));
    assert_int_equal(offer(&x, 2), 0);
    assert_int_equal(start(&x), second);
    assert_int_equal(start(&x), first);

    limit(&x, (struct fsm_queue_limits){.fair = true, .max_running = 5});
    first = fixture_add_job(&x, JOB(.limit_key = "a"));
    second = fixture_add_job(&x, JOB(.limit_key = "b"));
    assert_int_equal(offer(&x, 2), 0);
    assert_int_equal(fixture_assign(&x, first, "w1", 7), FSM_OK);
    assert_int_equal(offer(&x, 1), 0); /* five run */
    limit(&x, (struct fsm_queue_limits){0});
    fixture_restart(&x);
    assert_int_equal(offer(&x, 1), second);
    restart_and_end(&x);
}

/* ---- the circuit breaker --------------------------------------------------------------------- */

static void begin_with_breaker(struct fixture *x, uint32_t failures) {
    const struct fsm_queue_limits l = {.breaker_failures = failures, .breaker_cooldown_ms = 1000};

    fixture_begin(x, setup);
    assert_int_equal(set(x, BREAKER, l), FSM_OK);
    assert_null(fsm_queue_find(x->f, "q")); /* it is ignored below its feature level */
    fixture_set_level(x, FSM_BREAKER_LEVEL);
    assert_int_equal(set(x, BREAKER, l), FSM_OK);
}

static void fail_attempt(struct fixture *x, uint64_t seq) {
    assert_int_equal(fixture_update(x, seq, fsm_job_find(x->f, seq)->fencing_token,
                                    CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED),
                     FSM_OK);
}

/* Goal: an open circuit starts one probe per cooldown, its jobs take turns, and only a probe closes
 * it. Other keys continue, and a restart changes nothing. */
static void test_probes(void **state) {
    struct fixture x;
    uint64_t a[3], b;

    (void) state;
    begin_with_breaker(&x, 1);
    for (size_t i = 0; i < ARRAY_LEN(a); i++) {
        a[i] = fixture_add_job(&x, JOB(.limit_key = "a", .retry = true));
        assert_int_equal(start(&x), a[i]);
    }
    fail_attempt(&x, a[0]);
    fail_attempt(&x, a[1]);
    end(&x, a[2]);
    b = fixture_add_job(&x, JOB(.limit_key = "b"));
    assert_int_equal(start(&x), b);
    for (size_t probe = 0; probe < 10; probe++) { /* more often than the policy would allow */
        x.now_ms += 999;
        assert_int_equal(start(&x), 0);
        assert_int_equal(fsm_ready_queues_wake_ms(x.f), x.now_ms + 1);
        assert_int_equal(fixture_assign(&x, a[0], "w1", 7), FSM_QUEUE_CLOSED);
        x.now_ms++;
        assert_int_equal(start(&x), a[probe % 2]);
        if (probe % 3 == 0)
            fixture_restart(&x);
        x.now_ms += 5000;
        assert_int_equal(start(&x), 0);
        assert_int_equal(fixture_assign(&x, a[1 - probe % 2], "w1", 7), FSM_QUEUE_CLOSED);
        fail_attempt(&x, a[probe % 2]);
    }
    x.now_ms += 1000;
    assert_int_equal(start(&x), a[0]);
    end(&x, a[0]);
    assert_int_equal(fsm_queue_find(x.f, "q")->open_circuits, 0);
    assert_int_equal(start(&x), a[1]);
    restart_and_end(&x);
}

/* Fails @seq until it is final, and returns the number of its attempts. With @others, another job
 * closes the circuit after each failure. */
static unsigned attempts_until_final(struct fixture *x, uint64_t seq, bool others) {
    unsigned attempts = 0;

    for (; fsm_job_find(x->f, seq); attempts++) {
        assert_true(attempts < 200);
        x->now_ms += 400000; /* past any cooldown or retry delay */
        assert_int_equal(fixture_do(x, cmd_due(x->now_ms)), FSM_OK);
        assert_int_equal(fixture_assign(x, seq, "w1", 7), FSM_OK);
        fail_attempt(x, seq);
        if (others) {
            uint64_t other = fixture_add_job(x, JOB(0));

            x->now_ms += 1000;
            assert_int_equal(fixture_assign(x, other, "w1", 7), FSM_OK);
            end(x, other);
        }
    }
    return attempts;
}

/* Goal: a job that always fails uses up its three tries, although the breaker excuses failures. */
static void test_excuses_are_bounded(void **state) {
    struct fixture x;

    (void) state;
    begin_with_breaker(&x, 1);
    fixture_set_level(&x, FSM_BACKSTOP_LEVEL);
    assert_int_equal(attempts_until_final(&x, fixture_add_job(&x, JOB(.retry = true)), true), 4);
    assert_int_equal(attempts_until_final(&x, fixture_add_job(&x, JOB(.retry = true)), false), 103);
    restart_and_end(&x);
}

/* Goal: failures are counted although their jobs are gone, for a bounded number of keys. */
static void test_circuits_are_bounded(void **state) {
    const struct fsm_lane *listed[2];
    struct fixture x;
    char key[16];

    (void) state;
    begin_with_breaker(&x, 1);
    for (unsigned i = 0; i <= FSM_CIRCUITS_MAX; i++) {
        uint64_t seq;

        (void) snprintf(key, sizeof(key), "%05u", i);
        seq = fixture_add_job(&x, JOB(.limit_key = key));
        assert_int_equal(fixture_assign(&x, seq, "w1", 7), FSM_OK);
        fail_attempt(&x, seq);
        assert_null(fsm_job_find(x.f, seq)); /* it has no retry policy */
    }
    fixture_restart(&x);
    assert_int_equal(fsm_queue_find(x.f, "q")->open_circuits, FSM_CIRCUITS_MAX);
    assert_int_equal(fsm_circuits_list(fsm_queue_find(x.f, "q"), listed, 2), 2);
    assert_string_equal(listed[0]->key, "00001");
    assert_string_equal(listed[1]->key, "00002");
    assert_int_equal(set(&x, BREAKER, (struct fsm_queue_limits){0}), FSM_OK);
    assert_null(fsm_queue_find(x.f, "q"));
    restart_and_end(&x);
}

/* ---- a rate and an order for each key -------------------------------------------------------- */

#define ORDERED(...) JOB(.on_conflict = CONFLICT(WAIT), .unique = __VA_ARGS__)

static void begin_at_level_6(struct fixture *x, size_t rate_keys_max) {
    fixture_begin(
        x, (struct fixture_setup){
               .options.rate_keys_max = rate_keys_max, .queue = "q", .level = 6, .slots = SLOTS});
}

static void limit_keys(struct fixture *x, uint32_t starts, int64_t period_ms) {
    assert_int_equal(
        set(x, KEY_RATE,
            (struct fsm_queue_limits){.key_rate_starts = starts, .key_rate_period_ms = period_ms}),
        FSM_OK);
}

/* Goal: no period has more starts of a flooded key than its rate, through restarts and clock steps,
 * and the key nearly reaches its rate. Other keys start at once. */
static void test_key_rate(void **state) {
    struct rng rng = rng_seed(23);

    (void) state;
    print_message("seed 23\n");
    for (int round = 0; round < 8; round++) {
        const int64_t period_ms = (int64_t) rng_range(&rng, 1000, 60000);
        const uint32_t starts = (uint32_t) rng_range(&rng, 8, 60);
        int64_t at[200], elapsed_ms = 0;
        struct fixture x;
        size_t n = 0;

        begin_at_level_6(&x, 0);
        x.now_ms += 1000000000;
        limit_keys(&x, starts, period_ms);
        for (size_t i = 0; i < ARRAY_LEN(at); i++)
            (void) fixture_add_job(&x, JOB(.limit_key = "flood"));
        for (unsigned other = 0; n < ARRAY_LEN(at); other++) {
            const int64_t pause_ms = (int64_t) rng_range(&rng, 1, (uint64_t) period_ms / 20);
            uint64_t seq;
            char key[16];

            for (; n < ARRAY_LEN(at) && start(&x) > 0; n++) {
                at[n] = elapsed_ms;
                assert_true(n < starts || at[n] - at[n - starts] > period_ms);
            }
            assert_int_equal(fsm_queue_find(x.f, "q")->rate_limited, ARRAY_LEN(at) - n);
            assert_int_equal(fsm_queue_demand(x.f, fsm_queue_find(x.f, "q"), x.now_ms), n);
            (void) snprintf(key, sizeof(key), "k%u", other);
            seq = fixture_add_job(&x, JOB(.limit_key = other % 2 ? key : NULL));
            assert_int_equal(start(&x), seq);
            end(&x, seq);
            if (rng_chance(&rng, 20))
                fixture_restart(&x);
            if (rng_chance(&rng, 50)) {
                const int64_t by_ms = (int64_t) rng_below(&rng, 200000) - 100000;

                x.now_ms += by_ms;
                fixture_ok(&x, cmd_step_clock(by_ms, x.now_ms));
            }
            x.now_ms += pause_ms;
            elapsed_ms += pause_ms;
        }
        assert_true(elapsed_ms <=
                    (int64_t) (ARRAY_LEN(at) / starts + 1) * (period_ms + period_ms / 8));
        restart_and_end(&x);
    }
}

/* Registers the worker "w1" again, so that all but one of its slots are for prefetching. */
static void declare_one_handler(struct fixture *x) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text("w1");
    item.incarnation = 7;
    item.slots = SLOTS;
    item.concurrency = 1;
    fixture_ok(x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x->now_ms));
}

/* Goal: if prefetched attempts start up to a second late, no period has more actual starts than the
 * rate allows. If they are short, the key still nearly reaches its rate, even beside long ones. */
static void test_key_rate_with_prefetching(void **state) {
    enum { JOBS = 300, STEP_MS = 5 };
    struct rng rng = rng_seed(29);

    (void) state;
    print_message("seed 29\n");
    for (int round = 0; round < 12; round++) {
        const bool is_short = round % 3 == 0;
        const int64_t period_ms = (int64_t) rng_range(&rng, 1000, 3000);
        const uint32_t starts = (uint32_t) rng_range(&rng, 20, 60);
        int64_t started_ms[JOBS + 1] = {0}, ends_ms[JOBS + 1] = {0}, began_ms;
        uint64_t seq, assigned = 0, running = 0;
        struct fixture x;

        fixture_begin(&x, (struct fixture_setup){.queue = "q", .level = 10, .slots = SLOTS});
        declare_one_handler(&x);
        began_ms = x.now_ms += 1000000;
        limit_keys(&x, starts, period_ms);
        for (int i = 0; i < JOBS; i++)
            (void) fixture_add_job(&x, JOB(.limit_key = "flood"));
        for (; assigned < JOBS || running > 0; x.now_ms += STEP_MS) {
            for (seq = 1; seq <= assigned; seq++)
                if (ends_ms[seq] <= x.now_ms && ends_ms[seq] > x.now_ms - STEP_MS) {
                    end(&x, seq);
                    running--;
                }
            while ((seq = start(&x)) > 0) {
                const uint64_t wait_ms = running == 0 ? 0 : is_short ? 20 : 1000;

                assert_int_equal(seq, ++assigned);
                running++;
                started_ms[seq] = x.now_ms + (int64_t) rng_below(&rng, wait_ms + 1);
                ends_ms[seq] = started_ms[seq] + (int64_t) rng_range(&rng, 1, is_short ? 5 : 4000);
                if (is_short && seq < starts)
                    ends_ms[seq] += JOBS / starts * period_ms - period_ms;
            }
            if (rng_chance(&rng, 3))
                fixture_restart(&x);
        }
        for (size_t i = 1; i <= JOBS; i++) {
            uint32_t count = 0;

            for (size_t k = 1; k <= JOBS; k++)
                count +=
                    started_ms[k] >= started_ms[i] && started_ms[k] <= started_ms[i] + period_ms;
            assert_true(count <= starts);
        }
        assert_true(!is_short ||
                    x.now_ms - began_ms <= JOBS / starts * (period_ms + period_ms / 16) + 1100);
        restart_and_end(&x);
    }
}

/* Goal: a prefetched job that is released before its start does not use up the rate of its key. */
static void test_released_prefetch_is_no_start(void **state) {
    struct fixture x;

    (void) state;
    fixture_begin(&x, (struct fixture_setup){.queue = "q", .level = 10, .slots = SLOTS});
    declare_one_handler(&x);
    limit_keys(&x, 1, 3600000);
    (void) fixture_add_job(&x, JOB(0));
    (void) fixture_add_job(&x, JOB(.limit_key = "a"));
    (void) fixture_add_job(&x, JOB(.limit_key = "a"));
    assert_int_equal(start(&x), 1);
    for (int64_t wait_ms = 200; wait_ms <= 20000; wait_ms *= 10) {
        assert_int_equal(start(&x), 2);
        assert_int_equal(start(&x), 0);
        x.now_ms += wait_ms;
        fixture_restart(&x);
        assert_int_equal(fixture_update(&x, 2, fsm_job_find(x.f, 2)->fencing_token,
                                        CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED),
                         FSM_OK);
    }
    assert_int_equal(start(&x), 2);
    end(&x, 2);
    assert_int_equal(start(&x), 0);
    restart_and_end(&x);
}

/* Goal: starts that count when the rate changes keep counting, even if they fill all buckets. */
static void test_key_rate_change(void **state) {
    struct fixture x;
    int64_t began_ms;

    (void) state;
    begin_at_level_6(&x, 0);
    limit_keys(&x, 100, 3100);
    for (int i = 0; i < 40; i++)
        (void) fixture_add_job(&x, JOB(.limit_key = "a"));
    began_ms = x.now_ms;
    for (int i = 0; i < FSM_QUEUE_RATE_SLOTS; i++) {
        x.now_ms = began_ms + 100LL * i;
        assert_true(start(&x) > 0);
    }
    limit_keys(&x, 33, 3600000);
    x.now_ms += 600000;
    (void) fixture_add_job(&x, JOB(.limit_key = "b", .head_start_ms = 3600000));
    assert_int_equal(start(&x), 41); /* this start must not remove the window of "a" */
    assert_int_equal(start(&x), 33);
    fixture_restart(&x);
    x.now_ms = began_ms + 3600000;
    assert_int_equal(start(&x), 0);
    assert_int_equal(fixture_assign(&x, 34, "w1", 7), FSM_QUEUE_CLOSED);
    limit_keys(&x, 0, 0);
    assert_int_equal(start(&x), 34);
    restart_and_end(&x);
}

/* Goal: if the table is full, known keys continue, and new keys wait until a window has expired. */
static void test_rate_keys_are_bounded(void **state) {
    static const char *const keys[] = {"a", "b", "c", "b"};
    struct fixture x;

    (void) state;
    begin_at_level_6(&x, 2);
    limit_keys(&x, 2, 1000);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        (void) fixture_add_job(&x, JOB(.limit_key = keys[i]));
    assert_int_equal(start(&x), 1);
    x.now_ms += 1000;
    assert_int_equal(start(&x), 2);
    assert_int_equal(start(&x), 4);
    assert_true(fsm_key_rates_are_full(x.f));
    assert_int_equal(fixture_assign(&x, 3, "w1", 7), FSM_QUEUE_CLOSED);
    assert_int_equal(fsm_ready_queues_wake_ms(x.f), x.now_ms + 1);
    x.now_ms++;
    assert_int_equal(start(&x), 3);
    assert_false(fsm_key_rates_are_full(x.f));
    restart_and_end(&x);
}

/* Goal: the jobs of a key start in order, whatever their priority, a manual retry joins the end,
 * and a job whose turn has come does not overtake the jobs of other keys. */
static void test_key_order(void **state) {
    uint64_t j[4], other, retry;
    struct fixture x;

    (void) state;
    begin_at_level_6(&x, 0);
    for (size_t i = 0; i < ARRAY_LEN(j); i++)
        j[i] = fixture_add_job(&x, ORDERED("K", .head_start_ms = i == 3 ? 60000 : 0));
    assert_int_equal(start(&x), j[0]);
    assert_int_equal(start(&x), 0);
    assert_int_equal(fixture_assign(&x, j[1], "w1", 7), FSM_NOT_PENDING);
    assert_int_equal(fsm_queue_demand(x.f, fsm_queue_find(x.f, "q"), x.now_ms), 1);
    fixture_ok(&x, cmd_cancel(j[1], x.now_ms));
    fixture_ok(&x, cmd_retry(j[1], x.now_ms));
    retry = fixture_newest_job(&x);
    other = fixture_add_job(&x, ORDERED("other"));
    fixture_restart(&x);
    assert_int_equal(fsm_queue_find(x.f, "q")->blockers.first->tie, j[0]);
    x.now_ms += 1000;
    end(&x, j[0]);
    assert_null(fsm_queue_find(x.f, "q")->blockers.first);
    assert_int_equal(start(&x), other);
    for (size_t i = 2; i <= ARRAY_LEN(j); i++) {
        const uint64_t seq = i < ARRAY_LEN(j) ? j[i] : retry;

        assert_int_equal(start(&x), seq);
        assert_int_equal(start(&x), 0);
        end(&x, seq);
    }
    restart_and_end(&x);
}

static void test_key_order_rejections(void **state) {
    struct fixture x;
    uint64_t scoped;

    (void) state;
    begin_at_level_6(&x, 0);
    x.caller = "token";
    limit(&x, (struct fsm_queue_limits){.max_pending = 3});
    (void) fixture_add_job(&x, ORDERED("K"));
    (void) fixture_add_job(&x, JOB(.unique = "R", .on_conflict = CONFLICT(REPLACE)));
    assert_int_equal(fixture_try_job(&x, ORDERED("R"))->code, FSM_UNIQUE_TAKEN);
    assert_int_equal(
        fixture_try_job(&x, JOB(.unique = "K", .on_conflict = CONFLICT(REPLACE)))->code,
        FSM_UNIQUE_TAKEN);
    assert_int_equal(fixture_try_job(&x, ORDERED("K", .queue = "other"))->code, FSM_UNIQUE_TAKEN);
    scoped = fixture_add_job(&x, ORDERED("K", .queue = "other", .scoped = true));
    assert_int_equal(fsm_job_find(x.f, scoped)->holds, 0);
    (void) fixture_add_job(&x, ORDERED("K"));
    assert_int_equal(fixture_try_job(&x, ORDERED("K"))->code, FSM_QUEUE_FULL);
    restart_and_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_offers),
        cmocka_unit_test(test_head_start),
        cmocka_unit_test(test_fair),
        cmocka_unit_test(test_max_running),
        cmocka_unit_test(test_per_key),
        cmocka_unit_test(test_rate),
        cmocka_unit_test(test_wakes),
        cmocka_unit_test(test_pause),
        cmocka_unit_test(test_max_pending),
        cmocka_unit_test(test_settings),
        cmocka_unit_test(test_unique),
        cmocka_unit_test(test_against_all),
        cmocka_unit_test(test_probes),
        cmocka_unit_test(test_excuses_are_bounded),
        cmocka_unit_test(test_circuits_are_bounded),
        cmocka_unit_test(test_key_rate),
        cmocka_unit_test(test_key_rate_with_prefetching),
        cmocka_unit_test(test_released_prefetch_is_no_start),
        cmocka_unit_test(test_key_rate_change),
        cmocka_unit_test(test_rate_keys_are_bounded),
        cmocka_unit_test(test_key_order),
        cmocka_unit_test(test_key_order_rejections),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
