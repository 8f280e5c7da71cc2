#include "core/scheduler/sched.h"

#include "base/rand.h"
#include "unit/core/fsm/fsm_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define ITEMS 1000

static Chronos__Internal__V1__AssignJobItem items[ITEMS];

/* Of each test anew: a state machine, and a scheduler that plans from it. */
static struct fixture x;
static struct sched *s;

static int set_up(void **state) {
    (void) state;
    fixture_init(&x, NULL);
    return sched_new(&s);
}

static int tear_down(void **state) {
    (void) state;
    s = sched_free(s);
    fixture_done(&x);
    return 0;
}

static void add_worker(const char *id, uint32_t slots) {
    assert_int_equal(fixture_do(&x, cmd_register(id, 1, slots, 1, NULL, 0, x.now_ms)), FSM_OK);
}

static void add_jobs(unsigned n) {
    for (unsigned i = 0; i < n; i++)
        assert_int_equal(fixture_submit(&x, 3), FSM_OK);
}

/* Apply the first @n planned items, each as an entry of its own; all must be accepted. */
static void apply_items(size_t n) {
    Chronos__Internal__V1__AssignJobItem copy[ITEMS];
    char ids[ITEMS][16];

    for (size_t i = 0; i < n; i++) {
        copy[i] = items[i];
        (void) snprintf(ids[i], sizeof(ids[i]), "%s", items[i].worker_id);
    }
    for (size_t i = 0; i < n; i++)
        assert_int_equal(
            fixture_do(&x, cmd_assign(copy[i].job_seq, ids[i], copy[i].worker_incarnation, 0)),
            FSM_OK);
}

static size_t plan(size_t max, uint64_t *ret_plan) {
    size_t n = 999999;

    assert_int_equal(sched_plan(s, x.f, NULL, items, max, &n, ret_plan), 0);
    assert_true(n <= max);
    return n;
}

/* Goal: the rule of placement, item by item: fewest running per slot, then fewest running, then
 * fewest recent, then id; jobs first in first out.
 * Method: workers of 1, 2 and 4 slots; the expected order is written down. */
static void test_least_loaded_order(void **state) {
    /* Loads per slot: all 0: a < b < c by id. Then a 1/1 is full; b 0/2 and c 0/4: b by id; then
     * c 0/4; c 1/4; then b 1/2 against c 2/4: equal share, b runs fewer; then c, c. */
    static const char *const want[] = {"a", "b", "c", "c", "b", "c", "c"};
    uint64_t p = 0;

    (void) state;
    add_worker("c", 4);
    add_worker("a", 1);
    add_worker("b", 2);
    add_jobs(10);
    assert_int_equal(plan(ITEMS, &p), ARRAY_LEN(want)); /* 7 slots for 10 jobs */
    for (size_t i = 0; i < ARRAY_LEN(want); i++) {
        assert_string_equal(items[i].worker_id, want[i]);
        assert_int_equal(items[i].job_seq, i + 1);
        assert_int_equal(items[i].worker_incarnation, 1);
    }
    assert_int_equal(sched_in_flight(s), 7);
}

/* Goal: a worker receives no job to prefetch while another one has a free handler. */
static void test_free_handlers_come_first(void **state) {
    static const char *const want[] = {"a", "b", "a", "b", "a", "a"};
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    uint64_t p = 0;

    (void) state;
    fixture_set_level(&x, FSM_TASK_OPTIONS_LEVEL);
    item.worker_id = pb_text("a");
    item.incarnation = 1;
    item.slots = 1000;
    item.concurrency = 2;
    fixture_ok(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms));
    add_worker("b", 2);
    add_jobs(ARRAY_LEN(want));
    assert_int_equal(plan(ITEMS, &p), ARRAY_LEN(want));
    for (size_t i = 0; i < ARRAY_LEN(want); i++)
        assert_string_equal(items[i].worker_id, want[i]);
}

/* One quick job after the other; @hits counts those of workers a, b and c. */
static void run_one_by_one(unsigned jobs, unsigned hits[3]) {
    memset(hits, 0, 3 * sizeof(hits[0]));
    for (unsigned i = 0; i < jobs; i++) {
        uint64_t p = 0, seq;

        add_jobs(1);
        seq = x.out->results[0].job_seq;
        assert_int_equal(plan(ITEMS, &p), 1);
        hits[items[0].worker_id[0] - 'a']++;
        apply_items(1);
        sched_plan_done(s, p);
        assert_int_equal(fixture_update(&x, seq, fsm_applied_index(x.f),
                                        CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED),
                         FSM_OK);
    }
}

