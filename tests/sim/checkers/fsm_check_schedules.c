/* Schedules recounted from their records, and what must hold of their runs at every index: "at most
 * one execution that has not ended" unless it was allowed to run beside others. Thread: the
 * loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/store.h"

static bool is_stored(const struct fsm *f, uint64_t seq) {
    return u64map_get(&f->schedules, seq) || fsm_deleted_by_seq(f, seq);
}

static void check_line(const struct fsm *f, struct slice key, struct slice value) {
    struct record_tick rec;
    int r = record_decode(&record_shape_tick, value, &rec, NULL);

    ASSERT(r == 0);
    ASSERT(key.len == RECORD_TICK_KEY_BYTES);
    ASSERT(is_stored(f, get_be64(key.data + 1)));
    ASSERT(rec.count > 0);
    ASSERT(rec.last_tick_s >= rec.tick_s);
    /* A host can hold or miss a tick whether or not the cluster has created its job. */
    ASSERT(rec.reason == (int32_t) REASON(HELD) || rec.reason == (int32_t) REASON(MISSED) ||
           rec.fired == (rec.reason < (int32_t) REASON_NOT_RUN_FIRST));
    ASSERT(!rec.fired || rec.count == 1);
    ASSERT(!rec.fired || rec.job_seq > 0 || rec.waiting); /* it can wait for the end of a pause */
    ASSERT(!rec.waiting || rec.reason == (int32_t) REASON(BUFFERED));
}

void schedules_check_record(const struct fsm *f, struct schedules_recount *c, struct slice key,
                            struct slice value) {
    struct record_schedule rec;
    struct record_name name;
    int r;

    if (key.data[0] == 't') {
        c->lines++;
        check_line(f, key, value);
    } else if (key.data[0] == REVISIONS_KEY) {
        c->revisions++;
        ASSERT(is_stored(f, get_be64(key.data + 1)));
    } else if (key.data[0] == 'i') {
        c->names++;
        r = record_decode(&record_shape_name, value, &name, NULL);
        ASSERT(r == 0);
        ASSERT(u64map_get(&f->schedules, name.seq));
    } else {
        c->schedules++;
        r = record_decode(&record_shape_schedule, value, &rec, NULL);
        ASSERT(r == 0);
        ASSERT(u64map_get(&f->schedules, rec.seq));
        ASSERT(rec.seq <= f->last_schedule_seq);
    }
}

/* Returns the schedule that lists the job among its open runs while it is unfinished, or 0. */
static uint64_t open_run_of(const struct record_job *rec) {
    return rec->open_run ? rec->again_schedule : rec->schedule_seq;
}

void schedules_check_job(const struct fsm *f, struct schedules_recount *c,
                         const struct record_job *rec) {
    /* What runs such a run again has its name, and is none. */
    ASSERT((rec->schedule_seq + rec->item_schedule == 0) == (rec->schedule.len == 0) ||
           rec->retry_of > 0);
    if (!job_state_is_terminal((Chronos__V1__JobState) rec->state) &&
        is_stored(f, open_run_of(rec)))
        c->open_jobs++;
}

static void check_view(const struct fsm_schedule *s, const struct record_schedule *rec,
                       const struct schedule_work *w) {
    struct fsm_schedule want = *s;

    ASSERT(rec->seq == s->seq);
    schedules_view(&want, rec, w->open_count, w->waits, w->waits_count);
    ASSERT(want.generation == s->generation && want.watermark_s == s->watermark_s);
    ASSERT(want.paused == s->paused && want.paused_until_ms == s->paused_until_ms);
    ASSERT(want.runs_left == s->runs_left);
    ASSERT(want.names == s->names && want.has_after == s->has_after);
    ASSERT(want.open_runs == s->open_runs && want.buffered == s->buffered);
    ASSERT(want.job_bytes == s->job_bytes && want.alarmed == s->alarmed);
    ASSERT(want.broken == s->broken && want.promised == s->promised);
    ASSERT(want.health == s->health && want.stalled == s->stalled);
    ASSERT(want.expecting == s->expecting && want.unreported == s->unreported);
}

/* At most one, and the job knows whose run it is. */
static void check_run(struct fsm *f, const struct record_schedule *s, uint64_t job_seq,
                      bool first) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    struct record_job rec;
    struct slice value;
    int r = store_read(f, record_job_key(job_seq, key), &value);

    ASSERT(r == 0);
    r = record_decode(&record_shape_job, value, &rec, NULL);
    ASSERT(r == 0);
    ASSERT(open_run_of(&rec) == s->seq);
    ASSERT(rec.schedule_generation <= s->generation);
    ASSERT(!job_state_is_terminal((Chronos__V1__JobState) rec.state));
    ASSERT(first || rec.beside);
}

static void check_waits(const struct record_schedule *rec, const struct schedule_work *w) {
    for (size_t i = 0; i < w->waits_count; i++) {
        ASSERT(w->open_count > 0 || w->waits[i].requested ||
               w->waits[i].cause == (int32_t) REASON(BACKFILL));
        ASSERT(w->waits[i].ordinal < rec->next_ordinal);
        ASSERT(i == 0 || w->waits[i - 1].ordinal < w->waits[i].ordinal);
    }
}

