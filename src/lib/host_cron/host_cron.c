/* The entries of a host and its clock. See host_cron.h.
 *
 * Ticks come from the same timetables as in the cluster, which apply cron's rules for daylight
 * saving time. This file adds cron's rules for late wake-ups and for steps of the clock. */
#include "lib/host_cron/host_cron_internal.h"

#include "base/chain.h"
#include "lib/schedule/cron_entry.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WAIT_MS 5000          /* for the cluster, after a start or a new session */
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
 * an idle worker that has crashed, whose last minute is unknown. A restore of the data directory
 * lowers the number of the start. */
static struct host_claim first_claim(const struct host_cron_options *o, int64_t now_s) {
    const struct host_claim *old = o->stored;
    const int64_t from_s = boot_minute(o, now_s);
    const bool is_same_boot = old && old->boot_id == o->boot_id;
    struct host_claim c = {.woke_s = from_s, .fixed_s = from_s, .wild_s = from_s};

    if (is_same_boot && old->start + 1 >= o->start && old->woke_s <= now_s &&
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
    if (is_same_boot)
        c.boot = old->boot;
    else /* without a claim, only the marks of cron and the mirror show what may have run */
        c.boot =
            (old || !o->cron_has_run) && !o->boot_is_known ? HOST_BOOT_UNLISTED : HOST_BOOT_BEGUN;
    c.items = NULL;
    c.items_count = 0;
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
    h->started_ms = h->watched_ms = now.ms;
    h->claim = first_claim(o, h->seen_s);
    for (size_t i = 0; o->stored && o->stored->boot_id == o->boot_id && i < o->stored->items_count;
         i++)
        if (host_boot_add(h, o->stored->items[i]) < 0)
            return host_cron_free(h);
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
    e->handled_s = h->table_state != TABLE_NONE ? last_minute(&h->claim) : h->inherited_s;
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
    if (h) {
        u64map_done(&h->by_key);
        free(h->claim.items);
    }
    free(h);
    return NULL;
}

/* ---- the table ------------------------------------------------------------------------------- */

void host_cron_set_table_state(struct host_cron *h, enum host_table_state to) {
    static const enum host_table_state next[] = {[TABLE_NONE] = TABLE_STORED,
                                                 [TABLE_STORED] = TABLE_USABLE,
                                                 [TABLE_USABLE] = TABLE_STALE,
                                                 [TABLE_STALE] = TABLE_USABLE};

    ASSERT(next[h->table_state] == to);
    h->table_state = to;
    h->usable_at.ns = 0;
}

void host_cron_confirm(struct host_cron *h) {
    if (h->table_state == TABLE_STORED || h->table_state == TABLE_STALE)
        host_cron_set_table_state(h, TABLE_USABLE);
}

/* An entry returns to the cluster only when the cluster is known to start it again. In between,
 * both may decide a tick, which host_cron_arbitrate() resolves. */
bool host_entry_starts_here(const struct host_entry *e) {
    return e->times && (e->wants_host || e->has_taken || e->line->start->by_host);
}

void host_entry_set_schedule(struct host_cron *h, struct host_entry *e, const char *name) {
    if (!name[0] || strcmp(e->schedule, name) == 0)
        return;
    for (struct host_entry *old = e->schedule[0] ? h->first : e; old && old != e; old = old->next)
        if (!old->line && strcmp(old->schedule, e->schedule) == 0)
            (void) snprintf(old->schedule, sizeof(old->schedule), "%s", name);
    (void) snprintf(e->schedule, sizeof(e->schedule), "%s", name);
}

/* Notes the end of a pause or a drain. The cluster's time for it is used only if the host has been
 * away or has expected the end, and an older or a restored cluster may have none. */
static void watch_stops(const struct host_cron *h, struct host_entry *e, struct wall now) {
    const Chronos__V1__CronStart *start = e->line->start;
    const bool has_expired = start->paused_until_ms > 0 && start->paused_until_ms <= now.ms;
    const bool is_stopped = (start->paused_until_ms != 0 && !has_expired) || start->drained;
    const int64_t resumed_ms = host_permit_resumed_ms(start, now.ms);

    if (e->stop_end_ms != 0 && !is_stopped && e->stop_end_ms <= now.ms)
        e->resumed_ms = MAX(e->stop_end_ms, MIN(resumed_ms, now.ms));
    else if (e->stop_end_ms != 0 && !is_stopped)
        e->resumed_ms = h->table_state != TABLE_USABLE && resumed_ms > e->cluster_resumed_ms
                            ? MIN(resumed_ms, now.ms)
                            : now.ms;
    e->cluster_resumed_ms = MIN(resumed_ms, now.ms);
    if (has_expired)
        e->resumed_ms = MAX(e->resumed_ms, start->paused_until_ms);
    e->was_paused = is_stopped || has_expired ? start->paused_until_ms != 0 : e->was_paused;
    if (start->drained || start->paused_until_ms < 0)
        e->stop_end_ms = INT64_MAX;
    else
        e->stop_end_ms = is_stopped ? start->paused_until_ms : 0;
}

/* Returns 0 or -ENOMEM. An entry whose times cannot be computed here is left to the cluster. */
static int set_line(struct host_cron *h, struct host_entry *e,
                    const Chronos__Internal__V1__HostEntry *line, struct wall now) {
    const int r = line->start ? timetable_new(line->spec, h->o.zones, &e->times, NULL) : 0;

    if (e->times && timetable_zone(e->times) && !timetable_zone(e->times)->tz)
        e->times = timetable_unref(e->times);
    /* The host has been away from the entry, or has lost its claim. */
    if (e->idle_wakes > 0 || (h->table_state == TABLE_NONE && h->inherited_s == 0 && line->start &&
                              line->start->by_host))
        e->handled_s = MAX(e->handled_s, last_minute(&h->claim));
    if (e->idle_wakes > 0)
        e->returned_ms = now.ms;
    if (e->idle_wakes > 0 && e->last) /* a range must not grow across the ticks in between */
        e->last->run.resent = true;
    e->line = line;
    e->idle_wakes = e->nameless_wakes = 0;
    e->at_boot = line->spec->n_cron > 0 && cron_is_reboot(line->spec->cron[0]);
    e->wants_host = line->start && e->times && !line->start->needs_cluster[0] &&
                    !cron_entry_needs_cluster(line->spec);
    e->state_is_due = true;
    return r == -ENOMEM ? r : 0;
}

/* Returns true if @h has this or another version of @line. */
static bool knows(const struct host_cron *h, const Chronos__Internal__V1__HostEntry *line) {
    const struct host_entry *e = h->first;

    if (u64map_get(&h->by_key, line->key))
        return true;
    while (e && strcmp(e->schedule, line->schedule) != 0)
        e = e->next;
    return e;
}

int host_cron_set_table(struct host_cron *h, const Chronos__Internal__V1__HostTable *table,
                        struct wall now) {
    bool had_lines = false;
    int r = 0;

