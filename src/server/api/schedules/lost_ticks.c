/* See lost_ticks.h. */
#include "server/api/schedules/lost_ticks.h"

#include "core/fsm/cluster/numbers.h"
#include "lib/cron/civil.h"
#include "server/api/schedules/tick_history.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define TICK_REASON(x) CHRONOS__V1__TICK_REASON__TICK_REASON_##x
#define COUNTED_MAX (FSM_RUN_TICKS_MAX + 1)
#define STEPS_MAX 8192 /* for one schedule; see timetable_next() */

struct search {
    struct api *api;
    struct tick_history history;
    struct calendar_walk walk; /* its timetable is NULL if the ticks cannot be computed */
    uint64_t name_hash;
    int64_t from_ms, until_ms;
    int64_t started_ms; /* no tick of the current record counts from this time on */
    bool has_outage;    /* the range starts at a restore, and includes the outage before it */
    bool has_boot;
    bool is_incomplete; /* the times of some lost ticks are unknown */
    uint32_t steps;
    struct lost_ticks *out;
};

static bool is_manual(const Chronos__Internal__V1__TickRecord *l) {
    return l->cause == TICK_REASON(TRIGGER) || l->cause == TICK_REASON(BACKFILL) ||
           l->cause == TICK_REASON(RERUN) || l->trigger != 0;
}

/* Extends the range whose records have been removed to include [@from_ms, @until_ms). */
static void note_unknown(Chronos__V1__LostTicks *s, int64_t from_ms, int64_t until_ms) {
    s->unknown_from_ms = s->unknown_until_ms != 0 ? MIN(s->unknown_from_ms, from_ms) : from_ms;
    s->unknown_until_ms = MAX(s->unknown_until_ms, until_ms);
}

/* Returns 1 if a stop has prevented the ticks of the record @i, 0 if not, or a negative error. A
 * paused queue or a drain keeps a run from starting, and its overlap policy skips later ticks. */
static int is_stopped(struct search *x, size_t i) {
    const Chronos__Internal__V1__TickRecord *l = x->history.lines[i];
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};
    const int64_t delay_ms = x->walk.timetable ? timetable_delay_max_ms(x->walk.timetable) : 0;
    const int64_t from_ms = MAX(l->tick_s * 1000, x->has_outage ? 0 : x->from_ms - delay_ms);
    const int64_t until_ms = MIN((l->last_tick_s + 1) * 1000, x->until_ms);
    Chronos__Internal__V1__JobRecord *job;
    int r;

    x->started_ms = INT64_MAX;
    if (is_manual(l) || l->fired)
        return !is_manual(l) && x->history.expired[i];
    if (l->reason != TICK_REASON(OVERLAP) || l->awaited_approval)
        return l->reason == TICK_REASON(PAUSED) || l->reason == TICK_REASON(HELD) ||
               l->reason == TICK_REASON(UNRECORDED) || tick_was_dropped_by_pause(l) || l->confirmed;
    r = fsm_read_job(replica_fsm(x->api->replica), l->job_seq, &arena, &job);
    if (r == 0 && job->attempt > 0)
        x->started_ms = schedule_rpc_first_start_ms(job);
    if (r > 0 && from_ms < until_ms && !tick_history_has_run(&x->history, l->tick_s))
        note_unknown(&x->out->summary, from_ms, until_ms);
    return r != 0 ? MIN(r, 0) : x->started_ms > l->tick_s * 1000;
}

static void note_time(Chronos__V1__LostTicks *s, int64_t tick_s) {
    if (s->first_tick_ms == 0 || tick_s * 1000 < s->first_tick_ms)
        s->first_tick_ms = tick_s * 1000;
    s->last_tick_ms = MAX(s->last_tick_ms, tick_s * 1000);
}

/* Adds a tick of @l, or an undecided tick if @l is NULL, unless it is outside the range or has run.
 * A pause also prevents an earlier tick whose run is delayed into it, or is buffered. */
