/* The rules of host_permit() for a tick that is started late, in the cases that test_host_cron.c
 * and test_sim_hosts.c do not reach: a cron daemon, an expired pause, and timestamps in the future.
 */
#include "lib/host_cron/host_permit.h"

#include "base/defs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define MINUTE_MS 60000LL
#define TICK_MS 1780308000000LL
#define NOW_MS (TICK_MS + 2 * MINUTE_MS)

static enum host_permit after_cron(int64_t tick_ms, int64_t cron_ran_ms) {
    return host_permit(
        &(struct host_facts){.now_ms = NOW_MS, .tick_ms = tick_ms, .cron_ran_ms = cron_ran_ms});
}

static void test_tick_that_a_cron_daemon_may_have_run(_unused_ void **state) {
    const struct host_facts ahead = {.now_ms = NOW_MS,
                                     .tick_ms = TICK_MS,
                                     .cron_ran_ms = NOW_MS + MINUTE_MS,
                                     .is_unwatched = true};

    assert_int_equal(host_permit(&ahead), HOST_CRON_RAN);
    assert_int_equal(after_cron(TICK_MS, TICK_MS + 1), HOST_CRON_RAN);
    assert_int_equal(after_cron(TICK_MS, NOW_MS), HOST_CRON_RAN);
    assert_int_equal(after_cron(TICK_MS, TICK_MS - 1), HOST_PERMITTED);
    assert_int_equal(after_cron(TICK_MS, 0), HOST_PERMITTED);
    assert_int_equal(after_cron(/* tick_ms= */ 0, NOW_MS), HOST_PERMITTED);
}

static void test_tick_that_cron_ran_before_the_clock_went_back(_unused_ void **state) {
    struct host_facts f = {.now_ms = TICK_MS, .tick_ms = TICK_MS, .cron_ran_ms = NOW_MS};

    assert_int_equal(host_permit(&f), HOST_PERMITTED);
    f.back_ms = NOW_MS - TICK_MS;
    assert_int_equal(host_permit(&f), HOST_CRON_RAN);
    f.back_ms--;
    assert_int_equal(host_permit(&f), HOST_PERMITTED);
}

/* A stop that ended before the clock went back must neither forbid a tick nor hide another stop. */
static void test_stop_in_the_future(_unused_ void **state) {
    Chronos__V1__CronStart start = CHRONOS__V1__CRON_START__INIT;
    const struct host_facts facts = {
        .start = &start, .now_ms = NOW_MS, .tick_ms = TICK_MS, .is_unwatched = true};

    start.cluster_resumed_ms = NOW_MS + 60 * MINUTE_MS;
    assert_int_equal(host_permit(&facts), HOST_PERMITTED);
    start.last_pause_end_ms = TICK_MS + MINUTE_MS;
    assert_int_equal(host_permit(&facts), HOST_WAS_STOPPED);
    /* The cluster's clock can be a little ahead of the host's. */
    start.last_pause_end_ms = NOW_MS + MINUTE_MS;
    assert_int_equal(host_permit(&facts), HOST_WAS_STOPPED);
}

static void test_tick_of_an_expired_pause(_unused_ void **state) {
    Chronos__V1__CronStart start = CHRONOS__V1__CRON_START__INIT;
    struct host_facts facts = {.start = &start, .now_ms = NOW_MS, .tick_ms = TICK_MS};

    start.paused_until_ms = TICK_MS + MINUTE_MS;
    assert_int_equal(host_permit(&facts), HOST_PAUSED);
    facts.tick_ms = start.paused_until_ms;
    assert_int_equal(host_permit(&facts), HOST_PERMITTED);
    facts.tick_ms = 0;
    assert_int_equal(host_permit(&facts), HOST_PERMITTED);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tick_that_a_cron_daemon_may_have_run),
        cmocka_unit_test(test_tick_that_cron_ran_before_the_clock_went_back),
        cmocka_unit_test(test_tick_of_an_expired_pause), cmocka_unit_test(test_stop_in_the_future)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