    for (struct host_entry *e = h->first; e; e = e->next) {
        had_lines = had_lines || e->line;
        e->left_ms = e->line ? now.ms : e->left_ms;
        e->left_after_s = e->line ? h->claim.woke_s : e->left_after_s;
        e->line = NULL;
        e->times = timetable_unref(e->times);
    }
    for (size_t i = 0; i < table->n_entries; i++) {
        const Chronos__Internal__V1__HostEntry *line = table->entries[i];
        const bool is_new = h->table_state != TABLE_NONE && !knows(h, line);
        struct host_entry *e = host_entry_get(h, line->key);

        if (!e || (line->spec && !e->line && set_line(h, e, line, now) < 0))
            r = -ENOMEM;
        if (e)
            host_entry_set_schedule(h, e, line->schedule);
        if (e && is_new)
            e->returned_ms = now.ms;
        if (e && e->line && e->line->start)
            watch_stops(h, e, now);
    }
    if (table->late_s > 0) {
        h->table_rules =
            (struct host_cron_rules){table->late_s, table->step_s, table->back_s, table->pause_ms};
        h->o.rules = &h->table_rules;
    }
    h->cron_ran_ms = table->cron_ran_ms;
    h->has_news = true;
    if (h->table_state == TABLE_NONE)
        host_cron_set_table_state(h, TABLE_STORED);
    /* An assignment for a line that the table lacks leaves no trace, so the minute must not stay
     * undecided until a later table brings that line. */
    if (table->n_entries == 0)
        host_cron_confirm(h);
    if (r == 0)
        r = host_boot_review(h);
    /* Without a durable claim, the next boot would not be recognized as one. */
    host_cron_save(h, /* sync= */ !had_lines && table->n_entries > 0);
    return r;
}

/* ---- the clock ------------------------------------------------------------------------------- */

int64_t host_entry_cursor(const struct host_cron *h, const struct host_entry *e) {
    return e->times && timetable_follows_clock(e->times) ? h->claim.wild_s : h->claim.fixed_s;
}

/* Chooses the minutes to decide, now that the clock shows another minute. */
static void wake(struct host_cron *h, struct wall now) {
    const int64_t now_s = minute_of(now);
    const struct host_cron_rules *rules = h->o.rules;
    struct host_claim *c = &h->claim;
    const int64_t behind_s = now_s - c->fixed_s;
    const bool is_regular = now_s == c->woke_s + MINUTE_S;

    note_clock(c, c->woke_s, now_s);
    c->woke_s = now_s;
    if (!is_regular || now.ms - now_s * 1000 > ON_TIME_MS)
        h->watched_ms = now.ms;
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
        e->awaited_wakes = host_boot_is_awaited(h, e, now) ? e->awaited_wakes + 1 : 0;
        /* While a cron daemon runs, the table is empty although the lines may still exist. */
        if (e->line || ++e->idle_wakes <= IDLE_WAKES_MAX || h->cron_ran_ms < 0)
            continue;
        host_boot_drop(h, e);
        if (e->first && !e->schedule[0] && h->accepts_reports &&
            ++e->nameless_wakes > NAMELESS_WAKES_MAX)
            host_backlog_discard(h, e);
        if (!e->first && !h->awaits_ack)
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

/* Decides the next minute of each kind of entry that is behind. Returns true if a run started. */
static bool step(struct host_cron *h, struct wall now) {
    struct host_claim *c = &h->claim;
    const bool fixed = c->fixed_s < c->woke_s, wild = c->wild_s < c->woke_s;
    const bool was_idle = c->is_idle;
    bool any = false, has_started = false;

    ASSERT(fixed || wild);
    c->is_idle = true;
    c->fixed_s += fixed ? MINUTE_S : 0;
    c->wild_s += wild ? MINUTE_S : 0;
    for (struct host_entry *e = h->first; e; e = e->next) {
        e->is_due = host_entry_starts_here(e) &&
                    (timetable_follows_clock(e->times) ? wild : fixed) &&
                    has_tick(h, e, host_entry_cursor(h, e));
        any = any || e->is_due;
        c->is_idle = c->is_idle && !is_near_tick(h, e);
    }
    if (!was_idle || !c->is_idle)
        h->o.ops->claim(h->o.arg, c, /* sync= */ any);
    for (struct host_entry *e = h->first; e; e = e->next)
        if (e->is_due)
            has_started |= host_start_tick(h, e, host_entry_cursor(h, e), now);
    return has_started;
}

/* Cron sleeps until it expects the next minute, and thus overlooks a step of the clock that is over
 * by then. Waking up whenever the minute differs would repeat a minute after a step of a few
 * seconds. */
void host_cron_advance(struct host_cron *h, struct wall now, struct mono mono) {
    const struct host_claim *c = &h->claim;
    const int64_t now_s = minute_of(now);
    const bool wakes = now_s == h->seen_s + MINUTE_S || mono_reached(mono, h->wake_at);

    h->seen_s = now_s;
    if (h->usable_at.ns == 0)
        h->usable_at = mono_add_ms(mono, WAIT_MS);
    if (mono_reached(mono, h->usable_at))
        host_cron_confirm(h);
    if (h->table_state == TABLE_NONE || h->table_state == TABLE_STORED)
        return;
    host_start_boots(h, now);
    if (wakes)
        h->wake_at = mono_add_ms(mono, (uint64_t) (MINUTE_MS - now.ms % MINUTE_MS + OVERSLEEP_MS));
    if (wakes && now_s != c->woke_s) {
        wake(h, now);
        h->resume_at = mono;
    }
    while (MIN(c->fixed_s, c->wild_s) < c->woke_s && mono_reached(mono, h->resume_at))
        if (step(h, now))
            h->resume_at = mono_add_ms(mono, h->o.rules->pause_ms);
}

bool host_cron_is_behind(const struct host_cron *h) {
    const struct host_claim *c = &h->claim;

    /* A new table announces a resume, but nothing announces the end of a hold or a timed pause. */
    for (size_t i = 0; i < c->items_count; i++) {
        const struct host_entry *e = u64map_get(&h->by_key, c->items[i].key);
        const int64_t until_ms =
            e && e->line && e->line->start ? e->line->start->paused_until_ms : 0;

        if (c->items[i].state == BOOT_OWED && until_ms >= 0 &&
            until_ms <= (h->seen_s + MINUTE_S) * 1000)
            return true;
    }
    return h->table_state != TABLE_USABLE || c->woke_s != h->seen_s ||
           MIN(c->fixed_s, c->wild_s) < c->woke_s;
}

int64_t host_cron_suspended_until_s(const struct host_cron *h) {
    const bool is_ahead = h->claim.fixed_s - h->claim.woke_s > h->o.rules->late_s;

    for (const struct host_entry *e = is_ahead ? h->first : NULL; e; e = e->next)
        if (host_entry_starts_here(e) && !e->at_boot && !timetable_follows_clock(e->times))
            return h->claim.fixed_s;
    return 0;
}

bool host_cron_may_start(const struct host_cron *h, struct wall now) {
    return minute_of(now) != h->seen_s || host_cron_is_behind(h);
}
