/* The rules by which a host starts its crontab entries, in the cases that test_sim_hosts.c does not
 * reach: daylight saving time, large steps, damaged claims and long outages. */
#include "lib/schedule/cron_entry.h"
#include "lib/host_cron/host_cron.h"
#include "unit/lib/cron/fake_zones.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define TEXT(s) ((char *) (uintptr_t) (s))
#define OUTCOME(x) CHRONOS__V1__CRON_OUTCOME__CRON_OUTCOME_##x
#define SPRING_S 1774746000LL /* in Berlin, 02:00 becomes 03:00 */
#define AUTUMN_S 1792890000LL /* 03:00 becomes 02:00 */
#define NOON_S 1780308000LL   /* 12:00 in Berlin */
#define HOUR_S 3600LL

static struct {
    struct zones *zones;
    struct host_cron *cron;
    Chronos__V1__JobSpec job;
    Chronos__V1__ScheduleSpec spec;
    Chronos__V1__CronStart start;
    Chronos__Internal__V1__HostEntry entry, *entries[1];
    Chronos__Internal__V1__HostTable table;
    char *times;
    int64_t now_s;
    uint64_t steady_s;
    int64_t synced_s;
    struct host_claim stored;
    unsigned starts, writes;
} x;

static void op_claim(_unused_ void *arg, const struct host_claim *claim, bool sync) {
    x.synced_s = sync ? MAX(claim->fixed_s, claim->wild_s) : x.synced_s;
    x.stored = *claim;
    x.writes++;
}

static void op_describe(_unused_ void *arg, _unused_ struct host_facts *io) {
}

static void op_start(_unused_ void *arg, _unused_ const Chronos__Internal__V1__HostEntry *entry,
                     const Chronos__V1__CronRun *run) {
    const Chronos__V1__AttemptReport result = CHRONOS__V1__ATTEMPT_REPORT__INIT;

    assert_true(run->tick_s > 0 && x.synced_s >= run->tick_s);
    x.starts++;
    host_cron_finish(x.cron, run->entry, run->id, &result);
}

static void op_ignore(_unused_ void *arg, _unused_ const Chronos__V1__CronRun *run) {
}

static int end(_unused_ void **state) {
    (void) host_cron_free(x.cron);
    (void) zones_free(x.zones);
    memset(&x, 0, sizeof(x));
    return 0;
}

static void begin_with(const char *times, int64_t now_s, struct host_cron_options o,
                       bool is_offline) {
    static const struct host_cron_ops ops = {op_claim, op_describe, op_start, op_ignore, op_ignore};
    static struct fake_zone berlin[] = {{"Europe/Berlin", FAKE_BERLIN, 0}, {0}};
    const struct env_zones zones = fake_zones(berlin);

    (void) end(NULL);
    assert_int_equal(zones_new(&zones, &x.zones), 0);
    chronos__v1__job_spec__init(&x.job);
    chronos__v1__schedule_spec__init(&x.spec);
    chronos__v1__cron_start__init(&x.start);
    chronos__internal__v1__host_entry__init(&x.entry);
    x.times = TEXT(times);
    x.spec.job = &x.job;
    cron_entry_set_policies(&x.spec, /* at_boot= */ false);
    x.spec.name = x.entry.schedule = TEXT("entry");
    x.spec.time_zone = TEXT("Europe/Berlin");
    x.spec.cron = &x.times;
    x.spec.n_cron = x.table.n_entries = x.entry.key = 1;
    x.entry.spec = &x.spec;
    x.entry.start = &x.start;
    x.entries[0] = &x.entry;
    x.table.entries = x.entries;
    x.now_s = now_s;
    o.zones = x.zones;
    o.rules = &host_cron_debian_rules;
    o.ops = &ops;
    o.boot_id = 1;
    o.start = 2;
    x.cron = host_cron_new(&o, (struct wall){.ms = now_s * 1000});
    assert_int_equal(host_cron_set_table(x.cron, &x.table, (struct wall){.ms = now_s * 1000}), 0);
    if (!is_offline)
        host_cron_confirm(x.cron);
}

/* Returns the claim of the previous worker, which has decided the minutes up to @at_s. */
static struct host_claim claim_until(int64_t at_s) {
    return (struct host_claim){.boot_id = 1,
                               .start = 1,
                               .boot = HOST_BOOT_BEGUN,
                               .woke_s = at_s,
                               .fixed_s = at_s,
                               .wild_s = at_s};
}

