/* The rules that a user expects of a crontab host. See host_world.h.
 *
 * Once: an entry starts at most once for a minute or a boot, counting the starts by cron.
 * Allowed: no hold or confirmed stop is in force at a start, or was in force for its tick. The line
 *     is in its file, and was there at the tick.
 * Complete: an allowed tick starts, and so does each retry and each @reboot entry once its stops
 *     have ended.
 * Honest: the history has one outcome for each tick, a deferred entry is reported, and all
 *     schedules are healthy in the end.
 *
 * Each exception is explained beside its check, or in docs/reference/mirrored-hosts.md,
 * docs/reference/reboot-entries.md or docs/reference/known-limits.md. */
#include "unit/sim/host_world.h"

#define REPORT_MS 10000 /* a connected host reports a result within this time */
#define SKEW_MS 3000    /* covers the usual difference of the clocks */

struct tick {
    unsigned due, started, retried;
    unsigned required; /* the starts that must have happened by its deadline */
    int64_t at_ms;     /* when it was last due */
    int64_t failed_ms;
    const char *forbidden; /* why it must not start, or NULL */
    const char *unseen;    /* the same, once the worker has read the schedules */
    bool is_in_stop;       /* of the cluster */
    bool is_late, cron_ran, may_repeat, owes_retry;
};

static struct {
    struct tick ticks[ENTRIES][MINUTES];
    int pending[ENTRIES];          /* the number of ticks with `required` */
    int64_t disturbed_ms[ENTRIES]; /* the last stop, edit or run of cron */
    int64_t awake_ms, calm_ms;     /* since when the worker has been running, and connected */
    int64_t stepped_ms, offset_ms;
    int64_t cron_clock, cron_virtual; /* the minutes of the model; 0 while the host is off */
    struct stops recent;              /* the stops of a few seconds ago */
    uint64_t boot_id, processes;
    int64_t restored_ms; /* the time of the last restore of the cluster, or 0 */
    struct {
        unsigned allowed, started;
        bool is_listed, is_required;
        const char *stop; /* that the boot has met, for messages */
    } boots[ENTRIES];
} o;

void oracle_begin(void) {
    memset(&o, 0, sizeof(o));
    o.boot_id = hw.boot_id;
    o.offset_ms = hw.offset_ms;
}

/* Returns the name of a stop of @e that is in force in both @a and @b, or NULL. */
static const char *stop_of(int e, const struct stops *a, const struct stops *b, int64_t margin_ms) {
    static const char *const names[] = {"a pause of its queue", "a drain",
                                        "a drain of the node",  "a pause of all schedules",
                                        "a pause of all work",  "its own pause"};

    for (int i = STOP_OWN; i >= 0; i--) {
        const int at = i == STOP_OWN ? STOP_OWN + e : i;

        if (MIN(a->until_ms[at], b->until_ms[at]) > WALL0_MS + world_ms() + margin_ms)
            return names[i];
    }
    return NULL;
}

/* Returns why @e must not start now, or NULL. */
static const char *obstacle(int e) {
    return hw.held_ms != 0           ? "a hold"
           : !hw.lines[e].is_present ? "the absence of its line"
           : hw.cron_runs            ? "a run of cron"
                                     : stop_of(e, &hw.stops, &hw.disk.stops, SKEW_MS);
}

static bool is_remote(int e) {
    return e == MOVED || e == REMOTE || e == BOOT_REMOTE;
}

static void excuse(int e) {
    for (int m = 0; m < MINUTES && o.pending[e] > 0; m++)
        o.ticks[e][m].required = 0;
    o.pending[e] = 0;
}

void oracle_disturb(int e) {
    o.disturbed_ms[e] = world_ms();
    excuse(e);
}

void oracle_fetched(void) {
    for (int e = 0; e < BOOT; e++)
        for (struct tick *t = o.ticks[e]; t < o.ticks[e] + MINUTES; t++)
            if (t->unseen && !t->forbidden)
                t->forbidden = t->unseen;
}