/* Goal: with equal loads the one with fewest recent assignments goes first, so that quick jobs do
 * not all land on the first name. */
static void test_recent(void **state) {
    unsigned hits[3];

    (void) state;
    add_worker("a", 5);
    add_worker("b", 5);
    add_worker("c", 5);
    run_one_by_one(3000, hits); /* beyond the window's halvings */
    for (int i = 0; i < 3; i++)
        assert_in_range(hits[i], 990, 1010);
}

/* Goal: a worker that joins an idle cluster gets its share, not every job until it has had as many
 * as the others. Method: 300 jobs on two workers, then 30 on three; the same when one was drained.
 */
static void test_newcomer(void **state) {
    unsigned hits[3];

    (void) state;
    add_worker("a", 4);
    add_worker("b", 4);
    run_one_by_one(300, hits);
    assert_int_equal(hits[0], 150);
    add_worker("c", 4);
    run_one_by_one(30, hits);
    assert_in_range(hits[2], 9, 11);
    assert_int_equal(fixture_do(&x, cmd_drain(0, "b", true, 1000, x.now_ms)), FSM_OK);
    run_one_by_one(200, hits);
    assert_int_equal(hits[1], 0);
    assert_int_equal(fixture_do(&x, cmd_drain(0, "b", false, 0, x.now_ms)), FSM_OK);
    run_one_by_one(30, hits);
    assert_in_range(hits[1], 9, 11);
}

/* Goal: a worker that an operator drains, itself or through its node, gets no plan, and gets one
 * again when it is lifted. */