static void begin(const char *times, int64_t now_s, const struct host_claim *stored) {
    begin_with(times, now_s, (struct host_cron_options){.stored = stored}, /* is_offline= */ false);
}

static void pass(int64_t seconds) {
    while (seconds-- > 0)
        host_cron_advance(x.cron, (struct wall){.ms = ++x.now_s * 1000},
                          (struct mono){.ns = ++x.steady_s * NS_PER_S});
}

static void test_clock_rules(_unused_ void **state) {
    static const struct {
        const char *times;
        int64_t from_s, before_s, step_s, after_s;
        unsigned starts;
    } cases[] = {
        {"30 2 * * *", SPRING_S - HOUR_S, 0, 0, 3 * HOUR_S, 1},
        {"30 * * * *", SPRING_S - HOUR_S, 0, 0, 3 * HOUR_S, 3},
        {"30 2 * * *", AUTUMN_S - HOUR_S, 0, 0, 3 * HOUR_S, 1},
        {"30 * * * *", AUTUMN_S - HOUR_S, 0, 0, 3 * HOUR_S, 3},
        /* A small step forward skips nothing, and a medium one only the wildcard entries. */
        {"* * * * *", NOON_S, 30, 240, 80, 5},
        {"* * * * *", NOON_S, 30, HOUR_S, 80, 1},
        {"30 12 * * *", NOON_S, 30, HOUR_S, 80, 1},
        {"30 12 * * *", NOON_S, 30, 4 * HOUR_S, 80, 0},
        /* A medium step backward repeats only the wildcard entries, and a large one all. */
        {"1 * * * *", NOON_S, 150, -600, 900, 2},
        {"1 12 * * *", NOON_S, 150, -600, 900, 1},
        {"1 12 * * *", NOON_S, 150, -4 * HOUR_S, 5 * HOUR_S, 2},
        {"* * * * *", NOON_S, 62, -5, 30, 1},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        begin(cases[i].times, cases[i].from_s, NULL);
        pass(cases[i].before_s);
        x.now_s += cases[i].step_s;
        pass(cases[i].after_s);
        if (x.starts != cases[i].starts)
            fail_msg("case %zu has %u starts", i, x.starts);
    }
}

/* Goal: the daemons differ if they wake up exactly three hours before their last minute. */
static void test_rules_of_the_table(_unused_ void **state) {
    for (int is_cronie = 0; is_cronie <= 1; is_cronie++) {
        begin("1 12 * * *", NOON_S, NULL);
        x.table.late_s = is_cronie ? 300 : 0;
        x.table.step_s = x.table.back_s = 3 * HOUR_S;
        assert_int_equal(host_cron_set_table(x.cron, &x.table, (struct wall){NOON_S * 1000}), 0);
        pass(150);
        x.now_s -= 3 * HOUR_S + 60;
        pass(4 * HOUR_S);
        assert_int_equal(x.starts, is_cronie ? 1 : 2);
    }
}

static void test_claim_in_the_future_does_not_block(_unused_ void **state) {
    const struct host_claim claim = claim_until(NOON_S + 1000 * HOUR_S);

    begin("1 12 * * *", NOON_S, &claim);
    pass(90);
    assert_int_equal(x.starts, 1);
}

