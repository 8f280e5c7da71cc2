/* Goal: a doubtful expression or exclusion causes a warning, and a similar valid one does not.
 * Method: tables of expressions, each with a part of its expected warning. */
#include "lib/cron/doubts.h"

#include "base/defs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define NOW_S 1780308000LL

static void test_syntax(_unused_ void **state) {
    static const struct {
        const char *text, *warning;
    } cases[] = {
        {"0 12 * * ? *", "Amazon EventBridge"},
        {"0 0 12 ? * 2", "Quartz"},
        {"0 0 12 ? * MON", NULL},
        {"0 0 12 * * 2", NULL},
        {"0 12 * * 2", NULL},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct errtext why = {0};

        assert_int_equal(doubts_of_syntax(cases[i].text, false, &why), cases[i].warning != NULL);
        assert_non_null(strstr(why.s, cases[i].warning ? cases[i].warning : ""));
    }
    assert_non_null(strstr(doubts_hint("0 18 ? * MON-FRI *"), "first five fields"));
    assert_string_equal(doubts_hint("0 18 * *"), "");
}

static void test_exclusions(_unused_ void **state) {
    struct {
        char cron[20], exclude[20];
        size_t warnings;
    } cases[] = {
        {"30 2 * * *", "0 0 25 12 *", 1}, /* another minute */
        {"0 2 * * *", "0 0 25 12 *", 1},  /* another hour */
        {"0 2 * * *", "* * 25 12 *", 0},
        {"0 2 * * MON", "* * * * SUN", 1},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
        char *cron = cases[i].cron, *exclude = cases[i].exclude;
        struct errtext doubts[DOUBTS_MAX];

        spec.cron = &cron;
        spec.exclude = &exclude;
        spec.n_cron = spec.n_exclude = 1;
        assert_int_equal(doubts_of_schedule(&spec, NULL, NOW_S, doubts), cases[i].warnings);
        assert_true(cases[i].warnings == 0 || strstr(doubts[0].s, "matches no tick"));
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_syntax),
                                       cmocka_unit_test(test_exclusions)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
