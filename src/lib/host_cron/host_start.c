/* Decides each start on a host: those of the host's clock and boot, and the cluster's assignments.
 * All of them ask host_entry_permit(). See host_cron.h. */
#include "lib/host_cron/host_cron_internal.h"

#include "lib/schedule/cron_entry.h"

#include <stdlib.h>
#include <string.h>

#define REPEATS_MAX 20
#define ID_SHIFT_MS 500
#define LEAVING_MS 3000 /* the mirror then no longer permits a line that has left the table */
#define TRIGGER_MS 2000 /* for the cluster to assign a job after a timed pause has ended */

/* A schedule that catches up missed ticks by its own policy has asked for late starts. */
static bool skips_missed(const struct host_entry *e) {
    return e->line->spec->missed == CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_SKIP;
}

/* Returns true if the worker was not running when @tick_s was due. A worker that has just started
 * has not seen the stops at the tick, even if the tick is still on time. */
static bool is_unwatched(const struct host_cron *h, int64_t tick_s, struct wall now) {
    const int64_t tick_ms = tick_s * 1000;

    if (now.ms - tick_ms <= ON_TIME_MS)
        return tick_ms < h->started_ms && h->started_ms <= now.ms;
    return tick_ms < h->watched_ms || tick_s > h->claim.woke_s;
}

enum host_permit host_entry_permit(const struct host_cron *h, const struct host_entry *e,
                                   int64_t tick_s, struct wall now) {
    struct host_facts f = {.now_ms = now.ms, .tick_ms = tick_s * 1000};

    h->o.ops->describe(h->o.arg, &f);
    if (e) {
        f.start = e->line->start;
        f.is_unwatched = tick_s != 0 && is_unwatched(h, tick_s, now) && skips_missed(e);
        f.edited_ms = f.is_unwatched ? e->line->edited_ms : e->returned_ms;
        f.back_ms = e->times && !timetable_follows_clock(e->times) ? h->o.rules->back_s * 1000 : 0;
        /* A boot ends a hold without a trace. */
        f.resumed_ms = MAX(e->resumed_ms, f.is_unwatched ? h->o.booted_s * 1000 : 0);
    }
    f.cron_ran_ms = MAX(f.cron_ran_ms, h->cron_ran_ms);
    return host_permit(&f);
}

/* ---- starts by the host ---------------------------------------------------------------------- */

/* Marks @tick_s as decided, and returns its record. */
static Chronos__V1__CronRun take_tick(struct host_cron *h, struct host_entry *e, int64_t tick_s,
                                      Chronos__V1__CronOutcome outcome, struct wall now) {
    /* A minute that is repeated starts at the same millisecond, but needs other ids. */
    const int64_t ahead_s = h->claim.high_s - h->claim.woke_s;
    const bool repeats = ahead_s >= 0 && ahead_s <= REPEAT_S_MAX;
    const int64_t id = now.ms + (repeats ? 1 + h->claim.repeats % REPEATS_MAX : 0) * ID_SHIFT_MS;
    Chronos__V1__CronRun run = CHRONOS__V1__CRON_RUN__INIT;

    h->last_id = id <= h->last_id && h->last_id - id < MINUTE_MS ? h->last_id + 1 : id;
    run.schedule = e->schedule;
    run.entry = e->key;
    run.id = h->last_id;
    run.outcome = outcome;
    run.tick_s = run.last_tick_s = e->decided_s = tick_s;
    run.count = 1;
    run.reported_s = e->handled_s;
    e->handled_s = MAX(e->handled_s, tick_s);
    return run;
}

bool host_start_tick(struct host_cron *h, struct host_entry *e, int64_t tick_s, struct wall now) {
    enum host_permit permit = host_entry_permit(h, e, tick_s, now);
    Chronos__V1__CronRun run;

    ASSERT(h->table_state == TABLE_USABLE || h->table_state == TABLE_STALE);
    ASSERT(!e->at_boot && tick_s == host_entry_cursor(h, e));
    if (permit == HOST_WAS_STOPPED && tick_s * 1000 < e->resumed_ms) /* the host knows the stop */
        permit = e->was_paused ? HOST_PAUSED : HOST_DRAINED;
    switch (permit) {
    case HOST_PERMITTED:
        run = take_tick(h, e, tick_s, OUTCOME(STARTED), now);
        host_backlog_add(h, e, &run);
        h->o.ops->start(h->o.arg, e->line, &run);
        return true;
    case HOST_PAUSED:
    case HOST_DRAINED:
    case HOST_HELD:
        run = take_tick(h, e, tick_s, permit == HOST_PAUSED ? OUTCOME(PAUSED) : OUTCOME(HELD), now);
        run.drained = permit == HOST_DRAINED;
        host_backlog_add(h, e, &run);
        return false;
    case HOST_CRON_RAN:
        e->handled_s = MAX(e->handled_s, tick_s);
        break;
    case HOST_WAS_STOPPED:
    case HOST_WAS_EDITED:
        break;
    }
    h->has_news = e->state_is_due = true; /* the cluster records the ticks that a state passes */
    return false;
}