/* The host boots at 12:00:20, and its worker is observed for 45 s. */
static void test_worker_catches_up_the_minutes_since_the_boot(_unused_ void **state) {
    static const struct {
        const char *times;
        int64_t start_s;
        uint64_t boot_id, start; /* of the stored claim, which is missing if start is 0 */
        int64_t decided_s;
        bool cron_has_run;
        unsigned starts;
    } cases[] = {
        {"* * * * *", 130, 7, 1, -600, false, 2},
        {"1 12 * * *", 130, 7, 1, -600, false, 1},
        {"0 12 * * *", 130, 7, 1, -600, false, 0}, /* the host was off */
        {"* * * * *", 310, 7, 1, -600, false, 5},
        {"1 12 * * *", 370, 7, 1, -600, false, 0},
        /* Cron, a worker of another release or an earlier worker may have run these minutes. */
        {"* * * * *", 130, 7, 1, -600, true, 0},
        {"* * * * *", 130, 7, 9, -600, false, 0},
        {"* * * * *", 130, 0, 0, 0, false, 0},
        {"* * * * *", 130, 1, 1, 120, false, 0},
        /* The clock of the previous boot was ahead. */
        {"* * * * *", 130, 7, 1, 60, false, 1},
        {"* * * * *", 130, 7, 1, 600, false, 0},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const int64_t at_s = NOON_S + cases[i].decided_s;
        const struct host_claim claim = {.boot_id = cases[i].boot_id,
                                         .start = cases[i].start,
                                         .woke_s = at_s,
                                         .fixed_s = at_s,
                                         .wild_s = at_s};

        begin_with(cases[i].times, NOON_S + cases[i].start_s,
                   (struct host_cron_options){.stored = claim.start > 0 ? &claim : NULL,
                                              .booted_s = NOON_S + 20,
                                              .cron_has_run = cases[i].cron_has_run},
                   /* is_offline= */ false);
        pass(45);
        if (x.starts != cases[i].starts)
            fail_msg("case %zu has %u starts", i, x.starts);
    }
}

static void test_name_of_a_schedule_is_no_local_id(_unused_ void **state) {
    char name[CRON_RUN_NAME_BYTES];

    assert_true(cron_run_is_name(cron_run_format(1, NOON_S * 1000, name)));
    assert_false(cron_run_is_name("cron_db_backup"));
}

static void test_boot_at_time_zero_has_a_valid_tick(_unused_ void **state) {
    begin("@reboot", NOON_S, &(struct host_claim){.boot_id = 2, .boot = HOST_BOOT_BEGUN});
    pass(1);
    assert_int_equal(x.starts, 1);
}

/* Acknowledges all reports. Adds their ticks to @ticks by outcome, and returns their number. */
static unsigned drain(uint64_t *ticks) {
    const struct mono now = {.ns = x.steady_s * NS_PER_S};
    Chronos__V1__NodeCronAck ack = CHRONOS__V1__NODE_CRON_ACK__INIT;
    _cleanup_(arena_done) struct arena arena = {0};
    Chronos__V1__WorkerCronReport report;
    unsigned count = 0;

    arena_init(&arena, 1 << 24);
    for (; host_cron_report(x.cron, now, &arena, &report); count++) {
        for (size_t i = 0; i < report.n_runs; i++)
            ticks[report.runs[i]->outcome] += report.runs[i]->count;
        ack.runs = (uint32_t) report.n_runs;
        ack.complete = true;
        host_cron_acknowledge(x.cron, &ack, now);
    }
    return count;
}

static void test_long_outage_keeps_the_newest_results(_unused_ void **state) {
    uint64_t ticks[OUTCOME(DROPPED) + 1] = {0};

    begin("* * * * *", NOON_S, NULL);
    pass(5 * HOUR_S);
    host_cron_connect(x.cron, /* accepts_reports= */ true);
    (void) drain(ticks);
    assert_int_equal(ticks[OUTCOME(STARTED)], HOST_CRON_RESULTS_MAX);
    assert_int_equal(ticks[OUTCOME(DROPPED)], 300 - HOST_CRON_RESULTS_MAX);
}

/* Returns the time after which the cluster may record the entry's unreported ticks as missed. */
static int64_t missed_after(void) {
    _cleanup_(arena_done) struct arena arena = {0};
    Chronos__V1__WorkerCronReport report;

    arena_init(&arena, 1 << 24);
    host_cron_connect(x.cron, /* accepts_reports= */ true);
    assert_true(host_cron_report(x.cron, (struct mono){0}, &arena, &report));
    return report.n_runs > 0 ? report.runs[0]->reported_s : report.entries[0]->reported_s;
}

static void test_only_ticks_that_cannot_have_run_are_missed(_unused_ void **state) {
    const struct host_claim claim = claim_until(NOON_S);

    begin("* * * * *", NOON_S + HOUR_S, &claim);
    assert_int_equal(missed_after(), NOON_S);
    x.entry.key++; /* an edit */
    assert_int_equal(host_cron_set_table(x.cron, &x.table, (struct wall){x.now_s * 1000}), 0);
    assert_int_equal(missed_after(), NOON_S + HOUR_S);
    begin("* * * * *", NOON_S + HOUR_S, &claim);
    pass(150);
    assert_int_equal(missed_after(), NOON_S);
}

