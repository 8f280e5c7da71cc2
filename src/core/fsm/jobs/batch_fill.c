/* Creates the members of a step with for_each, and those of a retried batch. See batch.c.
 *
 * A slot whose member completed in the previous batch is copied, and any other slot gets a new job.
 * A batch that is being cancelled copies all remaining slots, so that it can be repeated in turn
 * without losing a result. Thread: the loop. */
#include "core/fsm/jobs/batch_internal.h"

#include "core/fsm/schedules/schedules_shared.h"
#include "lib/codec/json_valid.h"

#include <errno.h>

/* The items of a step. */
struct items {
    struct fsm_slots source; /* `batch` is 0 unless the items are the results of another step */
    uint32_t count;
    struct slice values[FSM_BATCH_ITEMS_MAX]; /* in the arena; set unless there is a source */
};

/* Reads the result of the finished job @seq into the arena. Returns like fsm_job_result(). */
static int read_result(struct fsm *f, struct apply *a, uint64_t seq, struct record_job *ret_rec,
                       struct slice *ret, struct errtext *ret_why) {
    int r = jobs_read_ended(f, a, seq, ret_rec);

    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    r = fsm_job_result(ret_rec, &f->arena, ret, ret_why);
    if (r != 0)
        return r;
    a->created_bytes += ret->len;
    ret->data = arena_memdup(&f->arena, ret->data, ret->len);
    return ret->data ? 0 : -ENOMEM;
}

/* Splits the valid JSON @array into its elements. Returns false if they are too many. */
static bool split(struct slice array, struct items *ret) {
    const uint8_t *start = array.data + 1, *p = start;

    for (unsigned depth = 1; depth > 0; p = *p == '"' ? json_skip_string(p) : p + 1) {
        depth += *p == '[' || *p == '{';
        depth -= *p == ']' || *p == '}';
        if ((depth > 0 && (depth > 1 || *p != ',')) || p == start)
            continue;
        if (ret->count == FSM_BATCH_ITEMS_MAX)
            return false;
        ret->values[ret->count++] = slice_of(start, (size_t) (p - start));
        start = p + 1;
    }
    return true;
}

/* Reads the items from the job @source. If they are invalid, sets *ret_problem. */
static int read_items(struct fsm *f, struct apply *a, uint64_t source, struct items *ret,
                      const char **ret_problem) {
    struct record_job rec;
    struct errtext why;
    struct slice json;
    int r = read_result(f, a, source, &rec, &json, &why);

    if (r < 0)
        return r;
    ret->source = (struct fsm_slots){.batch = rec.batch.len > 0 ? source : 0};
    ret->count = fsm_batch_of(&rec).total;
    if (rec.batch.len > 0)
        return 0;
    if (r == 0 && json_is_valid(json, NULL)) {
        json.len = json_compact(json, (void *) (uintptr_t) json.data);
        if (json.data[0] == '[' && split(json, ret))
            return 0;
    } else {
        json = slice_of_text(r == 0 ? "invalid JSON" : "a response that cannot be passed on");
    }
    if (json.data[0] == '[')
        *ret_problem =
            arena_printf(&f->arena,
                         "for_each: the step %.*s returned more than 1,000 items; return "
                         "groups of items or use a batch, and rerun with --from %.*s",
                         (int) rec.step.len, (const char *) rec.step.data, (int) rec.step.len,
                         (const char *) rec.step.data);
    else
        *ret_problem = arena_printf(
            &f->arena, "for_each: the step %.*s must return a JSON array, but returned %.*s",
            (int) rec.step.len, (const char *) rec.step.data, (int) utf8_cut(json, 100),
            (const char *) json.data);
    return *ret_problem ? 0 : -ENOMEM;
}

int batch_start_step(struct fsm *f, struct apply *a, struct batch *b) {
    const char *problem = NULL;
    struct items items;
    int r = read_items(f, a, b->state.for_each, &items, &problem);

    if (r < 0)
        return r;
    if (problem) {
        b->rec.failure_reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START;
        b->rec.failure_message = slice_of_text(problem);
        return jobs_transition(f, a, b->job, &b->rec, b->entry, JOB_EVENT_EXPIRE);
    }
    b->state.closed = true;
    b->state.total = b->state.fill_end = items.count;
    b->rec.started_at_ms = a->now_ms;
    jobs_began(f, &b->rec);
    r = batch_save(f, a, b);
    return r < 0 ? r : schedules_run_began(f, a, &b->rec, b->job->seq);
}

/* Lets the new item @rec of the step @b resume from the checkpoint of the job @seq, whose record is
 * @old, if both have the same inputs. That job can be several reruns old. */
