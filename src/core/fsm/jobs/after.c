/* Dependencies between jobs.
 *
 * A dependent job is held until its rule is met: all of its upstream jobs have completed, all have
 * finished, or one has failed. If the rule can no longer be met, the job is cancelled, and the
 * reason is stored in its record. A step of a workflow is marked as skipped instead, but only when
 * all of its upstream steps have finished. It also waits for its indirect upstream steps, because a
 * step in between can finish early. A job that depends on a whole run has all its steps as upstream
 * jobs, and waits for all of them under every rule.
 *
 * The graph is kept in memory and rebuilt from the records of the dependents. A job has at most
 * FSM_DEPENDENTS_MAX dependents, and one command processes at most that many. If a command exceeds
 * this budget, as when a long chain is cancelled, the remaining upstream jobs are marked as
 * "unprocessed" in their records. Later DueJobs commands process them, lowest job number first.
 * Every node thus makes the same decisions in each command, even if it restarted in between.
 * Thread: the loop. */
#include "core/fsm/jobs/after_internal.h"

#include "core/fsm/jobs/batch_internal.h"
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/store.h"
#include "lib/job/job_id.h"
#include "base/array.h"
#include "base/heap.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define RULE(x) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_##x

static bool completed(int32_t state) {
    return state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED;
}

enum after_outcome after_outcome_of(const struct record_job *rec) {
    if (completed(rec->state))
        return AFTER_COMPLETED;
    if (rec->state == (int32_t) S_CANCELLED && record_job_is_rejected(rec))
        return AFTER_REJECTED;
    return rec->skipped == STEP_SKIP(NOT_NEEDED) ? AFTER_NOT_NEEDED : AFTER_FAILED;
}

/* ---- arrays of job numbers ------------------------------------------------------------------- */

static int push(uint64_t **items, size_t *count, size_t *cap, uint64_t seq) {
    if (ARRAY_RESERVE(*items, *cap, *count + 1) < 0)
        return -ENOMEM;
    (*items)[(*count)++] = seq;
    return 0;
}

static bool is_older(uint64_t a, uint64_t b) {
    return a < b;
}

static void put_unprocessed(struct after *x, size_t i, uint64_t seq) {
    x->unprocessed[i] = seq;
}

DEFINE_HEAP(heap, uint64_t, is_older, put_unprocessed);

static int push_unprocessed(struct after *x, uint64_t seq) {
    int r = push(&x->unprocessed, &x->unprocessed_count, &x->unprocessed_cap, seq);

    if (r == 0)
        heap_sift(x, x->unprocessed, x->unprocessed_count, x->unprocessed_count - 1, seq);
    return r;
}

static void pop_unprocessed(struct after *x) {
    ASSERT(x->unprocessed_count > 0);
    x->unprocessed_count--;
    heap_down(x, x->unprocessed, x->unprocessed_count, 0, x->unprocessed[x->unprocessed_count]);
}

int after_next_upstream(struct wire_reader *ids, uint64_t *ret) {
    char id[JOB_ID_BYTES_MAX] = "";
    struct wire_field field;
    int r = wire_next(ids, &field);

    if (r != 0)
        return r > 0 ? 1 : ERR_CORRUPT;
    if (field.number != 1 || field.type != WIRE_LEN || field.bytes.len >= sizeof(id))
        return ERR_CORRUPT;
    memcpy(id, field.bytes.data, field.bytes.len);
    return job_id_parse(id, ret) == 0 ? 0 : ERR_CORRUPT;
}

/* Like after_next_upstream(), but continues with the indirect upstream steps of @rec. *@i counts
 * those.
 */
static int next_awaited(const struct record_job *rec, struct wire_reader *ids, size_t *i,
                        uint64_t *ret) {
    int r = after_next_upstream(ids, ret);

    if (r != 1 || *i == rec->after_indirect.len)
        return r;
    *ret = rec->run_first + rec->after_indirect.data[(*i)++];
    return 0;
}

/* ---- the dependency graph -------------------------------------------------------------------- */

static void free_upstream(struct after_upstream *l) {
    free(l->dependents);
    free(l);
}

static struct after_upstream *upstream_new(struct fsm *f, uint64_t seq) {
    struct after_upstream *l = calloc(1, sizeof(*l));

    if (l && u64map_put(&f->after.upstreams, seq, l) < 0) {
        free(l);
        return NULL;
    }
    return l;
}

