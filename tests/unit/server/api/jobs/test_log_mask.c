/* Goal: a masked stream does not depend on its chunks or on the requested offset. Method: every
 * combination of both is compared with the masked form of the whole output. */
#include "server/api/jobs/log_mask.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

static void test_any_chunks_and_offset(void **state) {
    static const char text[] = "a correct-horse\nGET ?token=abcdefghi 1\rpg://u:hunter222@db";
    static const char want[] = "a *************\nGET ?token=********* 1\rpg://u:*********@db";
    const size_t len = sizeof(text) - 1;

    (void) state;
    for (size_t chunk = 1; chunk <= len; chunk++) {
        for (size_t from = 0; from <= len; from++) {
            _cleanup_(log_mask_done) struct log_mask m = {0};
            uint64_t at = log_mask_start(&m, from), next = from;

            text_mask_add_setting(&m.mask, slice_of_text("TOKEN"), slice_of_text("correct-horse"));
            for (; at < len; at += chunk) {
                struct slice data = slice_of(text + at, MIN(chunk, len - at));
                uint64_t offset = at;

                assert_int_equal(log_mask_next(&m, &data, &offset, at + chunk >= len), 0);
                assert_int_equal(offset, next);
                assert_int_equal(memcmp(data.data, want + offset, data.len), 0);
                next += data.len;
            }
            assert_int_equal(next, len);
        }
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_any_chunks_and_offset)};

    return cmocka_run_group_tests_name("log_mask", tests, NULL, NULL);
}