void oracle_forget(bool is_restore) {
    for (int e = 0; e < ENTRIES; e++) {
        oracle_disturb(e);
        for (struct tick *t = o.ticks[e]; t < o.ticks[e] + MINUTES; t++) {
            t->forbidden = t->unseen = NULL;
            t->owes_retry = false;
            t->may_repeat |= is_restore && t->due > 0;
        }
    }
    o.recent = (struct stops){0};
    o.restored_ms = is_restore ? WALL0_MS + world_ms() : o.restored_ms;
    o.boots[BOOT_REMOTE].allowed += is_restore; /* a restored cluster repeats its pending jobs */
    o.boots[BOOT_REMOTE].is_required = false;
}

/* ---- the ledger ------------------------------------------------------------------------------ */

static void list_boot(void) {
    if (o.boot_id == hw.boot_id)
        return;
    o.boot_id = hw.boot_id;
    for (int e = BOOT; e < ENTRIES; e++) {
        const char *stop = stop_of(e, &hw.stops, &hw.stops, 0);
        const bool is_listed = hw.lines[e].is_present && !hw.cron_has_run;

        /* The cluster cannot know that a line has returned since the boot. */
        o.boots[e].allowed = is_listed || (is_remote(e) && !hw.cron_has_run);
        o.boots[e].started = 0;
        o.boots[e].is_listed = is_listed;
        o.boots[e].stop = stop                                            ? stop
                          : obstacle(e)                                   ? obstacle(e)
                          : stop_of(e, &hw.disk.stops, &hw.disk.stops, 0) ? "a stop that has ended"
                                                                          : "no stop";
        o.boots[e].is_required = is_listed && !(is_remote(e) && hw.has_old_nodes);
    }
}

void oracle_start(int e, int64_t tick_s, bool is_retry) {
    const int m = (int) (tick_s / 60 - FIRST_MINUTE);
    const char *name = sim_entries[e].name;
    struct tick *t = &o.ticks[e][m];

    TRACE("%s %s for minute %d", is_retry ? "retries" : "starts", name, m);
    CHECK(!obstacle(e), "Allowed: %s %s during %s", name, is_retry ? "is retried" : "starts",
          obstacle(e));
    if (sim_entries[e].period == 0) {
        list_boot();
        CHECK(++o.boots[e].started <= o.boots[e].allowed, "Once: %s starts %s", name,
              o.boots[e].allowed > 0 ? "twice in a boot" : "although it was added after the boot");
    } else if (is_retry) {
        CHECK(++t->retried <= t->started || t->may_repeat, "Once: %s is retried twice", name);
        t->owes_retry = false;
    } else {
        CHECK(!t->forbidden || t->due > 1, "Allowed: %s starts for minute %d, which was in %s",
              name, m, t->forbidden);
        /* The cluster has its own clock, and a restored one repeats its pending jobs. After a step
         * of the clock, the host may wake up before cron, so oracle_end() compares the totals. */
        CHECK(++t->started <= t->due - t->cron_ran + hw.steps_clock ||
                  (is_remote(e) && (t->may_repeat || t->started == 1) && !t->cron_ran),
              "Once: %s starts again for minute %d%s", name, m, t->cron_ran ? " after cron" : "");
    }
}

void oracle_interrupted(int e) {
    o.boots[e].allowed += e >= BOOT;
}

/* A failure that is reported over a minute after the entry's next tick is not retried. */
void oracle_failed(int e, int64_t tick_s) {
    struct tick *t = &o.ticks[e][tick_s / 60 - FIRST_MINUTE];

    t->owes_retry = WALL0_MS + world_ms() + REPORT_MS < (tick_s + 120) * 1000;
    t->failed_ms = world_ms();
}

/* ---- time ------------------------------------------------------------------------------------ */

static void add_tick(int e, int64_t minute) {
    struct tick *t = &o.ticks[e][minute - FIRST_MINUTE];
    struct stops known = o.recent;

    if (hw.has_old_nodes)
        known.until_ms[STOP_QUEUE] = known.until_ms[STOP_DRAIN] = known.until_ms[STOP_NODE_DRAIN] =
            0;
    t->due++;
    t->at_ms = world_ms();
    t->cron_ran = hw.cron_runs;
    t->is_late = world_ms() - o.awake_ms < 60000 || world_ms() - o.stepped_ms < 180000;
    if (!hw.cron_runs && (!is_remote(e) || !hw.steps_clock))
        t->forbidden = obstacle(e);
    t->is_in_stop = hw.held_ms == 0 && hw.lines[e].is_present;
    if (!hw.cron && !hw.steps_clock)
        t->unseen = stop_of(e, &hw.stops, &known, SKEW_MS);
    /* After a step of the clock, the time of an earlier event can be later than the tick. */
    if (world_ms() - o.disturbed_ms[e] <= (t->is_late && hw.steps_clock ? 1800000 : 2 * SKEW_MS) ||
        (is_remote(e) && (hw.steps_clock || world_ms() - o.calm_ms < 30000)))
        return;
    o.pending[e] += t->required == 0;
    t->required = MIN(t->started + 1, t->due);
}

