/* Goal: scopes have one form, never cover more than their token, and select the right account.
 * Method: examples at the edges of each rule. */
#include "lib/job/author_scope.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

static bool covers(const char *outer, const char *inner) {
    return author_scope_covers(slice_of_text(outer), slice_of_text(inner));
}

static bool has_user(const char *map, const char *scope, const char *user) {
    return slice_is(author_scope_user(map, slice_of_text(scope)), user);
}

static void test_form(void **state) {
    char scope[AUTHOR_SCOPE_BYTES];

    (void) state;
    author_scope_of("", "", scope);
    assert_string_equal(scope, "*");
    author_scope_of("b a.* b a", "nightly", scope);
    assert_string_equal(scope, "a,a.*,b");
    author_scope_of("", "y x-*", scope);
    assert_string_equal(scope, "@x-*,@y");
}

static void test_long_scope(void **state) {
    char queues[1024], x[AUTHOR_SCOPE_BYTES], y[AUTHOR_SCOPE_BYTES];

    (void) state;
    (void) snprintf(queues, sizeof(queues), "%0113d %0112d %0128d default", 1, 2, 3);
    author_scope_of(queues, "", x);
    assert_true(author_scope_is_default(slice_of_text(x)));
    (void) snprintf(queues, sizeof(queues), "%0113d %0112d %0128d default z", 1, 2, 3);
    author_scope_of(queues, "", y);
    assert_false(covers(x, y) || covers(y, x));
    assert_true(covers(x, x) && covers("*", x));
}

static void test_covers(void **state) {
    (void) state;
    assert_true(covers("", "*") && covers("*", "a,b") && covers("a.*,b", "a.x,b"));
    assert_false(covers("*", "") || covers("a.*", "a.x,b") || covers("a.x", "a.*"));
    assert_true(covers("@x-*", "@x-1") && covers("*", "@x-1"));
    assert_false(covers("*-1", "@x-1") || covers("@*", "default"));
}

static void test_accounts(void **state) {
    (void) state;
    assert_true(has_user("a.eu=eve,a.*=ann,b=ann", "a.eu", "eve"));
    assert_true(has_user("a.eu=eve,a.*=ann,b=ann", "a.us,b", "ann"));
    assert_true(has_user("a.eu=eve,a.*=ann", "a.eu,a.us", ""));
    assert_true(has_user("a.*=ann", "*", "") && has_user("a.*=ann", "a.x,c", ""));
    assert_true(has_user("*=all", "@x", "all") && has_user("none", "none", ""));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_form),
        cmocka_unit_test(test_long_scope),
        cmocka_unit_test(test_covers),
        cmocka_unit_test(test_accounts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
