/* The jobs of a workflow's run.
 *
 * Steps are ordinary jobs with dependencies (after.c). This file adds the facts that concern the
 * run as a whole. They are stored in the run's first job and not in the schedule, because a run
 * outlives the deletion of its schedule. Thread: the loop. */
#include "core/fsm/jobs/after_internal.h"
#include "core/fsm/jobs/batch_internal.h"
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/store.h"
#include "core/fsm/workflows/workflows_shared.h"

#include <errno.h>

#define SUMMARY_BYTES_MAX 64

int steps_admit(struct fsm *f, struct apply *a, const struct admission *x, const uint64_t *upstream,
                size_t count, int32_t when, struct fsm_result *res) {
    struct after_request after = {.count = count, .dependents = 1, .when = when};
    struct admission step = *x;

    ASSERT(count <= FSM_AFTER_MAX);
    for (size_t i = 0; i < count; i++) {
        after.upstreams[i] = upstream[i];
        after.open += seqmap_get(&f->jobs, upstream[i]) != NULL;
    }
    for (size_t i = 0; i < x->job.after_indirect.len; i++)
        after.open +=
            seqmap_get(&f->jobs, x->job.run_first + x->job.after_indirect.data[i]) != NULL;
    step.after = &after;
    return admission_create(f, a, &step, res);
}

int steps_for_each(struct fsm *f, struct record_job *rec, uint64_t source, uint64_t previous) {
    const struct record_batch b = {.for_each = source, .previous = previous};
    uint8_t encoded[BATCH_RECORD_BYTES_MAX];

    rec->batch = batch_encode(&b, encoded);
    rec->batch.data = arena_memdup(&f->arena, encoded, rec->batch.len);
    return rec->batch.data ? 0 : -ENOMEM;
}

static int read_job(struct fsm *f, uint64_t seq, struct record_job *ret) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    int r = store_read_flat(f, record_job_key(seq, key), &record_shape_job, ret);

    return r == STORE_NOT_FOUND ? FSM_READ_NOT_FOUND : r;
}

int fsm_read_run_jobs(struct fsm *f, uint64_t seq, struct fsm_run_jobs *ret) {
    struct record_run_step step;
    struct wire_reader steps;
    struct wire_field field;
    struct record_job rec;
    int r = read_job(f, seq, &rec);

    if (r == 0 && rec.run_first > 0 && rec.run_first != seq)
        r = read_job(f, rec.run_first, &rec);
    if (r != 0)
        return r;
    *ret = (struct fsm_run_jobs){.first = rec.run_first, .rerun_as = rec.rerun_as};
    for (steps = wire_reader_of(rec.run_steps); wire_next(&steps, &field) == 0;) {
        if (ret->count == FSM_AFTER_MAX ||
            record_decode(&record_shape_run_step, field.bytes, &step, NULL) < 0)
            return ERR_CORRUPT;
        ret->seqs[ret->count++] = step.job_seq;
    }
    return 0;
}

static bool has_unfinished_job(const struct fsm *f, uint64_t first, uint32_t count) {
    for (uint64_t seq = first + count; seq > first; seq--)
        if (seqmap_get(&f->jobs, seq - 1))
            return true;
    return false;
}

bool steps_are_open(const struct fsm *f, uint64_t first, uint32_t count) {
    for (uint64_t seq = first; seq < first + count; seq++)
        if (after_is_unprocessed(f, seq))
            return true;
    return has_unfinished_job(f, first, count);
}

static void add_to_summary(struct record_run_summary *s, const struct record_job *rec) {
    if (rec->state == (int32_t) S_FAILED)
        s->state = S_FAILED;
    else if (rec->state == (int32_t) S_CANCELLED && !rec->skipped && s->state != (int32_t) S_FAILED)
        s->state = S_CANCELLED;
    s->bytes += rec->bytes;
    s->run_bytes = MAX(s->run_bytes, rec->run_bytes);
}

int steps_job_ended(struct fsm *f, struct apply *a, uint64_t first, uint32_t count) {
    struct record_run_summary s = {.state = S_COMPLETED, .ended_ms = a->now_ms - f->clock_steps_ms};
    uint8_t packed[SUMMARY_BYTES_MAX], *end;
    int64_t worked_until_ms = 0;
    struct overlay_entry *e;
    struct record_job rec;
    int r;

    if (has_unfinished_job(f, first, count))
        return 0;
    for (uint64_t seq = first; seq < first + count; seq++) {
        r = jobs_read_ended(f, a, seq, &rec);
        if (r != 0)
            return r < 0 ? r : ERR_CORRUPT;
        add_to_summary(&s, &rec);
        worked_until_ms = MAX(worked_until_ms, rec.finished_at_ms - rec.report_delay_ms);
    }
    if (f->feature_level >= FSM_LATE_REPORT_LEVEL)
        s.report_delay_ms = MAX(a->now_ms - worked_until_ms, (int64_t) 0);
    r = jobs_open_ended(f, a, first, &rec, &e);
    end = wire_encode(record_shape_run_summary.table, record_shape_run_summary.len, &s, packed);
    rec.run_summary = slice_of(packed, (size_t) (end - packed));
    return r < 0 ? r : jobs_put_ended(f, &rec, e);
}

bool steps_summary(const struct record_job *first, struct record_run_summary *ret) {
    return first->run_summary.len > 0 &&
           record_decode(&record_shape_run_summary, first->run_summary, ret, NULL) == 0;
}

int steps_link_rerun(struct fsm *f, struct apply *a, uint64_t first, uint64_t rerun) {
    struct overlay_entry *e;
    struct record_job rec;
    int r = jobs_open_ended(f, a, first, &rec, &e);
    const uint64_t end = first + (f->feature_level >= FSM_FAILURES_LEVEL ? rec.run_jobs : 0);

    rec.rerun_as = rerun;
    if (r == 0)
        r = jobs_put_ended(f, &rec, e);
    for (uint64_t seq = first; r == 0 && seq < end; seq++) {
        r = jobs_open_ended(f, a, seq, &rec, &e);
        if (r == 0)
            r = jobs_close_failure(f, a, &rec, /* by_newer_job= */ true);
        rec.rerun = rec.state == (int32_t) S_FAILED;
        if (r == 0 && rec.rerun)
            r = jobs_put_ended(f, &rec, e);
    }
    return r;
}