static void model_run(int64_t minute, bool wild, bool fixed) {
    for (int e = 0; e < BOOT; e++)
        if ((e == FIXED ? fixed : wild) && minute % sim_entries[e].period == 0)
            add_tick(e, minute);
}

/* Cron wakes up at the start of each minute, and compares it with the last one that it has run. */
static void model_step(void) {
    const int64_t minute = host_wall().ms / 60000, ahead = minute - o.cron_virtual;

    if (hw.booted_s == 0 || o.cron_clock == 0) {
        o.cron_clock = o.cron_virtual = hw.booted_s == 0 ? 0 : minute;
        return;
    }
    if (host_wall().ms % 60000 >= STEP_MS || minute == o.cron_clock)
        return;
    o.cron_clock = minute;
    if (ahead < 1 || ahead > 5)
        model_run(minute, /* wild= */ true, /* fixed= */ false);
    while (o.cron_virtual < minute)
        model_run(++o.cron_virtual, /* wild= */ ahead <= 5, /* fixed= */ true);
}

/* By the cluster's clock, a stop that ends just after a tick may have ended before it. */
static void allow_for_skew(int e) {
    struct tick *t = &o.ticks[e][host_wall().ms / 60000 - FIRST_MINUTE];

    if (t->is_in_stop && world_ms() - t->at_ms <= SKEW_MS && !stop_of(e, &hw.stops, &hw.stops, 0))
        t->forbidden = t->unseen = NULL;
}

/* A catch-up takes 10 seconds for each minute. */
static void check_deadlines(int e) {
    for (int m = 0; m < MINUTES && o.pending[e] > 0; m++) {
        struct tick *t = &o.ticks[e][m];
        const int64_t limit_ms = hw.steps_clock && t->is_late ? 170000
                                 : t->is_late                 ? 70000
                                 : is_remote(e)               ? 15000
                                                              : 0;

        if (t->required == 0 ||
            (t->started < t->required && world_ms() - MAX(t->at_ms, o.awake_ms) <= limit_ms))
            continue;
        CHECK(t->started >= t->required, "Complete: %s has not started for minute %d",
              sim_entries[e].name, m);
        t->required = 0;
        o.pending[e]--;
    }
}

static void check_boot(int e) {
    const int64_t since_ms = MAX(o.disturbed_ms[e], is_remote(e) ? o.calm_ms : o.awake_ms);
    enum host_permit why;

    if (!hw.lines[e].is_present || hw.cron_runs)
        o.boots[e].is_listed = o.boots[e].is_required = false;
    if (!o.boots[e].is_required || o.boots[e].started >= o.boots[e].allowed)
        return;
    CHECK(world_ms() - since_ms < (is_remote(e) ? 75000 : 7000),
          "Complete: %s has not started after a boot with %s", sim_entries[e].name,
          o.boots[e].stop);
    CHECK(world_ms() - o.awake_ms < 7000 || !obstacle(e) ||
              hw.disk.stops.until_ms[STOP_OWN + e] != 0 ||
              host_cron_deferred(hw.cron, host_wall(), &why),
          "Honest: %s is deferred, but not reported", sim_entries[e].name);
}

