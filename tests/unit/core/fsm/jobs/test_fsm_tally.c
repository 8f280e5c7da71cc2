/* Figures of jobs by queue. Method: commands applied one by one; what the rows say is compared with
 * what was done, also after the state was opened anew, and with a recount of all jobs. */
#include "unit/core/fsm/fsm_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define COMPLETED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED
#define FAILED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED
#define EXIT_CODE CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE
#define HOUR_MS (3600LL * 1000)

static void begin_counting(struct fixture *x, uint32_t level) {
    fixture_begin(x, (struct fixture_setup){.term = 5, .level = level, .slots = 10000});
    fsm_tally_term(x->f, 5);
}

/* Its fencing token. */
static uint64_t start(struct fixture *x, uint64_t seq) {
    assert_int_equal(fixture_assign(x, seq, "w1", 7), FSM_OK);
    return fsm_applied_index(x->f);
}

/* NULL: it has no row. */
static const struct fsm_tally *row(const struct fixture *x, const char *queue) {
    const struct fsm_tally *t;

    for (size_t i = 0; (t = fsm_tally_at(x->f, i)); i++)
        if (t->is_rest ? queue[0] == '\0' : strcmp(t->name, queue) == 0)
            return t;
    return NULL;
}

/* Goal: each event counts once, in the row of its queue, with its duration. */
static void test_events(void **state) {
    const struct fsm_tally *t;
    struct fixture x;
    uint64_t a, b, c;

    (void) state;
    begin_counting(&x, 3);
    a = fixture_add_job(&x, JOB(.queue = "mail"));
    b = fixture_add_job(&x, JOB(.queue = "mail"));
    c = fixture_add_job(&x, JOB(.queue = "other"));
    x.now_ms += 2000;
    a = start(&x, a);
    x.now_ms += 700;
    assert_int_equal(fixture_update(&x, 1, a, COMPLETED), FSM_OK);
    b = start(&x, b);
    x.now_ms += 60000;
    assert_int_equal(fixture_do(&x, cmd_update(2, b, FAILED, EXIT_CODE, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_cancel(c, x.now_ms)), FSM_OK);
    t = row(&x, "mail");
    assert_int_equal(t->submitted, 2);
    assert_int_equal(t->completed, 1);
    assert_int_equal(t->cancelled, 0);
    assert_int_equal(t->failed[EXIT_CODE], 1);
    assert_int_equal(t->wait.sum, 2000 + 2700);
    assert_int_equal(t->wait.counts[3], 2); /* more than a second, at most 5 */
    assert_int_equal(t->run.sum, 60700);
    assert_int_equal(buckets_count(&t->run), 2);
    assert_int_equal(t->pending + t->running, 0);
    assert_int_equal(row(&x, "other")->cancelled, 1);
    assert_int_equal(buckets_count(&row(&x, "other")->run), 0);
    fixture_end(&x);
}

/* Goal: what another node counts, as it leads, is not counted here; what is, is known all the same.
 */
static void test_terms(void **state) {
    struct fixture x;

    (void) state;
    begin_counting(&x, 3);
    (void) fixture_add_job(&x, JOB(.queue = "q"));
    x.term = 6;
    (void) fixture_add_job(&x, JOB(.queue = "q"));
    assert_int_equal(row(&x, "q")->submitted, 1);
    assert_int_equal(row(&x, "q")->ready, 2);
    fsm_tally_term(x.f, 6);
    (void) fixture_add_job(&x, JOB(.queue = "q"));
    assert_int_equal(row(&x, "q")->submitted, 2);
    fsm_tally_term(x.f, 0);
    (void) fixture_add_job(&x, JOB(.queue = "q"));
    assert_int_equal(row(&x, "q")->submitted, 2);
    fixture_done(&x);
}

/* Goal: a job waits from when it may start, not from its submit, and the record remembers it. */
static void test_oldest(void **state) {
    const struct fsm_tally *t;
    struct fixture x;
    uint64_t first, second;

    (void) state;
    begin_counting(&x, 3);
    first = fixture_add_job(&x, JOB(.queue = "q", .delay_ms = 50000));
    x.now_ms += 1000;
    second = fixture_add_job(&x, JOB(.queue = "q"));
    t = row(&x, "q");
    assert_int_equal(t->pending, 2);
    assert_int_equal(t->ready, 1);
    assert_int_equal(fsm_tally_oldest_ms(x.f, t), 1001000);
    x.now_ms += 60000;
    assert_int_equal(fixture_do(&x, cmd_due(x.now_ms)), FSM_OK);
    assert_int_equal(t->ready, 2);
    fixture_restart(&x); /* the jobs come by number: the younger one that waits first */
    t = row(&x, "q");
    assert_int_equal(fsm_queue_find(x.f, "q")->commands.first->seq, second);
    assert_int_equal(fsm_tally_oldest_ms(x.f, t), 1001000);
    (void) start(&x, second);
    assert_int_equal(fsm_queue_find(x.f, "q")->commands.first->seq, first);
    assert_int_equal(fsm_tally_oldest_ms(x.f, t), 1061000);
    (void) start(&x, first);
    assert_int_equal(fsm_tally_oldest_ms(x.f, t), 0);
    fixture_restart(&x);
    fixture_done(&x);
}

/* Goal: below level 3 no record has a field that the older release does not write. */
static void test_level_2(void **state) {
    struct fixture x;

    (void) state;
    begin_counting(&x, 2);
    (void) fixture_add_job(&x, JOB(.queue = "q", .delay_ms = 50000));
    x.now_ms += 60000;
    assert_int_equal(fixture_do(&x, cmd_due(x.now_ms)), FSM_OK);
    assert_int_equal(fsm_tally_oldest_ms(x.f, row(&x, "q")), 1000000);
    fixture_restart(&x);
    assert_int_equal(fsm_tally_oldest_ms(x.f, row(&x, "q")), 1000000);
    fixture_done(&x);
}

/* Goal: however many queues there are, rows are few; one that has been idle makes room. */
static void test_many_queues(void **state) {
    struct fixture x;
    char name[32];
    uint64_t seq;

    (void) state;
    begin_counting(&x, 3);
    for (int i = 0; i < FSM_TALLY_QUEUES_MAX + 50; i++) {
        (void) snprintf(name, sizeof(name), "q%d", i);
        seq = fixture_add_job(&x, JOB(.queue = name));
        if (i % 2 == 0)
            assert_int_equal(fixture_do(&x, cmd_cancel(seq, x.now_ms)), FSM_OK);
    }
    assert_null(fsm_tally_at(x.f, FSM_TALLY_QUEUES_MAX + 1));
    assert_null(row(&x, "q100"));
    assert_int_equal(row(&x, "")->submitted, 50);
    assert_int_equal(row(&x, "")->ready, 25);
    x.now_ms += HOUR_MS;
    (void) fixture_add_job(&x, JOB(.queue = "late"));
    assert_int_equal(row(&x, "late")->submitted, 1);
    assert_null(row(&x, "q0"));     /* idle, and the first of those */
    assert_non_null(row(&x, "q1")); /* still has its job */
    assert_int_equal(row(&x, "")->submitted, 50);
    fixture_restart(&x);
    fixture_done(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_events),      cmocka_unit_test(test_terms),
        cmocka_unit_test(test_oldest),      cmocka_unit_test(test_level_2),
        cmocka_unit_test(test_many_queues),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
