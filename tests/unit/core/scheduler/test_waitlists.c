/* Placement while many kinds of job wait for the same busy workers.
 * Method: the planner runs against a real state machine. Its work is counted, and its choices are
 * compared with a plain search over all jobs. */
#include "base/rand.h"
#include "core/scheduler/sched.c" /* NOLINT(bugprone-suspicious-include): its work is private */
#include "unit/core/fsm/fsm_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define NAME_BYTES 32
#define TASKS 50

static struct fixture x;
static struct sched *planner;
static size_t work; /* of all plans so far */
/* These apply to the next workers and jobs. */
static const char *abilities;
static int64_t head_start_ms;

static int set_up(void **state) {
    (void) state;
    abilities = "";
    head_start_ms = 0;
    fixture_init(&x, NULL);
    assert_int_equal(fixture_do(&x, cmd_set_feature_level(5, x.now_ms)), FSM_OK);
    return sched_new(&planner);
}

static int tear_down(void **state) {
    (void) state;
    fsm_check_invariants(x.f);
    planner = sched_free(planner);
    fixture_done(&x);
    return 0;
}

static const char *numbered(char out[NAME_BYTES], const char *prefix, uint64_t n) {
    (void) snprintf(out, NAME_BYTES, "%s%u", prefix, (unsigned) n);
    return out;
}

/* Registers a worker with one slot for the tasks @first to @last, or for commands if @first is
 * greater. */
static void add_worker(uint64_t number, uint64_t first, uint64_t last) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    char id[NAME_BYTES], tasks[TASKS * NAME_BYTES] = "";

    for (size_t used = 0, i = first; i <= last; i++)
        used += (size_t) snprintf(tasks + used, sizeof(tasks) - used, "%st%zu", used ? " " : "", i);
    item.worker_id = pb_text(numbered(id, "w", number));
    item.incarnation = item.directory = item.slots = 1;
    item.poll_hash = first <= last;
    item.tells_gone = first <= last;
    item.tasks = tasks;
    item.abilities = pb_text(abilities);
    item.applied_index = fsm_applied_index(x.f);
    assert_int_equal(fixture_do(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms)),
                     FSM_OK);
}

#define COMMAND_JOB UINT64_MAX

static uint64_t submit(uint64_t task_number, uint64_t queue_number, const char *key) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    char name[NAME_BYTES], queue[NAME_BYTES];
    uint8_t packed[8 * NAME_BYTES];

    task.name = pb_text(numbered(name, "t", task_number));
    if (task_number != COMMAND_JOB) {
        spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
        spec.task = &task;
    }
    spec.queue = pb_text(numbered(queue, "q", queue_number));
    spec.limit_key = pb_text(key);
    spec.head_start_ms = head_start_ms;
    item.spec = (ProtobufCBinaryData){chronos__v1__job_spec__pack(&spec, packed), packed};
    item.queue = spec.queue;
    item.max_attempts = 1;
    assert_int_equal(fixture_do(&x, COMMAND_OF(SUBMIT_JOB, SubmitJob, item, x.now_ms)), FSM_OK);
    return x.out->results[0].job_seq;
}

/* Plans until nothing more can start. Returns the first job that has started, or 0. */
static uint64_t start(size_t most) {
    Chronos__Internal__V1__AssignJobItem items[500];
    uint64_t plan = 0, first = 0;
    size_t n;

    do {
        assert_int_equal(sched_plan(planner, x.f, NULL, items, most, &n, &plan), 0);
        work += planner->loads.work;
        for (size_t i = 0; i < n; i++)
            assert_int_equal(fixture_assign(&x, items[i].job_seq, items[i].worker_id, 1), FSM_OK);
        if (n > 0)
            sched_plan_done(planner, plan);
        first = first == 0 && n > 0 ? items[0].job_seq : first;
    } while (n < most && sched_has_more(planner));
    return first;
}

static void finish(uint64_t seq) {
    assert_int_equal(
        fixture_do(&x, cmd_update(seq, fsm_job_find(x.f, seq)->fencing_token,
                                  CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED, 0,
                                  x.now_ms)),
        FSM_OK);
}

/* Returns the work of 500 freed slots while jobs of @kinds kinds wait. A worker of another
 * application is idle, except that it runs a new job after each of those slots. */
