/* Goal: the input of a task survives a schedule file unchanged, in YAML and in JSON, and invalid
 * input is rejected with its line. Method: tables of values, converted in both directions. */
#include "cli/specfile/task_input.h"
#include "lib/codec/json_valid.h"

#include "cli/specfile/schedule_yaml.h"

#include <stdarg.h>
#include <jansson.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#define BYTES_MAX ((size_t) 64 * 1024 * 1024)
#define HEAD "schedules:\n- name: a\n  cron: '@daily'\n  job:\n"

/* Returns the input of the first schedule in @text, or else the error. */
static const char *read_input(const char *text, struct arena *arena, struct schedule_list *ret) {
    struct errtext why = {""};

    if (schedule_yaml_read("f", text, strlen(text), arena, ret, &why) != 0)
        return arena_strdup(arena, why.s);
    return ret->items[0]->job->task->input;
}

static void test_read(void **state) {
    static const char *const cases[][2] = {
        {"task: t", ""},
        {"task: t\n    input:", "null"},
        {"input: [1, -0.50, 1e3, 18446744073709551617]\n    task: t",
         "[1,-0.50,1e3,18446744073709551617]"},
        {"task: t\n    input: [007, 0x1f, no, 1_0, '1', .5, 2026-01-01, \"true\"]",
         "[\"007\",\"0x1f\",\"no\",\"1_0\",\"1\",\".5\",\"2026-01-01\",\"true\"]"},
        {"task: t\n    input: {1: True, b: ~, c: {}, d: [[]]}",
         "{\"1\":true,\"b\":null,\"c\":{},\"d\":[[]]}"},
        {"x-a: &a {k: 1}\n    task: t\n    input: {<<: *a, l: *a}", "{\"l\":{\"k\":1},\"k\":1}"},
        {"task: t\n    input: |\n      a\"\n", "\"a\\\"\\n\""},
        {"task: t\n    input_json: '{\"a\": [1, \"b c\"]}'", "{\"a\":[1,\"b c\"]}"},
        {"task: t\n    input: {a: 1, a: 2}", "f:6: a: duplicate key; remove one"},
        {"task: t\n    input: {[a]: 1}", "f:6: input: a key must be a string"},
        {"shell: x\n    input: 1", "f:6: input: requires the key task"},
        {"task: t\n    input: 1\n    input_json: '1'",
         "f:7: input_json: specify only one of input and input_json"},
    };
    struct schedule_list l;
    struct arena arena;

    (void) state;
    arena_init(&arena, BYTES_MAX);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(
            read_input(arena_printf(&arena, HEAD "    %s", cases[i][0]), &arena, &l), cases[i][1]);
    arena_done(&arena);
}

/* Aliases can make a short file denote a deep or huge value. */
static void test_aliases_are_bounded(void **state) {
    struct schedule_list l;
    struct arena arena;

    (void) state;
    arena_init(&arena, BYTES_MAX);
    for (int wide = 0; wide < 2; wide++) {
        const char *text = HEAD "    task: t\n    x-0: &a0 [x]\n";
        int count = wide ? 18 : 70;

        for (int i = 0; i < count; i++)
            text = wide ? arena_printf(&arena, "%s    x-: &a%d [*a%d, *a%d]\n", text, i + 1, i, i)
                        : arena_printf(&arena, "%s    x-: &a%d [*a%d]\n", text, i + 1, i);
        text = arena_printf(&arena, "%s    input: *a%d\n", text, count);
        assert_non_null(strstr(read_input(text, &arena, &l), wide ? "256KiB" : "64 levels"));
    }
    arena_done(&arena);
}

