/* One submit that makes a job for each worker.
 * Method: that of test_fsm.c. */
#include "lib/job/job_id.h"
#include "unit/core/fsm/fsm_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

static Chronos__V1__JobSpec for_each(const char *require, const char *name) {
    Chronos__V1__JobSpec s = CHRONOS__V1__JOB_SPEC__INIT;

    s.run_on = CHRONOS__V1__RUN_ON__RUN_ON_EACH;
    s.require = pb_text(require);
    s.name = pb_text(name);
    return s;
}

static void begin_with_workers(struct fixture *x, size_t workers) {
    fixture_begin(x, (struct fixture_setup){.level = 2});
    for (size_t i = 1; i <= workers; i++) {
        char id[16];

        (void) snprintf(id, sizeof(id), "w%04zu", i);
        assert_int_equal(fixture_register(x, id, i, 4), FSM_OK);
    }
}

/* The record says that it is a job for @host alone; "": for anyone. */
static void check_host(struct fixture *x, uint64_t seq, const char *host) {
    Chronos__Internal__V1__JobRecord *rec = NULL;
    Chronos__V1__JobSpec *spec;
    struct arena a;

    arena_init(&a, 1 << 20);
    assert_int_equal(fsm_read_job(x->f, seq, &a, &rec), 0);
    spec = chronos__v1__job_spec__unpack(NULL, rec->spec.len, rec->spec.data);
    assert_non_null(spec);
    assert_string_equal(spec->host, host);
    assert_int_equal(spec->run_on,
                     host[0] ? CHRONOS__V1__RUN_ON__RUN_ON_ONE : CHRONOS__V1__RUN_ON__RUN_ON_EACH);
    chronos__v1__job_spec__free_unpacked(spec, NULL);
    arena_done(&a);
}

/* Goal: one job for each worker that gets work and fits, no other worker can have it, and the same
 * submit repeated gives the same jobs, also after a restart. */
static void test_one_for_each(void **state) {
    Chronos__V1__JobSpec s = for_each("worker != w0004", "key");
    struct fixture x;

    (void) state;
    begin_with_workers(&x, 5);
    assert_int_equal(fixture_do(&x, cmd_drain(0, "w0002", true, 0, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_lose("w0005", 5, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_submit_spec(&x, &s), FSM_OK);
    assert_int_equal(x.out->results[0].job_seq, 1);
    assert_int_equal(x.out->results[0].more_jobs, 1);
    assert_int_equal(x.out->events_count, 2);
    check_host(&x, 1, "w0001");
    check_host(&x, 2, "w0003");
    assert_false(fsm_fits(fsm_worker_find(x.f, "w0003"), fsm_job_find(x.f, 1)));
    assert_int_equal(fixture_assign(&x, 1, "w0001", 1), FSM_OK);
    assert_int_equal(fixture_assign(&x, 2, "w0003", 3), FSM_OK);
    fixture_restart(&x);
    assert_int_equal(fixture_submit_spec(&x, &s), FSM_EXISTING);
    assert_int_equal(x.out->results[0].job_seq, 1);
    assert_int_equal(x.out->results[0].more_jobs, 1);
    assert_int_equal(x.out->events_count, 0);
    fixture_done(&x);
}

/* Goal: when nobody fits, one job waits for the first that does. */
static void test_nobody_fits(void **state) {
    Chronos__V1__JobSpec s = for_each("zone = b", "");
    char near[200];
    struct fixture x;

    (void) state;
    begin_with_workers(&x, 2);
    assert_int_equal(fixture_submit_spec(&x, &s), FSM_OK);
    assert_int_equal(x.out->results[0].more_jobs, 0);
    assert_int_equal(x.out->events_count, 1);
    check_host(&x, 1, "");
    assert_true(fsm_nobody_fits(x.f, fsm_job_find(x.f, 1), near, sizeof(near)));
    fixture_done(&x);
}

/* Goal: more than a command may do is refused whole; so is what its queue has no room for. */
static void test_limits(void **state) {
    Chronos__V1__JobSpec s = for_each("", "");
    struct fixture x;

    (void) state;
    begin_with_workers(&x, FSM_EACH_MAX + 1);
    assert_int_equal(fixture_submit_spec(&x, &s), FSM_REFUSED);
    assert_string_equal(x.out->results[0].reason, "spec.run_on: more than 1,000 workers match");
    assert_int_equal(x.out->events_count, 0);
    s.require = pb_text("worker != w0007");
    assert_int_equal(fixture_submit_spec(&x, &s), FSM_OK);
    assert_int_equal(x.out->results[0].more_jobs, FSM_EACH_MAX - 1);
    fixture_done(&x);
}

/* One for each worker, and one that names that submit by its place in the call. */
static struct bytes *submit_both(const struct fixture *x) {
    /* run_on: RUN_ON_EACH; after: "#0" */
    static const uint8_t each[] = {0x90, 0x02, 1}, after[] = {0x82, 0x02, 2, '#', '0'};
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__SubmitJobItem items[2], *all[] = {&items[0], &items[1]};

    chronos__internal__v1__submit_job_item__init(&items[0]);
    items[1] = items[0];
    items[0].spec = (ProtobufCBinaryData){sizeof(each), (uint8_t *) (uintptr_t) each};
    items[0].on_each = true;
    items[1].spec = (ProtobufCBinaryData){sizeof(after), (uint8_t *) (uintptr_t) after};
    items[1].spec = (ProtobufCBinaryData){sizeof(after), (uint8_t *) (uintptr_t) after};
    body.items = all;
    body.n_items = 2;
    return COMMAND(SUBMIT_JOB, body, x->now_ms);
}

/* Goal: who follows such a submit by its place in the call follows each of its jobs. */
static void test_is_followed(void **state) {
    struct fixture x;
    struct bytes *both;
    uint64_t first;

    (void) state;
    begin_with_workers(&x, 3);
    both = submit_both(&x);
    assert_int_equal(fixture_apply(&x, both), 0);
    (void) bytes_unref(both);
    assert_int_equal(x.out->results[1].code, FSM_OK);
    assert_int_equal(x.out->results[1].job_seq, 4);
    assert_int_equal(fsm_after_open(x.f, 4, &first), 3);
    fixture_done(&x);
}

/* Goal: each of them follows what the submit names; a leader has no more followers than can be
 * told. */
static void test_followers(void **state) {
    Chronos__V1__JobSpec s = for_each("", ""), one = CHRONOS__V1__JOB_SPEC__INIT;
    char id[JOB_ID_BYTES_MAX], *after[] = {id};
    struct fixture x;
    uint64_t first;

    (void) state;
    begin_with_workers(&x, 600);
    assert_int_equal(fixture_submit_spec(&x, &one), FSM_OK);
    job_id_format(1, id);
    s.after = after;
    s.n_after = 1;
    assert_int_equal(fixture_submit_spec(&x, &s), FSM_OK);
    assert_int_equal(fsm_after_open(x.f, 2, &first), 1);
    assert_int_equal(fsm_after_open(x.f, 601, &first), 1);
    assert_int_equal(fixture_submit_spec(&x, &s), FSM_REFUSED); /* 1,200 in all */
    assert_int_equal(fixture_do(&x, cmd_cancel(1, x.now_ms)), FSM_OK);
    assert_int_equal(x.out->events_count, 601);
    fixture_done(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_for_each), cmocka_unit_test(test_nobody_fits),
        cmocka_unit_test(test_limits),       cmocka_unit_test(test_is_followed),
        cmocka_unit_test(test_followers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
