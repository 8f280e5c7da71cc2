/* Finds removable jobs for the proposer of RemoveJobs.
 *
 * Each call examines a few jobs in order of job number, which is the order of creation. If a job is
 * too young for every rule, then so are all later jobs, and the scan stops. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/store.h"
#include "core/fsm/workflows/workflows_shared.h"

#include <errno.h>

#define LOOK_BYTES_MAX (1024UL * 1024) /* record bytes per call; the last record may exceed it */
#define LOOK_NUMBERS_MAX 16384         /* job numbers per call, including those of removed jobs */

/* The state of one call. */
struct look {
    struct fsm_excess excess;
    int64_t now_ms;
    uint64_t removed_end; /* the jobs before this number are removed with their run */
    struct fsm_old_jobs *o;
};

static void keep(struct fsm_old_jobs *o, uint64_t seq, const struct fsm_removable *due) {
    if (o->kept++ == 0)
        o->kept_first = seq;
    o->kept_last = seq;
    fsm_removable_merge(&o->kept_due, due);
}

static void select_job(struct look *k, uint64_t seq, const struct record_job *rec) {
    struct fsm_excess size = {.jobs = MAX(rec->run_jobs, 1U), .bytes = rec->bytes};
    struct record_run_summary summary;

    if (rec->run_first > 0 && steps_summary(rec, &summary))
        size.bytes = summary.bytes;
    k->o->seqs[k->o->count++] = seq;
    k->o->size.jobs += size.jobs;
    k->o->size.bytes += size.bytes;
    k->removed_end = seq + size.jobs;
    fsm_excess_reduce(&k->excess, &size);
}

/* Examines one job. Returns 0, 1 if this and all later jobs are too young for every rule, or a
 * negative error. */
static int look_at(struct fsm *f, uint64_t seq, struct slice value, struct look *k) {
    int64_t steady = k->now_ms - f->clock_steps_ms, stay = retention_shortest_stay_ms(f), old_ms;
    struct fsm_removable due = FSM_REMOVABLE_NEVER;
    struct record_job rec;
    int r = 0;

    if (seq < k->removed_end)
        return 0;
    if (record_decode(&record_shape_job, value, &rec, NULL) < 0)
        return ERR_CORRUPT;
    old_ms = retention_later(rec.created_at_ms - rec.created_steps_ms, stay);
    if (stay > 0 && old_ms > steady && k->excess.jobs == 0 && k->excess.bytes == 0) {
        k->o->next_due.at_ms = old_ms;
        return 1;
    }
    if (job_state_is_terminal((Chronos__V1__JobState) rec.state))
        r = retention_due(f, seq, &rec, k->now_ms, &due);
    if (r == 0 && retention_allows(&due, k->excess, steady))
        select_job(k, seq, &rec);
    else
        keep(k->o, seq, &due);
    return r;
}

/* Iterates over jobs by number: first the jobs in the key-value store, then the newer jobs whose
 * records are still only in memory (f->overlay). */
struct cursor {
    struct kv_iter *it;
    uint64_t new_seq;
    bool in_store;
};

static bool at_stored(const struct fsm *f, struct cursor *c, uint64_t *ret_seq,
                      struct slice *ret_value) {
    struct kv_iter *it = c->it;

    for (; it->ops->valid(it); it->ops->next(it)) {
        struct slice key = it->ops->key(it);
        const struct overlay_entry *e = overlay_find(&f->overlay, key);

        if (key.len != RECORD_JOB_KEY_BYTES)
            return false;
        if (e && !e->exists)
            continue; /* removed in memory, but still in the key-value store */
        *ret_seq = get_be64(key.data + 1);
        *ret_value = e ? overlay_value(e) : it->ops->value(it);
        return true;
    }
    return false;
}

