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
#include "core/fsm/jobs/replace_internal.h"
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

static enum after_outcome outcome_of(const struct record_job *rec) {
    if (completed(rec->state))
        return AFTER_COMPLETED;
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

/* Reads the next upstream job from a record's list. Returns 0, 1 at the end, or ERR_CORRUPT. */
static int next_upstream(struct wire_reader *ids, uint64_t *ret) {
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

/* Like next_upstream(), but continues with the indirect upstream steps of @rec. *@i counts those.
 */
static int next_awaited(const struct record_job *rec, struct wire_reader *ids, size_t *i,
                        uint64_t *ret) {
    int r = next_upstream(ids, ret);

    if (r != 1 || *i == rec->after_indirect.len)
        return r;
    *ret = rec->run_first + rec->after_indirect.data[(*i)++];
    return 0;
}

/* ---- reading dependencies from a spec -------------------------------------------------------- */

/* Returns the number of the job that @text refers to, or 0 if it is invalid. @text is a job id
 * ("j1h") or the position of an earlier item in the same call ("#2"). If that item created several
 * jobs, the first is returned, and *ret_more is the number of jobs after it. */
static uint64_t upstream_of(const struct fsm *f, struct slice text, const struct fsm_result *res,
                            uint64_t *ret_more) {
    char id[JOB_ID_BYTES_MAX];
    uint64_t seq = 0;

    *ret_more = 0;
    if (text.len == 0 || text.len >= sizeof(id))
        return 0;
    memcpy(id, text.data, text.len);
    id[text.len] = '\0';
    if (id[0] != '#')
        return job_id_parse(id, &seq) == 0 ? seq : 0;
    for (size_t i = 1; i < text.len; i++) {
        if (id[i] < '0' || id[i] > '9')
            return 0;
        seq = seq * 10 + (uint64_t) (id[i] - '0');
    }
    if (text.len < 2 || seq >= (uint64_t) (res - f->results))
        return 0;
    if (f->results[seq].code != FSM_OK && f->results[seq].code != FSM_EXISTING)
        return 0;
    *ret_more = f->results[seq].more_jobs;
    return f->results[seq].job_seq;
}

static bool is_open(const struct fsm *f, uint64_t seq) {
    const struct after_upstream *l = u64map_get(&f->after.upstreams, seq);

    return seqmap_get(&f->jobs, seq) || (l && l->unprocessed);
}

struct finished {
    enum after_outcome outcome;
    bool is_batch, has_batches; /* the latter refers to JobRecord.after_batches */
};

/* Describes the finished job @seq in *ret. The result is cached for the current command, because a
 * record may be 1 MiB long and a call may refer to it 1,000 times. Returns 0, STORE_NOT_FOUND or a
 * negative error. */
static int read_finished(struct fsm *f, struct apply *a, uint64_t seq, struct finished *ret) {
    const uintptr_t known = (uintptr_t) u64map_get(&f->after.finished, seq);
    struct record_job rec;
    int r;

    if (known) {
        *ret = (struct finished){(enum after_outcome)(known >> 3), known & 2, known & 4};
        return 0;
    }
    r = jobs_read_ended(f, a, seq, &rec);
    if (r != 0)
        return r;
    *ret =
        (struct finished){replace_forbids_dependents(f, &rec) ? AFTER_FORBIDDEN : outcome_of(&rec),
                          rec.batch.len > 0, rec.after_batches.len > 0};
    return u64map_put(&f->after.finished, seq,
                      (void *) ((uintptr_t) ret->outcome << 3 | (ret->has_batches ? 4U : 0U) |
                                (ret->is_batch ? 2U : 0U) | 1U));
}

int after_has_batches(struct fsm *f, struct apply *a, uint64_t seq) {
    struct finished x = {0};
    const int r = read_finished(f, a, seq, &x);

    return r < 0 ? r : x.has_batches;
}

static int refuse_replaceable(struct fsm_result *res, uint64_t seq) {
    res->job_seq = seq;
    refuse(res,
           "spec.after: no job can depend on a job that was replaced or that has the unique "
           "conflict rule \"replace\"; let that job submit its next step instead");
    return 0;
}

/* Adds the upstream job @seq to @w. If it does not exist or a limit is exceeded, @res gets the
 * reason. Returns 0 or a negative error. */
static int add(struct fsm *f, struct apply *a, struct after_request *w, uint64_t seq,
               struct fsm_result *res) {
    const struct after_upstream *l = u64map_get(&f->after.upstreams, seq);
    const struct fsm_job *j = seqmap_get(&f->jobs, seq);
    struct finished x = {.is_batch = j && (j->holds & FSM_HOLD_BATCH)};
    int r;

    for (size_t i = 0; i < w->count; i++)
        if (w->upstreams[i] == seq)
            return 0;
    if (w->count == FSM_AFTER_MAX || (l && l->count + w->dependents > FSM_DEPENDENTS_MAX)) {
        res->job_seq = seq;
        refuse(res, w->count == FSM_AFTER_MAX && w->after_run
                        ? "spec.after_run: a job can depend on at most 100 jobs, counting each "
                          "step of a run"
                    : w->count == FSM_AFTER_MAX
                        ? STORED_TEXT(f, "spec.after: at most 100 jobs can be named",
                                      "spec.after: a job can depend on at most 100 jobs")
                        : STORED_TEXT(f, "spec.after: at most 1,000 jobs can wait for one",
                                      "spec.after: at most 1,000 jobs can depend on one job"));
        return 0;
    }
    if (unique_job_replaces(f, seq))
        return refuse_replaceable(res, seq);
    r = j ? 0 : seq > 0 ? read_finished(f, a, seq, &x) : STORE_NOT_FOUND;
    if (r < 0)
        return r;
    if (r == STORE_NOT_FOUND) {
        res->code = FSM_NOT_FOUND;
        res->job_seq = seq;
        return 0;
    }
    w->is_batch[w->count] = x.is_batch;
    if (is_open(f, seq)) {
        w->upstreams[w->count++] = seq;
        w->open++;
        return 0;
    }
    if (x.outcome == AFTER_FORBIDDEN)
        return refuse_replaceable(res, seq);
    w->upstreams[w->count++] = seq;
    if (w->decided == 0 && w->when != (int32_t) RULE(ALL_DONE) &&
        (w->after_run ? x.outcome == AFTER_FAILED : x.outcome != AFTER_COMPLETED))
        w->decided = seq;
    return 0;
}

/* Adds the steps of the runs that @spec names. With @newest, a run stands for its newest rerun. */
static int add_runs(struct fsm *f, struct apply *a, struct slice spec, bool newest,
                    struct after_request *w, struct fsm_result *res) {
    struct wire_reader fields = wire_reader_of(spec);
    struct wire_field field;
    int r = 0;

    while (r == 0 && res->code == FSM_OK && wire_next(&fields, &field) == 0) {
        struct fsm_run_jobs run;
        uint64_t more;

        if (field.number != FIELD_JOB_SPEC_AFTER_RUN)
            continue;
        w->after_run = true;
        res->job_seq = run.rerun_as = upstream_of(f, field.bytes, res, &more);
        do
            r = fsm_read_run_jobs(f, run.rerun_as, &run);
        while (r == 0 && newest && run.rerun_as > 0);
        if (r != 0) {
            res->code = FSM_NOT_FOUND;
            return MIN(r, 0);
        }
        if (run.count == 0)
            refuse(res, "spec.after_run: the job is not a step of a workflow; use after (--after)");
        for (size_t i = 0; r == 0 && res->code == FSM_OK && i < run.count; i++)
            r = add(f, a, w, run.seqs[i], res);
    }
    w->run_jobs = w->count;
    return r;
}

int after_read(struct fsm *f, struct apply *a, struct slice spec, size_t dependents,
               struct after_request *ret, struct fsm_result *res) {
    struct record_job_spec head;
    struct wire_reader fields = wire_reader_of(spec);
    struct wire_field field;
    size_t at;
    int r;

    ret->count = 0;
    /* Specs come from validated requests. Treat an undecodable one as having no dependencies. */
    if (f->feature_level < 2 || record_decode(&record_shape_job_spec, spec, &head, &at) < 0 ||
        head.after.len + head.after_run.len == 0)
        return 0;
    *ret = (struct after_request){.when = head.when, .dependents = dependents};
    r = f->feature_level >= FSM_WHOLE_RUN_LEVEL
            ? add_runs(f, a, spec, /* newest= */ false, ret, res)
            : 0;
    if (r < 0)
        return r;
    while ((r = wire_next(&fields, &field)) == 0 && res->code == FSM_OK) {
        uint64_t more, seq;

        if (field.number != FIELD_JOB_SPEC_AFTER)
            continue;
        seq = upstream_of(f, field.bytes, res, &more);
        for (uint64_t i = 0; i <= more && r == 0 && res->code == FSM_OK; i++)
            r = add(f, a, ret, seq + i, res);
        if (r < 0)
            return r;
    }
    return 0;
}

/* Returns true if the dependency rule of @w is already met, so that the job need not wait. */
static bool is_met(const struct after_request *w) {
    if (w->after_run && w->open > 0)
        return false;
    if (w->when == (int32_t) RULE(ANY_FAILED))
        return w->decided > 0;
    return w->open == 0 && w->decided == 0;
}

static bool is_hopeless(const struct after_request *w) {
    if (w->after_run && w->open > 0)
        return false;
    if (w->when == (int32_t) RULE(ANY_FAILED))
        return w->open == 0 && w->decided == 0;
    return w->when == (int32_t) RULE(ALL_SUCCESS) && w->decided > 0;
}

int after_retry(struct fsm *f, struct apply *a, const struct record_job *old,
                struct after_request *ret, struct fsm_result *res) {
    struct wire_reader ids = wire_reader_of(old->after);
    const uint64_t retried = res->job_seq;
    uint64_t seq = 0;
    int r = 0;

    *ret = (struct after_request){.when = old->after_when, .dependents = 1};
    if (old->after_run_jobs > 0)
        r = add_runs(f, a, old->spec, /* newest= */ true, ret, res);
    res->job_seq = retried; /* a rejection is about the retried job, not about the run */
    if (res->code == FSM_NOT_FOUND)
        refuse(res, "a run that it depends on has been removed; submit it as a new job");
    for (uint32_t i = 0; r == 0 && i < old->after_run_jobs; i++)
        r = next_upstream(&ids, &seq);
    while (r == 0 && res->code == FSM_OK && (r = next_upstream(&ids, &seq)) == 0) {
        const struct fsm_result *asked;
        const bool is_batch = batch_list_has(old->after_batches, seq);
        Chronos__V1__JobState state;

        r = jobs_latest_retry(f, a, &seq, &state);
        asked = u64map_get(&f->retried, seq);
        if (r == STORE_NOT_FOUND && is_batch) {
            refuse(res,
                   "retention has removed a batch that it depends on, so it could not read "
                   "the results; submit the batch and this job again");
        } else if (r == STORE_NOT_FOUND && !old->after_met) {
            refuse(res, "a job that it depends on has been removed; submit it as a new job");
        } else if (r == STORE_NOT_FOUND && ret->when == (int32_t) RULE(ANY_FAILED)) {
            /* The removed upstream job may be the one whose failure met the rule, so the retry runs
             * without dependencies. */
            ret->count = 0;
            return 0;
        } else if (r == 0 && asked && asked->code == FSM_EXISTING) {
            /* The upstream job was not retried because another job holds its unique key. Depend on
             * that job instead. */
            r = add(f, a, ret, asked->job_seq, res);
        } else if (r == 0 && asked && (state == S_FAILED || state == S_CANCELLED)) {
            refuse(res, "a job that it depends on could not be retried");
        } else if (r == 0) {
            r = add(f, a, ret, seq, res);
        }
        if (r < 0)
            return r;
        r = 0; /* a removed upstream job that had met the rule is left out */
    }
    if (res->code == FSM_REFUSED && f->feature_level >= FSM_REPLACE_LEVEL)
        res->job_seq = retried;
    if (res->code != FSM_OK || r < 0)
        return MIN(r, 0);
    if (ret->count > 0 && is_hopeless(ret))
        refuse(res,
               ret->when == (int32_t) RULE(ANY_FAILED)
                   ? "it runs only after a failure, but all jobs that it depends on completed"
               : ret->after_run
                   ? "a run or job that it depends on did not complete; rerun or retry that first"
                   : "a job that it depends on did not complete; retry that job first, or "
                     "both in one command");
    return 0;
}

int after_begin(struct fsm *f, const struct after_request *w, struct record_job *rec) {
    uint8_t *packed, *p;
    size_t batches = 0;
    char id[JOB_ID_BYTES_MAX];

    if (w->count == 0)
        return 0;
    p = packed = arena_alloc(&f->arena, w->count * (sizeof(id) + 2 + sizeof(uint64_t)));
    if (!packed)
        return -ENOMEM;
    for (size_t i = 0; i < w->count; i++) {
        job_id_format(w->upstreams[i], id);
        p = wire_put_bytes(p, 1, slice_of(id, strlen(id)));
    }
    rec->after = slice_of(packed, (size_t) (p - packed));
    for (size_t i = 0; f->feature_level >= FSM_BATCH_LEVEL && i < w->count; i++)
        if (w->is_batch[i])
            put_be64(p + batches++ * sizeof(uint64_t), w->upstreams[i]);
    rec->after_batches = slice_of(p, batches * sizeof(uint64_t));
    rec->after_when = w->when;
    rec->after_met = is_met(w);
    rec->after_run_jobs = (uint32_t) w->run_jobs;
    rec->upstream_failed = w->after_run ? w->decided : 0;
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
        x->open += is_open(f, upstream);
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
        open += is_open(f, upstream);
    }
    return i == x->count && open == x->open;
}

size_t fsm_after_open(const struct fsm *f, uint64_t seq, uint64_t *ret_first) {
    const struct after_dependent *x = u64map_get(&f->after.dependents, seq);
    size_t open = 0;

    *ret_first = 0;
    for (size_t i = 0; x && i < x->count && !(i == x->direct && open > 0); i++)
        if (is_open(f, x->upstreams[i]) && open++ == 0)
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

    while ((r = next_upstream(&ids, &upstream)) == 0) {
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

    while (next_upstream(&ids, &upstream) == 0) {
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
    l->outcome = outcome_of(rec);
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
    l->outcome = outcome_of(rec);
    l->unprocessed = true;
    return push_unprocessed(&f->after, seq);
}

static int release(struct fsm *f, struct apply *a, struct fsm_job *j) {
    struct overlay_entry *e;
    struct record_job rec;
    int r = jobs_load(f, a, j, &rec, &e);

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

    return is_hopeless(w) ? cancel(f, a, seqmap_get(&f->jobs, seq), w->when, upstream) : 0;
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

/* Like process_dependent(), for a job that depends on a whole run. */
static int process_run_dependent(struct fsm *f, struct apply *a, struct fsm_job *j,
                                 struct after_dependent *x, uint64_t upstream,
                                 enum after_outcome outcome) {
    int r = 0;

    if (outcome == AFTER_FAILED && x->upstream_failed == 0 && x->when != (int32_t) RULE(ALL_DONE))
        r = note_not_completed(f, a, j, x, upstream, /* failed= */ true);
    if (r < 0 || x->open > 0)
        return r;
    if ((x->upstream_failed > 0) == (x->when == (int32_t) RULE(ANY_FAILED)))
        return release(f, a, j);
    return cancel(f, a, j, x->when, x->upstream_failed > 0 ? x->upstream_failed : upstream);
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
    if (x->when == (int32_t) RULE(ANY_FAILED) && failed && !x->run_if_cancelled)
        return release(f, a, j);
    if (x->upstream_failed == 0 &&
        (x->when == (int32_t) RULE(ALL_SUCCESS) ? outcome != AFTER_COMPLETED
                                                : x->when == (int32_t) RULE(ANY_FAILED) && failed))
        r = note_not_completed(f, a, j, x, upstream, failed);
    if (r < 0 || x->open > 0)
        return r;
    if (x->upstream_failed > 0 && x->when == (int32_t) RULE(ANY_FAILED))
        return release(f, a, j);
    if (x->upstream_failed > 0)
        return skip_after_failure(f, a, j, x->upstream_failed);
    if (x->when != (int32_t) RULE(ANY_FAILED) && !x->upstream_not_needed)
        return release(f, a, j);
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
