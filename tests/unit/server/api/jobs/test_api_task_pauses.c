/* The API for the pause of a task, and for the jobs that wait for a job.
 *
 * Goal: roles and scopes apply, and long lists are bounded. Method: calls to one node. */
#include "unit/server/api/api_client.h"

#define PAUSE "{'name': 'own', 'task': 'send'}"
#define ORDERED "'noop': {}, 'unique': {'key': 'k', 'on_conflict': 'UNIQUE_CONFLICT_WAIT'}"

static void test_invalid_requests(_unused_ void **state) {
    static const char *const rests[] = {"", ", 'task': 'a b'", ", 'task': 'a', 'until_ms': 1",
                                        ", 'task': 'a', 'until_ms': -1"};
    struct api_client *c = api_client_new(&(struct world_options){0});
    struct caller anyone = caller_with(c, "");

    for (size_t i = 0; i < ARRAY_LEN(rests); i++)
        assert_int_equal(code_of(rpc_try(&anyone, "PauseTask", "{'name': 'q'%s}", rests[i])),
                         RPC_INVALID_ARGUMENT);
    assert_int_equal(code_of(rpc_try(&anyone, "ResumeTask", "{'name': 'q'}")),
                     RPC_INVALID_ARGUMENT);
    api_client_free(c);
}

/* Other tasks without a history are cut off after 100. */
static void test_all_paused_tasks_are_listed(_unused_ void **state) {
    struct api_client *c = api_client_new(&(struct world_options){0});
    struct caller anyone = caller_with(c, "");
    const json_t *last = NULL;

    for (int i = 0; i < 110; i++)
        last = rpc_do(&anyone, "PauseTask", "{'name': 'q', 'task': 't%d'}", i);
    assert_int_equal(json_array_size(json_at(last, "queue.tasks")), 110);
    assert_int_equal(json_integer_value(json_at(last, "queue.paused_tasks")), 110);
    api_client_free(c);
}

static void test_many_waiting_jobs(_unused_ void **state) {
    struct api_client *c = api_client_new(&(struct world_options){0});
    struct caller anyone = caller_with(c, "");
    const char *head = text_at(rpc_do(&anyone, "SubmitJob", "{'spec': {" ORDERED "}}"), "job_id");
    const json_t *why;

    for (int i = 0; i < 110; i++)
        (void) rpc_do(&anyone, "SubmitJob", "{'spec': {" ORDERED "}}");
    (void) rpc_do(&anyone, "SubmitJob", "{'spec': {'noop': {}, 'after': ['%s']}}", head);
    why = rpc_do(&anyone, "Explain", "{'job_id': '%s'}", head);
    assert_int_equal(json_array_size(json_at(why, "waiting_job_ids")), 100);
    assert_int_equal(json_integer_value(json_at(why, "waiting_job_count")), 111);
    assert_int_equal(json_integer_value(json_at(why, "dependent_count")), 1);
    assert_non_null(strstr(text_at(why, "text"), "It blocks 111 jobs, including"));
    api_client_free(c);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_invalid_requests),
                                       cmocka_unit_test(test_all_paused_tasks_are_listed),
                                       cmocka_unit_test(test_many_waiting_jobs)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
