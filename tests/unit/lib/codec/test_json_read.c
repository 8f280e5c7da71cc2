/* Goal: JSON of our schemas is read to the message that was meant, and what is wrong is refused
 * with its place. Method: texts and what becomes of them; what is read is printed again. */
#include "lib/codec/json_read.h"
#include "lib/codec/json_write.h"
#include "unit/lib/json_message.h"

#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/worker_service.pb-c.h"

#include <jansson.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* Fields of the answer that @text did not name are left out. NULL: refused as @e says. */
static json_t *through(const ProtobufCMessageDescriptor *d, const char *text, struct errtext *e) {
    _cleanup_(buf_done) struct buf b = {.max = 1 << 20};
    json_t *back = NULL;
    ProtobufCMessage *m = NULL;

    if (json_read_message(slice_of_text(text), d, &b, e) == 0) {
        m = protobuf_c_message_unpack(d, NULL, b.len, b.data);
        assert_non_null(m);
        b.len = 0;
        assert_int_equal(json_write_message(&b, m), 0);
        back = json_loadb((const char *) b.data, b.len, JSON_ALLOW_NUL, NULL);
        protobuf_c_message_free_unpacked(m, NULL);
    }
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
         "{\"spec\": {\"command\": {\"argv\": [\"echo\", \"\\u00e4\\ud83d\\ude00\\n\\/\\u001f\"]}, "
         "\"env\": {\"A\": \"b\"}, "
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
        {"{\n \"\xc3\xa4\" 1}", "request body: is not valid JSON: line 2, column 6: expected ':'"},
        {"{\"spec\":{},\"spec\":{}}", "request body: is not valid JSON: line 1, column 12: dupl"},
        {"{\"spec\":{\"env\":{\"A\":\"\",\"\\u0041\":\"\"}}}", "spec.env[\"A\"]: is given twice"},
        {"{\"spec\":{\"shell\":\"\\u0000\"}}", "request body: must not contain the NUL"},
        {"{\"spec\":{\"shell\":\"\\ud83d\"}}",
         "request body: is not valid JSON: line 1, column 19"},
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

/* Goal: the value of a @json field is unchanged in protobuf, over HTTP and in a command's output.
 */
static void test_embedded(void **state) {
    static const struct {
        const char *text, *stored;
    } rows[] = {
        {"null", ""},
        {"\"\"", "\"\""},
        {" false ", "false"},
        {"\"\\u0000\\ud800\"", "\"\\u0000\\ud800\""},
        {"{\"zKey\": null,\n \"a\": [0.1, 1e400, -0, 123456789012345678901234567890], \"a\": 1}",
         "{\"zKey\":null,\"a\":[0.1,1e400,-0,123456789012345678901234567890],\"a\":1}"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        _cleanup_(buf_done) struct buf wire = {.max = 1000}, written = {.max = 1000};
        char text[200];
        struct errtext e = {""};
        Chronos__V1__Task *task;

        (void) snprintf(text, sizeof(text), "{\"input\":%s,\"name\":\"n\"}", rows[i].text);
        assert_int_equal(
            json_read_message(slice_of_text(text), &chronos__v1__task__descriptor, &wire, &e), 0);
        task = chronos__v1__task__unpack(NULL, wire.len, wire.data);
        assert_string_equal(task->input, rows[i].stored);
        (void) snprintf(text, sizeof(text), "{\"name\":\"n\",\"input\":%s}\n",
                        i == 0 ? "null" : rows[i].stored);
        assert_int_equal(json_write_message(&written, &task->base), 0);
        assert_true(
            slice_equal(slice_of(written.data, written.len), slice_of(text, strlen(text) - 1)));
        chronos__v1__task__free_unpacked(task, NULL);
    }
}

static void append_many(struct buf *b, const char *text, size_t count) {
    for (size_t i = 0; i < count; i++)
        assert_int_equal(buf_append_str(b, text), 0);
}

/* Goal: the largest poll is within the limits, whatever its results contain. */
static void test_largest_poll(void **state) {
    _cleanup_(buf_done) struct buf text = {.max = 4 << 20}, wire = {.max = 4 << 20};
    struct errtext e = {""};

    (void) state;
    append_many(&text, "{\"tasks\":[],\"queues\":[],\"labels\":{},\"running\":[{}", 1);
    append_many(&text, ",{\"attempt\":{},\"progress\":{}}", 10000);
    append_many(&text, "],\"reports\":[", 1);
    append_many(&text, "{\"attempt\":{},\"result\":[{},{},{}]},", 10000);
    append_many(&text, "{\"result\":", 1);
    append_many(&text, "[", 100000);
    append_many(&text, "]", 100000);
    append_many(&text, "}]}", 1);
    assert_int_equal(json_read_message(slice_of(text.data, text.len),
                                       &chronos__v1__poll_tasks_request__descriptor, &wire, &e),
                     0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_good),          cmocka_unit_test(test_bad),
        cmocka_unit_test(test_standard_json), cmocka_unit_test(test_bytes),
        cmocka_unit_test(test_embedded),      cmocka_unit_test(test_largest_poll)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