static void test_draining(void **state) {
    static const uint64_t nodes[] = {1, 2};
    uint64_t p = 0;

    (void) state;
    fixture_config(&x, config_of(nodes, ARRAY_LEN(nodes)));
    add_worker("a", 1); /* both at node 1 */
    add_worker("b", 1);
    assert_int_equal(fixture_do(&x, cmd_register("c", 1, 1, 2, NULL, 0, x.now_ms)), FSM_OK);
    add_jobs(5);
    assert_int_equal(fixture_do(&x, cmd_drain(0, "a", true, 1000, x.now_ms)), FSM_OK);
    assert_int_equal(plan(ITEMS, &p), 2);
    assert_string_equal(items[0].worker_id, "b");
    assert_string_equal(items[1].worker_id, "c");
    sched_plan_done(s, p);
    assert_int_equal(fixture_do(&x, cmd_drain(1, "", true, 1000, x.now_ms)), FSM_OK);
    assert_int_equal(plan(ITEMS, &p), 1);
    assert_string_equal(items[0].worker_id, "c");
    sched_plan_done(s, p);
    assert_int_equal(fixture_do(&x, cmd_drain(1, "", false, 0, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_drain(0, "a", false, 0, x.now_ms)), FSM_OK);
    assert_int_equal(plan(ITEMS, &p), 3);
}

/* Goal: what is in flight is not proposed twice and takes its slots, until its plan is done; a
 * reset forgets it; a late done of a forgotten plan does no harm. */
static void test_in_flight(void **state) {
    uint64_t p1 = 0, p2 = 0, p3 = 0;

    (void) state;
    add_worker("a", 3);
    add_jobs(5);
    assert_int_equal(plan(2, &p1), 2);
    assert_int_equal(plan(2, &p2), 1); /* the third slot, the third job */
    assert_int_equal(items[0].job_seq, 3);
    assert_int_equal(plan(2, &p3), 0);
    sched_plan_done(s, p1); /* refused, say: its jobs are the oldest again */
    assert_int_equal(plan(ITEMS, &p3), 2);
    assert_int_equal(items[0].job_seq, 1);
    assert_int_equal(items[1].job_seq, 2);
    sched_reset(s);
    assert_int_equal(sched_in_flight(s), 0);
    sched_plan_done(s, p2);
    assert_int_equal(plan(ITEMS, &p1), 3);
    assert_true(p1 > p3);
    sched_plan_done(s, p3);
    assert_int_equal(sched_in_flight(s), 3);
}

/* Goal: all jobs of a plan that was not applied are planned again. */
static void test_lost_plan(void **state) {
    uint64_t p = 0;

    (void) state;
    add_worker("a", 10);
    add_jobs(10);
    assert_int_equal(plan(ITEMS, &p), 10);
    sched_plan_done(s, p);
    assert_int_equal(plan(ITEMS, &p), 10);
}

static bool only_b(void *ctx, const struct fsm_worker *w) {
    (*(unsigned *) ctx)++;
    return strcmp(w->id, "b") == 0;
}

/* Goal: lost workers and those the leader does not hear from get nothing. */
static void test_liveness(void **state) {
    unsigned asked = 0;
    const struct sched_liveness live = {.alive = only_b, .ctx = &asked};
    uint64_t p = 0;
    size_t n = 0;

    (void) state;
    add_worker("a", 3);
    add_worker("b", 2);
    add_worker("c", 3);
    assert_int_equal(fixture_do(&x, cmd_lose("c", 1, x.now_ms)), FSM_OK);
    add_jobs(9);
    assert_int_equal(sched_plan(s, x.f, &live, items, ITEMS, &n, &p), 0);
    assert_int_equal(n, 2);
    assert_int_equal(asked, 2); /* the lost one is not even asked about */
    assert_string_equal(items[0].worker_id, "b");
    assert_string_equal(items[1].worker_id, "b");
}

/* Goal: over random histories slots are never exceeded, every accepted plan is accepted by the
 * state machine, jobs start in order, and no seat piles up. Method: random plans applied late,
 * workers that come, go and shrink; printed seed. */
static void test_random(void **state) {
    struct rng rng = rng_seed(11);

    (void) state;
    print_message("seed 11\n");
    for (int round = 0; round < 400; round++) {
        size_t first, second;
        uint64_t p1 = 0, p2 = 0, last = 0;
        char id[16];

        (void) snprintf(id, sizeof(id), "w%d", (int) rng_below(&rng, 30));
        if (rng_chance(&rng, 500))
            add_worker(id, (uint32_t) rng_range(&rng, 1, 5)); /* also ends what it ran */
        add_jobs((unsigned) rng_below(&rng, 20));
        first = plan(1 + rng_below(&rng, 10), &p1);
        for (size_t i = 0; i < first; i++) {
            assert_true(items[i].job_seq > last); /* J20 */
            last = items[i].job_seq;
        }
        if (rng_chance(&rng, 200)) { /* the proposal never made it */
            if (first)
                sched_plan_done(s, p1);
            continue;
        }
        apply_items(first);
        second = plan(5, &p2); /* the first one is applied but not yet reported: no harm */
        for (size_t i = 0; i < second; i++)
            assert_true(items[i].job_seq > last);
        if (first)
            sched_plan_done(s, p1);
        apply_items(second);
        if (second)
            sched_plan_done(s, p2);
        for (const struct fsm_worker *w = fsm_worker_first(x.f); w; w = w->next)
            assert_true(w->running <= w->slots);
        assert_int_equal(sched_in_flight(s), 0);
    }
    fsm_check_invariants(x.f);
}

static bool count_asked(void *ctx, const struct fsm_worker *w) {
    (void) w;
    (*(unsigned *) ctx)++;
    return true;
}

/* Goal: a plan's cost does not depend on how many jobs wait, nor on past plans.
 * Method: 100,000 pending jobs, 1,000 plans of 10 with all their predecessors in flight gone: each
 * touches the first jobs only, which is seen by the numbers it gives; and each asks about every
 * worker once. */
static void test_many_pending(void **state) {
    unsigned asked = 0;
    const struct sched_liveness live = {.alive = count_asked, .ctx = &asked};
    size_t n = 0;

    (void) state;
    add_worker("a", 10000);
    add_worker("b", 10000);
    add_jobs(100000);
    for (int i = 0; i < 1000; i++) {
        uint64_t p = 0;

        assert_int_equal(sched_plan(s, x.f, &live, items, 10, &n, &p), 0);
        assert_int_equal(n, 10);
        assert_int_equal(items[0].job_seq, 1);
        sched_plan_done(s, p);
    }
    assert_int_equal(asked, 2000);
}

/* Goal: a plan asks only about the liveness of the workers that it uses, and idle workers get jobs
 * in turn. tests/bench/idle_workers.py measures the cost. */
static void test_many_idle_workers(void **state) {
    unsigned asked = 0;
    const struct sched_liveness live = {.alive = count_asked, .ctx = &asked};
    char id[16];

    (void) state;
    for (int i = 0; i < 1000; i++) {
        (void) snprintf(id, sizeof(id), "w%04d", i);
        add_worker(id, 4);
    }
    add_jobs(1);
    for (int i = 0; i < 1000; i++) {
        uint64_t p = 0;
        size_t n = 0;

        asked = 0;
        assert_int_equal(sched_plan(s, x.f, &live, items, 10, &n, &p), 0);
        assert_int_equal(n, 1);
        assert_in_range(asked, 1, i == 0 ? 1000 : 2);
        (void) snprintf(id, sizeof(id), "w%04d", i);
        assert_string_equal(items[0].worker_id, id);
        sched_plan_done(s, p);
    }
}

/* Goal: jobs that may run somewhere wait, and nobody waits behind them. */
static void test_jobs_above(void **state) {
    struct sched_liveness live = {.jobs_above = 3};
    uint64_t p = 0;
    size_t n = 0;

    (void) state;
    add_worker("a", 100);
    add_jobs(3);
    assert_int_equal(sched_plan(s, x.f, &live, items, ITEMS, &n, &p), 0);
    assert_int_equal(n, 0);
    add_jobs(2);
    assert_int_equal(sched_plan(s, x.f, &live, items, ITEMS, &n, &p), 0);
    assert_int_equal(n, 2);
    assert_int_equal(items[0].job_seq, 4);
    assert_int_equal(items[1].job_seq, 5);
    live.jobs_above = 0;
    assert_int_equal(sched_plan(s, x.f, &live, items, ITEMS, &n, &p), 0);
    assert_int_equal(n, 3);
    assert_int_equal(items[0].job_seq, 1);
}

/* Goal: plans in flight are bounded. */
static void test_plans_bounded(void **state) {
    uint64_t p = 0;

    (void) state;
    add_worker("a", 10000);
    add_jobs(SCHED_PLANS_MAX + 5);
    for (int i = 0; i < SCHED_PLANS_MAX; i++)
        assert_int_equal(plan(1, &p), 1);
    assert_int_equal(plan(1, &p), 0);
    sched_plan_done(s, p);
    assert_int_equal(plan(1, &p), 1);
}

/* Worker @id says that it cannot start job @seq. */
static void refuse(uint64_t seq, const char *id) {
    assert_int_equal(fixture_do(&x, cmd_assign(seq, id, 1, x.now_ms)), FSM_OK);
    assert_int_equal(
        fixture_do(&x, cmd_update(seq, fsm_applied_index(x.f),
                                  CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED,
                                  CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START, x.now_ms)),
        FSM_OK);
}

/* Goal: a job that a worker could not start goes to one that has not tried, in its old place; it
 * waits for a busy one and holds up nobody meanwhile; when none is left, whoever is there has it.
 */
static void test_refused(void **state) {
    uint64_t p = 0;

    (void) state;
    assert_int_equal(fixture_do(&x, cmd_set_feature_level(2, x.now_ms)), FSM_OK);
    add_worker("a", 2);
    add_worker("b", 1);
    add_jobs(4);
    refuse(2, "a");
    refuse(3, "a");
    assert_int_equal(plan(ITEMS, &p), 3);
    for (size_t i = 0; i < 3; i++) { /* job 3 waits for b */
        static const struct {
            uint64_t seq;
            const char *worker;
        } want[] = {{1, "a"}, {2, "b"}, {4, "a"}};

        assert_int_equal(items[i].job_seq, want[i].seq);
        assert_string_equal(items[i].worker_id, want[i].worker);
    }
    sched_plan_done(s, p); /* none of it was committed */
    assert_int_equal(fixture_do(&x, cmd_lose("b", 1, x.now_ms)), FSM_OK);
    assert_int_equal(plan(ITEMS, &p), 2);
    assert_int_equal(items[1].job_seq, 2);
    assert_string_equal(items[1].worker_id, "a");
}

/* The best among those that have not refused it, by looking at all. */
static const struct fsm_worker *best_for(const struct fsm_job *j) {
    const struct fsm_worker *best = NULL;

    for (const struct fsm_worker *w = fsm_worker_first(x.f); w; w = w->next) {
        uint64_t mine = (uint64_t) w->running * (best ? best->slots : 1);
        uint64_t others = best ? (uint64_t) best->running * w->slots : 0;

        if (w->running == w->slots || fsm_refused_by(j, w))
            continue;
        if (!best || mine < others || (mine == others && w->running < best->running))
            best = w;
    }
    return best;
}

/* Goal: whoever refused it, the job gets the worker that comes first among the others. Method: 200
 * drawn clusters, up to seven refusals each; the choice is compared with a look at all workers. */
static void test_refused_by_many(void **state) {
    struct rng rng = rng_seed(5);

    (void) state;
    print_message("seed 5\n");
    for (int round = 0; round < 200; round++) {
        unsigned workers = (unsigned) rng_range(&rng, 8, 30), loads;
        const struct fsm_worker *want;
        uint64_t p = 0;
        char id[16];

        assert_int_equal(fixture_do(&x, cmd_set_feature_level(2, x.now_ms)), FSM_OK);
        for (unsigned i = 0; i < workers; i++) {
            (void) snprintf(id, sizeof(id), "w%02u", i);
            add_worker(id, (uint32_t) rng_range(&rng, 1, 5));
        }
        add_jobs(1);
        for (uint64_t i = rng_below(&rng, FSM_REFUSALS_MAX); i > 0; i--) {
            (void) snprintf(id, sizeof(id), "w%02u", (unsigned) rng_below(&rng, workers));
            if (!fsm_refused_by(fsm_job_find(x.f, 1), fsm_worker_find(x.f, id)))
                refuse(1, id);
        }
        loads = (unsigned) rng_below(&rng, 3 * workers);
        add_jobs(loads);
        for (unsigned i = 0; i < loads; i++) { /* where there is no slot it is refused */
            (void) snprintf(id, sizeof(id), "w%02u", (unsigned) rng_below(&rng, workers));
            (void) fixture_do(&x, cmd_assign(2 + i, id, 1, x.now_ms));
        }
        want = best_for(fsm_job_find(x.f, 1));
        if (plan(1, &p) > 0 && items[0].job_seq == 1)
            assert_ptr_equal(fsm_worker_find(x.f, items[0].worker_id), want);
        else
            assert_null(want);
        (void) tear_down(NULL);
        (void) set_up(NULL);
    }
}

/* ---- what a job wants of its worker's host ----------------------------------------------------
 */

static void add_able(const char *id, uint32_t slots, const char *abilities) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text(id);
    item.incarnation = 1;
    item.slots = slots;
    item.node_id = 1;
    item.directory = 1;
    item.start = 1;
    item.abilities = pb_text(abilities);
    assert_int_equal(fixture_do(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms)),
                     FSM_OK);
}