/* Frees the graph node of the upstream job @seq, unless it has dependents or its outcome has yet to
 * be passed on to them. */
static void drop_upstream(struct fsm *f, uint64_t seq) {
    struct after_upstream *l = u64map_get(&f->after.upstreams, seq);

    if (!l || l->count > 0 || l->unprocessed)
        return;
    (void) u64map_del(&f->after.upstreams, seq);
    free_upstream(l);
}

int after_link(struct fsm *f, uint64_t seq, const struct record_job *rec) {
    struct wire_reader ids = wire_reader_of(rec->after);
    const size_t most = rec->after.len + rec->after_indirect.len;
    struct after_dependent *x = calloc(1, sizeof(*x) + most * sizeof(x->upstreams[0]));
    size_t indirect = 0;
    uint64_t upstream;
    int r;

    if (!x || u64map_put(&f->after.dependents, seq, x) < 0) {
        free(x);
        return -ENOMEM;
    }
    x->when = rec->after_when;
    x->is_step = rec->step.len > 0;
    x->run_if_cancelled = rec->run_if_cancelled;
    x->after_run = rec->after_run_jobs > 0;
    x->upstream_not_needed = rec->upstream_not_needed;
    x->upstream_failed = rec->upstream_failed;
    while ((r = next_awaited(rec, &ids, &indirect, &upstream)) == 0) {
        struct after_upstream *l = u64map_get(&f->after.upstreams, upstream);

        if (upstream == 0 || upstream >= seq)
            return ERR_CORRUPT;
        if (!l)
            l = upstream_new(f, upstream);
        if (!l || push(&l->dependents, &l->count, &l->cap, seq) < 0)
            return -ENOMEM;
        x->upstreams[x->count++] = upstream;
        x->direct += indirect == 0;
        x->open += after_is_open(f, upstream);
    }
    return r < 0 ? ERR_CORRUPT : 0;
}

void after_unlink(struct fsm *f, uint64_t seq) {
    struct after_dependent *x = u64map_del(&f->after.dependents, seq);

    ASSERT(x);
    for (size_t i = 0; i < x->count; i++) {
        struct after_upstream *l = u64map_get(&f->after.upstreams, x->upstreams[i]);
        size_t at = 0;

        while (l->dependents[at] != seq)
            at++;
        l->dependents[at] = l->dependents[--l->count];
        drop_upstream(f, x->upstreams[i]);
    }
    free(x);
}

void after_free(struct fsm *f) {
    struct u64map_slot *s;
    size_t pos = 0;

    while ((s = u64map_next(&f->after.dependents, &pos)))
        free(s->value);
    pos = 0;
    while ((s = u64map_next(&f->after.upstreams, &pos)))
        free_upstream(s->value);
    u64map_done(&f->after.dependents);
    u64map_done(&f->after.upstreams);
    u64map_done(&f->after.inputs);
    u64map_done(&f->after.finished);
    free(f->after.unprocessed);
    free(f->after.ended);
}

bool after_is_unprocessed(const struct fsm *f, uint64_t seq) {
    const struct after_upstream *l = u64map_get(&f->after.upstreams, seq);

    return l && l->unprocessed;
}

uint64_t after_first_unprocessed(const struct fsm *f) {
    return f->after.unprocessed_count > 0 ? f->after.unprocessed[0] : UINT64_MAX;
}

bool after_matches(const struct fsm *f, uint64_t seq, const struct record_job *rec) {
    const struct after_dependent *x = u64map_get(&f->after.dependents, seq);
    struct wire_reader ids = wire_reader_of(rec->after);
    size_t open = 0, i = 0, indirect = 0;
    uint64_t upstream;

    if (!(jobs_holds(rec) & FSM_HOLD_AFTER))
        return !x;
    if (!x || x->when != rec->after_when || x->upstream_not_needed != rec->upstream_not_needed ||
        x->upstream_failed != rec->upstream_failed)
        return false;
    for (; next_awaited(rec, &ids, &indirect, &upstream) == 0; i++) {
        const struct after_upstream *l = u64map_get(&f->after.upstreams, upstream);
        bool linked = false;

        for (size_t k = 0; l && k < l->count; k++)
            linked = linked || l->dependents[k] == seq;
        if (i >= x->count || x->upstreams[i] != upstream || !linked)
            return false;
        open += after_is_open(f, upstream);
    }
    return i == x->count && open == x->open;
}

