/* The entries of a host and its clock. See host_cron.h.
 *
 * Ticks come from the same timetables as in the cluster, which apply cron's rules for daylight
 * saving time. This file adds cron's rules for late wake-ups and for steps of the clock. */
#include "lib/schedule/host_cron_internal.h"

#include "base/chain.h"
#include "lib/schedule/cron_entry.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MINUTE_S 60
#define MINUTE_MS 60000
#define REPEATS_MAX 20
#define ID_SHIFT_MS 500
/* A clock that was further ahead than this has not run through the time in between. */
#define REPEAT_S_MAX (7 * 86400L)
#define OVERSLEEP_MS 1000     /* cron wakes up at second 1 */
#define IDLE_WAKES_MAX 2      /* an assignment for a removed entry can still arrive until then */
#define NAMELESS_WAKES_MAX 60 /* a removed entry that has no schedule by then will not get one */

const struct host_cron_rules host_cron_debian_rules = {.late_s = 5L * MINUTE_S,
                                                       .step_s = 180L * MINUTE_S,
                                                       .back_s = 179L * MINUTE_S,
                                                       .pause_ms = 10000};

static int64_t minute_of(struct wall t) {
    return t.ms / MINUTE_MS * MINUTE_S;
}

static int64_t last_minute(const struct host_claim *c) {
    return MAX(c->fixed_s, c->wild_s);
}

static void note_clock(struct host_claim *c, int64_t from_s, int64_t to_s) {
    if (to_s >= from_s)
        return;
    c->high_s = c->high_s - from_s > REPEAT_S_MAX ? from_s : MAX(c->high_s, from_s);
    c->repeats++;
}

/* ---- life ------------------------------------------------------------------------------------ */

/* Returns the minute after which a worker must decide all ticks, if it is the first to run any in
 * this boot and starts shortly after it. Otherwise returns @now_s. */
static int64_t boot_minute(const struct host_cron_options *o, int64_t now_s) {
    const struct host_claim *old = o->stored;
    const int64_t booted_s = o->booted_s / MINUTE_S * MINUTE_S;

    if (!old || old->boot_id == o->boot_id || old->start + 1 != o->start || o->cron_has_run ||
        now_s - booted_s > o->rules->late_s)
        return now_s;
    /* The clock of the previous boot may have been ahead. */
    return MIN(MAX(MAX(booted_s, old->woke_s), last_minute(old)), now_s);
}

/* A worker that directly follows another one or a boot continues from there, like a daemon that
 * wakes up late. Any other starts with the next minute, like a new daemon. So does the successor of
 * an idle worker that has crashed, whose last minute is unknown. */
static struct host_claim first_claim(const struct host_cron_options *o, int64_t now_s) {
    const struct host_claim *old = o->stored;
    const int64_t from_s = boot_minute(o, now_s);
    struct host_claim c = {.woke_s = from_s, .fixed_s = from_s, .wild_s = from_s};

    if (old && old->boot_id == o->boot_id && old->start + 1 == o->start && old->woke_s <= now_s &&
        now_s - old->woke_s <= o->rules->late_s && !old->is_idle)
        c = *old;
    else if (old && old->fixed_s > now_s && old->fixed_s - now_s <= o->rules->back_s)
        c.fixed_s = old->fixed_s;
    if (old) {
        c.high_s = old->high_s;
        c.repeats = old->repeats;
        note_clock(&c, old->woke_s, now_s);
    }
    c.boot_id = o->boot_id;
    c.start = o->start;
    c.booted_id =
        old && (!o->boot_is_known || old->booted_id == ~o->boot_id) ? old->booted_id : o->boot_id;
    return c;
}

void host_cron_save(struct host_cron *h, bool sync) {
    h->claim.is_idle = false;
    h->o.ops->claim(h->o.arg, &h->claim, sync);
}

struct host_cron *host_cron_new(const struct host_cron_options *o, struct wall now) {
    struct host_cron *h = calloc(1, sizeof(*h));

