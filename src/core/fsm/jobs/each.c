/* RUN_ON_EACH: expands one submit into one job for each matching worker.
 *
 * The workers are chosen when the submit is applied: all permanent ones that accept new work and
 * meet the job's requirements, in order of id. The jobs have the same spec, except that each names
 * one worker as its host, so it stays on that worker even when it is retried. If no worker matches,
 * a single job waits for the first permanent worker that does. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/workers/workers_shared.h"
#include "lib/codec/wire.h"

#include <errno.h>
#include <stdio.h>

#define ADDED_BYTES_MAX (FSM_WORKER_NAME_BYTES_MAX + 8)

static bool is_able(const struct fsm_worker *w, const struct fsm_job *asks, struct slice spec) {
    return !w->apart && !w->ephemeral && fsm_can(w, asks) &&
           (!w->queues || fsm_admits_spec(w, spec));
}

static bool matches(const struct fsm *f, const struct fsm_worker *w, const struct fsm_job *asks,
                    struct slice spec) {
    return !w->lost && !w->draining && is_able(w, asks, spec) &&
           (w->registered_index >= f->begun_index || f->feature_level >= FSM_RESTORE_LEVEL);
}

static size_t open_on(const struct each_overlap *o, const struct fsm_worker *w) {
    return o ? (uintptr_t) bytesmap_get(o->open, slice_of_text(w->id)) : 0;
}

static bool is_skipped(const struct each_overlap *o, const struct fsm_worker *w) {
    return o && open_on(o, w) >= o->skip_from;
}

/* Returns the first worker from @w on that gets a job, or NULL. */
static const struct fsm_worker *from(const struct fsm *f, const struct fsm_worker *w,
                                     const struct each *e) {
    while (w && (!matches(f, w, &e->asks, e->spec) || is_skipped(e->overlap, w)))
        w = w->next;
    return w;
}

static void add_worker(struct each_workers *list, const struct fsm_worker *w) {
    const size_t len = strlen(list->ids);

    if (list->count++ < EACH_SKIPPED_IDS_MAX)
        (void) snprintf(list->ids + len, sizeof(list->ids) - len, "%s ", w->id);
}

int each_survey(const struct fsm *f, struct slice spec, const struct each_overlap *overlap,
                struct each_survey *ret) {
    _cleanup_(buf_done) struct buf requirements = {.max = FSM_RECORD_BYTES_MAX};
    struct fsm_job asks = {0};
    int r = host_requirements_load(&asks, spec, JOB_ROLE_PLAIN, &requirements);

    if (r < 0)
        return r;
    *ret = (struct each_survey){0};
    for (const struct fsm_worker *w = f->workers_first; w; w = w->next) {
        bool is_match = matches(f, w, &asks, spec);

        ret->matching += is_match;
        ret->able += is_match || is_able(w, &asks, spec);
        if (is_match && !is_skipped(overlap, w))
            ret->jobs++;
        else if (open_on(overlap, w) > 0)
            add_worker(&ret->skipped, w);
        else if (!fsm_worker_is_connected(f, w) && is_able(w, &asks, spec))
            add_worker(&ret->lost, w); /* lost, or awaited after a restore */
        else if (w->draining && is_able(w, &asks, spec))
            add_worker(&ret->drained, w);
    }
    if (ret->able == 1) /* the run's single job waits for that worker */
        ret->drained = (struct each_workers){0};
    return 0;
}

int each_update_failing(struct fsm *f, struct slice spec, struct slice id, bool failed,
                        struct slice *io_ids) {
    _cleanup_(buf_done) struct buf requirements = {.max = FSM_RECORD_BYTES_MAX};
    const struct slice old = *io_ids;
    uint8_t *ids = arena_alloc(&f->arena, old.len + id.len + 1);
    struct fsm_job asks = {0};
    size_t len = 0, count = 0;
    int r = ids ? host_requirements_load(&asks, spec, JOB_ROLE_PLAIN, &requirements) : -ENOMEM;

    if (r < 0)
        return r;
    /* The last round, at the end of the old list, handles @id. */
    for (size_t at = 0; at <= old.len && count < FSM_EACH_MAX;) {
        const uint8_t *end = at < old.len ? memchr(old.data + at, ' ', old.len - at) : NULL;
        const struct slice x = end ? slice_of(old.data + at, (size_t) (end - old.data) - at) : id;
        const struct fsm_worker *w = x.len > 0 ? workers_find(f, x) : NULL;

        at = end ? at + x.len + 1 : SIZE_MAX;
        if (!w || !is_able(w, &asks, spec) || (end ? slice_equal(x, id) : !failed))
            continue;
        memcpy(ids + len, x.data, x.len);
        len += x.len;
        ids[len++] = ' ';
        count++;
    }
    *io_ids = slice_of(ids, len);
    return 0;
}

int each_begin(struct fsm *f, struct slice spec, const struct each_overlap *overlap,
               struct each *ret) {
    int r;

    *ret =
        (struct each){.spec = spec, .overlap = overlap, .requirements.max = FSM_RECORD_BYTES_MAX};
    r = host_requirements_load(&ret->asks, spec, JOB_ROLE_PLAIN, &ret->requirements);
    if (r < 0)
        return r;
    ret->next = from(f, f->workers_first, ret);
    for (const struct fsm_worker *w = ret->next; w; w = from(f, w->next, ret))
        ret->count++;
    ret->room = arena_alloc(&f->arena, spec.len + ADDED_BYTES_MAX);
    if (!ret->room) {
        each_end(ret);
        return -ENOMEM;
    }
    if (spec.len > 0)
        memcpy(ret->room, spec.data, spec.len);
    return 0;
}

void each_next(const struct fsm *f, struct each *e, struct record_job *rec) {
    const struct fsm_worker *w = e->next;
    uint8_t *end;

    if (!w) /* no worker matches */
        return;
    end =
        wire_put_bytes(e->room + e->spec.len, FIELD_JOB_SPEC_HOST, slice_of(w->id, strlen(w->id)));
    /* This overrides the run_on value in the spec, because protobuf uses the last occurrence of a
     * field. */
    end = wire_put_varint(end, FIELD_JOB_SPEC_RUN_ON << 3 | WIRE_VARINT);
    *end++ = CHRONOS__V1__RUN_ON__RUN_ON_ONE;
    ASSERT(end <= e->room + e->spec.len + ADDED_BYTES_MAX);
    e->next = from(f, w->next, e);
    rec->spec = slice_of(e->room, (size_t) (end - e->room));
    rec->awaits_overlap = e->overlap && open_on(e->overlap, w) >= e->overlap->wait_from;
}

void each_end(struct each *e) {
    buf_done(&e->requirements);
    e->asks.requirements = NULL;
}