void oracle_step(void) {
    const bool is_frozen = world_ms() < hw.thaw_ms;

    if (!hw.cron || is_frozen || o.processes != hw.processes)
        o.awake_ms = world_ms();
    o.processes = hw.processes;
    if (!hw.is_welcome || world_ms() < hw.link_up_ms || (is_frozen && !hw.node_freezes))
        o.calm_ms = world_ms();
    if (hw.offset_ms != o.offset_ms)
        o.stepped_ms = world_ms();
    o.offset_ms = hw.offset_ms;
    if (hw.cron)
        list_boot();
    for (size_t i = 0; i < ARRAY_LEN(o.recent.until_ms); i++)
        if (hw.stops.until_ms[i] < o.recent.until_ms[i] ||
            host_wall().ms % 60000 == 60000 - SKEW_MS)
            o.recent.until_ms[i] = hw.stops.until_ms[i];
    for (int e = 0; e < ENTRIES; e++) {
        if (obstacle(e) || stop_of(e, &hw.stops, &hw.stops, -SKEW_MS) ||
            stop_of(e, &hw.disk.stops, &hw.disk.stops, -SKEW_MS) || hw.is_drained ||
            hw.cron_ran_ms == FOREVER)
            oracle_disturb(e);
        if (is_remote(e) && o.calm_ms == world_ms())
            excuse(e);
        /* A line that is removed, or that cron runs, is not retried. Nor may a late report be. */
        for (struct tick *t = o.ticks[e]; e == FLAKY && t < o.ticks[e] + MINUTES; t++)
            t->owes_retry = t->owes_retry && hw.lines[e].is_present && !hw.cron_runs &&
                            (o.calm_ms < world_ms() || world_ms() - t->failed_ms > REPORT_MS);
        allow_for_skew(e);
        if (e < BOOT)
            check_deadlines(e);
        else if (hw.cron && !is_frozen)
            check_boot(e);
    }
    model_step();
}

/* ---- the history ----------------------------------------------------------------------------- */

/* A range keeps its bounds if a run is reported for a tick inside it, but not its count. */
static void check_outcomes(int e, Chronos__Internal__V1__TickRecord *const *lines, size_t count) {
    const struct sim_entry *entry = &sim_entries[e];
    unsigned runs[MINUTES] = {0}, others[MINUTES] = {0};

    for (size_t i = 0; i < count; i++)
        runs[lines[i]->tick_s / 60 - FIRST_MINUTE] += (unsigned) lines[i]->fired;
    for (size_t i = 0; i < count; i++) {
        uint64_t left = lines[i]->fired ? 0 : lines[i]->count;

        for (int64_t m = lines[i]->tick_s / 60; !lines[i]->fired && m <= lines[i]->last_tick_s / 60;
             m++) {
            const bool counts = m % entry->period == 0 && runs[m - FIRST_MINUTE] == 0;

            CHECK(!counts || is_remote(e) || o.ticks[e][m - FIRST_MINUTE].started == 0 ||
                      lines[i]->reason != CHRONOS__V1__TICK_REASON__TICK_REASON_MISSED,
                  "Honest: %s, minute %d: a run is missed", entry->name, (int) (m - FIRST_MINUTE));
            others[m - FIRST_MINUTE] += counts;
            left -= counts;
        }
        CHECK(left == 0, "Honest: %s, minute %d: a range has the wrong count", entry->name,
              (int) (lines[i]->tick_s / 60 - FIRST_MINUTE));
    }
    for (int64_t m = WALL0_MS / 60000 + 1; m <= host_wall().ms / 60000; m++) {
        const int at = (int) (m - FIRST_MINUTE);

        CHECK(runs[at] + others[at] == (m % entry->period == 0),
              "Honest: %s, minute %d: %u outcomes", entry->name, at, runs[at] + others[at]);
    }
}

