/* What clocks agree on.
 *
 * Goal: one wrong clock of several moves nothing, a majority that moved is followed, and no
 * majority means no answer. Method: a table of cases, each in every order of the clocks. Offsets in
 * ms. */
#include "core/node/clock_agree.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define DAY 86400000LL
#define CLOCKS_MAX 7

struct agree_case {
    const char *name;
    int64_t clocks[CLOCKS_MAX]; /* the first is the node's own */
    size_t count, voters;
    bool agreed, own;
    int64_t ms;
};

static const struct agree_case cases[] = {
    {"one node is its own majority", {5}, 1, 1, true, true, 5},
    {"alone of three: nobody to agree with", {5}, 1, 3, false, false, 0},
    {"three, all right", {10, 0, -10}, 3, 3, true, true, 10},
    {"the own one is days ahead", {3 * DAY, 10, 0}, 3, 3, true, false, 0},
    {"the own one is days behind", {-3 * DAY, 10, 0}, 3, 3, true, false, 0},
    {"another one is off", {7, 3 * DAY, 0}, 3, 3, true, true, 7},
    {"of three two are heard and agree", {7, 0}, 2, 3, true, true, 7},
    {"of three two are heard and differ", {DAY, 0}, 2, 3, false, false, 0},
    {"two voters differ", {DAY, 0}, 2, 2, false, false, 0},
    {"three differ", {DAY, 0, -DAY}, 3, 3, false, false, 0},
    {"a second apart is agreement", {1000, 0}, 2, 2, true, true, 1000},
    {"more than a second is none", {1001, 0}, 2, 2, false, false, 0},
    {"all were set alike", {DAY + 1, DAY, DAY + 2}, 3, 3, true, true, DAY + 1},
    {"most of five were set, not this one",
     {0, DAY, DAY + 4, DAY + 2, 1},
     5,
     5,
     true,
     false,
     DAY + 2},
    {"two groups of two of five", {0, 1, DAY, DAY + 1, -DAY}, 5, 5, false, false, 0},
    {"a chain: the group with the own clock", {1600, 800, 0}, 3, 3, true, true, 1600},
    {"seven, three off by different amounts",
     {3, 1, 2, 0, DAY, -DAY, 2 * DAY},
     7,
     7,
     true,
     true,
     3},
    {"a learner follows the voters", {0}, 0, 0, false, false, 0},
};

/* All orders by Heap's way would be 5,040 for seven: rotations and their mirror images do. */
static void arrange(const struct agree_case *x, size_t turn, bool back, int64_t *ret) {
    for (size_t i = 0; i < x->count; i++)
        ret[i] = x->clocks[(turn + (back ? x->count - 1 - i : i)) % x->count];
}

static void test_agree(void **state) {
    int64_t clocks[CLOCKS_MAX];

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct agree_case *x = &cases[i];

        for (size_t turn = 0; turn < 2 * x->count; turn++) {
            struct clock_agreement a;

            arrange(x, turn / 2, turn % 2 == 1, clocks);
            a = clocks_agree(clocks, x->count, x->count > 0, x->clocks[0], x->voters / 2 + 1);
            if (a.agreed != x->agreed || a.own != x->own || a.ms != x->ms)
                fail_msg("%s: agreed=%d own=%d ms=%lld", x->name, a.agreed, a.own,
                         (long long) a.ms);
        }
    }
}

/* Goal: a node that is no voter has no say, it follows. */
static void test_learner(void **state) {
    int64_t clocks[] = {5, 0, 9};
    struct clock_agreement a = clocks_agree(clocks, 3, false, 0, 2);

    (void) state;
    assert_true(a.agreed);
    assert_false(a.own);
    assert_int_equal(a.ms, 5);
    assert_false(clocks_agree(clocks, 0, false, 0, 1).agreed);
}

/* Goal: at a cold start without agreement time does not go back when it need not, and leaps no
 * further than it must. */
static void test_choose(void **state) {
    const int64_t clocks[] = {DAY, 0, -DAY};

    (void) state;
    assert_int_equal(clocks_choose(clocks, 3, -DAY), -DAY);
    assert_int_equal(clocks_choose(clocks, 3, -5), 0);
    assert_int_equal(clocks_choose(clocks, 3, 5), DAY);
    assert_int_equal(clocks_choose(clocks, 3, 2 * DAY), DAY);
    assert_int_equal(clocks_choose(clocks, 1, 0), DAY);
}

static void test_middle(void **state) {
    int64_t odd[] = {9, -4, 1}, even[] = {8, 0, 4, 2};

    (void) state;
    assert_int_equal(clocks_middle(odd, 3), 1);
    assert_int_equal(clocks_middle(even, 4), 3);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_agree),
        cmocka_unit_test(test_learner),
        cmocka_unit_test(test_choose),
        cmocka_unit_test(test_middle),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