static int resume_item(struct fsm *f, struct apply *a, const struct batch *b, uint64_t seq,
                       const struct record_job *old, struct record_job *rec) {
    struct slice spec = old->spec;
    struct record_job old_step;
    int r = 0;

    if (old->checkpoint_bytes == 0 || !slice_equal(old->params, rec->params))
        return 0;
    if (old->input_bytes > 0)
        r = large_input_read(f, seq, &f->arena, &spec);
    a->created_bytes += old->input_bytes;
    if (r < 0 || !checkpoint_applies(spec, rec->spec))
        return r;
    r = jobs_read_ended(f, a, old->member_of, &old_step);
    if (r != 0)
        return MIN(r, 0);
    a->created_bytes += old_step.spec.len;
    r = checkpoint_same_upstream(old_step.after, b->rec.after);
    rec->resumes = r > 0 ? seq : 0;
    return MIN(r, 0);
}

/* Creates the job for the item @position of the step @b, whose whole spec is @spec. @slot has the
 * job of the previous run, if any, and receives the new one. An item that is an unusable response
 * gets no job, and counts as failed. */
static int create_item(struct fsm *f, struct apply *a, const struct batch *b, struct slice spec,
                       struct items *items, uint32_t position, struct fsm_slot *slot) {
    struct admission x = {.job = {.spec = spec,
                                  .queue = b->rec.queue,
                                  .max_attempts = b->rec.max_attempts,
                                  .schedule = b->rec.schedule,
                                  .schedule_generation = b->rec.schedule_generation,
                                  .schedule_revision = b->rec.schedule_revision,
                                  .tick_s = b->rec.tick_s,
                                  .last_completed_s = b->rec.last_completed_s,
                                  .covers = completed_ticks_coverage(f, &b->rec),
                                  .step = b->rec.step,
                                  .params = b->rec.params,
                                  .member_of = b->job->seq,
                                  .position = position,
                                  .repeats = slot->seq,
                                  .item_run = b->rec.run_first,
                                  .item_schedule = b->rec.schedule_seq}};
    struct record_job rec;
    struct fsm_slot source;
    struct errtext why;
    int r = slot->seq > 0 ? jobs_read_ended(f, a, slot->seq, &rec) : 0;

    if (r < 0)
        return r;
    if (slot->seq > 0)
        x.job.retry_origin = r == 0 ? record_job_origin(slot->seq, &rec) : slot->seq;
    r = slot->seq > 0 && r == 0 ? resume_item(f, a, b, slot->seq, &rec, &x.job) : 0;
    if (r < 0)
        return r;
    if (items->source.batch == 0)
        x.job.item = items->values[position];
    else if ((r = fsm_batch_slot(f, &items->source, position, &source)) == 0)
        r = read_result(f, a, source.seq, &rec, &x.job.item, &why);
    *slot = (struct fsm_slot){.state = r > 0 ? S_FAILED : S_NONE};
    a->created_bytes += x.job.params.len;
    return r != 0 ? MIN(r, 0) : admission_create_member(f, a, &x.job, &slot->seq);
}

int batch_fill(struct fsm *f, struct apply *a, struct batch *b) {
    struct fsm_slots previous = {.batch = b->state.previous};
    struct record_batch *s = &b->state;
    struct slice spec = b->rec.spec;
    const char *problem = NULL;
    struct items items = {.count = 0};
    int r = s->for_each > 0 ? read_items(f, a, s->for_each, &items, &problem) : 0;

    if (problem || (r == 0 && s->for_each > 0 && items.count != s->total))
        return ERR_CORRUPT;
    if (r == 0 && b->rec.input_bytes > 0)
        r = large_input_read(f, b->job->seq, &f->arena, &spec);
    a->maker = b->rec.submitted_by;
    /* The first slot needs no budget, because reading the items may have used it up. */
    for (bool first = true;
         r == 0 && s->fill_next < s->fill_end && (first || batch_has_budget(f, a)); first = false) {
        const uint32_t position = s->fill_next++;
        struct fsm_slot slot = {.state = S_CANCELLED};

        a->batch_slots++;
        if (s->previous > 0 && (r = fsm_batch_slot(f, &previous, position, &slot)) < 0)
            break;
        s->reused += slot.state == (int32_t) S_COMPLETED;
        if (slot.state != (int32_t) S_COMPLETED && !s->cancelling)
            r = s->for_each > 0
                    ? create_item(f, a, b, spec, &items, position, &slot)
                    : jobs_retry_member(f, a, b->job->seq, position, s->from_start, &slot);
        if (r == 0)
            r = batch_put_slot(f, b, position, slot);
    }
    a->maker = (struct slice){0};
    return r < 0 ? r : batch_save(f, a, b);
}