/* A job that runs as @user: the field `user` of its specification. */
static void add_wanting(const char *user) {
    char spec[32];

    (void) snprintf(spec, sizeof(spec), "r%c%s", (int) strlen(user), user);
    assert_int_equal(fixture_do(&x, cmd_submit(spec, "", "", 3, x.now_ms)), FSM_OK);
}

/* Goal: a job goes to a worker that has what it wants, however busy; while that one is full it
 * waits, and others pass it; "user:*" is everybody but root. Also after the state was loaded anew.
 */
static void test_wants(void **state) {
    uint64_t p = 0;

    (void) state;
    assert_int_equal(fixture_do(&x, cmd_set_feature_level(2, x.now_ms)), FSM_OK);
    add_able("a", 4, "tasks");
    add_able("b", 2, "tasks user:db memory");
    add_able("c", 1, "tasks user:*");
    add_wanting("db"); /* 1: b, c */
    add_wanting("db"); /* 2 */
    add_wanting("db"); /* 3 */
    add_wanting("db"); /* 4: none is free */
    add_jobs(1);       /* 5: a */
    assert_int_equal(fsm_write_back(x.f), 0);
    fixture_reopen(&x);
    assert_int_equal(plan(ITEMS, &p), 4);
    assert_string_equal(items[0].worker_id, "b");
    assert_string_equal(items[1].worker_id, "c");
    assert_string_equal(items[2].worker_id, "b");
    assert_int_equal(items[3].job_seq, 5);
    assert_string_equal(items[3].worker_id, "a");
}