/* A trigger that has waited for the same stop replaces the start, so it must arrive first. It
 * precedes the table that ends a stop, but a timed pause ends by the host's own clock. */
void host_start_boots(struct host_cron *h, struct wall now) {
    const struct wall earlier = {now.ms - TRIGGER_MS};

    for (size_t i = 0; i < h->claim.items_count; i++) {
        struct host_boot_item *b = &h->claim.items[i];
        struct host_entry *e = u64map_get(&h->by_key, b->key);
        char name[CRON_RUN_NAME_BYTES];
        Chronos__V1__CronRun run;

        if (b->state != BOOT_OWED || !e || !e->line ||
            host_entry_permit(h, e, /* tick_s= */ 0, earlier) != HOST_PERMITTED)
            continue;
        /* A host without a hardware clock can boot at the time 0, which is not a valid tick. */
        run = take_tick(h, e, MAX(h->o.booted_s, (int64_t) 1), OUTCOME(BOOTED), now);
        host_boot_begin(h, b, BOOT_STARTED, run.tick_s, cron_run_format(run.entry, run.id, name),
                        (uint64_t) run.tick_s);
        h->has_news = e->state_is_due = true; /* the entry may now return to the cluster */
        host_backlog_add(h, e, &run);
        h->o.ops->start(h->o.arg, e->line, &run);
    }
}

/* ---- assignments ----------------------------------------------------------------------------- */

enum cause { CAUSE_TICK, CAUSE_RETRY, CAUSE_USER }; /* a boot is a tick */

/* The node states the cause only for a schedule that it knows as an entry of this worker. */
static enum cause cause_of(const Chronos__V1__Assignment *a) {
    const bool is_first = a->attempt->attempt == 1;

    if (!a->schedule_id[0] || a->is_manual)
        return CAUSE_USER;
    if (a->is_entry ? !a->is_extra : is_first && a->tick_ms % MINUTE_MS == 0)
        return CAUSE_TICK;
    return is_first ? CAUSE_USER : CAUSE_RETRY;
}

static struct host_entry *find_line(const struct host_cron *h, const char *name) {
    struct host_entry *e = h->first;

    while (e && (!e->line || strcmp(e->schedule, name) != 0))
        e = e->next;
    return e;
}

/* Equal lines have the same label. One that has no schedule yet is then the most likely. */
bool host_cron_identify(struct host_cron *h, const char *name, const char *label) {
    struct host_entry *found = NULL;

    for (struct host_entry *e = find_line(h, name) ? NULL : h->first; e; e = e->next)
        if (e->line && (!found || (found->schedule[0] && !e->schedule[0])) &&
            strcmp(schedule_spec_label(e->line->spec, CRONTAB_ENTRY_LABEL), label) == 0)
            found = e;
    if (!found)
        return false;
    host_entry_set_schedule(h, found, name);
    h->has_news = found->state_is_due = true;
    return true;
}

/* Returns HOST_CRON_START unless the host has decided that tick of the schedule @name. */
static enum host_cron_verdict compare_ticks(const struct host_cron *h, const char *name,
                                            int64_t tick_s) {
    bool is_decided = false;

    for (const struct host_entry *e = h->first; e; e = e->next) {
        if (strcmp(e->schedule, name) != 0)
            continue;
        is_decided = is_decided || e->decided_s == tick_s;
        for (const struct host_record *r = e->first; r; r = r->next) {
            if (tick_s < r->run.tick_s || tick_s > r->run.last_tick_s)
                continue;
            if (host_record_is_run(r) && r->is_due && h->accepts_reports)
                return HOST_CRON_IGNORE;
            is_decided = true;
        }
    }
    return is_decided ? HOST_CRON_WITHDRAW : HOST_CRON_START;
}

/* The mirror lets the old version of an entry run for a moment, because its schedule may not be
 * updated yet. That is meant only for an edited line, and a tick that the host has not slept
 * through. Returns the verdict for any other start of the schedule @name, whose line is @current.
 * @tick_s is 0 unless it is a tick. */