static void test_idle_host_sends_nothing(_unused_ void **state) {
    uint64_t ticks[OUTCOME(DROPPED) + 1] = {0};

    begin("0 0 * * *", NOON_S, NULL);
    host_cron_connect(x.cron, /* accepts_reports= */ true);
    assert_int_equal(drain(ticks), 1);
    pass(HOUR_S);
    assert_int_equal(drain(ticks), 0);
}

static void test_idle_host_writes_nothing(_unused_ void **state) {
    begin("0 0 * * *", NOON_S, NULL);
    pass(60);
    x.writes = 0;
    pass(HOUR_S);
    assert_int_equal(x.writes, 0);
    pass(23 * HOUR_S);
    assert_int_equal(x.starts, 1);
    assert_int_equal(x.writes, 5 + 1 + 1); /* before the tick, for it, and to become idle */
}

/* Replaces the worker with one that starts @down_s later. Returns the starts of both. */
static unsigned restart(const char *times, int64_t down_s) {
    struct host_claim claim = x.stored;
    const unsigned before = x.starts;

    claim.start = 1;
    begin(times, x.now_s + down_s, &claim);
    pass(60);
    return before + x.starts;
}

/* Goal: a crash in any minute before or after a tick gives the result of a complete claim. */
static void test_crash_of_an_idle_host(_unused_ void **state) {
    for (int64_t up_m = 0; up_m <= 13; up_m++)
        for (int64_t down_m = 0; down_m <= 7; down_m++) {
            begin("10 12 * * *", NOON_S, NULL);
            pass(up_m * 60 + 30);
            assert_int_equal(restart("10 12 * * *", down_m * 60),
                             up_m >= 10 || up_m + down_m == 9 ||
                                 (up_m + down_m >= 10 && down_m <= 5));
        }
}

/* Goal: an entry that is added during a restart never runs for a minute before the restart. */
static void test_edit_while_an_idle_host_restarts(_unused_ void **state) {
    for (int is_saved = 0; is_saved <= 1; is_saved++) {
        begin("0 0 * * *", NOON_S, NULL);
        pass(3 * 60 + 30);
        if (is_saved)
            host_cron_save(x.cron, /* sync= */ false);
        assert_int_equal(restart("1-4 12 * * *", 60), is_saved);
    }
}

static void set_stops(int64_t paused_until_ms, bool drained) {
    x.start.paused_until_ms = paused_until_ms;
    x.start.drained = drained;
    assert_int_equal(host_cron_set_table(x.cron, &x.table, (struct wall){x.now_s * 1000}), 0);
}

/* The worker is three minutes behind when it learns that a pause or a drain has ended. */
static void test_catch_up_after_a_pause(_unused_ void **state) {
    static const struct {
        int64_t seen_until_ms, end_s, cluster_end_s, host_end_s;
        bool drained;
        unsigned starts;
    } cases[] = {
        {.starts = 4},
        /* Feature level 6 has no time for the end of a drain or of a queue's pause. */
        {.drained = true, .starts = 1},
        {.seen_until_ms = -1, .starts = 1},
        {.drained = true, .host_end_s = 90, .starts = 3},
        {.seen_until_ms = -1, .end_s = 90, .starts = 3},
        {.seen_until_ms = -1, .cluster_end_s = 30, .starts = 4},
        /* The host has not seen these. */
        {.end_s = 150, .starts = 2},
        {.cluster_end_s = 90, .starts = 3},
        {.host_end_s = 90, .starts = 3},
    };
    const struct host_claim claim = claim_until(NOON_S);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        begin_with("* * * * *", NOON_S + 185, (struct host_cron_options){.stored = &claim},
                   /* is_offline= */ true);
        set_stops(cases[i].seen_until_ms, cases[i].drained);
        x.start.last_pause_end_ms = cases[i].end_s ? (NOON_S + cases[i].end_s) * 1000 : 0;
        x.start.cluster_resumed_ms =
            cases[i].cluster_end_s ? (NOON_S + cases[i].cluster_end_s) * 1000 : 0;
        x.start.host_resumed_ms = cases[i].host_end_s ? (NOON_S + cases[i].host_end_s) * 1000 : 0;
        set_stops(0, /* drained= */ false);
        pass(60);
        if (x.starts != cases[i].starts)
            fail_msg("case %zu has %u starts", i, x.starts);
        x.starts = 0;
        x.now_s -= HOUR_S; /* this does not restore the pause */
        pass(60);
        assert_int_equal(x.starts, 1);
    }
}