static size_t backlog_work(uint64_t kinds, bool as_commands) {
    enum { WORKERS = 300, SLOTS = 500 };

    assert_int_equal(set_up(NULL), 0);
    for (uint64_t i = 0; i < WORKERS; i++)
        add_worker(i, as_commands ? TASKS : 0, TASKS - 1);
    add_worker(WORKERS, TASKS, TASKS);
    for (uint64_t i = 0; i < 3000; i++)
        (void) (as_commands ? submit(COMMAND_JOB, i % kinds, "")
                            : submit(i % kinds % TASKS, i % kinds / TASKS, ""));
    assert_int_equal(start(500), 1);
    work = 0;
    for (uint64_t seq = 1; seq <= SLOTS; seq++) {
        const uint64_t other = submit(TASKS, 0, "");

        assert_int_equal(start(500), other);
        finish(other);
        finish(seq);
        assert_int_equal(start(500), WORKERS + seq);
    }
    assert_int_equal(tear_down(NULL), 0);
    return work;
}

/* Goal: with 1,000 waiting kinds, a job costs at most 1.5 times as much work as with one, and the
 * jobs still start in order. */
static void test_work_is_independent_of_kinds(void **state) {
    (void) state;
    for (int as_commands = 0; as_commands <= 1; as_commands++) {
        const size_t one = backlog_work(1, as_commands), many = backlog_work(1000, as_commands);

        print_message("work with one kind: %zu, with 1,000: %zu\n", one, many);
        assert_true(one > 0 && 2 * many <= 3 * one);
    }
}

/* Goal: the pools that get no waitlist are served too. */
static void test_more_pools_than_waitlists(void **state) {
    enum { POOLS = 2 * FSM_WAITLISTS };

    (void) state;
    for (uint64_t i = 0; i <= POOLS; i++)
        add_worker(i, i, i);
    for (uint64_t i = 0; i < 2UL * POOLS; i++)
        (void) submit(i % POOLS, 0, "");
    assert_int_equal(start(500), 1);
    for (uint64_t seq = POOLS; seq > 0; seq--) {
        finish(seq);
        assert_int_equal(start(500), POOLS + seq);
    }
}

/* Goal: if a queue becomes fair, a key on a waitlist does not wait for the older jobs of another.
 */
static void test_queue_becomes_fair(void **state) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    uint64_t running, newest;

    (void) state;
    add_worker(0, 0, 0);
    add_worker(1, 1, 1);
    for (int i = 0; i < 10; i++)
        (void) submit(0, 0, "a");
    newest = submit(0, 0, "b");
    running = start(500);
    assert_non_null(fsm_waitlist_first(x.f, 0));
    body.name = fsm_job_find(x.f, newest)->lane->queue->name;
    body.fields = 1U << 5;
    body.fair = true;
    assert_int_equal(fixture_do(&x, COMMAND(SET_QUEUE, body, x.now_ms)), FSM_OK);
    for (int i = 0; i < 2 && running != newest; i++) {
        finish(running);
        running = start(500);
    }
    assert_int_equal(running, newest);
}

/* Returns the oldest pending job that its queue and some free worker allow, or 0. */
static uint64_t oldest_startable(void) {
    for (uint64_t seq = 1; seq < fsm_next_seq(x.f); seq++) {
        const struct fsm_job *j = fsm_job_find(x.f, seq);
        int64_t until_ms;

        if (!j || j->worker || fsm_queue_waits(x.f, j, x.now_ms, &until_ms) != FSM_QUEUE_OPEN)
            continue;
        for (const struct fsm_worker *w = fsm_worker_first(x.f); w; w = w->next)
            if (!w->lost && !w->draining && w->running < w->slots && fsm_can(w, j))
                return seq;
    }
    return 0;
}

static void limit_queue(uint64_t number, uint32_t max_running, uint32_t per_key) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    char name[NAME_BYTES];

    body.name = pb_text(numbered(name, "q", number));
    body.fields = 1U << 3 | 1U << 4;
    body.max_running = max_running;
    body.max_running_per_key = per_key;
    assert_int_equal(fixture_do(&x, COMMAND(SET_QUEUE, body, x.now_ms)), FSM_OK);
}

static void random_step(struct rng *rng, uint64_t *workers) {
    const struct fsm_job *j = fsm_job_find(x.f, rng_range(rng, 1, fsm_next_seq(x.f)));
    const uint64_t choice = rng_below(rng, 100), task = rng_below(rng, 10);
    const uint64_t queue = rng_below(rng, 4);
    char name[NAME_BYTES];
    uint64_t *number = &workers[rng_below(rng, 8)];
    const struct fsm_worker *w = fsm_worker_find(x.f, numbered(name, "w", *number));

    if (choice < 25) {
        (void) submit(task < 9 ? task : COMMAND_JOB, queue, numbered(name, "k", rng_below(rng, 3)));
    } else if (choice < 55 && w && w->first_job) {
        finish(w->first_job->seq);
    } else if (choice >= 55 && choice < 58 && j && !j->worker) {
        assert_int_equal(fixture_do(&x, cmd_cancel(j->seq, x.now_ms)), FSM_OK);
    } else if (choice == 58 || !w) {
        if (w)
            assert_int_equal(fixture_do(&x, cmd_lose(w->id, 1, x.now_ms)), FSM_OK);
        *number = ++workers[8];
        add_worker(*number, task, task < 8 ? task + 3 : 0);
    } else if (choice == 59) {
        limit_queue(queue, (uint32_t) task % 3, (uint32_t) task % 2);
    } else if (choice == 60) {
        sched_reset(planner);
    } else if (choice > 60) {
        const uint64_t expected = oldest_startable();
        const uint64_t started = start(1);

        assert_int_equal(started, abilities[0] && started > 0 && expected > 0 ? started : expected);
    }
}

