/* The fixture of the tests of stalled schedules. Commands are applied one by one, and timers fire
 * as the leader would fire them. The state machine is reopened from its store before time passes.
 */
#pragma once

#include "lib/schedule/health.h"
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define MINUTE 60
#define HOUR 3600
#define DAY 86400

static struct fixture x;
static char events[64]; /* one letter for each notification */

static inline int without_notifier(void **state) {
    (void) state;
    steps_begin_at(&x, 4);
    return 0;
}

static inline int set_up(void **state) {
    (void) without_notifier(state);
    fixture_ok(&x, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, x.now_ms));
    return 0;
}

static inline int tear_down(void **state) {
    (void) state;
    fixture_end(&x);
    return 0;
}

static inline void pass(int64_t seconds) {
    const int64_t until_ms = x.now_ms + seconds * 1000;

    fixture_restart(&x);
    while (fsm_due_ms(x.f) <= until_ms) {
        x.now_ms = MAX(x.now_ms, fsm_due_ms(x.f));
        fixture_ok(&x, cmd_due(x.now_ms));
    }
    x.now_ms = until_ms;
}

/* Lets @seconds pass, decides a tick, and returns its job. */
static inline uint64_t tick_in(uint64_t schedule, int64_t seconds) {
    pass(seconds);
    return steps_tick(&x, schedule, x.now_ms / 1000)->job_seq;
}

static inline uint64_t start(uint64_t job) {
    (void) steps_run_job(&x, job);
    return job;
}

#define assert_health(seq, reason)                                                                 \
    assert_int_equal(fsm_schedule_by_seq(x.f, seq)->health, HEALTH_REASON(reason))

/* Returns the notifications about @name: F for failed, R for recovered, S for a reminder, M for
 * missed and ? for any other. Requests for approval are omitted. */
static inline const char *sent(const char *name) {
    const struct fsm_notifier *n = fsm_notifier_find(x.f, "ops");
    struct arena arena;
    size_t count = 0;

    arena_init(&arena, 1 << 20);
    for (uint64_t i = n->first; i < n->next; i++) {
        Chronos__Internal__V1__NoticeRecord *rec;

        assert_int_equal(fsm_read_notice(x.f, n->number, i, &arena, &rec), 0);
        assert_true(count + 1 < sizeof(events));
        if (strcmp(rec->schedule, name) == 0 && rec->event != FSM_NOTICE_APPROVAL)
            events[count++] = "?FRM????S"[MIN(rec->event, FSM_NOTICE_STILL)];
    }
    arena_done(&arena);
    events[count] = '\0';
    return events;
}

static inline void set_rule(uint32_t after, int64_t remind_ms, const char *event) {
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *when[] = {pb_text(event)};

    rule.after = after;
    rule.remind_ms = remind_ms;
    rule.when = when;
    rule.n_when = event != NULL;
    fixture_ok(&x, cmd_set_notifier(FSM_NOTIFIER_RULE, "", &rule, x.now_ms));
}

static inline void limit_queue(uint32_t max_running, int64_t rate_period_ms) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    body.name = pb_text("default");
    body.fields = 1U << 3 | 1U << 7;
    body.max_running = max_running;
    body.rate_starts = rate_period_ms > 0;
    body.rate_period_ms = rate_period_ms;
    fixture_ok(&x, COMMAND(SET_QUEUE, body, x.now_ms));
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
