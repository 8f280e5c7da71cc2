/* RecordHostTicks: records what a host has done with the ticks of a crontab entry (ADR-0088).
 *
 * The host has already decided, so no policy applies. A run becomes a job that is running on that
 * host. Its tick normally follows the watermark, but may precede it after a restore, a step of the
 * host's clock, or an edit while the host was cut off. The history then decides:
 *
 *   - A line with the run's id means that the report is repeated.
 *   - If the cluster has created a job for the tick and no attempt has run, the run takes that job
 *     over, or replaces its line if the job has finished.
 *   - A line that records the tick as not run loses that tick.
 *
 * If the host has held a tick that the cluster has fired, that line gets the reason HELD.
 *
 * Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/commands.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_shared.h"

#define FAILURE(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x
#define TIME_S_MAX 253402300799LL /* the end of the year 9999 */
#define FRESH_MS 60000
#define MISSED_JOB_LEVEL 8 /* a host can report the tick of a job as missed */

static bool is_time(int64_t at_s) {
    return at_s >= 0 && at_s <= TIME_S_MAX;
}

static bool is_valid(const struct item_record_host_ticks *s) {
    if (!is_time(s->watermark_s) || !is_time(s->next_s) || !is_time(s->following_s) ||
        !is_time(s->tick_s) || !is_time(s->last_tick_s) || s->tick_s > s->last_tick_s)
        return false;
    if (s->count == 0)
        return true;
    if (s->run > 0)
        return s->count == 1 && s->tick_s == s->last_tick_s &&
               (s->reason == (int32_t) REASON(ON_TIME) || s->reason == (int32_t) REASON(CATCH_UP) ||
                s->reason == (int32_t) REASON(BOOT));
    return s->count - 1 <= (uint64_t) (s->last_tick_s - s->tick_s) &&
           (s->reason == (int32_t) REASON(MISSED) || s->reason == (int32_t) REASON(PAUSED) ||
            s->reason == (int32_t) REASON(HELD) || s->reason == (int32_t) REASON(UNRECORDED));
}

static struct outcome outcome_of(const struct fsm *f, const struct item_record_host_ticks *s) {
    return (struct outcome){.tick_s = s->tick_s,
                            .last_tick_s = s->last_tick_s,
                            .count = s->count,
                            .cause = s->reason,
                            .reason = s->reason,
                            .fired = s->run > 0,
                            .by_host = true,
                            .quiet = s->quiet,
                            .drained = s->drained && f->feature_level >= FSM_STOPS_LEVEL,
                            .host_run = s->run};
}

/* ---- the history ----------------------------------------------------------------------------- */

/* Finds the line of the run of @s, or else the newest line of its last tick that has no run of the
 * host. *ret_ordinal is 0 if there is neither. Returns 0 or a negative error. */
static int find_line(struct fsm *f, struct apply *a, const struct item_record_host_ticks *s,
                     struct record_tick *ret, uint64_t *ret_ordinal) {
    struct record_schedule older = f->work->rec;
    struct record_tick line;
    int r =
        s->resent || s->tick_s <= s->from_s || s->watermark_s == s->from_s ? 0 : STORE_NOT_FOUND;

    *ret_ordinal = 0;
    while (r == 0 && (r = history_find(f, a, &older, s->last_tick_s, /* trigger= */ 0, &line,
                                       &older.next_ordinal)) == 0) {
        const bool is_own = s->run == 0 || line.host_run == s->run;

        if (schedules_by_hand(line.cause) || (!is_own && (line.host_run != 0 || *ret_ordinal != 0)))
            continue;
        *ret = line;
        *ret_ordinal = older.next_ordinal;
        r = is_own ? STORE_NOT_FOUND : 0;
    }
    return MIN(r, 0);
}

/* Returns 1 if @s may repeat a record whose line the history no longer has, 0 if not, or a negative
 * error. */
static int is_forgotten(struct fsm *f, const struct item_record_host_ticks *s) {
    const struct record_schedule *rec = &f->work->rec;
    uint8_t key[RECORD_TICK_KEY_BYTES];
    struct record_tick oldest;
    int r;

    if (!s->resent || s->last_tick_s > s->from_s || rec->first_ordinal == 1)
        return 0;
    r = store_read_existing(f, record_tick_key(rec->seq, rec->first_ordinal, key),
                            &record_shape_tick, &oldest);
    return r < 0 ? r : s->last_tick_s < oldest.tick_s;
}