static void expect_round_trip(const char *input, const char *key) {
    struct schedule_list l, again;
    struct arena arena;
    struct buf b;
    struct buf json = {0};

    arena_init(&arena, BYTES_MAX);
    buf_init(&b, BYTES_MAX);
    assert_string_equal(read_input(HEAD "    task: t", &arena, &l), "");
    l.items[0]->job->task->input = arena_strdup(&arena, input);
    schedule_yaml_write(&l, &b);
    assert_int_equal(buf_append(&b, "", 1), 0);
    if (!strstr((const char *) b.data, key))
        fail_msg("\"%s\" is missing in: %s", key, (const char *) b.data);
    assert_string_equal(read_input((const char *) b.data, &arena, &again), input);
    schedule_yaml_as_json(&l, &json);
    b.len = 0;
    assert_int_equal(json_indent(&b, slice_of(json.data, json.len)), 0);
    assert_int_equal(buf_append(&b, "", 1), 0);
    assert_string_equal(read_input((const char *) b.data, &arena, &again), input);
    buf_done(&json);
    buf_done(&b);
    arena_done(&arena);
}

static void test_round_trip(void **state) {
    static const char *const as_yaml[] = {"{\"a\":1,\"b\":[true,null,\"x: y, #z\\\\\"]}",
                                          "0",
                                          "false",
                                          "\"\"",
                                          "\"no\"",
                                          "\"\xc3\xa9\\n\"",
                                          "[18446744073709551617,0.1,1.0,1e3]",
                                          "{\"<<\":{\"a\":1}}"};
    static const char *const as_text[] = {"\"\\ud83d\"", "\"\xe2\x80\xae\"", "{\"a\":1,\"a\":2}"};
    char deep[81] = "";

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(as_yaml); i++)
        expect_round_trip(as_yaml[i], " input: ");
    for (size_t i = 0; i < ARRAY_LEN(as_text); i++)
        expect_round_trip(as_text[i], " input_json: ");
    for (size_t depth = 1; depth <= 40; depth++) {
        memset(deep, '[', depth);
        memset(deep + depth, ']', depth);
        expect_round_trip(deep, " input");
    }
}

static void test_equal(void **state) {
    (void) state;
    assert_true(task_input_equal("", "null"));
    assert_true(task_input_equal("{\"a\": 1, \"b\": \"\\u00e9\"}", "{\"b\":\"\xc3\xa9\",\"a\":1}"));
    assert_false(task_input_equal("18446744073709551617", "18446744073709551618"));
    assert_false(task_input_equal("1", "\"1\""));
    assert_false(task_input_equal("", "{}"));
    assert_true(
        task_input_equal("[{\"a\":[1.50,1e3],\"b\":{}}]", "[{\"b\":{},\"a\":[1.5,1000.0]}]"));
    assert_false(task_input_equal("[1,2]", "[2,1]"));
    assert_false(task_input_equal("[[1],2]", "[[1,2]]"));
    assert_false(task_input_equal("{\"a\":1,\"b\":2}", "{\"a\":2,\"b\":1}"));
    assert_false(task_input_equal("{\"a\":1,\"a\":2}", "{\"a\":2,\"a\":1}"));
    assert_false(task_input_equal("1", "1.0"));
    assert_false(task_input_equal("1e400", "2e400"));
    assert_false(task_input_equal("[]", "{}"));
}

/* An export in JSON contains an input as a value only if Jansson would not change it. */
static void test_portable(void **state) {
    static const char *const inputs[] = {"0",
                                         "-0",
                                         "0.5",
                                         "0.1",
                                         "1.0",
                                         "1.50",
                                         "1e3",
                                         "1e20",
                                         "1e400",
                                         "-12",
                                         "9223372036854775808",
                                         "\"a\\\"1.50\\\\\"",
                                         "\"\\/\"",
                                         "\"\\u00e9\"",
                                         "\"\\u001B\"",
                                         "\"\\u001b\"",
                                         "\"\\u000A\"",
                                         "\"\\n\"",
                                         "{\"a\":[1,true,\"e\"]}",
                                         "[1,0.10]"};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(inputs); i++) {
        json_t *value = json_loads(inputs[i], JSON_DECODE_ANY, NULL);
        _cleanup_(freep) char *text =
            value ? json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY) : NULL;

        if (task_input_is_portable(inputs[i]) != (text && strcmp(text, inputs[i]) == 0))
            fail_msg("%s is judged wrongly", inputs[i]);
        json_decref(value);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_read), cmocka_unit_test(test_aliases_are_bounded),
        cmocka_unit_test(test_round_trip), cmocka_unit_test(test_equal),
        cmocka_unit_test(test_portable)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
