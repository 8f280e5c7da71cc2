/* Unique keys: while a job with a key is unfinished, no other job with that key is admitted.
 *
 * Every unfinished job that has a key counts as a holder of that key, so the index of keys can be
 * rebuilt from the job records alone. A key can have several holders, because clients with scoped
 * tokens may use the same key in different queues, because retries did not check the key below
 * feature level 4, and because of UNIQUE_CONFLICT_REPLACE (replace.c). A conflict reports the
 * oldest holder. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/jobs/replace_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define CONFLICT(x) ((int32_t) CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_##x)

/* Returns false if @spec has no unique key. */
static bool unique_of(struct slice spec, struct record_unique *ret) {
    struct record_job_spec s;
    size_t at;

    /* Specs come from validated requests. Treat an undecodable one as having no unique key. */
    if (record_decode(&record_shape_job_spec, spec, &s, &at) < 0 || s.unique.len == 0 ||
        record_decode(&record_shape_unique, s.unique, ret, &at) < 0)
        return false;
    ret->key = text_cut(ret->key, FSM_UNIQUE_KEY_BYTES_MAX);
    return ret->key.len > 0;
}

struct slice unique_key_of(struct slice spec) {
    struct record_unique u;
    const bool has_key = unique_of(spec, &u);

    ASSERT(has_key);
    return u.key;
}

bool fsm_spec_is_unique(struct slice spec) {
    struct record_unique u;

    return unique_of(spec, &u);
}

/* Returns a sort key that keeps the holders from one queue adjacent in unique_key.by_queue. It is
 * the queue's memory address, which differs between nodes, so no decision may depend on its
 * value. */
static int64_t queue_rank(const struct fsm_queue *q) {
    return (int64_t) (uintptr_t) q;
}

struct fsm_job *unique_find(const struct fsm *f, const struct record_job *rec, bool *ret_refuse) {
    const struct unique_key *key;
    const struct order_node *n;
    struct record_unique u;
    int64_t queue;

    if (f->unique.count == 0 || !unique_of(rec->spec, &u))
        return NULL;
    key = bytesmap_get(&f->unique, u.key);
    if (!key)
        return NULL;
    *ret_refuse = u.on_conflict == CONFLICT(REFUSE);
    if (f->feature_level < FSM_ADMISSION_LEVEL)
        return key->old_holder;
    if (!rec->scoped_keys)
        return seqmap_get(&f->jobs, key->by_age.first->tie);
    queue = queue_rank(bytesmap_get(&f->queues, text_cut(rec->queue, FSM_QUEUE_BYTES_MAX)));
    n = order_behind(&key->by_queue, queue, 0);
    return n && n->at == queue ? seqmap_get(&f->jobs, n->tie) : NULL;
}

bool unique_replaces(struct slice spec) {
    struct record_unique u;

    return unique_of(spec, &u) && u.on_conflict == CONFLICT(REPLACE);
}

bool unique_job_replaces(const struct fsm *f, uint64_t seq) {
    const struct unique_claim *claim = u64map_get(&f->claims, seq);

    return f->feature_level >= FSM_REPLACE_LEVEL && claim && claim->replaces;
}

struct fsm_job *unique_newest(const struct fsm *f, const struct record_job *rec) {
    const int64_t queue =
        queue_rank(bytesmap_get(&f->queues, text_cut(rec->queue, FSM_QUEUE_BYTES_MAX)));
    struct record_unique u;
    const struct unique_key *key =
        unique_of(rec->spec, &u) ? bytesmap_get(&f->unique, u.key) : NULL;
    const struct order_node *n;

    if (!key)
        return NULL;
    n = order_behind(&key->by_queue, queue, UINT64_MAX);
    n = n ? order_prev(n) : key->by_queue.last;
    return n && n->at == queue ? seqmap_get(&f->jobs, n->tie) : NULL;
}

uint64_t fsm_unique_oldest(const struct fsm *f, const struct fsm_job *j) {
    const struct unique_claim *claim = u64map_get(&f->claims, j->seq);

    ASSERT(claim);
    return order_behind(&claim->key->by_queue, claim->by_queue.at, 0)->tie;
}

struct fsm_job *unique_successor(const struct fsm *f, const struct fsm_job *j) {
    const struct unique_claim *claim = u64map_get(&f->claims, j->seq);
    const struct order_node *n = claim ? order_next(&claim->by_queue) : NULL;
    struct fsm_job *next = n && n->at == claim->by_queue.at ? seqmap_get(&f->jobs, n->tie) : NULL;

    return next && (next->holds & FSM_HOLD_KEY) && fsm_unique_oldest(f, j) == j->seq ? next : NULL;
}

static struct unique_key *key_of(struct fsm *f, struct slice text) {
    struct unique_key *key = bytesmap_get(&f->unique, text);

    if (key)
        return key;
    key = calloc(1, sizeof(*key) + text.len);
    if (!key)
        return NULL;
    key->len = text.len;
    memcpy(key->text, text.data, text.len);
    if (bytesmap_put(&f->unique, slice_of(key->text, key->len), key) == 0)
        return key;
    free(key);
    return NULL;
}

int unique_take(struct fsm *f, struct fsm_job *j, struct slice spec) {
    struct unique_claim *claim;
    struct unique_key *key;
    struct record_unique u;

    if (!unique_of(spec, &u))
        return 0;
    claim = malloc(sizeof(*claim));
    key = claim && u64map_put(&f->claims, j->seq, claim) == 0 ? key_of(f, u.key) : NULL;
    if (!key) {
        (void) u64map_del(&f->claims, j->seq);
        free(claim);
        return -ENOMEM;
    }
    *claim = (struct unique_claim){.by_age = {.tie = j->seq},
                                   .by_queue = {.at = queue_rank(j->lane->queue), .tie = j->seq},
                                   .key = key,
                                   .replaces = u.on_conflict == CONFLICT(REPLACE)};
    order_insert(&key->by_age, &claim->by_age);
    order_insert(&key->by_queue, &claim->by_queue);
    if (!key->old_holder)
        key->old_holder = j;
    return 0;
}

void unique_release(struct fsm *f, struct fsm_job *j) {
    struct unique_claim *claim = u64map_del(&f->claims, j->seq);
    struct unique_key *key = claim ? claim->key : NULL;

    if (!key)
        return;
    order_remove(&key->by_age, &claim->by_age);
    order_remove(&key->by_queue, &claim->by_queue);
    free(claim);
    if (key->old_holder == j)
        key->old_holder = NULL;
    if (key->by_age.first)
        return;
    (void) bytesmap_del(&f->unique, slice_of(key->text, key->len));
    free(key);
}
