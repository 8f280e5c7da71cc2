/* Goal: the generated rules enforce each kind of annotation at its exact boundary, and each error
 * names the path of the field and its limit.
 * Method: real request messages, changed one field at a time. */
#include "lib/schema/field_rules.h"

#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/queue_service.pb-c.h"
#include "chronos/v1/schedule_service.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static char *text(const char *s) {
    return (char *) (uintptr_t) s;
}

/* @error is the expected start of the message, or NULL if @m is valid. */
static void expect(const struct message_rules *rules, ProtobufCMessage *m, const char *error) {
    struct errtext e = {""};
    int r = field_rules_check(rules, m, "", &e);

    if (r != (error ? FIELD_RULES_BAD : 0) || (error && strncmp(e.s, error, strlen(error)) != 0))
        fail_msg("expected \"%s\", got %d \"%s\"", error ? error : "", r, e.s);
}

static void test_numbers_in_nested_messages(void **state) {
    Chronos__V1__SetQueueRequest req = CHRONOS__V1__SET_QUEUE_REQUEST__INIT;
    Chronos__V1__QueueSettings settings = CHRONOS__V1__QUEUE_SETTINGS__INIT;
    Chronos__V1__Rate rate = CHRONOS__V1__RATE__INIT;
    const struct message_rules *rules = &rules_set_queue_request;

    (void) state;
    expect(rules, &req.base, "name: is missing");
    req.name = text("mail");
    expect(rules, &req.base, "settings: is missing");
    req.settings = &settings;
    expect(rules, &req.base, NULL);
    settings.rate = &rate;
    expect(rules, &req.base, "settings.rate.starts: must be 1 to 1,000,000,000");
    rate.starts = 1;
    rate.period_ms = 999;
    expect(rules, &req.base, "settings.rate.period_ms: must be 1,000 (1 second) to 86,400,000");
    rate.period_ms = 1000;
    expect(rules, &req.base, NULL);
    rate.period_ms = 86400000;
    expect(rules, &req.base, NULL);
    rate.period_ms++;
    expect(rules, &req.base, "settings.rate.period_ms: ");
    settings.rate = NULL;
    settings.remove_after_ms = -1;
    expect(rules, &req.base, NULL);
    settings.remove_after_ms = -2;
    expect(rules, &req.base, "settings.remove_after_ms: must be 0 or 1,000 (1 second) to ");
    settings.remove_after_ms = 0;
    settings.keep_jobs_max = UINT64_MAX; /* -1 as a signed number */
    expect(rules, &req.base, "settings.keep_jobs_max: must be at most 9,007,199,254,740,992");
}

static void test_lists_and_enums(void **state) {
    Chronos__V1__CreateTokenRequest req = CHRONOS__V1__CREATE_TOKEN_REQUEST__INIT;
    Chronos__V1__ExtraRight rights[] = {CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_USER,
                                        CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_UNSPECIFIED};
    const struct message_rules *rules = &rules_create_token_request;
    char *names[] = {text("a"), text("b-*")};

    (void) state;
    req.name = text("ci");
    expect(rules, &req.base, "role: must be one of ROLE_VIEWER, ");
    req.role = (Chronos__V1__Role) 99;
    expect(rules, &req.base, "role: must be one of ROLE_VIEWER, ");
    req.role = CHRONOS__V1__ROLE__ROLE_VIEWER;
    req.rights = rights;
    req.n_rights = 2;
    expect(rules, &req.base, "rights[1]: must be one of EXTRA_RIGHT_SHELL, ");
    req.n_rights = 1;
    req.schedules = req.queues = names;
    req.n_schedules = 2;
    expect(rules, &req.base, NULL);
    req.n_queues = 2;
    expect(rules, &req.base, NULL);
    names[1] = text("b c");
    expect(rules, &req.base, "queues[1]: must consist of [A-Za-z0-9._*-]");
    names[1] = text("");
    expect(rules, &req.base, "queues[1]: must not be empty");
}

/* The members of a oneof share their storage, so only the selected one may be read. */
static void test_oneof(void **state) {
    Chronos__V1__CancelJobsRequest req = CHRONOS__V1__CANCEL_JOBS_REQUEST__INIT;

    (void) state;
    req.created_before_ms = -5;
    expect(&rules_cancel_jobs_request, &req.base, NULL);
    req.created_before_filter_case =
        CHRONOS__V1__CANCEL_JOBS_REQUEST__CREATED_BEFORE_FILTER_CREATED_BEFORE_MS;
    expect(&rules_cancel_jobs_request, &req.base, "created_before_ms: must be at least 0");
}

static void test_defaults(void **state) {
    Chronos__V1__ListJobsRequest list = CHRONOS__V1__LIST_JOBS_REQUEST__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;

    (void) state;
    expect(&rules_list_jobs_request, &list.base, NULL);
    assert_int_equal(list.page_size, 100);
    spec.retry = &retry;
    spec.run_timeout_ms = -1;
    expect(&rules_job_spec, &spec.base, NULL);
    assert_int_equal(spec.run_timeout_ms, -1);
    assert_int_equal(spec.kill_grace_ms, 10000);
    assert_string_equal(spec.queue, "default");
    /* Stored retry defaults would change the hash of a request that an older node has seen. */
    assert_int_equal(chronos__v1__retry__get_packed_size(&retry), 0);
}

static void test_feature_levels(void **state) {
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    struct errtext path;

    (void) state;
    spec.notify = &rule;
    assert_false(field_rules_find_newer(&rules_schedule_spec, &spec.base, 1, &path));
    spec.keep_runs = 5;
    rule.after = 2;
    assert_true(field_rules_find_newer(&rules_schedule_spec, &spec.base, 1, &path));
    assert_string_equal(path.s, "keep_runs");
    assert_true(field_rules_find_newer(&rules_schedule_spec, &spec.base, 2, &path));
    assert_string_equal(path.s, "notify.after");
    assert_false(field_rules_find_newer(&rules_schedule_spec, &spec.base, 3, &path));
}

/* Goal: the level of a field in a nested message counts. */
static void test_level_of_a_nested_field(void **state) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    struct errtext path;

    (void) state;
    spec.retry = &retry;
    assert_false(field_rules_find_newer(&rules_job_spec, &spec.base, 6, &path));
    retry.jitter_milli = 500;
    assert_true(field_rules_find_newer(&rules_job_spec, &spec.base, 6, &path));
    assert_false(field_rules_find_newer(&rules_job_spec, &spec.base, 7, &path));
}

static void test_json(void **state) {
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    char spaced[] = "{ \"a b\" :\n[1e400] }", null[] = " null";

    (void) state;
    task.name = text("add");
    expect(&rules_task, &task.base, NULL);
    task.input = text("{\"a\":1,}");
    expect(&rules_task, &task.base, "input: is not valid JSON: at byte offset 7: expected a key");
    task.input = spaced;
    expect(&rules_task, &task.base, NULL);
    assert_string_equal(task.input, "{\"a b\":[1e400]}");
    task.input = null;
    expect(&rules_task, &task.base, NULL);
    assert_string_equal(task.input, "");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_numbers_in_nested_messages),
        cmocka_unit_test(test_lists_and_enums),
        cmocka_unit_test(test_oneof),
        cmocka_unit_test(test_json),
        cmocka_unit_test(test_defaults),
        cmocka_unit_test(test_feature_levels),
        cmocka_unit_test(test_level_of_a_nested_field),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
