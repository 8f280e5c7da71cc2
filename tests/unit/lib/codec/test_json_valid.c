/* Goal: the JSON checker follows RFC 8259 exactly and reports the first wrong byte, and compacting
 * and indenting change nothing but white space. Method: tables of texts, and generated strings. */
#include "lib/codec/json_valid.h"

#include "base/rand.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static void test_valid(void **state) {
    static const struct {
        const char *text, *compact, *indented;
    } rows[] = {
        {" null ", "null", "null"},
        {"-0.0e+01", "-0.0e+01", "-0.0e+01"},
        {"\"\\ud800 \\u0000 \\\" \\\\\"\n", "\"\\ud800 \\u0000 \\\" \\\\\"", NULL},
        {"\"\xf0\x9f\x98\x80\x7f\"", "\"\xf0\x9f\x98\x80\x7f\"", NULL},
        {"[ [ ] , { } ]", "[[],{}]", "[\n  [],\n  {}\n]"},
        {"{\r\n\t\"b\" : [1e400, true], \"b\": \"{, :\" }", "{\"b\":[1e400,true],\"b\":\"{, :\"}",
         "{\n  \"b\": [\n    1e400,\n    true\n  ],\n  \"b\": \"{, :\"\n}"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        _cleanup_(buf_done) struct buf b = {.max = 1000};
        _cleanup_(freep) char *copy = strdup(rows[i].text);
        size_t len = strlen(rows[i].text);

        assert_true(json_is_valid(slice_of_text(copy), NULL));
        assert_int_equal(json_indent(&b, slice_of_text(copy)), 0);
        assert_true(!rows[i].indented || slice_is(slice_of(b.data, b.len), rows[i].indented));
        assert_null(json_check_and_compact(copy, &len, NULL));
        assert_true(slice_is(slice_of(copy, len), rows[i].compact));
    }
}

static void test_invalid(void **state) {
    static const struct {
        const char *text;
        size_t offset;
    } rows[] = {
        {"", 0},
        {" ", 1},
        {"nul", 0},
        {"NaN", 0},
        {"01", 1},
        {"-", 1},
        {"1.", 2},
        {"1e+", 3},
        {"+1", 0},
        {".5", 0},
        {"1 2", 2},
        {"1,", 1},
        {"[1,]", 3},
        {"[1}", 2},
        {"[,1]", 1},
        {"[[]", 3},
        {"[]]", 2},
        {"{1:2}", 1},
        {"{\"a\"}", 4},
        {"{\"a\":}", 5},
        {"{\"a\":1,}", 7},
        {"{\"a\":1]", 6},
        {"\"a", 2},
        {"\"\\", 2},
        {"\"\n\"", 1},
        {"\"\\x\"", 2},
        {"\"\\u12g4\"", 5},
        {"\"\xc0\x80\"", 1},
        {"\"\xe2\x82", 1},
        {"\xef\xbb\xbf", 0},
        {"\"\xed\xa0\x80\"", 1},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        size_t offset = SIZE_MAX;

        if (json_is_valid(slice_of_text(rows[i].text), &offset) || offset != rows[i].offset)
            fail_msg("%s: offset %zu", rows[i].text, offset);
    }
    assert_false(json_is_valid(slice_of("1\0", 2), NULL));
    assert_false(json_is_valid(slice_of(NULL, 0), NULL));
}

/* Every third level is an object, so that each bit of the stack must be remembered. */
static void test_depth(void **state) {
    (void) state;
    for (size_t depth = JSON_DEPTH_MAX; depth <= JSON_DEPTH_MAX + 1; depth++) {
        _cleanup_(buf_done) struct buf b = {.max = 4096};

        for (size_t i = 0; i < depth; i++)
            assert_int_equal(buf_append_str(&b, i % 3 == 0 ? "{\"\":" : "["), 0);
        assert_int_equal(buf_append_str(&b, "0"), 0);
        for (size_t i = depth; i-- > 0;)
            assert_int_equal(buf_append_str(&b, i % 3 == 0 ? "}" : "]"), 0);
        assert_int_equal(json_is_valid(slice_of(b.data, b.len), NULL), depth == JSON_DEPTH_MAX);
    }
}

/* Builds strings from valid pieces, so that each kind occurs at every position of a block. The end
 * must be found, and so must a wrong piece that follows them. */
static void test_long_strings(void **state) {
    static const char *const pieces[] = {
        "a",   " ",       "plain text", "\\\"",         "\\\\",
        "\\n", "\\u00E9", "\xc3\xa9",   "\xe2\x82\xac", "\xf0\x9f\x98\x80"};
    static const struct {
        const char *text, *problem;
        size_t offset;
    } wrong[] = {
        {"\x1f", "a control character in a string must be escaped", 0},
        {"\x80", "invalid UTF-8", 0},
        {"\xe2\x82", "invalid UTF-8", 0},
        {"\\\xc3\xa9", "invalid escape sequence", 1},
        {"\\u00\xff", "expected a hexadecimal digit", 4},
    };
    struct rng rng = rng_seed(1);

    (void) state;
    for (int round = 0; round < 20000; round++) {
        _cleanup_(buf_done) struct buf b = {.max = 4096};
        const size_t kind = rng_below(&rng, 2 * ARRAY_LEN(wrong));
        size_t wrong_at = 0, offset = 0, len;

        assert_int_equal(buf_append_str(&b, "[ \""), 0);
        for (int half = 0; half < 2; half++) {
            for (uint64_t n = rng_below(&rng, 30); n > 0; n--)
                assert_int_equal(buf_append_str(&b, pieces[rng_below(&rng, ARRAY_LEN(pieces))]), 0);
            if (half == 0 && kind < ARRAY_LEN(wrong)) {
                wrong_at = b.len + wrong[kind].offset;
                assert_int_equal(buf_append_str(&b, wrong[kind].text), 0);
            }
        }
        assert_int_equal(buf_append_str(&b, "\" ,\"\"]"), 0);
        len = b.len;
        if (kind < ARRAY_LEN(wrong)) {
            assert_string_equal(json_check_and_compact(b.data, &len, &offset), wrong[kind].problem);
            assert_int_equal(offset, wrong_at);
        } else {
            assert_ptr_equal(json_skip_string(b.data + 2), b.data + b.len - strlen(" ,\"\"]"));
            assert_null(json_check_and_compact(b.data, &len, NULL));
            assert_int_equal(len, b.len - 2);
        }
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_valid), cmocka_unit_test(test_invalid),
                                       cmocka_unit_test(test_depth),
                                       cmocka_unit_test(test_long_strings)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