/* Goal: a daemon that the cluster has assigned is requeued by a drain, and ends with its host. */
static void test_interrupted_daemon_of_the_cluster(_unused_ void **state) {
    Chronos__V1__AttemptRef ref = CHRONOS__V1__ATTEMPT_REF__INIT;
    Chronos__V1__Assignment a = CHRONOS__V1__ASSIGNMENT__INIT;
    const struct wall now = {NOON_S * 1000};
    enum host_permit why;

    begin("@reboot", NOON_S,
          &(struct host_claim){.boot_id = 1,
                               .boot = HOST_BOOT_LISTED,
                               .items_count = 1,
                               .items = &(struct host_boot_item){.key = 1, .state = BOOT_AWAITED}});
    ref.job_id = TEXT("job_1");
    a.attempt = &ref;
    a.schedule_id = x.entry.schedule;
    a.is_entry = true;
    a.tick_ms = now.ms;
    for (int host_stops = 0; host_stops <= 1; host_stops++) {
        Chronos__V1__AttemptReport report = CHRONOS__V1__ATTEMPT_REPORT__INIT;

        ref.fencing_token = ++ref.attempt;
        assert_int_equal(host_cron_arbitrate(x.cron, &a, now, &why), HOST_CRON_START);
        host_cron_assigned(x.cron, &a);
        a.tick_ms -= 1000; /* the job of another boot */
        assert_int_equal(host_cron_arbitrate(x.cron, &a, now, &why), HOST_CRON_WITHDRAW);
        a.tick_ms += 1000;
        report.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED;
        report.started = true;
        /* The jobs that one log entry assigns have the same token. */
        assert_false(host_cron_is_boot_run(x.cron, "job_2", ref.fencing_token));
        host_cron_interrupt(x.cron, "job_2", ref.fencing_token, host_stops, &report);
        assert_int_equal(report.outcome, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED);
        host_cron_interrupt(x.cron, ref.job_id, ref.fencing_token, host_stops, &report);
        assert_int_equal(report.outcome,
                         host_stops ? CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_CANCELLED
                                    : CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_SNOOZED);
    }
    set_stops(-1, /* drained= */ false);
    assert_int_equal(host_cron_arbitrate(x.cron, &a, now, &why), HOST_CRON_WAIT);
    a.is_extra = a.is_manual = true;
    assert_int_equal(host_cron_arbitrate(x.cron, &a, now, &why), HOST_CRON_START);
}

/* Goal: a daemon that a user has triggered during a pause does not start again at its end. */
static void test_trigger_replaces_a_deferred_start(_unused_ void **state) {
    Chronos__V1__AttemptRef ref = CHRONOS__V1__ATTEMPT_REF__INIT;
    Chronos__V1__Assignment a = CHRONOS__V1__ASSIGNMENT__INIT;

    for (unsigned triggers = 0; triggers <= 1; triggers++) {
        begin("@reboot", NOON_S, NULL);
        set_stops(-1, /* drained= */ false);
        pass(2);
        ref.job_id = TEXT("job_1");
        a.attempt = &ref;
        a.schedule_id = x.entry.schedule;
        a.is_entry = a.is_extra = a.is_manual = true;
        if (triggers > 0)
            host_cron_assigned(x.cron, &a);
        set_stops(0, /* drained= */ false);
        pass(2);
        assert_int_equal(x.starts + triggers, 1);
    }
}

/* Goal: a write error empties the claim, but the next boot still starts the @reboot entries. */
static void test_boot_without_a_claim(_unused_ void **state) {
    for (int has_run = 0; has_run <= 1; has_run++) {
        begin_with("@reboot", NOON_S, (struct host_cron_options){.cron_has_run = has_run},
                   /* is_offline= */ false);
        pass(1);
        assert_int_equal(x.starts, !has_run);
    }
}