static enum host_cron_verdict compare_lines(const struct host_cron *h, const char *name,
                                            const struct host_entry *current, int64_t tick_s,
                                            struct wall now) {
    for (const struct host_entry *e = h->first; e; e = e->next) {
        if (e->line || e->left_ms == 0 || strcmp(e->schedule, name) != 0)
            continue;
        if (tick_s == 0 && llabs(now.ms - e->left_ms) <= LEAVING_MS)
            return HOST_CRON_WAIT;
        if (tick_s > e->left_after_s && tick_s * 1000 <= e->left_ms + (current ? 0 : LEAVING_MS) &&
            (!current || skips_missed(current)))
            return HOST_CRON_WITHDRAW;
    }
    return HOST_CRON_START;
}

static bool is_awaited(const struct host_cron *h, const char *name) {
    for (size_t i = 0; i < h->claim.items_count; i++)
        if (h->claim.items[i].state == BOOT_AWAITED &&
            strcmp(h->claim.items[i].schedule, name) == 0)
            return true;
    return false;
}

enum host_cron_verdict host_cron_arbitrate(struct host_cron *h, const Chronos__V1__Assignment *a,
                                           struct wall now, enum host_permit *ret_why) {
    struct host_entry *e = find_line(h, a->schedule_id);
    const struct host_boot_item *b = e ? host_boot_find(h, e) : NULL;
    const int64_t tick_s = a->tick_ms / 1000;
    const enum cause cause = cause_of(a);
    const bool is_tick = cause == CAUSE_TICK && !(e && e->at_boot);
    enum host_cron_verdict verdict =
        is_tick ? compare_ticks(h, a->schedule_id, tick_s) : HOST_CRON_START;
    Chronos__V1__CronRun run;

    *ret_why = HOST_PERMITTED;
    if (verdict != HOST_CRON_START || cause == CAUSE_USER)
        return verdict;
    if (b && !host_boot_admits(b, tick_s, cause == CAUSE_RETRY))
        return HOST_CRON_WITHDRAW;
    if (e && e->at_boot && !b && cause == CAUSE_TICK && h->cron_ran_ms > h->o.booted_s * 1000)
        return HOST_CRON_WITHDRAW; /* it is not listed, because cron has handled this boot */
    if (e ? e->line->start && h->table_state != TABLE_USABLE : is_awaited(h, a->schedule_id))
        return HOST_CRON_WAIT;
    *ret_why = host_entry_permit(h, e, is_tick ? tick_s : 0, now);
    if (*ret_why == HOST_PERMITTED) {
        verdict = compare_lines(h, a->schedule_id, e, is_tick ? tick_s : 0, now);
        *ret_why = verdict == HOST_CRON_WITHDRAW ? HOST_WAS_EDITED : HOST_PERMITTED;
        return verdict;
    }
    if (!is_tick)
        return HOST_CRON_WAIT;
    /* This record makes the tick count as missed. If the host has the entry, its clock adds it. */
    if (*ret_why != HOST_PAUSED && *ret_why != HOST_CRON_RAN && e && e->line->start &&
        !host_entry_starts_here(e) && e->assigned_s != tick_s) {
        const bool is_held = *ret_why == HOST_HELD || *ret_why == HOST_DRAINED;

        run = take_tick(h, e, tick_s, is_held ? OUTCOME(HELD) : OUTCOME(MISSED), now);
        run.drained = *ret_why == HOST_DRAINED;
        run.resent = true; /* the cluster has a line for each tick, so this must not be a range */
        host_backlog_add(h, e, &run);
    }
    return HOST_CRON_WITHDRAW;
}

void host_cron_assigned(struct host_cron *h, const Chronos__V1__Assignment *a) {
    struct host_entry *current = find_line(h, a->schedule_id);
    struct host_boot_item *b = current ? host_boot_find(h, current) : NULL;
    const int64_t tick_s = a->tick_ms / 1000;

    /* The line is newer than the boot. Without memory for its item, a drain fails the run. */
    if (!b && current && current->at_boot && cause_of(a) == CAUSE_USER) {
        struct host_boot_item item = {.key = current->key, .state = BOOT_AWAITED};

        memcpy(item.schedule, current->schedule, sizeof(item.schedule));
        b = host_boot_add(h, item) == 0 ? host_boot_find(h, current) : NULL;
    }
    if (b && b->state == BOOT_OWED) /* the entry may now return to the cluster */
        h->has_news = current->state_is_due = true;
    /* A manual run takes the place of a start that is deferred or lost, or whose run has ended. */
    if (b && (cause_of(a) != CAUSE_USER || host_boot_is_waiting(b) || !b->job_id[0]))
        host_boot_begin(h, b, BOOT_ASSIGNED, tick_s, a->attempt->job_id, a->attempt->fencing_token);
    for (struct host_entry *e = cause_of(a) == CAUSE_TICK ? h->first : NULL; e; e = e->next) {
        if (strcmp(e->schedule, a->schedule_id) != 0)
            continue;
        e->assigned_s = tick_s;
        e->handled_s = MAX(e->handled_s, tick_s);
    }
}
