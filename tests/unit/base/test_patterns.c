/* Name patterns cover and overlap as the sets of names that they match do.
 *
 * Method: all short patterns are compared on all short names, with fnmatch(3) as the oracle. */
#include "base/patterns.h"

#include <fnmatch.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define PATTERNS 120 /* all strings of 1 to 4 of "ab*" */
#define NAMES 126    /* all strings of 1 to 6 of "ab" */

/* Writes the @n-th string over the first @base characters of "ab*", starting at 1. */
static void nth(unsigned n, unsigned base, char out[8]) {
    for (; n > 0; n = (n - 1) / base)
        *out++ = "ab*"[(n - 1) % base];
    *out = '\0';
}

static void test_against_fnmatch(void **state) {
    static bool matches[PATTERNS][NAMES];
    char a[8], b[8];

    (void) state;
    for (unsigned i = 0; i < PATTERNS * NAMES; i++) {
        nth(i / NAMES + 1, 3, a);
        nth(i % NAMES + 1, 2, b);
        matches[i / NAMES][i % NAMES] = fnmatch(a, b, 0) == 0;
        assert_int_equal(patterns_have(a, slice_of_text(b)), matches[i / NAMES][i % NAMES]);
    }
    for (unsigned i = 0; i < PATTERNS * PATTERNS; i++) {
        bool shared = false, wider = false;

        nth(i / PATTERNS + 1, 3, a);
        nth(i % PATTERNS + 1, 3, b);
        for (unsigned k = 0; k < NAMES; k++) {
            shared = shared || (matches[i / PATTERNS][k] && matches[i % PATTERNS][k]);
            wider = wider || (!matches[i / PATTERNS][k] && matches[i % PATTERNS][k]);
        }
        assert_int_equal(patterns_overlap(slice_of_text(a), slice_of_text(b)), shared);
        assert_false(wider && patterns_have(a, slice_of_text(b)));
    }
}

static void test_lists(void **state) {
    (void) state;
    assert_true(patterns_have("mail billing.*", slice_of_text("billing.eu.*")));
    assert_false(patterns_have("mail billing.*", slice_of_text("billing*")));
    assert_true(patterns_cover(slice_of_text("mail,b*"), ',', slice_of_text("mail")));
    assert_false(patterns_have("", slice_of_text("mail")));
}

/* A sorted scan that follows patterns_skip() misses no name that matches. */
static void test_skip(void **state) {
    char pattern[8], list[16], name[8], later[8];
    struct slice from;

    (void) state;
    for (unsigned i = 0; i < PATTERNS * NAMES; i++) {
        bool may_match;

        nth(i / NAMES + 1, 3, pattern);
        nth(i % NAMES + 1, 2, name);
        (void) snprintf(list, sizeof(list), "ba %s", pattern);
        may_match = patterns_skip(list, slice_of_text(name), &from);
        for (unsigned k = 1; k <= NAMES; k++) {
            nth(k, 2, later);
            if (strcmp(later, name) > 0 && patterns_have(list, slice_of_text(later)))
                assert_true(may_match && (from.len == 0 ||
                                          strncmp(later, (const char *) from.data, from.len) >= 0));
        }
    }
    assert_true(patterns_skip("d.* b.*", slice_of_text("a.1"), &from) && slice_is(from, "b."));
    assert_false(patterns_skip("a.* b", slice_of_text("b"), &from));
}

static void test_longest(void **state) {
    const struct slice name = slice_of_text("a.eu.x");

    (void) state;
    assert_true(
        slice_is(patterns_longest("a.* a.eu.* b.long.*", name, (struct slice){0}), "a.eu.*"));
    assert_true(slice_is(patterns_longest("*.x", name, slice_of_text("a.*")), "a.*"));
    assert_true(slice_is(patterns_longest("a.*", name, slice_of_text("*.x")), "a.*"));
}

/* Writes the string number @n over the first @base characters of "a.*" to @out. */
static void nth_dotted(unsigned n, unsigned base, char *out) {
    for (; n > 0; n = (n - 1) / base)
        *out++ = "a.*"[(n - 1) % base];
    *out = '\0';
}

static bool has_key(const char *name, struct slice key) {
    struct slice keys[PATTERNS_NAME_KEYS_MAX];

    for (size_t i = patterns_name_keys(slice_of_text(name), keys); i > 0; i--)
        if (slice_equal(keys[i - 1], key))
            return true;
    return false;
}

/* A search by the keys of a pattern misses no name that matches. */
static void test_keys_cover(void **state) {
    char pattern[8], name[8];

    (void) state;
    for (unsigned p = 1; p < 1093; p++) { /* all with up to 6 characters */
        nth_dotted(p, 3, pattern);
        const struct pattern_keys keys = patterns_list_keys(pattern);

        for (unsigned n = 1; keys.count > 0 && n < 255; n++) { /* up to 7 characters */
            nth_dotted(n, 2, name);
            assert_true(fnmatch(pattern, name, 0) != 0 || has_key(name, keys.items[0]));
        }
    }
}

static void test_keys(void **state) {
    const struct pattern_keys keys = patterns_list_keys("mail shop.* team-a_b-* eu.x*y");
    const char *const expected[] = {"mail", "shop.", "team-a_", "eu."};

    (void) state;
    assert_int_equal(keys.count, ARRAY_LEN(expected));
    for (size_t i = 0; i < keys.count; i++)
        assert_true(slice_is(keys.items[i], expected[i]));
    assert_int_equal(patterns_list_keys("").count, 0);
    assert_int_equal(patterns_list_keys("shop.* mail*").count, 0);
    assert_int_equal(patterns_list_keys("a b c d e f g h i j k l m n o p").count, 16);
    assert_int_equal(patterns_list_keys("a b c d e f g h i j k l m n o p q").count, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_against_fnmatch),
                                       cmocka_unit_test(test_lists),
                                       cmocka_unit_test(test_skip),
                                       cmocka_unit_test(test_longest),
                                       cmocka_unit_test(test_keys_cover),
                                       cmocka_unit_test(test_keys)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