/* Goal: the planner always starts the oldest job that can start, while workers with overlapping
 * tasks come and go, and the limits of queues change. */
static void test_matches_plain_search(void **state) {
    struct rng rng = rng_seed(1);
    uint64_t workers[9] = {0}; /* the numbers of eight workers, and the last number that was used */
    size_t listed = 0;

    (void) state;
    for (int i = 0; i < 20000; i++) {
        random_step(&rng, workers);
        listed += fsm_waitlist_first(x.f, 1) != NULL;
        if (i % 500 == 0)
            fsm_check_invariants(x.f);
    }
    assert_true(listed > 1000);
    assert_true(fsm_jobs_count(x.f, CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED) > 1000);
}

/* Runs as many jobs as @expected has digits, one at a time. Each digit is the number of a queue. */
static void assert_order(const char *expected) {
    char order[NAME_BYTES] = "";

    for (size_t i = 0; expected[i] != '\0'; i++) {
        const uint64_t seq = start(1);

        assert_true(seq > 0);
        order[i] = fsm_job_find(x.f, seq)->lane->queue->name[1];
        finish(seq);
    }
    assert_string_equal(order, expected);
}

/* Goal: a round-robin worker alternates between the queues that have a job for it, also if an idle
 * worker of another application makes the planner park their groups. */
static void test_round_robin(void **state) {
    (void) state;
    add_worker(1, TASKS, TASKS);
    abilities = FSM_ROUND_ROBIN_WORD;
    add_worker(0, 0, 3);
    for (uint64_t i = 0; i < 20; i++)
        (void) submit(i % 4, 0, "");
    for (uint64_t i = 0; i < 3UL * ROTATION_GROUPS; i++) /* no worker takes these */
        (void) (i == 0 ? submit(COMMAND_JOB, 3, "") : submit(4, 100 + i, ""));
    for (uint64_t i = 0; i < 5; i++)
        (void) submit(1, i < 3 ? 1 : 2, "");
    assert_order("0");
    /* Each search parks a part of the groups that have no worker. */
    assert_order("000");
    assert_order("1201201000");
    assert_null(fsm_waitlist_first(x.f, FSM_WAITLIST_PASSED));
}

/* Goal: a priority precedes the rotation. */
static void test_round_robin_with_priorities(void **state) {
    (void) state;
    abilities = FSM_ROUND_ROBIN_WORD;
    add_worker(0, 0, 0);
    for (uint64_t i = 0; i < 10; i++) {
        head_start_ms = i < 3 ? 60000 : 0;
        (void) submit(0, i < 6 ? 0 : 1, "");
    }
    assert_order("0001010101");
}

/* Goal: if the next job of a queue cannot take a turn, a later job of that queue does not. */
static void test_round_robin_keeps_the_order_of_a_queue(void **state) {
    (void) state;
    abilities = FSM_ROUND_ROBIN_WORD;
    add_worker(0, 0, 1);
    head_start_ms = 1000;
    for (int i = 0; i < 3; i++)
        (void) submit(0, 0, "");
    head_start_ms = 0;
    (void) submit(0, 1, "");
    x.now_ms += 2000;
    head_start_ms = 1000;
    (void) submit(1, 1, "");
    assert_order("00011");
}

/* Goal: while workers, limits and leaders change, a round-robin worker starts a job whenever one
 * can start, and the state machine accepts each assignment. */
static void test_round_robin_leaves_no_slot_idle(void **state) {
    struct rng rng = rng_seed(2);
    uint64_t workers[9] = {0};

    (void) state;
    abilities = FSM_ROUND_ROBIN_WORD;
    for (int i = 0; i < 10000; i++) {
        random_step(&rng, workers);
        if (i % 500 == 0)
            fsm_check_invariants(x.f);
    }
    assert_true(fsm_jobs_count(x.f, CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED) > 500);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_work_is_independent_of_kinds),
        cmocka_unit_test_setup_teardown(test_more_pools_than_waitlists, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_queue_becomes_fair, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_matches_plain_search, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_round_robin, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_round_robin_with_priorities, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_round_robin_keeps_the_order_of_a_queue, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_round_robin_leaves_no_slot_idle, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