static void test_entry_with_its_own_pause_is_quiet(_unused_ void **state) {
    Chronos__V1__ScheduleSpec__LabelsEntry label = {.key = TEXT(HOST_OWN_PAUSE_LABEL),
                                                    .value = TEXT("true")},
                                           *labels = &label;
    enum host_permit why;

    begin("@reboot", NOON_S, NULL);
    set_stops(-1, /* drained= */ false);
    pass(1);
    assert_false(host_cron_is_behind(x.cron));
    assert_non_null(host_cron_deferred(x.cron, (struct wall){x.now_s * 1000}, &why));
    x.spec.labels = &labels;
    x.spec.n_labels = 1;
    assert_null(host_cron_deferred(x.cron, (struct wall){x.now_s * 1000}, &why));
    set_stops((NOON_S + 90) * 1000, /* drained= */ false);
    assert_false(host_cron_is_behind(x.cron));
    pass(60);
    assert_true(host_cron_is_behind(x.cron));
    assert_int_equal(x.starts, 0);
    pass(30);
    assert_int_equal(x.starts, 0); /* the pause has just ended, and a trigger may be on its way */
    pass(2);
    assert_int_equal(x.starts, 1);
}

static void test_lost_start_is_reported_until_a_manual_run(_unused_ void **state) {
    Chronos__V1__AttemptRef ref = CHRONOS__V1__ATTEMPT_REF__INIT;
    Chronos__V1__Assignment a = CHRONOS__V1__ASSIGNMENT__INIT;
    enum host_permit why;

    begin("@reboot", NOON_S,
          &(struct host_claim){.boot_id = 1,
                               .boot = HOST_BOOT_LISTED,
                               .items_count = 1,
                               .items = &(struct host_boot_item){.key = 1, .state = BOOT_AWAITED}});
    pass(120);
    assert_null(host_cron_deferred(x.cron, (struct wall){x.now_s * 1000}, &why));
    pass(60);
    assert_non_null(host_cron_deferred(x.cron, (struct wall){x.now_s * 1000}, &why));
    assert_int_equal(why, HOST_PERMITTED);
    a.attempt = &ref;
    a.schedule_id = x.entry.schedule;
    a.is_manual = true;
    host_cron_assigned(x.cron, &a);
    assert_null(host_cron_deferred(x.cron, (struct wall){x.now_s * 1000}, &why));
}

static void test_settings_that_need_the_cluster(_unused_ void **state) {
    begin("0 0 * * *", NOON_S, NULL);
    x.job.run_timeout_ms = 1000;
    x.job.max_attempts = 3;
    assert_null(cron_entry_needs_cluster(&x.spec));
    x.job.env_file = TEXT("/etc/app.env");
    assert_string_equal(cron_entry_needs_cluster(&x.spec), "env_file");
    assert_false(cron_entry_job_is_plain(&x.job));
    x.spec.jitter_ms = 1000;
    assert_string_equal(cron_entry_needs_cluster(&x.spec), "jitter_ms");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_clock_rules, end),
        cmocka_unit_test_teardown(test_rules_of_the_table, end),
        cmocka_unit_test_teardown(test_claim_in_the_future_does_not_block, end),
        cmocka_unit_test_teardown(test_worker_catches_up_the_minutes_since_the_boot, end),
        cmocka_unit_test(test_name_of_a_schedule_is_no_local_id),
        cmocka_unit_test_teardown(test_boot_at_time_zero_has_a_valid_tick, end),
        cmocka_unit_test_teardown(test_long_outage_keeps_the_newest_results, end),
        cmocka_unit_test_teardown(test_only_ticks_that_cannot_have_run_are_missed, end),
        cmocka_unit_test_teardown(test_idle_host_sends_nothing, end),
        cmocka_unit_test_teardown(test_idle_host_writes_nothing, end),
        cmocka_unit_test_teardown(test_crash_of_an_idle_host, end),
        cmocka_unit_test_teardown(test_edit_while_an_idle_host_restarts, end),
        cmocka_unit_test_teardown(test_catch_up_after_a_pause, end),
        cmocka_unit_test_teardown(test_interrupted_daemon_of_the_cluster, end),
        cmocka_unit_test_teardown(test_trigger_replaces_a_deferred_start, end),
        cmocka_unit_test_teardown(test_boot_without_a_claim, end),
        cmocka_unit_test_teardown(test_entry_with_its_own_pause_is_quiet, end),
        cmocka_unit_test_teardown(test_lost_start_is_reported_until_a_manual_run, end),
        cmocka_unit_test_teardown(test_settings_that_need_the_cluster, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