/* Goal: a job waits for the only worker that can while that one is away, but not when another that
 * can has tried in vain. */
static void test_wants_away(void **state) {
    uint64_t p = 0;

    (void) state;
    assert_int_equal(fixture_do(&x, cmd_set_feature_level(2, x.now_ms)), FSM_OK);
    add_able("a", 1, "");
    add_able("b", 1, "user:db");
    assert_int_equal(fixture_do(&x, cmd_lose("b", 1, x.now_ms)), FSM_OK);
    add_wanting("db");
    assert_int_equal(plan(ITEMS, &p), 0);
    add_able("c", 1, "user:db");
    assert_int_equal(plan(ITEMS, &p), 1);
    assert_string_equal(items[0].worker_id, "c");
    refuse(1, "c");
    assert_null(fsm_job_find(x.f, 1));
}

/* Goal: what nobody can ends at the first worker that says so, and what one cannot after all goes
 * on to those that can, to no other. */
static void test_wants_refused(void **state) {
    uint64_t p = 0;

    (void) state;
    assert_int_equal(fixture_do(&x, cmd_set_feature_level(2, x.now_ms)), FSM_OK);
    add_able("a", 1, "user:*");
    add_able("b", 1, "user:db");
    add_able("c", 1, "user:db");
    add_wanting("root");
    assert_int_equal(plan(ITEMS, &p), 1); /* to anybody */
    assert_string_equal(items[0].worker_id, "a");
    refuse(1, "a");
    sched_plan_done(s, p);
    assert_null(fsm_job_find(x.f, 1));
    add_wanting("db");
    for (int i = 0; i < 3; i++) {
        const char *id = (const char *[]){"b", "c", "a"}[i];

        assert_int_equal(plan(ITEMS, &p), 1);
        assert_int_equal(items[0].job_seq, 2);
        assert_string_equal(items[0].worker_id, id);
        refuse(2, id);
        sched_plan_done(s, p);
    }
    assert_null(fsm_job_find(x.f, 2));
}