/* ---- runs ------------------------------------------------------------------------------------ */

/* Returns 1 if no attempt of the cluster's job @seq has run, 0 if one may have, or a negative
 * error. */
static int has_not_run(struct fsm *f, struct apply *a, uint64_t seq, const struct fsm_worker *w) {
    const struct fsm_job *j = seqmap_get(&f->jobs, seq);
    struct overlay_entry *e;
    struct record_job rec;
    int r = j ? jobs_load(f, a, j, &rec, &e) : jobs_read_ended(f, a, seq, &rec);

    if (r != 0 || rec.host_attempt != 0 || rec.failures > 0 || rec.run_first != 0)
        return MIN(r, 0);
    if (j)
        return j->state == S_PENDING || j->worker == w;
    return rec.state == (int32_t) S_CANCELLED || rec.failure_reason == (int32_t) FAILURE(START) ||
           rec.failure_reason == (int32_t) FAILURE(QUEUE_TIMEOUT) ||
           rec.failure_reason == (int32_t) FAILURE(WORKER_LOST);
}

/* The start of a pause of all schedules is not stored, so it counts only for a recent run. */
static bool ran_in_pause(const struct fsm *f, const struct apply *a, int64_t at_ms) {
    const struct record_schedule *rec = &f->work->rec;

    return schedule_paused_at(f, rec, at_ms) &&
           ((rec->paused_at_ms != 0 && at_ms >= rec->paused_at_ms &&
             (rec->paused || at_ms < rec->resumed_ms)) ||
            (f->work_pause.paused && at_ms >= f->work_pause.since_ms) ||
            (f->schedules_pause.paused && a->now_ms - at_ms < FRESH_MS));
}

/* Stores the number of the run's job in *ret_seq, or 0 if it has none. */
static int record_run(struct fsm *f, struct apply *a, const struct item_record_host_ticks *s,
                      const struct fsm_worker *w, uint64_t *ret_seq) {
    struct outcome o = outcome_of(f, s);
    struct record_tick line = {0};
    uint64_t ordinal;
    int r = find_line(f, a, s, &line, &ordinal);

    ASSERT(s->run > 0 && s->count == 1 && s->tick_s == s->last_tick_s);
    ASSERT(r < 0 || ordinal == 0 || line.host_run == 0 || line.host_run == s->run);
    if (r == 0 && ordinal != 0 && line.host_run == s->run) {
        *ret_seq = line.job_seq;
        return 0;
    }
    if (r == 0 && ordinal == 0 && (r = is_forgotten(f, s)) != 0)
        return MIN(r, 0);
    if (r == 0 && ordinal != 0 && !line.waiting && f->work->open_count < FSM_SCHEDULE_OPEN_MAX)
        r = line.fired ? has_not_run(f, a, line.job_seq, w) : 1;
    if (r > 0 && line.fired && seqmap_get(&f->jobs, line.job_seq)) {
        *ret_seq = line.job_seq;
        return history_note_host_run(f, a, ordinal, &o);
    }
    f->work->rerun = r > 0; /* the dependent schedules have skipped this tick */
    if (r > 0)
        r = history_retract(f, a, ordinal, s->tick_s, s->following_s);
    ASSERT(r <= 0 || (ordinal != 0 && line.host_run == 0)); /* no run replaces another one */
    o.replaces = r > 0 ? ordinal : 0;
    if (ran_in_pause(f, a, s->run))
        o.reason = REASON(PAUSE_UNSEEN);
    r = r < 0 ? r : schedule_record_start(f, a, &o);
    f->work->rerun = false;
    *ret_seq = o.job_seq;
    return r;
}

/* Counts the tick of @line as missed. The host cancels its job in a separate report, which may
 * arrive before or after this one. */
static int record_held_job(struct fsm *f, struct apply *a, const struct outcome *o,
                           const struct record_tick *line, uint64_t ordinal,
                           const struct fsm_worker *w) {
    int r;

    if (!line->fired || line->waiting || line->host_run != 0 || health_is_missed(line->reason))
        return 0;
    r = has_not_run(f, a, line->job_seq, w);
    if (r <= 0)
        return r;
    r = history_note_host_run(f, a, ordinal, o);
    return r < 0 ? r : health_not_run(f, a, o);
}