static void check_history(int e, const struct fsm_schedule *x) {
    Chronos__Internal__V1__TickRecord *ticks[MINUTES + 1] = {0};
    unsigned lines[RUNS_MAX] = {0};
    Chronos__Internal__V1__ScheduleRecord *rec;
    const char *name = sim_entries[e].name;

    assert_int_equal(fsm_read_schedule(host_fsm(), x->seq, &hw.arena, &rec), 0);
    assert_int_equal(rec->first_ordinal, 1);
    CHECK(!rec->host_silent || hw.offset_ms < -30000, "Honest: %s is not reported", name);
    for (uint64_t n = rec->first_ordinal; n < rec->next_ordinal; n++) {
        Chronos__Internal__V1__TickRecord *t;
        Chronos__Internal__V1__JobRecord *job;
        const struct run *r = hw.runs;

        assert_int_equal(fsm_read_tick(host_fsm(), x->seq, n, &hw.arena, &t), 0);
        TRACE("finds %s, minutes %d to %d: %" PRIu64 " with the reason %d, job %" PRIu64, name,
              (int) (t->tick_s / 60 - FIRST_MINUTE), (int) (t->last_tick_s / 60 - FIRST_MINUTE),
              t->count, t->reason, t->job_seq);
        ticks[n] = t;
        if (t->host_run == 0)
            continue;
        while (r < hw.runs + hw.runs_count && r->id != t->host_run)
            r++;
        CHECK(r < hw.runs + hw.runs_count && t->fired, "Honest: %s has a run that never started",
              name);
        assert_int_equal(fsm_read_job(host_fsm(), t->job_seq, &hw.arena, &job), 0);
        CHECK(r->may_be_unrecorded || job->attempt > job->host_attempt ||
                  job->state == (r->end_ms != 0 ? S(RUNNING) : r->state) ||
                  (e == FLAKY && job->state == S(PENDING) && r->id > host_wall().ms - 60000),
              "Honest: %s has a run in the wrong state %d", name, job->state);
        lines[r - hw.runs]++;
    }
    for (size_t i = 0; i < hw.runs_count; i++)
        CHECK(hw.runs[i].entry != e || lines[i] == 1 ||
                  (lines[i] == 0 && hw.runs[i].may_be_unrecorded),
              "Honest: %s has %u outcomes for its run at minute %d", name, lines[i],
              (int) (hw.runs[i].id / 60000 - FIRST_MINUTE));
    if (e < BOOT && !hw.steps_clock)
        check_outcomes(e, ticks + 1, rec->next_ordinal - 1);
}

/* Returns true if the last run of @x was running in a backup, so that the restore has lost it. */
static bool is_lost_in_restore(const struct fsm_schedule *x) {
    Chronos__Internal__V1__ScheduleRecord *rec;
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    size_t count;

    assert_int_equal(fsm_read_schedule(host_fsm(), x->seq, &hw.arena, &rec), 0);
    count = fsm_schedule_runs(rec, runs);
    return count > 0 && o.restored_ms != 0 && runs[count - 1].ended_ms >= o.restored_ms &&
           runs[count - 1].began_ms < o.restored_ms &&
           runs[count - 1].reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST;
}

unsigned oracle_end(void) {
    const struct fsm_schedule *x = fsm_schedule_first(host_fsm());
    enum host_permit why;
    const char *deferred = host_cron_deferred(hw.cron, host_wall(), &why);
    unsigned ticks = 0;

    /* The cluster can lose its start, for example in a restore. The host must then report that. */
    CHECK(!deferred || (strcmp(deferred, sim_entries[BOOT_REMOTE].name) == 0 &&
                        o.boots[BOOT_REMOTE].started == 0),
          "Honest: %s stays deferred", deferred);
    CHECK(deferred || !o.boots[BOOT_REMOTE].is_listed || o.boots[BOOT_REMOTE].started > 0,
          "Honest: %s has not started, but is not reported", sim_entries[BOOT_REMOTE].name);
    for (int e = 0; e < ENTRIES; e++, x = x->next) {
        bool has_lost_run = false;

        for (size_t i = 0; i < hw.runs_count; i++)
            has_lost_run |= hw.runs[i].entry == e && hw.runs[i].may_be_unrecorded;
        has_lost_run |= e == BOOT_REMOTE && is_lost_in_restore(x);
        check_history(e, x);
        CHECK(e < BOOT || x->broken || x->health == 0 || hw.has_old_nodes,
              "Honest: %s has a warning", sim_entries[e].name);
        CHECK(!x->broken || e == FLAKY || (e >= BOOT && has_lost_run) || hw.steps_clock,
              "Honest: %s stays failing", sim_entries[e].name);
        for (int m = 0; m < MINUTES; m++) {
            CHECK(is_remote(e) || o.ticks[e][m].started <= o.ticks[e][m].due,
                  "Once: %s has started again for minute %d", sim_entries[e].name, m);
            CHECK(!o.ticks[e][m].owes_retry || m + FIRST_MINUTE == host_wall().ms / 60000,
                  "Complete: %s is not retried for minute %d", sim_entries[e].name, m);
            ticks += o.ticks[e][m].due;
        }
    }
    return ticks;
}
