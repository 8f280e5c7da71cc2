#include "server/api/schedules/tick_history.h"

#include <errno.h>

#define TICK_REASON(x) CHRONOS__V1__TICK_REASON__TICK_REASON_##x
#define NARROW_STEPS_MAX 2000 /* for each record; see timetable_next() */

/* Returns true if @l is about a trigger, here or upstream. Its time is not a tick of the schedule,
 * even if it coincides with one. */
static bool is_trigger(const Chronos__Internal__V1__TickRecord *l) {
    return l->cause == TICK_REASON(TRIGGER) || l->trigger != 0;
}

/* Returns true if the ticks of the record @i have run, or may have run without a record. */
static bool has_run(const struct tick_history *h, size_t i) {
    const Chronos__Internal__V1__TickRecord *l = h->lines[i];

    return (l->fired && !h->expired[i]) || l->reason == TICK_REASON(RAN_BEFORE) ||
           l->reason == TICK_REASON(UNRECORDED);
}

/* Sets *ret to true if the run of the tick @l reached a queue timeout before any of its jobs
 * started, and has not been retried or rerun. Steps that only react to that failure do not count.
 * Returns 0 or a negative error. */
static int read_expired(struct fsm *f, const Chronos__Internal__V1__TickRecord *l, bool *ret) {
    struct record_job first = {0}, job;
    struct arena arena = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};
    int r = 0;

    *ret = false;
    if (!l->fired || l->waiting || l->job_seq == 0 || l->cause == TICK_REASON(RERUN))
        return 0;
    for (uint64_t seq = l->job_seq; seq == l->job_seq || l->on_each || l->workflow; seq++) {
        arena_clear(&arena);
        r = fsm_read_job_flat(f, seq, &arena, &job);
        if (r == 0 && seq == l->job_seq)
            first = job;
        if (r != 0 || job.schedule_seq != first.schedule_seq || job.run != first.run)
            break;
        if (job.after.len > 0)
            continue;
        *ret = job.attempt == 0 &&
               job.failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_QUEUE_TIMEOUT;
        if ((l->reason == TICK_REASON(HELD) || l->reason == TICK_REASON(MISSED)) &&
            job.host_attempt == 0) /* its host has withdrawn it */
            *ret = *ret || job.state == CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED;
        *ret = *ret && job.retried_as == 0 && job.rerun_as == 0;
        if (!*ret)
            break;
    }
    arena_done(&arena);
    return MIN(r, 0);
}

/* Returns true if @l decides the tick. A rerun repeats a tick that has run, so it decides none. */
static bool covers(const Chronos__Internal__V1__TickRecord *l, int64_t tick_s, uint64_t trigger) {
    return l->cause != TICK_REASON(RERUN) && l->trigger == trigger &&
           is_trigger(l) == (trigger != 0) && tick_s >= l->tick_s && tick_s <= l->last_tick_s;
}

int tick_history_read_since(struct api *a, const Chronos__Internal__V1__ScheduleRecord *rec,
                            int64_t since_ms, struct tick_history *ret) {
    const size_t kept = (size_t) (rec->next_ordinal - rec->first_ordinal);
    struct tick_history h = {.begin_s = rec->first_ordinal > 1 ? INT64_MAX : 0};

    h.lines = arena_alloc(&a->scratch, (kept + 1) * sizeof(*h.lines));
    h.expired = arena_alloc(&a->scratch, (kept + 1) * sizeof(*h.expired));
    if (!h.lines || !h.expired)
        return -ENOMEM;
    for (; h.count < kept; h.count++) {
        const size_t i = kept - h.count - 1;
        int r = fsm_read_tick(replica_fsm(a->replica), rec->seq, rec->first_ordinal + i,
                              &a->scratch, &h.lines[i]);

        if (r == 0 && h.lines[i]->decided_at_ms < since_ms)
            break;
        if (r == 0)
            r = read_expired(replica_fsm(a->replica), h.lines[i], &h.expired[i]);
        if (r != 0)
            return r < 0 ? r : ERR_CORRUPT;
        if (!is_trigger(h.lines[i]) && h.lines[i]->cause != TICK_REASON(BACKFILL) &&
            h.lines[i]->cause != TICK_REASON(RERUN))
            h.begin_s = MIN(h.begin_s, h.lines[i]->tick_s);
    }
    h.lines += kept - h.count;
    h.expired += kept - h.count;
    *ret = h;
    return 0;
}