/* Gets the current record of the job at the cursor. Returns false if there are no more jobs. */
static bool at_job(const struct fsm *f, struct cursor *c, uint64_t *ret_seq,
                   struct slice *ret_value) {
    uint8_t key[RECORD_JOB_KEY_BYTES];

    if (c->in_store && at_stored(f, c, ret_seq, ret_value))
        return true;
    c->in_store = false;
    for (; c->new_seq < f->next_seq; c->new_seq++) {
        const struct overlay_entry *e = overlay_find(&f->overlay, record_job_key(c->new_seq, key));

        if (!e || !e->exists)
            continue;
        *ret_seq = c->new_seq;
        *ret_value = overlay_value(e);
        return true;
    }
    return false;
}

static void pass(struct cursor *c) {
    if (c->in_store)
        c->it->ops->next(c->it);
    else
        c->new_seq++;
}

static int look(struct fsm *f, struct cursor *c, uint64_t last, struct look *k) {
    struct fsm_old_jobs *o = k->o;
    struct slice value;
    size_t bytes = 0;

    for (; at_job(f, c, &o->next_seq, &value); pass(c)) {
        int r;

        if (o->next_seq > last || o->looked_at >= FSM_OLD_JOBS_MAX ||
            o->size.jobs >= FSM_OLD_JOBS_MAX || bytes > LOOK_BYTES_MAX)
            return 0;
        o->looked_at++;
        bytes += value.len;
        r = look_at(f, o->next_seq, value, k);
        if (r != 0 || o->next_seq++ == last)
            return MIN(r, 0);
    }
    o->next_seq = last == UINT64_MAX ? f->next_seq : last + 1;
    o->next_due = FSM_REMOVABLE_NEVER;
    return c->it->ops->status(c->it);
}

static void add_clock_steps(const struct fsm *f, struct fsm_removable *due) {
    if (due->at_ms != INT64_MAX && due->at_ms != INT64_MIN)
        due->at_ms = retention_later(due->at_ms, f->clock_steps_ms);
    if (due->if_over_ms != INT64_MAX && due->if_over_ms != INT64_MIN)
        due->if_over_ms = retention_later(due->if_over_ms, f->clock_steps_ms);
}

int fsm_look_for_old(struct fsm *f, uint64_t first, uint64_t last, struct fsm_excess excess,
                     int64_t now_ms, struct fsm_old_jobs *ret) {
    struct cursor c = {.new_seq = MAX(first, f->index.known_seq), .in_store = true};
    struct look k = {.excess = excess, .now_ms = now_ms, .o = ret};
    const uint64_t end = first + MIN(last - first, (uint64_t) LOOK_NUMBERS_MAX - 1) + 1;
    const bool is_cut = end <= last && end < f->next_seq;
    uint8_t keys[2][RECORD_JOB_KEY_BYTES];
    const struct kv_range range = {record_job_key(first, keys[0]), record_job_key(end, keys[1])};
    int r;

    ASSERT(first <= last);
    *ret = (struct fsm_old_jobs){.kept_due = FSM_REMOVABLE_NEVER, .next_due = FSM_REMOVABLE_NOW};
    r = store_seen(f, f->kv->ops->iter_open(f->kv, &range, &c.it));
    if (r < 0)
        return r;
    c.it->ops->seek(c.it, range.first);
    r = look(f, &c, is_cut ? end - 1 : last, &k);
    (void) store_seen(f, c.it->ops->status(c.it));
    c.it->ops->close(c.it);
    if (r == 0 && is_cut && ret->next_seq >= end) {
        struct fsm_creation next = {.seq = end};

        /* A gap can be of any size, for example after a restore. The job index has its end. */
        r = ret->looked_at == 0 && fsm_write_back_is_short(f) ? fsm_next_job(f, end, &next) : 0;
        ret->next_seq = r == 0 ? next.seq : end;
        ret->next_due = FSM_REMOVABLE_NOW;
        if (r == -ENOSPC || r == -EDQUOT) /* the index needs a write-back, but a scan does not */
            r = 0;
    }
    ret->next_seq = MAX(ret->next_seq, k.removed_end);
    add_clock_steps(f, &ret->kept_due);
    add_clock_steps(f, &ret->next_due);
    return r;
}