static void add(struct search *x, const Chronos__Internal__V1__TickRecord *l, int64_t tick_s) {
    const struct timetable *t = x->walk.timetable;
    const int64_t due_ms = tick_s * 1000 + (t ? timetable_delay_ms(t, x->name_hash, tick_s) : 0);
    const bool was_buffered =
        l && l->count == 1 && l->reason == TICK_REASON(PAUSED) && l->decided_at_ms < x->until_ms;
    struct lost_ticks *out = x->out;

    if (tick_s * 1000 >= x->until_ms || (due_ms < x->from_ms && !x->has_outage && !was_buffered) ||
        (l && tick_s * 1000 >= x->started_ms) || tick_history_has_run(&x->history, tick_s))
        return;
    note_time(&out->summary, tick_s);
    x->has_boot = x->has_boot || (l && l->cause == TICK_REASON(BOOT));
    if (!l)
        out->summary.undecided++;
    else if (out->count < COUNTED_MAX)
        out->ticks[out->count++] = (struct lost_tick){tick_s, l->reason == TICK_REASON(UNRECORDED)};
}

/* Adds the ticks in [@first_s, @last_s], which are those of @l. Returns how many there are, or
 * UINT64_MAX if it has examined only a part of them. */
static uint64_t add_range(struct search *x, const Chronos__Internal__V1__TickRecord *l,
                          int64_t first_s, int64_t last_s) {
    const int64_t from_s =
        x->has_outage ? 0 : (x->from_ms - timetable_delay_max_ms(x->walk.timetable)) / 1000;
    const int64_t end_s = MIN(last_s, x->until_ms / 1000);
    struct timetable_instant i = {.at_s = MAX(first_s, from_s) - 1};
    uint64_t count = 0;

    x->walk.postponed_s = 0;
    calendar_walk_advance(&x->walk, 0, i.at_s);
    while (i.at_s < end_s && (l ? x->out->count : x->out->summary.undecided) < COUNTED_MAX) {
        if (x->steps > STEPS_MAX) {
            x->is_incomplete = x->is_incomplete || l;
            return UINT64_MAX;
        }
        i = calendar_walk_next_run(&x->walk, i.at_s, &x->steps).instant;
        if (i.is_tick && i.at_s <= end_s) {
            add(x, l, i.at_s);
            count++;
        }
    }
    return first_s >= from_s && end_s == last_s && i.at_s >= end_s ? count : UINT64_MAX;
}

/* Returns the number of the ticks of the range @l that have run since. Each has its own record. */
static uint64_t count_runs(const struct tick_history *h,
                           const Chronos__Internal__V1__TickRecord *l) {
    uint64_t count = 0;

    for (size_t i = 0; i < h->count; i++) {
        const int64_t tick_s = h->lines[i]->tick_s;
        bool counts = h->lines[i]->count == 1 && tick_s >= l->tick_s && tick_s <= l->last_tick_s &&
                      tick_history_has_run(h, tick_s);

        for (size_t k = 0; counts && k < i; k++)
            counts = h->lines[k]->count != 1 || h->lines[k]->tick_s != tick_s;
        count += counts;
    }
    return count;
}

/* A record has only the first and the last of its ticks. The others follow from the timetable,
 * unless an edit has replaced it. */
static void add_line(struct search *x, const Chronos__Internal__V1__TickRecord *l,
                     uint64_t generation) {
    const size_t before = x->out->count;
    uint64_t count;

    if (l->count <= 2 || tick_was_dropped_by_pause(l)) { /* skipped days owe only one run */
        add(x, l, l->tick_s);
        if (l->count == 2 && !tick_was_dropped_by_pause(l))
            add(x, l, l->last_tick_s);
        return;
    }
    count = x->walk.timetable ? add_range(x, l, l->tick_s, l->last_tick_s) : 0;
    if (count == l->count || (count == UINT64_MAX && l->generation == generation))
        return;
    x->out->count = before;
    if (l->tick_s * 1000 >= x->until_ms || (l->last_tick_s * 1000 < x->from_ms && !x->has_outage) ||
        tick_history_has_run(&x->history, l->last_tick_s))
        return;
    x->is_incomplete = true;
    count = l->count - MIN(count_runs(&x->history, l), l->count - 1); /* the last has not run */
    x->out->summary.count += (uint32_t) MIN(count, (uint64_t) COUNTED_MAX);
    note_time(&x->out->summary, l->tick_s);
    note_time(&x->out->summary, l->last_tick_s);
}

