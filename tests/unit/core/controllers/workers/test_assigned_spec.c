/* Goal: a worker of any level receives no limit for an unlimited command, and a runnable script.
 * Method: specifications are encoded, converted and decoded. */
#include "core/controllers/workers/assigned_spec.h"

#include "chronos/v1/job.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static const Chronos__V1__JobSpec *convert(const char *shell, bool is_script, int64_t limit_ms,
                                           uint32_t level, struct arena *arena) {
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;
    uint8_t packed[256];
    struct slice out;

    job.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    job.shell = arena_strdup(arena, shell);
    job.is_script = is_script;
    job.run_timeout_ms = limit_ms;
    assert_int_equal(assigned_spec(slice_of(packed, chronos__v1__job_spec__pack(&job, packed)),
                                   level, arena, &out),
                     0);
    return chronos__v1__job_spec__unpack(arena_pb(arena), out.len, out.data);
}

static void test_unset_limit(_unused_ void **state) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = 1 << 20};

    for (uint32_t level = 9; level <= 10; level++) {
        assert_int_equal(convert("true", false, 0, level, &arena)->run_timeout_ms, -1);
        assert_int_equal(convert("a\nb", true, 0, level, &arena)->run_timeout_ms, -1);
        assert_int_equal(convert("true", false, 300000, level, &arena)->run_timeout_ms, 300000);
    }
}

static void test_scripts(_unused_ void **state) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = 1 << 20};

    for (uint32_t level = 9; level <= 10; level++) {
        assert_string_equal(convert("a\nb", false, 1, level, &arena)->shell, "a\nb");
        assert_string_equal(convert("a\nb", true, 1, level, &arena)->shell, "set -e; a\nb");
        assert_int_equal(convert("#!/bin/sh\nb", true, 1, level, &arena)->is_script, level == 10);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_unset_limit),
                                       cmocka_unit_test(test_scripts)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
