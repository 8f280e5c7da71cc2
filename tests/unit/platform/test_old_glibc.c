/* The replacements for the functions that glibc 2.34 lacks work like the originals. The test
 * compares them with this machine's glibc. */
#include "main/old_glibc.h"

#include <dlfcn.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void test_random(void **state) {
    uint32_t ones = 0, zeros = 0;

    (void) state;
    for (int i = 0; i < 100; i++) {
        const uint32_t value = old_glibc_arc4random();

        ones |= value;
        zeros |= ~value;
    }
    assert_int_equal(ones & zeros, UINT32_MAX);
}

static void test_find_object(void **state) {
#if __GLIBC_PREREQ(2, 35)
    void *const addresses[] = {(void *) (uintptr_t) test_random, dlsym(RTLD_NEXT, "qsort"),
                               dlsym(RTLD_NEXT, "_assert_true")};
    struct dl_find_object expected, found;

    for (size_t i = 0; i < sizeof(addresses) / sizeof(addresses[0]); i++) {
        assert_int_equal(_dl_find_object(addresses[i], &expected), 0);
        assert_int_equal(old_glibc_find_object(addresses[i], &found), 0);
        assert_non_null(found.dlfo_eh_frame);
        assert_ptr_equal(found.dlfo_eh_frame, expected.dlfo_eh_frame);
        assert_ptr_equal(found.dlfo_map_start, expected.dlfo_map_start);
    }
    assert_int_equal(old_glibc_find_object(NULL, &found), -1);
    assert_int_equal(old_glibc_find_object(&found, &found), -1);
#else
    skip();
#endif
    (void) state;
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_random),
                                       cmocka_unit_test(test_find_object)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