size_t fsm_after_open(const struct fsm *f, uint64_t seq, uint64_t *ret_first) {
    const struct after_dependent *x = u64map_get(&f->after.dependents, seq);
    size_t open = 0;

    *ret_first = 0;
    for (size_t i = 0; x && i < x->count && !(i == x->direct && open > 0); i++)
        if (after_is_open(f, x->upstreams[i]) && open++ == 0)
            *ret_first = x->upstreams[i];
    return open;
}

bool fsm_after_needs(const struct fsm *f, uint64_t seq) {
    return u64map_get(&f->after.upstreams, seq) ||
           (f->feature_level >= FSM_WORKFLOW_LEVEL && u64map_get(&f->after.inputs, seq));
}

int after_keep_inputs(struct fsm *f, const struct record_job *rec) {
    struct wire_reader ids = wire_reader_of(rec->after);
    uint64_t upstream;
    int r;

    while ((r = after_next_upstream(&ids, &upstream)) == 0) {
        uintptr_t count = (uintptr_t) u64map_get(&f->after.inputs, upstream);

        if (upstream == 0)
            return ERR_CORRUPT;
        if (u64map_put(&f->after.inputs, upstream, (void *) (count + 1)) < 0)
            return -ENOMEM;
    }
    return MIN(r, 0);
}

void after_drop_inputs(struct fsm *f, const struct record_job *rec) {
    struct wire_reader ids = wire_reader_of(rec->after);
    uint64_t upstream;

    while (after_next_upstream(&ids, &upstream) == 0) {
        uintptr_t count = (uintptr_t) u64map_del(&f->after.inputs, upstream);
        /* The deletion has made room, so this does not allocate. */
        int r = count > 1 ? u64map_put(&f->after.inputs, upstream, (void *) (count - 1)) : 0;

        ASSERT(count > 0 && r == 0);
    }
}

/* ---- when an upstream job finishes ----------------------------------------------------------- */

int after_ends(struct fsm *f, uint64_t seq, struct record_job *rec) {
    struct after_upstream *l = u64map_get(&f->after.upstreams, seq);
    struct after *x = &f->after;

    if (!l)
        return 0;
    ASSERT(l->count > 0 && !l->unprocessed);
    l->outcome = after_outcome_of(rec);
    l->unprocessed = true;
    if (l->count > x->room) {
        rec->after_untold = true;
        return push_unprocessed(x, seq);
    }
    x->room -= l->count;
    return push(&x->ended, &x->ended_count, &x->ended_cap, seq);
}

int after_load_unprocessed(struct fsm *f, uint64_t seq, const struct record_job *rec) {
    struct after_upstream *l = upstream_new(f, seq);

    if (!l)
        return -ENOMEM;
    l->outcome = after_outcome_of(rec);
    l->unprocessed = true;
    return push_unprocessed(&f->after, seq);
}

static int release(struct fsm *f, struct apply *a, struct fsm_job *j) {
    struct overlay_entry *e;
    struct record_job rec;
    int r = jobs_load(f, a, j, &rec, &e);

    if (r == 0)
        r = webhook_check_inputs(f, &rec);
    if (r < 0)
        return r;
    rec.after_met = true;
    after_unlink(f, j->seq);
    return jobs_release(f, a, j, &rec, e);
}

static int cancel(struct fsm *f, struct apply *a, struct fsm_job *j, int32_t when,
                  uint64_t upstream) {
    char id[JOB_ID_BYTES_MAX], text[128];
    const struct after_dependent *x = u64map_get(&f->after.dependents, j->seq);
    int r = f->feature_level >= FSM_BATCH_LEVEL && when == (int32_t) RULE(ALL_SUCCESS)
                ? batch_note_dependent(f, a, j, x->upstreams, x->direct)
                : 0;

    if (r < 0)
        return r;
    job_id_format(upstream, id);
    if (when == (int32_t) RULE(ANY_FAILED))
        (void) snprintf(text, sizeof(text),
                        STORED_TEXT(f, "it was to follow a failure, and all completed, last job %s",
                                    "it runs only after a failure, but all its dependencies "
                                    "completed (the last was %s)"),
                        id);
    else
        (void) snprintf(text, sizeof(text),
                        STORED_TEXT(f, "job %s, which it was to follow, did not complete",
                                    "its dependency %s did not complete"),
                        id);
    return jobs_cancel_because(f, a, j, text);
}

