/* The checks of a workflow's graph, and their messages. */
#include "lib/schedule/step_graph.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define COUNT (STEP_GRAPH_MAX + 1)

static Chronos__V1__Step steps[COUNT], *pointers[COUNT];
static char names[COUNT][SCHEMA_STEP_NAME_BYTES_MAX + 1], *after[COUNT];

static void depend(size_t i, char *name) {
    after[i] = name;
    steps[i].after = &after[i];
    steps[i].n_after = 1;
}

/* Creates a chain in which each step depends on the previous one. Names have @width digits. */
static void make_chain(int width) {
    for (size_t i = 0; i < COUNT; i++) {
        chronos__v1__step__init(&steps[i]);
        (void) snprintf(names[i], sizeof(names[i]), "%0*zu", width, i);
        steps[i].name = names[i];
        pointers[i] = &steps[i];
        if (i > 0)
            depend(i, names[i - 1]);
    }
}

static void assert_error(size_t count, size_t step, const char *text) {
    struct errtext e;
    size_t at;

    assert_int_equal(step_graph_check(pointers, count, &at, &e), 1);
    assert_int_equal(at, step);
    if (!strstr(e.s, text))
        fail_msg("%s", e.s);
}

static void test_names(void **state) {
    struct errtext e;
    size_t at;

    (void) state;
    make_chain(1);
    assert_int_equal(step_graph_check(pointers, STEP_GRAPH_MAX, &at, &e), 0);
    assert_error(COUNT, STEP_GRAPH_MAX, "at most 100 steps");
    depend(1, names[7]);
    assert_error(3, 1, "after: the workflow has no step named 7");
    steps[2].name = names[0];
    assert_error(3, 2, "name: another step is already named 0");
}

static void test_cycles(void **state) {
    (void) state;
    make_chain(1);
    depend(0, names[0]);
    assert_error(3, 0, "(0 after 0)");
    depend(0, names[2]);
    depend(1, names[2]);
    assert_error(3, 2, "(2 after 1 after 2)"); /* step 0 is only downstream of the cycle */
    make_chain(SCHEMA_STEP_NAME_BYTES_MAX);
    depend(0, names[STEP_GRAPH_MAX - 1]);
    assert_error(STEP_GRAPH_MAX, 0, "... after");
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_names), cmocka_unit_test(test_cycles)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