/* Offer one slot and apply the offer; returns the worker's letter. */
static char offer_one(enum fsm_code want) {
    const struct sched_liveness live = {0};
    char id[2] = "";
    uint64_t p = 0;
    size_t n = 0;

    assert_int_equal(sched_offer(s, x.f, &live, (struct slice[3]){0}, items, 1, &n, &p), 0);
    assert_int_equal(n, 1);
    id[0] = items[0].worker_id[0];
    assert_int_equal(fixture_do(&x, cmd_offer(items[0].newest, id, 1, x.now_ms)), want);
    sched_plan_applied(s, p, x.out);
    sched_plan_done(s, p);
    return id[0];
}

/* Goal: offers hold slots like plans, and workers take turns by those that are accepted. */
static void test_offers(void **state) {
    struct sched_liveness live = {.jobs_above = 1};
    uint64_t p = 0;
    size_t n = 0;

    (void) state;
    assert_int_equal(fixture_do(&x, cmd_set_feature_level(3, x.now_ms)), FSM_OK);
    add_worker("a", 1);
    add_worker("b", 1);
    assert_int_equal(offer_one(FSM_NOT_FOUND), 'a');
    add_jobs(1);
    assert_int_equal(offer_one(FSM_OK), 'a');
    assert_int_equal(fixture_update(&x, x.out->results[0].job_seq, fsm_applied_index(x.f),
                                    CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED),
                     FSM_OK);
    assert_int_equal(offer_one(FSM_NOT_FOUND), 'b');

    assert_int_equal(sched_offer(s, x.f, &live, (struct slice[3]){0}, items, 3, &n, &p), 0);
    assert_int_equal(n, 0);
    live.jobs_above = 0;
    assert_int_equal(sched_offer(s, x.f, &live, (struct slice[3]){0}, items, 3, &n, &p), 0);
    assert_int_equal(n, 2);
    assert_int_equal(items[0].newest, 3);
    assert_int_equal(items[1].newest, 2);
    add_jobs(3);
    assert_int_equal(plan(ITEMS, &p), 0);
}

/* Goal: the slot of a job whose completion is in the log is filled before that entry is applied. */
static void test_refill(void **state) {
    uint64_t p = 0, token;

    (void) state;
    add_worker("a", 1);
    add_jobs(2);
    assert_int_equal(fixture_do(&x, cmd_assign(1, "a", 1, x.now_ms)), FSM_OK);
    token = fsm_applied_index(x.f);
    assert_int_equal(sched_expect_completion(s, x.f, token + 1, 1, token - 1), 0);
    assert_int_equal(plan(ITEMS, &p), 0);
    assert_int_equal(sched_expect_completion(s, x.f, token + 1, 1, token), 1);
    assert_int_equal(plan(ITEMS, &p), 1);
    assert_int_equal(items[0].job_seq, 2);
    sched_plan_done(s, p);
    sched_applied(s, token + 1); /* the report was stale, so the job is still running */
    assert_int_equal(plan(ITEMS, &p), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_offers, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_least_loaded_order, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_free_handlers_come_first, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_recent, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_newcomer, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_draining, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_in_flight, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_lost_plan, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_liveness, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_random, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_many_pending, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_many_idle_workers, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_jobs_above, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_plans_bounded, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_refused, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_refused_by_many, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_wants, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_refill, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_wants_away, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_wants_refused, set_up, tear_down),
    };

    return cmocka_run_group_tests_name("sched", tests, NULL, NULL);
}