int after_judge(struct fsm *f, struct apply *a, uint64_t seq, const struct after_request *w) {
    uint64_t upstream = w->decided > 0 ? w->decided : w->upstreams[w->count - 1];

    return after_is_hopeless(w) ? cancel(f, a, seqmap_get(&f->jobs, seq), w->when, upstream) : 0;
}

static int skip_after_failure(struct fsm *f, struct apply *a, struct fsm_job *j,
                              uint64_t upstream) {
    struct record_job rec;
    char text[128];
    int r = jobs_read_ended(f, a, upstream, &rec);

    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    (void) snprintf(text, sizeof(text), "skipped because the step %.*s did not complete",
                    (int) rec.step.len, (const char *) rec.step.data);
    return jobs_skip(f, a, j, STEP_SKIP(UPSTREAM_FAILED), text);
}

static int skip_not_needed(struct fsm *f, struct apply *a, struct fsm_job *j, int32_t when) {
    return jobs_skip(f, a, j, STEP_SKIP(NOT_NEEDED),
                     when == (int32_t) RULE(ANY_FAILED)
                         ? "skipped because no upstream step failed"
                         : "skipped because an upstream step was not needed");
}

int jobs_skip_if_not_needed(struct fsm *f, struct apply *a, uint64_t seq) {
    const struct after_dependent *x = u64map_get(&f->after.dependents, seq);

    return x && x->open == 0 ? skip_not_needed(f, a, seqmap_get(&f->jobs, seq), x->when) : 0;
}

/* Records that the upstream job @upstream did not complete. The job waits for its other upstream
 * jobs nevertheless. Otherwise, a cleanup step after it would run while they are still running, and
 * the reason for skipping it would depend on their order. */
static int note_not_completed(struct fsm *f, struct apply *a, const struct fsm_job *j,
                              struct after_dependent *x, uint64_t upstream, bool failed) {
    struct overlay_entry *e;
    struct record_job rec;
    int r = jobs_load(f, a, j, &rec, &e);

    if (failed)
        rec.upstream_failed = x->upstream_failed = upstream;
    else
        rec.upstream_not_needed = x->upstream_not_needed = true;
    return r < 0 ? r : jobs_put_unfinished(f, &rec, e);
}

static bool is_direct(const struct after_dependent *x, uint64_t upstream) {
    for (size_t i = 0; i < x->direct; i++)
        if (x->upstreams[i] == upstream)
            return true;
    return false;
}

uint64_t fsm_after_next_dependent(const struct fsm *f, uint64_t seq, size_t *pos) {
    const struct after_upstream *l = u64map_get(&f->after.upstreams, seq);

    while (l && *pos < l->count) {
        const uint64_t dependent = l->dependents[(*pos)++];
        const struct after_dependent *x = u64map_get(&f->after.dependents, dependent);

        if (x->when != (int32_t) RULE(ANY_FAILED) && !x->after_run && is_direct(x, seq))
            return dependent;
    }
    return 0;
}

size_t fsm_after_dependents(const struct fsm *f, uint64_t seq, const uint64_t **ret) {
    const struct after_upstream *l = u64map_get(&f->after.upstreams, seq);

    *ret = l ? l->dependents : NULL;
    return l ? l->count : 0;
}

/* Like process_dependent(), for a job that depends on a whole run. */
static int process_run_dependent(struct fsm *f, struct apply *a, struct fsm_job *j,
                                 struct after_dependent *x, uint64_t upstream,
                                 enum after_outcome outcome) {
    int r = 0;

    if (after_fails_run(outcome) && x->upstream_failed == 0 && x->when != (int32_t) RULE(ALL_DONE))
        r = note_not_completed(f, a, j, x, upstream, /* failed= */ true);
    if (r < 0 || x->open > 0)
        return r;
    if ((x->upstream_failed > 0) == (x->when == (int32_t) RULE(ANY_FAILED)))
        return release(f, a, j);
    return cancel(f, a, j, x->when, x->upstream_failed > 0 ? x->upstream_failed : upstream);
}

/* Releases @j, whose rule is met, or skips it if an approval that it needs was not given. */
static int release_if_approved(struct fsm *f, struct apply *a, struct fsm_job *j,
                               const struct after_dependent *x) {
    struct after_guards g;
    const int r = after_read_guards(f, a, j, x, &g);

    if (r < 0 || g.outcome == AFTER_COMPLETED)
        return r < 0 ? r : release(f, a, j);
    return g.outcome == AFTER_FAILED ? skip_after_failure(f, a, j, g.seq)
                                     : skip_not_needed(f, a, j, RULE(ALL_SUCCESS));
}

