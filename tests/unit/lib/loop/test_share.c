/* The shares of an iteration and the report of stalls, on a clock that the test advances. */
#include "lib/loop/share.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

struct world {
    struct share_meter meter;
    struct logger log;
    struct mono now;
    unsigned lines;
    char fields[128]; /* of the last line */
};

static struct mono read_clock(void *ctx) {
    return ((struct world *) ctx)->now;
}

static void keep_line(void *ctx, enum log_level level, const char *msg, const char *fields) {
    struct world *w = ctx;

    assert_int_equal(level, LOG_WARN);
    assert_string_equal(msg, "the event loop stalled");
    (void) snprintf(w->fields, sizeof(w->fields), "%s", fields);
    w->lines++;
}

static void init(struct world *w) {
    *w = (struct world){.meter = {.clock = {.mono = read_clock, .ctx = w}, .limit_ns = SHARE_NS},
                        .log = {.sink = keep_line, .ctx = w}};
}

static void work(struct world *w, enum share kind, uint64_t ms) {
    share_enter(&w->meter, kind);
    w->now = mono_add_ms(w->now, ms);
}

/* Waits for a second, and then runs an iteration with unmeasured work and with work of @kind. */
static void iterate(struct world *w, uint64_t other_ms, enum share kind, uint64_t ms) {
    const struct mono start = mono_add_ms(w->now, 1000);

    w->now = mono_add_ms(start, other_ms);
    work(w, kind, ms);
    share_finish(&w->meter, start, &w->log);
}

/* Goal: a share adds up its slices, does not affect the others, and is renewed. */
static void test_shares(void **state) {
    struct world w;

    (void) state;
    init(&w);
    work(&w, SHARE_REQUESTS, 3);
    assert_false(share_is_spent(&w.meter));
    work(&w, SHARE_HANDSHAKES, 50);
    assert_true(share_slice_is_over(&w.meter) && share_is_spent(&w.meter));
    work(&w, SHARE_REQUESTS, 0);
    assert_false(share_is_spent(&w.meter));
    work(&w, SHARE_REQUESTS, 1);
    assert_false(share_slice_is_over(&w.meter)); /* a slice that has started may finish */
    assert_true(share_is_spent(&w.meter));
    share_finish(&w.meter, (struct mono){0}, NULL);
    work(&w, SHARE_REQUESTS, 3);
    assert_false(share_is_spent(&w.meter));
    assert_false(share_is_spent(NULL) || share_slice_is_over(NULL));
}

/* Goal: an iteration includes the unmeasured work but not the wait. A stall is logged with its
 * cause, once in 10 seconds unless it is the longest. */
static void test_stalls(void **state) {
    struct world w;

    (void) state;
    init(&w);
    iterate(&w, 90, SHARE_APPLY, 9);
    assert_int_equal(w.meter.longest_ns, 99 * NS_PER_MS);
    assert_int_equal(w.lines, 0);
    iterate(&w, 20, SHARE_HANDSHAKES, 130);
    assert_string_equal(w.fields, "ms=150 cause=handshakes cause_ms=130");
    iterate(&w, 200, SHARE_APPLY, 1);
    assert_string_equal(w.fields, "ms=201 cause=other cause_ms=200");
    for (int i = 0; i < 10; i++)
        iterate(&w, 0, SHARE_LONG_CALLS, 100);
    assert_int_equal(w.lines, 3);
    assert_string_equal(w.fields, "ms=100 cause=long_calls cause_ms=100");
    assert_int_equal(w.meter.longest_ns, 201 * NS_PER_MS);
}

/* Goal: a wait that ends much too late is a stall. A short delay or an early event is not. */
static void test_suspension(void **state) {
    struct world w;

    (void) state;
    init(&w);
    w.now = mono_add_ms(w.now, 5000);
    share_note_wait(&w.meter, MONO_NEVER, w.now, &w.log);
    share_note_wait(&w.meter, mono_add_ms(w.now, 1), w.now, &w.log);
    share_note_wait(&w.meter, (struct mono){4901 * NS_PER_MS}, w.now, &w.log);
    assert_int_equal(w.meter.longest_ns, 0);
    share_note_wait(&w.meter, (struct mono){3000 * NS_PER_MS}, w.now, &w.log);
    assert_int_equal(w.meter.longest_ns, 2000 * NS_PER_MS);
    assert_string_equal(w.fields, "ms=2000 cause=suspended cause_ms=2000");
    iterate(&w, 0, SHARE_APPLY, 150);
    assert_int_equal(w.lines, 1);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_shares), cmocka_unit_test(test_stalls),
                                       cmocka_unit_test(test_suspension)};

    return cmocka_run_group_tests_name("share", tests, NULL, NULL);
}