/* Its links are those of its record, in both directions. */
static void check_follows(const struct fsm *f, const struct record_schedule *rec) {
    const struct schedule_links *l = links_of(f, rec->seq);
    uint64_t before[FSM_SCHEDULE_AFTER_MAX];
    size_t count = 0;
    bool ok = links_read(rec->follows, before, &count);

    ASSERT(ok);
    ASSERT(follow_record_ok(rec));
    ASSERT(each_record_ok(rec));
    ASSERT(health_record_ok(rec));
    ASSERT(deadlines_match(f, rec));
    ASSERT(count == (l ? l->before_count : 0));
    ASSERT(count == 0 || rec->watermark_s == 0);
    for (size_t i = 0; i < count; i++) {
        const struct schedule_links *leader = links_of(f, before[i]);
        size_t found = 0;

        ASSERT(l->before[i] == before[i]);
        ASSERT(leader);
        for (size_t k = 0; k < leader->after_count; k++) {
            ASSERT(k == 0 || leader->after[k - 1] < leader->after[k]);
            found += leader->after[k] == rec->seq;
        }
        ASSERT(found == 1);
    }
}

/* Checks and counts what existing and deleted schedules have in common. The record @key is copied,
 * because the next read would overwrite it. */
static struct record_schedule check_stored(struct fsm *f, struct slice key, struct schedule_work *w,
                                           struct arena *arena,
                                           struct schedules_recount *expected) {
    struct record_schedule rec;
    struct slice value;
    void *copy;
    bool ok;
    int r = store_read(f, key, &value);

    ASSERT(r == 0);
    arena_clear(arena);
    copy = arena_memdup(arena, value.data, value.len);
    ASSERT(copy);
    value = slice_of(copy, value.len);
    r = record_decode(&record_shape_schedule, value, &rec, NULL);
    ASSERT(r == 0);
    ok = schedule_read_lists(w, rec.open_runs, value, &r);
    ASSERT(ok);
    ASSERT(r == 0);
    for (size_t i = 0; i < w->open_count; i++)
        check_run(f, &rec, w->open[i], i == 0);
    ASSERT(rec.next_ordinal - rec.first_ordinal <= FSM_SCHEDULE_HISTORY_MAX);
    expected->open_jobs += w->open_count;
    expected->lines += rec.next_ordinal - rec.first_ordinal;
    expected->revisions += rec.earlier_revisions + 1 - fsm_oldest_revision(rec.earlier_revisions);
    return rec;
}

static void check_schedule(struct fsm *f, const struct fsm_schedule *s, struct schedule_work *w,
                           struct arena *arena, struct schedules_recount *expected) {
    uint8_t key[RECORD_SCHEDULE_KEY_BYTES];
    const struct record_schedule rec =
        check_stored(f, record_schedule_key(s->seq, key), w, arena, expected);
    struct fsm_schedule *found = NULL;
    int r;

    check_view(s, &rec, w);
    check_waits(&rec, w);
    check_follows(f, &rec);
    r = schedules_find(f, rec.name, &found, NULL);
    ASSERT(r == 0);
    ASSERT(found == s);
}

static void check_deleted(struct fsm *f, struct schedule_work *w, struct arena *arena,
                          struct schedules_recount *expected) {
    for (const struct fsm_deleted *d = fsm_deleted_before(f, UINT64_MAX); d;
         d = fsm_deleted_before(f, (uint64_t) d->by_age.at)) {
        uint8_t key[RECORD_SCHEDULE_KEY_BYTES];

        (void) check_stored(f, deleted_key(d->seq, key), w, arena, expected);
        ASSERT(w->waits_count == 0);
        ASSERT(!links_of(f, d->seq));
    }
}

void schedules_check_all(struct fsm *f, const struct schedules_recount *c) {
    struct schedules_recount expected = {0};
    uint64_t n = 0, paused = 0, health_counts[UINT8_MAX + 1] = {0};
    struct schedule_work w = {0};
    struct arena arena = {.max_bytes = SIZE_MAX / 2};

    ASSERT(!f->work->view);
    for (const struct fsm_schedule *s = f->schedule_set->first; s; s = s->next, n++) {
        ASSERT(s->next ? s->next->prev == s && s->next->seq > s->seq : f->schedule_set->last == s);
        paused += s->paused;
        health_counts[s->health]++;
        check_schedule(f, s, &w, &arena, &expected);
    }
    check_deleted(f, &w, &arena, &expected);
    arena_done(&arena);
    schedule_work_done(&w);
    ASSERT(n == c->schedules);
    ASSERT(n == c->names);
    ASSERT(n == f->schedules.count);
    ASSERT(paused == f->schedules_paused);
    ASSERT(memcmp(health_counts, f->schedule_set->health_counts, sizeof(health_counts)) == 0);
    ASSERT(expected.open_jobs == c->open_jobs);
    ASSERT(expected.lines == c->lines);
    ASSERT(expected.revisions == c->revisions);
}