int tick_history_read(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                      struct tick_history *ret) {
    const int r = tick_history_read_since(call->api, rec, /* since_ms= */ 0, ret);

    if (r < 0)
        schedule_rpc_fail_read(call, "the schedule's history", r);
    return r < 0;
}

bool tick_history_has_run(const struct tick_history *h, int64_t tick_s) {
    for (size_t i = 0; i < h->count; i++)
        if (covers(h->lines[i], tick_s, 0) && has_run(h, i) &&
            h->lines[i]->reason != TICK_REASON(UNRECORDED))
            return true;
    return false;
}

/* Returns the index of the record that determines the outcome of a tick: the newest one that ran
 * it, or else the newest one that covers it. Returns h->count if there is none. */
static size_t deciding_record(const struct tick_history *h, int64_t tick_s, uint64_t trigger) {
    size_t found = h->count;

    for (size_t i = 0; i < h->count; i++)
        if (covers(h->lines[i], tick_s, trigger) &&
            (found == h->count || has_run(h, i) || !has_run(h, found)))
            found = i;
    return found;
}

bool tick_was_dropped_by_pause(const Chronos__Internal__V1__TickRecord *l) {
    return l->reason == TICK_REASON(SKIPPED_DAY) && l->cause == TICK_REASON(POSTPONED);
}

static bool is_on_skipped_day(const Chronos__Internal__V1__TickRecord *l) {
    return (l->reason == TICK_REASON(SKIPPED_DAY) && !tick_was_dropped_by_pause(l)) ||
           l->reason == TICK_REASON(POSTPONED);
}

bool tick_history_was_missed(const struct tick_history *h, int64_t tick_s) {
    size_t i = deciding_record(h, tick_s, 0);

    return i < h->count && !has_run(h, i) && !is_on_skipped_day(h->lines[i]);
}

/* Narrows the range of @line to the first and last tick that the record @i decides. */
static void narrow(const struct tick_history *h, size_t i, const struct timetable *t,
                   Chronos__Internal__V1__TickRecord *line) {
    struct timetable_instant at = {.at_s = line->tick_s - 1};
    int64_t first_s = 0, last_s = 0;
    uint64_t count = 0;
    uint32_t steps = 0;

    while (at.at_s < line->last_tick_s && steps < NARROW_STEPS_MAX) {
        at = timetable_next(t, at.at_s, &steps);
        if (!at.is_tick || deciding_record(h, at.at_s, 0) != i)
            continue;
        first_s = count++ == 0 ? at.at_s : first_s;
        last_s = at.at_s;
    }
    if (at.at_s == line->last_tick_s && count == line->count) {
        line->tick_s = first_s;
        line->last_tick_s = last_s;
    }
}

bool tick_history_keep_missed(const struct tick_history *h, size_t i, const struct timetable *t,
                              Chronos__Internal__V1__TickRecord *line) {
    uint64_t decided_elsewhere = 0;

    if (is_on_skipped_day(line))
        return false;
    if (has_run(h, i) || (is_trigger(line) && line->trigger == 0))
        return !has_run(h, i);
    if (line->count == 1)
        return deciding_record(h, line->tick_s, line->trigger) == i;
    /* A backfill or a rerun writes one record for each tick. */
    for (size_t k = 0; k < h->count; k++) {
        const Chronos__Internal__V1__TickRecord *other = h->lines[k];

        decided_elsewhere += other->count == 1 && covers(line, other->tick_s, 0) &&
                             deciding_record(h, other->tick_s, 0) == k;
    }
    if (decided_elsewhere >= line->count)
        return false;
    line->count -= decided_elsewhere;
    if (decided_elsewhere > 0 && t)
        narrow(h, i, t, line);
    return true;
}
