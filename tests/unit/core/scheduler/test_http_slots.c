/* Goal: HTTP jobs and commands each stay within their own slots, and neither kind waits for the
 * other. Method: a state machine and a planner, driven step by step. */
#include "core/scheduler/sched.h"

#include "unit/core/fsm/fsm_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define SLOTS 2
#define HTTP_SLOTS 3
#define SEPARATE "http http_slots:3"
#define ITEMS 64

static struct fixture x;
static struct sched *s;

static int set_up(void **state) {
    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 1000000;
    fixture_set_level(&x, FSM_HTTP_SLOTS_LEVEL - 1);
    return sched_new(&s);
}

static int tear_down(void **state) {
    (void) state;
    s = sched_free(s);
    fixture_restart(&x);
    fixture_end(&x);
    return 0;
}

static const struct fsm_worker *start_worker(const char *id, const char *abilities) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text(id);
    item.incarnation = item.directory = 1;
    item.slots = SLOTS;
    item.abilities = pb_text(abilities);
    item.applied_index = fsm_applied_index(x.f);
    fixture_ok(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, x.now_ms));
    return fsm_worker_find(x.f, id);
}

/* Submits @count HTTP jobs or commands, and returns the number of the first. */
static uint64_t submit(bool is_http, unsigned count) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Http http = CHRONOS__V1__HTTP__INIT;
    uint64_t last = 0;

    http.url = pb_text("http://127.0.0.1/");
    if (is_http) {
        spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP;
        spec.http = &http;
    } else {
        spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
        spec.shell = pb_text("true");
    }
    for (unsigned i = 0; i < count; i++)
        last = fixture_add_spec(&x, &spec);
    return last + 1 - count;
}

/* Makes one plan, and returns the number of its items. */
static size_t propose(Chronos__Internal__V1__AssignJobItem items[ITEMS], uint64_t *ret_id) {
    size_t n;

    assert_int_equal(sched_plan(s, x.f, NULL, items, ITEMS, &n, ret_id), 0);
    return n;
}

/* Plans and applies until nothing more can start. Returns the number of jobs that started. */
static size_t plan(void) {
    Chronos__Internal__V1__AssignJobItem items[ITEMS];
    size_t total = 0, n;
    uint64_t id = 0;

    do {
        n = propose(items, &id);
        for (size_t i = 0; i < n; i++)
            assert_int_equal(fixture_assign(&x, items[i].job_seq, items[i].worker_id, 1), FSM_OK);
        if (n > 0)
            sched_plan_done(s, id);
        total += n;
    } while (n > 0 || sched_has_more(s));
    return total;
}

static bool runs(uint64_t seq) {
    return fsm_job_find(x.f, seq)->worker;
}

static void complete(uint64_t seq) {
    assert_int_equal(fixture_update(&x, seq, fsm_job_find(x.f, seq)->fencing_token,
                                    CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED),
                     FSM_OK);
}

/* A freed slot goes to the next job of its own kind, and apply rejects any further job. */
static void test_separate_bounds(void **state) {
    uint64_t http, command;

    (void) state;
    fixture_set_level(&x, FSM_HTTP_SLOTS_LEVEL);
    (void) start_worker("w", SEPARATE);
    http = submit(/* is_http= */ true, 10);
    assert_int_equal(plan(), HTTP_SLOTS);
    assert_int_equal(fixture_assign(&x, http + HTTP_SLOTS, "w", 1), FSM_WORKER_GONE);
    command = submit(/* is_http= */ false, 10);
    assert_int_equal(plan(), SLOTS);
    for (unsigned i = 0; i < 3; i++) {
        complete(http + i);
        assert_int_equal(fixture_assign(&x, command + SLOTS + i, "w", 1), FSM_WORKER_GONE);
        assert_int_equal(plan(), 1);
        assert_true(runs(http + HTTP_SLOTS + i));
        complete(command + i);
        assert_int_equal(plan(), 1);
        assert_true(runs(command + SLOTS + i));
    }
}

/* The registration from before the rise takes effect with it, although jobs are waiting. */
static void test_level_rises(void **state) {
    const struct fsm_worker *w = start_worker("w", SEPARATE);

    (void) state;
    (void) submit(/* is_http= */ true, 10);
    (void) submit(/* is_http= */ false, 10);
    assert_int_equal(plan(), SLOTS);
    assert_int_equal(fsm_worker_slots_used(w, /* http= */ false), SLOTS);
    fixture_set_level(&x, FSM_HTTP_SLOTS_LEVEL);
    assert_int_equal(plan(), HTTP_SLOTS);
    assert_int_equal(fsm_worker_slots_used(w, /* http= */ false), SLOTS);
    assert_int_equal(fsm_worker_slots_used(w, /* http= */ true), HTTP_SLOTS);
}

/* Without a valid number of HTTP slots, a worker runs both kinds in the same slots. */
static void test_shared_slots(void **state) {
    static const char *const shared[] = {"http", "http http_slots:0", "http http_slots:x",
                                         "http http_slots:10001"};

    (void) state;
    fixture_set_level(&x, FSM_HTTP_SLOTS_LEVEL);
    for (size_t i = 0; i < ARRAY_LEN(shared); i++)
        assert_int_equal(start_worker((char[]){(char) ('a' + i), 0}, shared[i])->http_slots, 0);
    (void) start_worker("w", SEPARATE);
    (void) submit(/* is_http= */ true, 20);
    assert_int_equal(plan(), ARRAY_LEN(shared) * SLOTS + HTTP_SLOTS);
    (void) submit(/* is_http= */ false, 20);
    assert_int_equal(plan(), SLOTS);
}

/* Assignments and reports that are only in the log count for their own kind of slot. */
static void test_unapplied_entries(void **state) {
    Chronos__Internal__V1__AssignJobItem items[ITEMS];
    uint64_t http, id;

    (void) state;
    fixture_set_level(&x, FSM_HTTP_SLOTS_LEVEL);
    (void) start_worker("w", SEPARATE);
    (void) submit(/* is_http= */ false, 10);
    http = submit(/* is_http= */ true, 10);
    assert_int_equal(propose(items, &id), SLOTS + HTTP_SLOTS);
    assert_int_equal(propose(items, &(uint64_t){0}), 0);
    sched_plan_done(s, id);
    assert_int_equal(plan(), SLOTS + HTTP_SLOTS);
    assert_int_equal(sched_expect_completion(s, x.f, fsm_applied_index(x.f) + 1, http,
                                             fsm_job_find(x.f, http)->fencing_token),
                     1);
    assert_int_equal(propose(items, &id), 1);
    assert_int_equal(items[0].job_seq, http + HTTP_SLOTS);
    sched_plan_done(s, id);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_separate_bounds, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_level_rises, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_shared_slots, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_unapplied_entries, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