    if (!h)
        return NULL;
    h->o = *o;
    h->o.stored = NULL;
    h->seen_s = minute_of(now);
    h->inherited_s = o->stored ? last_minute(o->stored) : 0;
    h->claim = first_claim(o, h->seen_s);
    host_cron_save(h, /* sync= */ false);
    return h;
}

struct host_entry *host_entry_get(struct host_cron *h, uint64_t key) {
    struct host_entry *e = u64map_get(&h->by_key, key);

    if (e)
        return e;
    e = calloc(1, sizeof(*e));
    if (!e || u64map_put(&h->by_key, key, e) < 0) {
        free(e);
        return NULL;
    }
    e->key = key;
    /* Another version of the entry, or a cron daemon, may have run until now. */
    e->handled_s = h->has_table ? last_minute(&h->claim) : h->inherited_s;
    CHAIN_APPEND(h->first, h->last, e);
    return e;
}

static void remove_entry(struct host_cron *h, struct host_entry *e) {
    (void) u64map_del(&h->by_key, e->key);
    CHAIN_REMOVE_OF(h->first, h->last, e);
    host_backlog_free(e);
    (void) timetable_unref(e->times);
    free(e);
}

struct host_cron *host_cron_free(struct host_cron *h) {
    while (h && h->first)
        remove_entry(h, h->first);
    if (h)
        u64map_done(&h->by_key);
    free(h);
    return NULL;
}

/* ---- deciding a tick ------------------------------------------------------------------------- */

/* An entry returns to the cluster only when the cluster is known to start it again. In between,
 * both may decide a tick, which host_cron_arbitrate() resolves. */
static bool starts_here(const struct host_entry *e) {
    return e->times && (e->wants_host || e->has_taken || e->line->start->by_host);
}

/* Returns true if a tick that is caught up fell into a pause that has ended. The start of a pause
 * of the cluster is not stored, so that pause counts only if the host has seen it. An end in the
 * future is ignored, because the clock has gone back. */
static bool in_past_pause(const struct host_entry *e, int64_t tick_ms, struct wall now) {
    const Chronos__V1__CronStart *start = e->line->start;

    return (start->last_pause_start_ms <= tick_ms && tick_ms < start->last_pause_end_ms &&
            start->last_pause_end_ms <= now.ms) ||
           (tick_ms < e->resumed_ms && e->resumed_ms <= now.ms);
}

/* Marks @tick_s as decided, and returns its record without an outcome. */
static Chronos__V1__CronRun take_tick(struct host_cron *h, struct host_entry *e, int64_t tick_s,
                                      struct wall now) {
    /* A minute that is repeated starts at the same millisecond, but needs other ids. */
    const int64_t ahead_s = h->claim.high_s - h->claim.woke_s;
    const bool repeats = ahead_s >= 0 && ahead_s <= REPEAT_S_MAX;
    const int64_t id = now.ms + (repeats ? 1 + h->claim.repeats % REPEATS_MAX : 0) * ID_SHIFT_MS;
    Chronos__V1__CronRun run = CHRONOS__V1__CRON_RUN__INIT;

    h->last_id = id <= h->last_id && h->last_id - id < MINUTE_MS ? h->last_id + 1 : id;
    run.schedule = e->schedule;
    run.entry = e->key;
    run.id = h->last_id;
    run.tick_s = run.last_tick_s = e->decided_s = tick_s;
    run.count = 1;
    run.reported_s = e->handled_s;
    e->handled_s = MAX(e->handled_s, tick_s);
    return run;
}

