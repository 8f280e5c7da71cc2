/* Goal: JSON of our schemas is read to the message that was meant, and what is wrong is refused
 * with its place. Method: texts and what becomes of them; what is read is printed again. */
#include "lib/codec/json.h"
#include "lib/codec/json_read.h"

#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* Fields of the answer that @text did not name are left out. NULL: refused as @e says. */
static json_t *through(const ProtobufCMessageDescriptor *d, const char *text, struct errtext *e) {
    _cleanup_(buf_done) struct buf b = {.max = 1 << 20};
    json_t *j = json_loads(text, 0, NULL), *back = NULL;
    ProtobufCMessage *m = NULL;

    assert_non_null(j);
    if (json_normalize(j, d, e) == 0 && json_to_message(j, d, &b, e) == 0) {
        m = protobuf_c_message_unpack(d, NULL, b.len, b.data);
        assert_non_null(m);
        back = json_from_message(m);
        protobuf_c_message_free_unpacked(m, NULL);
    }
    json_decref(j);
    return back;
}

/* Everything in @part is in @whole, at the same place. */
static bool has(const json_t *whole, json_t *part) {
    const char *key;
    json_t *value;

    if (!json_is_object(part))
        return json_equal(whole, part);
    json_object_foreach(part, key, value) {
        if (!has(json_object_get(whole, key), value))
            return false;
    }
    return true;
}

