/* Goal: the right "work" lets a submitter poll for the tasks of its queues, and grants nothing
 * else. Method: real calls to a node with authentication on. */
#include "unit/server/api/api_client.h"

#define TOKEN "{'name': 'app', 'rights': ['EXTRA_RIGHT_WORK'], %s}"
#define POLL "{'tasks': ['t'], 'queues': ['%s']}"
#define REPORT                                                                                     \
    "{'cursor': '%s', 'reports': [{'outcome': 'ATTEMPT_OUTCOME_%s', 'unrepeatable': %s, "          \
    "'attempt': {'job_id': 'j11', 'attempt': 1, 'fencing_token': 1}}]}"

static struct caller admin_of(struct api_client *c) {
    struct caller anybody = caller_with(c, "");

    return caller_with(c, text_at(rpc_do(&anybody, "CloseCluster", "{}"), "token"));
}

static void test_token_polls_and_submits(void **state) {
    struct api_client *c = api_client_new(&(struct world_options){0});
    struct caller admin = admin_of(c);
    struct caller app = caller_new(&admin, TOKEN, "'role': 'ROLE_SUBMITTER', 'queues': ['a']");
    struct caller plain = caller_new(&admin, "{'name': 'plain', 'role': 'ROLE_SUBMITTER'}");

    (void) state;
    (void) rpc_do(&app, "SubmitJob", "{'spec': {'queue': 'a', 'task': {'name': 't'}}}");
    (void) rpc_do(&app, "PollTasks", POLL, "a");
    assert_int_equal(code_of(rpc_try(&app, "PollTasks", POLL, "b")), RPC_PERMISSION_DENIED);
    assert_int_equal(code_of(rpc_try(&app, "ListCronEntries", "{}")), RPC_PERMISSION_DENIED);
    assert_int_equal(code_of(rpc_try(&plain, "PollTasks", POLL, "a")), RPC_PERMISSION_DENIED);
    assert_int_equal(code_of(rpc_try(&admin, "PollTasks", POLL, "a")), RPC_PERMISSION_DENIED);
    api_client_free(c);
}

static void test_invalid_grants(void **state) {
    static const char *const grants[] = {"'role': 'ROLE_VIEWER'", "'role': 'ROLE_WORKER'",
                                         "'role': 'ROLE_ADMIN'",
                                         "'role': 'ROLE_SUBMITTER', 'schedules': ['s']"};
    struct api_client *c = api_client_new(&(struct world_options){0});
    struct caller admin = admin_of(c);

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(grants); i++)
        assert_int_equal(code_of(rpc_try(&admin, "CreateToken", TOKEN, grants[i])),
                         RPC_INVALID_ARGUMENT);
    api_client_free(c);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_token_polls_and_submits),
        cmocka_unit_test(test_invalid_grants),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