static void decide(struct host_cron *h, struct host_entry *e, int64_t tick_s, struct wall now) {
    const Chronos__V1__CronStart *start = e->line->start;
    Chronos__V1__CronRun run = take_tick(h, e, tick_s, now);

    if (start->paused_until_ms < 0 || tick_s * 1000 < start->paused_until_ms ||
        (!e->at_boot && in_past_pause(e, tick_s * 1000, now)))
        run.outcome = OUTCOME(PAUSED);
    else if (start->drained || h->o.ops->is_held(h->o.arg, tick_s))
        run.outcome = OUTCOME(HELD);
    else
        run.outcome = e->at_boot ? OUTCOME(BOOTED) : OUTCOME(STARTED);
    host_backlog_add(h, e, &run);
    if (run.outcome == OUTCOME(STARTED) || run.outcome == OUTCOME(BOOTED))
        h->o.ops->start(h->o.arg, e->line, &run);
}

/* ---- the table ------------------------------------------------------------------------------- */

/* Gives @e the schedule @name. If the schedule was renamed, the older versions of @e follow. */
static void set_schedule(struct host_cron *h, struct host_entry *e, const char *name) {
    if (!name[0] || strcmp(e->schedule, name) == 0)
        return;
    for (struct host_entry *old = e->schedule[0] ? h->first : e; old && old != e; old = old->next)
        if (!old->line && strcmp(old->schedule, e->schedule) == 0)
            (void) snprintf(old->schedule, sizeof(old->schedule), "%s", name);
    (void) snprintf(e->schedule, sizeof(e->schedule), "%s", name);
}

/* Returns 0 or -ENOMEM. An entry whose times cannot be computed here is left to the cluster. */
static int set_line(struct host_cron *h, struct host_entry *e,
                    const Chronos__Internal__V1__HostEntry *line) {
    const int r = line->start ? timetable_new(line->spec, h->o.zones, &e->times, NULL) : 0;

    if (e->times && timetable_zone(e->times) && !timetable_zone(e->times)->tz)
        e->times = timetable_unref(e->times);
    /* The host has been away from the entry, or has lost its claim. */
    if (e->idle_wakes > 0 ||
        (!h->has_table && h->inherited_s == 0 && line->start && line->start->by_host))
        e->handled_s = MAX(e->handled_s, last_minute(&h->claim));
    e->line = line;
    e->idle_wakes = 0;
    e->at_boot = line->spec->n_cron > 0 && cron_is_reboot(line->spec->cron[0]);
    e->wants_host = line->start && e->times && !line->start->needs_cluster[0] &&
                    !cron_entry_needs_cluster(line->spec);
    e->state_is_due = true;
    return r == -ENOMEM ? r : 0;
}

int host_cron_set_table(struct host_cron *h, const Chronos__Internal__V1__HostTable *table,
                        struct wall now) {
    const bool boots = h->claim.booted_id != h->claim.boot_id;
    bool defers = false;
    int r = 0;

    for (struct host_entry *e = h->first; e; e = e->next) {
        e->line = NULL;
        e->times = timetable_unref(e->times);
    }
    for (size_t i = 0; i < table->n_entries; i++) {
        const Chronos__Internal__V1__HostEntry *line = table->entries[i];
        struct host_entry *e = host_entry_get(h, line->key);

        if (!e || (line->spec && !e->line && set_line(h, e, line) < 0))
            r = -ENOMEM;
        if (e)
            set_schedule(h, e, line->schedule);
        if (e && e->line && e->line->start) {
            if (e->was_paused)
                e->resumed_ms = e->line->start->cluster_resumed_ms;
            e->was_paused = e->line->start->paused_until_ms != 0;
            defers = defers || (boots && e->at_boot && starts_here(e) && e->line->start->drained);
        }
    }
    if (table->late_s > 0) {
        h->table_rules =
            (struct host_cron_rules){table->late_s, table->step_s, table->back_s, table->pause_ms};
        h->o.rules = &h->table_rules;
    }
    h->has_table = h->has_news = true;
    h->claim.booted_id = defers ? ~h->claim.boot_id : h->claim.boot_id;
    host_cron_save(h, /* sync= */ boots);
    /* A host without a hardware clock can boot at the time 0, which is not a valid tick. */
    for (struct host_entry *e = h->first; boots && !defers && e; e = e->next)
        if (starts_here(e) && e->at_boot)
            decide(h, e, MAX(h->o.booted_s, (int64_t) 1), now);
    return r;
}