static int process_dependent(struct fsm *f, struct apply *a, uint64_t seq, uint64_t upstream,
                             enum after_outcome outcome) {
    struct after_dependent *x = u64map_get(&f->after.dependents, seq);
    struct fsm_job *j = seqmap_get(&f->jobs, seq);
    bool failed;
    int r = 0;

    if (!x)
        return 0; /* another upstream job already released or cancelled it */
    ASSERT(j && x->open > 0);
    x->open--;
    if (x->after_run)
        return process_run_dependent(f, a, j, x, upstream, outcome);
    if (!is_direct(x, upstream))
        outcome = AFTER_COMPLETED;
    failed = x->is_step ? outcome == AFTER_FAILED : outcome != AFTER_COMPLETED;
    if (x->when == (int32_t) RULE(ALL_SUCCESS) && failed && !x->is_step)
        return cancel(f, a, j, x->when, upstream);
    if (x->when == (int32_t) RULE(ANY_FAILED) && failed && !x->run_if_cancelled &&
        x->upstream_failed == 0) {
        struct after_guards g;

        r = after_read_guards(f, a, j, x, &g);
        if (r < 0 || !g.is_mixed) /* a mixed step waits for all upstream steps */
            return r < 0 ? r : release(f, a, j);
    }
    if (x->upstream_failed == 0 &&
        (x->when == (int32_t) RULE(ALL_SUCCESS) ? outcome != AFTER_COMPLETED
                                                : x->when == (int32_t) RULE(ANY_FAILED) && failed))
        r = note_not_completed(f, a, j, x, upstream, failed);
    if (r < 0 || x->open > 0)
        return r;
    if (x->upstream_failed > 0 && x->when == (int32_t) RULE(ANY_FAILED))
        return release_if_approved(f, a, j, x);
    if (x->upstream_failed > 0)
        return skip_after_failure(f, a, j, x->upstream_failed);
    if (x->when != (int32_t) RULE(ANY_FAILED) && !x->upstream_not_needed)
        return release_if_approved(f, a, j, x);
    return x->is_step ? skip_not_needed(f, a, j, x->when) : cancel(f, a, j, x->when, upstream);
}

static int process_upstream(struct fsm *f, struct apply *a, uint64_t upstream) {
    struct after_upstream *l = u64map_get(&f->after.upstreams, upstream);
    size_t n = l->count;
    enum after_outcome outcome = l->outcome;
    uint64_t *dependents = arena_alloc(&f->arena, (n + 1) * sizeof(*dependents));
    int r = 0;

    if (!dependents)
        return -ENOMEM;
    if (n > 0)
        memcpy(dependents, l->dependents, n * sizeof(*dependents));
    qsort(dependents, n, sizeof(*dependents), array_compare_u64);
    l->unprocessed = false;
    for (size_t i = 0; i < n && r == 0; i++)
        r = process_dependent(f, a, dependents[i], upstream, outcome);
    drop_upstream(f, upstream);
    return r;
}

void after_command(struct fsm *f) {
    f->after.room = FSM_DEPENDENTS_MAX;
    u64map_done(&f->after.finished);
}

int after_settle(struct fsm *f, struct apply *a) {
    int r = 0;

    for (size_t i = 0; i < f->after.ended_count && r == 0; i++)
        r = process_upstream(f, a, f->after.ended[i]);
    f->after.ended_count = 0;
    return r;
}

static int mark_processed(struct fsm *f, struct apply *a, uint64_t seq) {
    struct overlay_entry *e;
    struct record_job rec;
    int r = jobs_open_ended(f, a, seq, &rec, &e);

    rec.after_untold = false;
    return r < 0 ? r : jobs_put_ended(f, &rec, e);
}

int after_resume(struct fsm *f, struct apply *a) {
    struct after *x = &f->after;
    int r = 0;

    while (r == 0 && x->unprocessed_count > 0) {
        uint64_t seq = x->unprocessed[0];
        const struct after_upstream *l = u64map_get(&x->upstreams, seq);

        if (l->count > x->room)
            break;
        x->room -= l->count;
        pop_unprocessed(x);
        r = push(&x->ended, &x->ended_count, &x->ended_cap, seq);
        if (r == 0)
            r = mark_processed(f, a, seq);
    }
    return r;
}
