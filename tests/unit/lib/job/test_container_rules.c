/* Goal: allow lists match only the images that they name, and malformed images and mounts never
 * reach Podman. Method: tables of examples. */
#include "lib/job/container_rules.h"

#include <stdarg.h>
#include <setjmp.h>
#include <cmocka.h>

static void test_images(void **state) {
    static const char *const good[] = {"debian", "docker:24", "a.b:5000/c/d_e-f:1", "a@sha256:0f"};
    static const char *const bad[] = {"",    "-v",    "/a",       "a b",        "a/../b",
                                      "a,b", "oci:a", "dir:/etc", "docker://a", "a\xc3\xa4"};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(good); i++)
        assert_null(container_image_problem(slice_of_text(good[i])));
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_non_null(container_image_problem(slice_of_text(bad[i])));
    assert_null(container_pattern_problem(slice_of_text("*")));
    assert_null(container_pattern_problem(slice_of_text("a.b/*")));
    assert_non_null(container_pattern_problem(slice_of_text("a.b*")));
    assert_non_null(container_pattern_problem(slice_of_text("a/*/b")));
}

static void test_allow_list(void **state) {
    static const struct {
        const char *patterns, *image;
        bool allowed;
    } cases[] = {
        {"", "a", false},
        {"*", "a/b:1", true},
        {"x,a/b", "a/b", true},
        {"a/b", "a/b:1", true},
        {"a/b", "a/b@sha256:0", true},
        {"a/b", "a/bc", false},
        {"a/b", "a/b/c", false},
        {"a", "a:5000/b", false},
        {"a/b:1", "a/b:12", false},
        {"a/b:1", "a/b", false},
        {"a/*", "a/b/c:1", true},
        {"a/*", "ab/c", false},
        /* Podman ignores the tag of a name that also has a digest. */
        {"a/b:1", "a/b:1@sha256:0", false},
        {"a/b", "a/b:1@sha256:0", true},
        {"a:5000/b", "a:5000/b:1", true},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        if (container_image_allowed(cases[i].patterns, cases[i].image) != cases[i].allowed)
            fail_msg("%s with the list %s", cases[i].image, cases[i].patterns);
}

static void test_mounts(void **state) {
    static const char *const bad[] = {"",           ":ro",      "/a",         "/a:ro",
                                      "a:/b",       "/a:b",     "/a:/b:z",    "/a,b:/c",
                                      "/a/../b:/c", "/a/..:/c", "/a:/b:ro:rw"};
    struct container_mount m;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_non_null(container_mount_parse(slice_of_text(bad[i]), &m));
    assert_null(container_mount_parse(slice_of_text("/a b:/c:ro"), &m));
    assert_true(slice_is(m.source, "/a b") && slice_is(m.target, "/c") && m.read_only);
    assert_null(container_mount_parse(slice_of_text("/a..b:/c:rw"), &m));
    assert_false(m.read_only);
    assert_null(container_source_parse(slice_of_text("/a:ro"), &m));
    assert_true(slice_is(m.source, "/a") && m.read_only);
    assert_non_null(container_source_parse(slice_of_text("/a:/b"), &m));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_images),
        cmocka_unit_test(test_allow_list),
        cmocka_unit_test(test_mounts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