/* ---- the clock ------------------------------------------------------------------------------- */

int64_t host_entry_cursor(const struct host_cron *h, const struct host_entry *e) {
    return e->times && timetable_follows_clock(e->times) ? h->claim.wild_s : h->claim.fixed_s;
}

void host_cron_take_over(struct host_cron *h, int64_t minute_s, struct wall now) {
    struct host_claim *c = &h->claim;

    if (minute_s <= c->woke_s || minute_s > minute_of(now))
        return;
    c->woke_s = c->wild_s = h->inherited_s = minute_s;
    c->fixed_s = MAX(c->fixed_s, minute_s);
}

/* Chooses the minutes to decide, now that the clock shows the minute @now_s. */
static void wake(struct host_cron *h, int64_t now_s) {
    const struct host_cron_rules *rules = h->o.rules;
    struct host_claim *c = &h->claim;
    const int64_t behind_s = now_s - c->fixed_s;
    const bool is_regular = now_s == c->woke_s + MINUTE_S;

    note_clock(c, c->woke_s, now_s);
    c->woke_s = now_s;
    c->is_idle = c->is_idle && is_regular; /* a step of the clock is stored */
    if (behind_s > rules->step_s || behind_s < -rules->back_s)
        c->fixed_s = now_s - MINUTE_S;
    if (behind_s > 0 && behind_s <= rules->late_s)
        c->wild_s = MIN(MAX(c->wild_s, c->fixed_s), now_s - MINUTE_S);
    else
        c->wild_s = now_s - MINUTE_S;
    for (struct host_entry *e = h->first, *next; e; e = next) {
        next = e->next;
        e->state_is_due = e->state_is_due || !is_regular;
        if (!e->line && e->first && !e->schedule[0] && h->accepts_reports &&
            ++e->idle_wakes > NAMELESS_WAKES_MAX)
            host_backlog_discard(h, e);
        if (!e->line && !e->first && ++e->idle_wakes > IDLE_WAKES_MAX && !h->awaits_ack)
            remove_entry(h, e);
    }
    h->has_news = h->has_news || !is_regular;
}

static bool has_tick(const struct host_cron *h, const struct host_entry *e, int64_t at_s) {
    uint32_t steps = 0;
    const struct timetable_instant next = timetable_next(e->times, at_s - 1, &steps);

    return next.is_tick && next.at_s == at_s &&
           (at_s > e->assigned_s || e->assigned_s - at_s > h->o.rules->late_s);
}

/* Returns true if @e may have a tick in the minute at its cursor, or in one that the next worker
 * would catch up after a crash. */
static bool is_near_tick(const struct host_cron *h, const struct host_entry *e) {
    uint32_t steps = 0;

    if (!e->times)
        return e->line;
    return timetable_next(e->times, host_entry_cursor(h, e) - 1, &steps).at_s <=
           h->claim.woke_s + h->o.rules->late_s;
}

/* Decides the next minute of each kind of entry that is behind. Returns true if it had a tick. */
static bool step(struct host_cron *h, struct wall now) {
    struct host_claim *c = &h->claim;
    const bool fixed = c->fixed_s < c->woke_s, wild = c->wild_s < c->woke_s;
    const bool was_idle = c->is_idle;
    bool any = false;

    c->is_idle = true;
    c->fixed_s += fixed ? MINUTE_S : 0;
    c->wild_s += wild ? MINUTE_S : 0;
    for (struct host_entry *e = h->first; e; e = e->next) {
        e->is_due = starts_here(e) && (timetable_follows_clock(e->times) ? wild : fixed) &&
                    has_tick(h, e, host_entry_cursor(h, e));
        any = any || e->is_due;
        c->is_idle = c->is_idle && !is_near_tick(h, e);
    }
    if (!was_idle || !c->is_idle)
        h->o.ops->claim(h->o.arg, c, /* sync= */ any);
    for (struct host_entry *e = h->first; e; e = e->next)
        if (e->is_due)
            decide(h, e, host_entry_cursor(h, e), now);
    return any;
}