/* Notes if the history has lost the record of a tick in the range. */
static void check_reach(struct search *x, const Chronos__Internal__V1__ScheduleRecord *rec) {
    const int64_t from_ms = MAX(x->from_ms, rec->created_at_ms);
    const int64_t end_ms =
        x->history.begin_s > x->until_ms / 1000 ? x->until_ms : x->history.begin_s * 1000;

    if (x->history.count < rec->next_ordinal - rec->first_ordinal || from_ms >= end_ms ||
        (x->walk.timetable &&
         timetable_next(x->walk.timetable, (from_ms - 1) / 1000, &x->steps).at_s >
             (end_ms - 1) / 1000))
        return;
    note_unknown(&x->out->summary, from_ms, end_ms);
}

static int by_time(const void *a, const void *b) {
    const int64_t x = ((const struct lost_tick *) a)->at_s,
                  y = ((const struct lost_tick *) b)->at_s;

    return (x > y) - (x < y);
}

/* Sorts and counts the ticks. A rewind of the clock can leave two records of one tick. */
static void count_ticks(struct lost_ticks *out) {
    size_t n = 0;

    qsort(out->ticks, out->count, sizeof(*out->ticks), by_time);
    for (size_t i = 0; i < out->count; i++) {
        if (n > 0 && out->ticks[n - 1].at_s == out->ticks[i].at_s)
            continue;
        out->ticks[n++] = out->ticks[i];
        ++*(out->ticks[i].is_unrecorded ? &out->summary.unrecorded : &out->summary.count);
    }
    out->count = n;
}

static const char *obstacle(const struct search *x, const struct fsm_schedule *s,
                            const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__LostTicks *sum = &x->out->summary;
    char from[CIVIL_TEXT_BYTES], until[CIVIL_TEXT_BYTES];

    if (sum->first_tick_ms == 0)
        return "";
    if (rec->params_required)
        return "it has a required parameter; trigger it with a value";
    if (rec->n_follows > 0 || x->has_boot)
        return arena_printf(&x->api->scratch,
                            "it runs %s; to run it once, use \"chronos schedule trigger %s\"",
                            x->has_boot ? "at boot" : "after other schedules", rec->name);
    (void) civil_print(sum->first_tick_ms / 1000, "Z", from);
    (void) civil_print(MIN(x->until_ms, sum->last_tick_ms + 1000) / 1000, "Z", until);
    if (x->out->count > schedule_rpc_backfill_max(s))
        return arena_printf(&x->api->scratch,
                            "it has lost more ticks than one backfill can run; choose a later "
                            "--from, or run it once with \"chronos schedule trigger %s\"",
                            rec->name);
    if (!x->is_incomplete)
        return "";
    return arena_printf(&x->api->scratch,
                        "after an edit, the times of its lost ticks can no longer be computed; to "
                        "list its current times for that range, which can include ticks that have "
                        "run, use \"chronos schedule backfill %s --from %s --until %s --dry-run\"",
                        rec->name, from, until);
}

static bool is_task_paused(const struct fsm *f, const Chronos__V1__JobSpec *job) {
    const struct fsm_queue *q = fsm_queue_find(f, job->queue);
    const struct fsm_backlog *b;
    size_t pos = 0;

    if (!q || q->paused_tasks == 0 || job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK)
        return false;
    while ((b = fsm_backlog_next(q, &pos)))
        if (b->paused && strcmp(b->task, job->task->name) == 0)
            return true;
    return false;
}

static bool is_still_stopped(struct api *a, const struct fsm_schedule *s,
                             const Chronos__V1__ScheduleSpec *spec) {
    const struct fsm *f = replica_fsm(a->replica);

    for (size_t i = 0; i < MAX(spec->n_steps, (size_t) 1); i++) {
        const Chronos__V1__JobSpec *job = spec->n_steps > 0 ? spec->steps[i]->job : spec->job;
        const struct fsm_worker *w = job->host[0] ? fsm_worker_find(f, job->host) : NULL;

        if (fsm_schedule_paused_until_ms(f, s, job->queue, replica_wall(a->replica).ms) != 0 ||
            (w && w->draining) || is_task_paused(f, job))
            return true;
    }
    return false;
}

/* Returns true if the record @ordinal of a crontab entry stands for no lost work. An @reboot entry
 * starts after the stop, and cron runs an entry that was imported paused. */
