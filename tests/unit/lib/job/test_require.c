/* What jobs ask of labels. Method: tables of texts with the workers that have it and that have not,
 * and of mistakes with what is said of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "lib/job/require.h"

static const struct require_labels gpu = {.worker = "w1", .labels = "gpu\0true\0zone\0a\0os\0\0"};
static const struct require_labels plain = {.worker = "w2", .labels = NULL};

static void test_holds(void **state) {
    static const struct {
        const char *text;
        bool gpu, plain;
    } cases[] = {
        {"", true, true},
        {"gpu", true, false},
        {"!gpu", false, true},
        {"gpu=true", true, false},
        {"gpu==true", true, false},
        {"gpu = false", false, false},
        {"gpu!=true", false, true},
        {"zone in (b, a)", true, false},
        {"zone in (b,ab)", false, false},
        {"zone not in (a)", false, true},
        {"zone notin (b,c)", true, true},
        {"gpu=true, zone in (a,b), !spot", true, false},
        {"gpu=true,zone=b", false, false},
        {"worker=w2", false, true},
        {"worker in (w1,w3)", true, false},
        {"os, !kernel", true, false},
        {"in=x", false, false},
        {"notes=x", false, false},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        if (require_all(cases[i].text, &gpu) != cases[i].gpu ||
            require_all(cases[i].text, &plain) != cases[i].plain)
            fail_msg("\"%s\"", cases[i].text);
    }
}

static void test_mistakes(void **state) {
    static const char *const cases[][2] = {
        {"=x", "column 1: expected a label name"},
        {"gpu=", "column 5: expected a value"},
        {"gpu=true zone=a", "column 10: expected ',' before"},
        {"gpu=true,", "column 10: expected a label after ','"},
        {"gpu true", "column 5: expected ',' before the next label"},
        {"zone in a", "column 9: expected values in parentheses"},
        {"zone in (a", "column 10: expected ')'"},
        {"zone in ()", "column 10: expected one or more values"},
        {"zone not a", "column 10: expected in (a,b) after 'not'"},
        {"zone=(a)", "column 6: expected a value without"},
        {"!", "column 2: expected a label name"},
        {"!gpu=true", "column 5: expected ','"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct require_reader r = {.s = cases[i][0]};
        struct errtext why = {0};
        struct require_term t;
        int rc;

        while ((rc = require_next(&r, &t, &why)) == 0)
            ;
        if (rc >= 0 || !strstr(why.s, cases[i][1]))
            fail_msg("\"%s\": %d \"%s\" lacks \"%s\"", cases[i][0], rc, why.s, cases[i][1]);
        assert_false(require_all(cases[i][0], &gpu));
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_holds),
        cmocka_unit_test(test_mistakes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