/* Cron sleeps until it expects the next minute, and thus overlooks a step of the clock that is over
 * by then. Waking up whenever the minute differs would repeat a minute after a step of a few
 * seconds. */
void host_cron_advance(struct host_cron *h, struct wall now, struct mono mono) {
    const struct host_claim *c = &h->claim;
    const int64_t now_s = minute_of(now);
    const bool wakes = now_s == h->seen_s + MINUTE_S || mono_reached(mono, h->wake_at);

    h->seen_s = now_s;
    if (!h->has_table)
        return;
    if (wakes)
        h->wake_at = mono_add_ms(mono, (uint64_t) (MINUTE_MS - now.ms % MINUTE_MS + OVERSLEEP_MS));
    if (wakes && now_s != c->woke_s) {
        wake(h, now_s);
        h->resume_at = mono;
    }
    while (MIN(c->fixed_s, c->wild_s) < c->woke_s && mono_reached(mono, h->resume_at))
        if (step(h, now))
            h->resume_at = mono_add_ms(mono, h->o.rules->pause_ms);
}

bool host_cron_is_behind(const struct host_cron *h) {
    const struct host_claim *c = &h->claim;

    return !h->has_table || c->woke_s != h->seen_s || MIN(c->fixed_s, c->wild_s) < c->woke_s;
}

/* ---- assignments ----------------------------------------------------------------------------- */

/* Equal lines have the same label. One that has no schedule yet is then the most likely. */
bool host_cron_identify(struct host_cron *h, const char *name, const char *label) {
    struct host_entry *found = NULL;

    for (struct host_entry *e = h->first; e; e = e->next) {
        if (e->line && strcmp(e->schedule, name) == 0)
            return false;
        if (e->line && (!found || (found->schedule[0] && !e->schedule[0])) &&
            strcmp(schedule_spec_label(e->line->spec, CRONTAB_ENTRY_LABEL), label) == 0)
            found = e;
    }
    if (!found)
        return false;
    set_schedule(h, found, name);
    h->has_news = found->state_is_due = true;
    return true;
}

enum host_cron_verdict host_cron_arbitrate(const struct host_cron *h, const char *name,
                                           int64_t tick_s) {
    bool is_decided = h->o.ops->is_held(h->o.arg, tick_s);

    for (const struct host_entry *e = h->first; e; e = e->next) {
        if (strcmp(e->schedule, name) != 0)
            continue;
        /* The cluster computes its own time for a boot. */
        is_decided = is_decided || e->decided_s == tick_s || (e->at_boot && e->decided_s != 0);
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

void host_cron_withdrawn(struct host_cron *h, const char *name, int64_t tick_s, struct wall now) {
    struct host_entry *e = h->first;
    Chronos__V1__CronRun run;

    while (e && (!e->line || strcmp(e->schedule, name) != 0))
        e = e->next;
    if (!e || !e->line->start || starts_here(e) || e->decided_s == tick_s ||
        e->assigned_s == tick_s || !h->o.ops->is_held(h->o.arg, tick_s))
        return;
    run = take_tick(h, e, tick_s, now);
    run.outcome = OUTCOME(HELD);
    run.resent = true; /* the cluster has a line for each tick, so this must not become a range */
    host_backlog_add(h, e, &run);
}

void host_cron_assigned(struct host_cron *h, const char *name, int64_t tick_s) {
    for (struct host_entry *e = h->first; e; e = e->next) {
        if (strcmp(e->schedule, name) != 0)
            continue;
        e->assigned_s = tick_s;
        e->handled_s = MAX(e->handled_s, tick_s);
    }
}