static bool is_covered(const Chronos__Internal__V1__ScheduleRecord *rec,
                       const Chronos__V1__ScheduleSpec *spec, uint64_t ordinal) {
    if (rec->boot_worker[0])
        return cron_entry_is_migrated(spec) || cron_entry_is_mirrored(spec);
    return ordinal == 1 && (rec->paused || rec->resumed_ms != 0) && cron_entry_is_migrated(spec);
}

static bool starts_at_restore(const struct fsm *f, int64_t from_ms) {
    const struct numbers_known begun = {.greatest = fsm_begun_index(f)};

    return begun.greatest != 0 && llabs(numbers_seen_ms(&begun) - from_ms) < 1000;
}

int lost_ticks_find(struct api *a, const struct fsm_schedule *s,
                    const Chronos__Internal__V1__ScheduleRecord *rec,
                    const Chronos__V1__ScheduleSpec *spec, int64_t from_ms, int64_t until_ms,
                    struct lost_ticks *ret) {
    struct fsm *f = replica_fsm(a->replica);
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    struct lost_ticks out = {.summary = CHRONOS__V1__LOST_TICKS__INIT,
                             .ticks = arena_alloc(&a->scratch, COUNTED_MAX * sizeof(*out.ticks))};
    struct search x = {.api = a,
                       .walk = {.calendars = fsm_calendars(f), .ignores_edits = true},
                       .name_hash = timetable_name_hash(rec->name),
                       .from_ms = from_ms,
                       .until_ms = until_ms,
                       .has_outage = starts_at_restore(f, from_ms),
                       .out = &out};
    const int64_t covered_ms = fsm_schedule_last_completed_s(f, rec) * 1000;
    int r = tick_history_read_since(a, rec, from_ms, &x.history);

    if (r < 0)
        return r;
    if (!out.ticks || timetable_new(spec, ticks_zones(a->replica), &t, NULL) == -ENOMEM)
        return -ENOMEM;
    x.walk.timetable = rec->n_follows == 0 ? t : NULL;
    for (size_t i = 0; !rec->retired && i < x.history.count; i++) {
        r = is_stopped(&x, i);
        if (r < 0)
            return r;
        if (r > 0 && !is_covered(rec, spec, rec->next_ordinal - x.history.count + i))
            add_line(&x, x.history.lines[i], rec->generation);
    }
    if (x.walk.timetable && s->runs_left > 0 && !rec->retired)
        (void) add_range(&x, NULL, s->watermark_s + 1, (until_ms - 1) / 1000);
    if (!rec->retired)
        check_reach(&x, rec);
    count_ticks(&out);
    if (out.summary.first_tick_ms != 0 && out.summary.first_tick_ms <= covered_ms)
        out.summary.covered_until_ms = covered_ms;
    out.summary.name = rec->name;
    out.summary.host = spec->job->host;
    out.summary.still_stopped = is_still_stopped(a, s, spec);
    out.summary.obstacle = (char *) (uintptr_t) obstacle(&x, s, rec); /* only read */
    *ret = out;
    return out.summary.obstacle ? 0 : -ENOMEM;
}

int64_t lost_ticks_pause_start_ms(struct api *a, const Chronos__Internal__V1__ScheduleRecord *rec,
                                  int64_t earliest_ms) {
    int64_t first_s = rec->n_follows > 0 ? INT32_MAX : rec->watermark_s + 1;
    Chronos__Internal__V1__TickRecord *l;

    if (rec->paused_at_ms != 0)
        return rec->paused_at_ms;
    for (uint64_t i = rec->next_ordinal; i > rec->first_ordinal; i--) {
        if (fsm_read_tick(replica_fsm(a->replica), rec->seq, i - 1, &a->scratch, &l) != 0)
            return earliest_ms;
        if (l->last_tick_s * 1000 < earliest_ms && !is_manual(l))
            break;
        if (l->fired && !is_manual(l) && l->reason != TICK_REASON(PAUSE_UNSEEN))
            break;
        if (!is_manual(l) && (l->reason == TICK_REASON(PAUSED) || tick_was_dropped_by_pause(l)))
            first_s = MIN(first_s, l->tick_s);
    }
    return MAX(first_s * 1000, earliest_ms);
}