static int record_range(struct fsm *f, struct apply *a, const struct item_record_host_ticks *s,
                        const struct fsm_worker *w) {
    /* A gap in the host's reports is also missed, but it is never `resent`. */
    const bool is_withdrawn =
        s->reason == (int32_t) REASON(HELD) || (s->reason == (int32_t) REASON(MISSED) &&
                                                s->resent && f->feature_level >= MISSED_JOB_LEVEL);
    struct outcome o = outcome_of(f, s);
    struct record_tick line = {0};
    uint64_t ordinal;
    int r = find_line(f, a, s, &line, &ordinal);

    ASSERT(s->run <= 0 && s->count > 0 && !o.fired);
    if (r == 0 && ordinal != 0 && o.count == 1 && is_withdrawn)
        return record_held_job(f, a, &o, &line, ordinal, w);
    if (r == 0 && ordinal == 0)
        r = is_forgotten(f, s);
    if (r != 0 || ordinal != 0)
        return MIN(r, 0);
    if (o.reason == (int32_t) REASON(MISSED) &&
        schedule_paused_at(f, &f->work->rec, o.last_tick_s * 1000))
        o.reason = o.cause = REASON(PAUSED);
    return history_add(f, a, &o, NULL);
}

/* ---- the item -------------------------------------------------------------------------------- */

static int record(struct fsm *f, struct apply *a, const struct item_record_host_ticks *s,
                  const struct fsm_worker *w, struct fsm_result *res) {
    struct fsm_schedule *view = u64map_get(&f->schedules, s->schedule_seq);
    struct record_schedule *rec = &f->work->rec;
    int r = view ? schedule_load(f, a, view) : 0;

    if (r < 0)
        return r;
    if (!view || rec->version != s->version || rec->watermark_s != s->from_s)
        res->code = FSM_STALE;
    else if (!is_valid(s) || rec->workflow || rec->on_each || rec->follows.len > 0)
        refuse(res, "the ticks are invalid, or the schedule is not that of a crontab entry");
    if (res->code != FSM_OK) {
        f->work->view = NULL;
        return 0;
    }
    ASSERT(f->work->view == view && !f->work->rerun);
    if (s->count > 0)
        r = s->run > 0 ? record_run(f, a, s, w, &res->job_seq) : record_range(f, a, s, w);
    rec->watermark_s = s->watermark_s;
    if (s->count == 0 && s->by_host && !rec->retired) {
        rec->host = s->worker_id;
        rec->host_paused_until_ms = s->paused_until_ms;
    }
    if (r == 0 && rec->host.len > 0 && rec->alarm.len > 0) { /* the ticker would never clear it */
        rec->alarm = (struct slice){0};
        r = stall_alarm_changed(f, a);
    }
    if (rec->host.len > 0 && (s->count > 0 || s->by_host))
        host_start_expect(f, a, s->next_s);
    else if (rec->host.len > 0) /* this may lower the watermark, so it must be the last item */
        host_start_end(f, a);
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_STATE);
}

int apply_record_host_ticks(struct fsm *f, struct apply *a, const void *item,
                            struct fsm_result *res) {
    const struct item_record_host_ticks *s = item;
    struct fsm_worker *w = workers_find(f, s->worker_id);
    struct item_update result;
    struct fsm_job *j;
    int r = record_decode(&record_shape_update, s->result, &result, NULL);

    if (r < 0)
        return r;
    if (!w || w->lost || w->registered_index != s->registered_index ||
        !fsm_worker_starts_entries(f, w)) {
        res->code = FSM_STALE;
        return 0;
    }
    res->schedule_seq = s->schedule_seq;
    res->job_seq = s->schedule_seq == 0 ? result.job_seq : 0;
    r = s->schedule_seq == 0 ? 0 : record(f, a, s, w, res);
    j = r == 0 ? seqmap_get(&f->jobs, res->job_seq) : NULL;
    if (j && s->schedule_seq != 0 && (r = has_not_run(f, a, j->seq, w)) > 0)
        r = jobs_start_by_host(f, a, j, w, s->entry, s->run);
    if (r < 0 || !j || !j->by_host || j->worker != w || s->result.len == 0)
        return r;
    return jobs_finish_by_host(f, a, j, &result);
}