/* Goal: every kind of field. */
static void test_good(void **state) {
    static const struct {
        const ProtobufCMessageDescriptor *d;
        const char *text;
    } rows[] = {
        {&chronos__v1__submit_job_request__descriptor,
         "{\"spec\": {\"command\": {\"argv\": [\"echo\", \"\\u00e4\"]}, \"env\": {\"A\": \"b\"}, "
         "\"run_timeout_ms\": -1, \"max_attempts\": 4294967295, \"limits_optional\": true, "
         "\"when\": \"DEPENDENCY_RULE_ALL_DONE\", \"retry\": {\"final_exit_codes\": [1, 300]}}}"},
        {&chronos__v1__submit_job_request__descriptor, "{\"spec\": {\"noop\": {}}}"},
        {&chronos__v1__watch_jobs_request__descriptor, "{\"after_index\": 9223372036854775807}"},
        {&chronos__v1__watch_jobs_request__descriptor,
         "{\"after_index\": \"18446744073709551615\"}"},
        {&chronos__v1__add_node_request__descriptor, "{\"disk\": \"AP8=\"}"},
        {&chronos__v1__add_node_request__descriptor, "{\"disk\": \"AP8B\"}"},
        {&chronos__v1__add_node_request__descriptor, "{\"disk\": \"AA==\"}"},
        {&chronos__v1__list_tokens_request__descriptor, "{}"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        json_t *want = json_loads(rows[i].text, 0, NULL), *got;
        struct errtext e = {""};

        got = through(rows[i].d, rows[i].text, &e);
        if (!got || !has(got, want))
            fail_msg("row %zu: %s", i, e.s);
        json_decref(got);
        json_decref(want);
    }
}

/* Goal: the place, and what would be right. */
static void test_bad(void **state) {
    static const struct {
        const char *text, *why; /* its beginning */
    } rows[] = {
        {"[]", "the request must be an object"},
        {"{\"spce\": {}}",
         "spce: is not a field of SubmitJobRequest, which has spec, idempotency_key"},
        {"{\"spec\": {\"shel\": \"\"}}",
         "spec.shel: is not a field of JobSpec, which has command, "},
        {"{\"spec\": 1}", "spec: must be an object"},
        {"{\"spec\": {\"shell\": 1}}", "spec.shell: must be a string"},
        {"{\"spec\": {\"shel\": null}}", "spec.shel: is not a field"},
        {"{\"spec\": {\"after\": [null]}}", "spec.after[0]: must be a string"},
        {"{\"spec\": {\"maxAttempts\": 1, \"max_attempts\": 2}}", "max_attempts: is also given as"},
        {"{\"spec\": {\"run_on\": 99}}", "spec.run_on: must be one of"},
        {"{\"spec\": {\"delay_ms\": 1e17}}", "spec.delay_ms: must be a whole number"},
        {"{\"spec\": {\"shell\": \"a\", \"noop\": {}}}",
         "spec.shell: cannot be given together with noop"},
        {"{\"spec\": {\"command\": {\"argv\": \"a\"}}}", "spec.command.argv: must be an array"},
        {"{\"spec\": {\"command\": {\"argv\": [\"a\", 2]}}}",
         "spec.command.argv[1]: must be a string"},
        {"{\"spec\": {\"env\": []}}", "spec.env: must be an object"},
        {"{\"spec\": {\"env\": {\"A\": 1}}}", "spec.env[\"A\"]: must be a string"},
        {"{\"spec\": {\"max_attempts\": -1}}",
         "spec.max_attempts: must be a whole number from 0 to 4294967295"},
        {"{\"spec\": {\"max_attempts\": 4294967296}}", "spec.max_attempts: must be a whole number"},
        {"{\"spec\": {\"max_attempts\": 1.5}}", "spec.max_attempts: must be a whole number"},
        {"{\"spec\": {\"max_attempts\": \"1x\"}}", "spec.max_attempts: must be a whole number"},
        {"{\"spec\": {\"memory_bytes\": \"18446744073709551616\"}}",
         "spec.memory_bytes: must be a whole number"},
        {"{\"spec\": {\"limits_optional\": 1}}", "spec.limits_optional: must be true or false"},
        {"{\"spec\": {\"run_on\": \"EACH\"}}",
         "spec.run_on: must be one of RUN_ON_ONE, RUN_ON_EACH"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct errtext e = {""};

        assert_null(through(&chronos__v1__submit_job_request__descriptor, rows[i].text, &e));
        if (strncmp(e.s, rows[i].why, strlen(rows[i].why)) != 0)
            fail_msg("%s: %s", rows[i].text, e.s);
    }
}

/* Goal: protobuf's standard JSON means the same as the form that Chronos writes. */
static void test_standard_json(void **state) {
    static const struct {
        const ProtobufCMessageDescriptor *d;
        const char *text, *same;
    } rows[] = {
        {&chronos__v1__submit_jobs_request__descriptor,
         "{\"jobs\": [{\"idempotencyKey\": \"k\", \"spec\": {\"shell\": null, \"noop\": {}, "
         "\"runTimeoutMs\": \"-1\", \"maxAttempts\": 2.0, \"memoryBytes\": \"1e3\", \"runOn\": 1, "
         "\"after\": null, \"env\": {\"keepsCase\": \"v\"}}}]}",
         "{\"jobs\": [{\"idempotency_key\": \"k\", \"spec\": {\"noop\": {}, \"run_timeout_ms\": "
         "-1, "
         "\"max_attempts\": 2, \"memory_bytes\": 1000, \"run_on\": \"RUN_ON_EACH\", "
         "\"env\": {\"keepsCase\": \"v\"}}}]}"},
        {&chronos__v1__watch_jobs_request__descriptor, "{\"afterIndex\": \"0\"}", "{}"},
        {&chronos__v1__add_node_request__descriptor, "{\"disk\": \"-_8\"}", "{\"disk\": \"+/8=\"}"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct errtext e = {""};
        json_t *got = through(rows[i].d, rows[i].text, &e);
        json_t *want = through(rows[i].d, rows[i].same, &e);

        if (!json_equal(got, want))
            fail_msg("row %zu: %s", i, e.s);
        json_decref(got);
        json_decref(want);
    }
}

/* Goal: malformed base64 is rejected. */
static void test_bytes(void **state) {
    static const char *const bad[] = {"A", "AA=", "AA=A", "A===", "AA==AAAA", "A*==", "===="};
    char text[64];

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct errtext e = {""};

        (void) snprintf(text, sizeof(text), "{\"disk\": \"%s\"}", bad[i]);
        if (through(&chronos__v1__add_node_request__descriptor, text, &e))
            fail_msg("%s was taken", bad[i]);
        assert_string_equal(e.s, "disk: must be a base64 string");
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_good), cmocka_unit_test(test_bad),
                                       cmocka_unit_test(test_standard_json),
                                       cmocka_unit_test(test_bytes)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
