/* Metrics that need the records of schedules. See metrics.h.
 *
 * Only the oldest limits.metric_schedules are read. This bounds the cost of a scrape, and a
 * new schedule never displaces the series of an existing one. */
#include "server/api/metrics/metrics.h"

#include "server/api/api_impl.h"
#include "server/api/message_check.h"
#include "core/fsm/record.h"
#include "core/node/controller.h"

#include <stdio.h>
#include <string.h>

#define RECORD_BYTES_MAX ((size_t) 16 * 1024 * 1024)

static bool has_series(const struct fsm *f, const struct metrics_schedules *all,
                       const char *queue) {
    const struct fsm_tally *row;

    for (size_t i = 0; i < all->queue_count; i++)
        if (strcmp(all->queues[i], queue) == 0)
            return true;
    for (size_t i = 0; (row = fsm_tally_at(f, i)); i++)
        if (strcmp(row->name, queue) == 0)
            return true;
    return false;
}

/* Adds @queue to the unused queues, if it has no row yet and a row would be available for it. */
static void add_queue(const struct fsm *f, struct metrics_schedules *all, const char *queue) {
    if (!metrics_queues_full(f, all) && !has_series(f, all, queue))
        (void) snprintf(all->queues[all->queue_count++], sizeof(all->queues[0]), "%s", queue);
}

bool metrics_queues_full(const struct fsm *f, const struct metrics_schedules *all) {
    /* The shared row follows the others, so its index is their number. */
    return fsm_tally_at(f, FSM_TALLY_QUEUES_MAX - all->queue_count) != NULL;
}

static void take_last_success(const Chronos__Internal__V1__ScheduleRecord *rec,
                              struct metrics_schedule *out) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    size_t count = fsm_schedule_runs(rec, runs);

    out->success_ms = fsm_schedule_last_success_ms(rec);
    out->duration_ms = -1; /* unless the run is still among the stored ones */
    for (const struct fsm_run *x = runs; x < runs + count; x++)
        if (x->state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED &&
            x->ended_ms == out->success_ms)
            out->duration_ms = fsm_run_duration_ms(x);
}

static void add_queues_of(const struct fsm *f, struct metrics_schedules *all,
                          const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena) {
    struct wire_reader fields = wire_reader_of(slice_of(rec->spec.data, rec->spec.len));
    struct record_step step;

    add_queue(f, all, rec->queue);
    while (rec->workflow && record_next_step(&fields, &step, NULL) == 0) {
        const char *queue = message_text(record_spec_queue(step.job), arena);

        if (queue)
            add_queue(f, all, queue);
    }
}

void metrics_schedules_read(struct api *a, struct metrics_schedules *all) {
    struct fsm *f = replica_fsm(a->replica);
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_BYTES_MAX};

    add_queue(f, all, SCHEMA_JOB_SPEC_QUEUE_DEFAULT);
    for (const struct fsm_schedule *s = fsm_schedule_first(f);
         s && all->count < a->o.metric_schedules_max; s = s->next) {
        struct metrics_schedule *out = &all->items[all->count];
        Chronos__Internal__V1__ScheduleRecord *rec;

        arena_clear(&arena);
        if (fsm_read_schedule(f, s->seq, &arena, &rec) != 0)
            break; /* keep the rest of the page; chronos_schedules_omitted shows the loss */
        (void) snprintf(out->name, sizeof(out->name), "%s", rec->name);
        (void) snprintf(out->queue, sizeof(out->queue), "%s", rec->queue);
        out->missed = rec->missed;
        all->last_seq = s->seq;
        take_last_success(rec, out);
        add_queues_of(f, all, rec, &arena);
        all->count++;
    }
}

void metrics_schedules_write(struct api *a, const struct metrics_schedules *all,
                             struct metrics_text *t) {
    const struct metrics_schedule *end = all->items + all->count;

    if (!replica_is_leader(a->replica))
        return;
    metrics_begin(t, "chronos_schedule_last_success_timestamp_seconds");
    for (const struct metrics_schedule *s = all->items; s < end; s++)
        metrics_ms(t, METRICS_LABELS("schedule", s->name), s->success_ms);
    metrics_begin(t, "chronos_schedule_last_success_duration_seconds");
    for (const struct metrics_schedule *s = all->items; s < end; s++)
        if (s->duration_ms >= 0)
            metrics_ms(t, METRICS_LABELS("schedule", s->name), s->duration_ms);
    metrics_begin(t, "chronos_schedule_missed_ticks");
    for (const struct metrics_schedule *s = all->items; s < end; s++)
        if (s->missed > 0)
            metrics_value(t, METRICS_LABELS("schedule", s->name, "queue", s->queue), s->missed);
    metrics_begin(t, "chronos_schedules_omitted");
    metrics_value(t, NULL, fsm_schedules_count(replica_fsm(a->replica)) - all->count);
}
