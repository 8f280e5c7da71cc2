/* Recounting what is derived from the records, for tests and the simulator.
 *
 * A difference is a bug of this program, so it is an assertion. The store itself must be readable:
 * this is not the place where corruption is found.
 * Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/cluster/cluster_internal.h"
#include "core/fsm/jobs/after_internal.h"
#include "core/fsm/jobs/batch_internal.h"
#include "core/fsm/jobs/children_internal.h"
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/jobs/replace_internal.h"
#include "core/fsm/jobs/keys_internal.h"
#include "core/fsm/queues/queues_internal.h"
#include "core/fsm/record_kinds.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_shared.h"
#include "base/array.h"

#include <stdlib.h>

struct recount {
    uint64_t inputs;      /* a checksum that the large inputs and their jobs must cancel out */
    uint64_t checkpoints; /* likewise */
    uint64_t results;     /* likewise */
    fsm_u128 digest;
    uint64_t counts[JOB_STATE_COUNT];
    uint64_t records[UINT8_MAX + 1]; /* by the prefix of their kind */
    uint64_t bytes;                  /* of ended jobs */
    uint64_t *batches;               /* owned; their numbers */
    size_t batches_count, batches_cap;
    uint64_t *children; /* owned; the jobs that the ChildRecords name */
    size_t children_count, children_cap;
    struct schedules_recount schedules;
};

static void check_job(const struct fsm *f, uint64_t seq, const struct record_job *rec) {
    const struct fsm_job *j = seqmap_get(&f->jobs, seq);

    ASSERT(seq < f->next_seq);
    if (job_state_is_terminal((Chronos__V1__JobState) rec->state)) {
        ASSERT(!j);
        return;
    }
    ASSERT(rec->bytes == 0);
    ASSERT(j);
    ASSERT(j->seq == seq);
    ASSERT((int32_t) j->state == rec->state);
    ASSERT(j->attempt == rec->attempt);
    ASSERT(j->fencing_token == rec->fencing_token);
    ASSERT(j->cancel_requested == rec->cancel_requested);
    ASSERT(j->kill == rec->kill);
    ASSERT(j->by_host == (j->state == S_RUNNING && rec->host_attempt == rec->attempt));
    ASSERT(j->losses == jobs_losses(rec));
    ASSERT(j->state != S_RUNNING || j->lost_after_ms == rec->lost_after_ms);
    ASSERT(j->state != S_PENDING || j->holds != 0 || j->ready_ms == tally_ready_ms(rec));
    ASSERT((j->state == S_RUNNING ? j->lost_not_before_ms : 0) == rec->lost_not_before_ms);
    ASSERT(j->state == S_RUNNING || rec->lost_after_ms == 0);
    ASSERT(rec->lost_after_ms > 0 || rec->lost_not_before_ms == 0);
    ASSERT(rec->lost_attempts < rec->max_attempts);
    ASSERT(!(j->cancel_requested && j->state == S_PENDING) || child_wait_has_begun(rec));
    ASSERT(j->holds == (j->state == S_PENDING ? jobs_holds(rec) : 0));
    ASSERT(due_matches(f, j, rec));
    ASSERT(after_matches(f, seq, rec));
    ASSERT(attempts_match(j, rec));
    if (j->state == S_RUNNING) {
        ASSERT(j->worker);
        ASSERT(!j->worker->lost || j->lost_after_ms > 0);
        ASSERT(strlen(j->worker->id) == rec->worker_id.len);
        ASSERT(memcmp(j->worker->id, rec->worker_id.data, rec->worker_id.len) == 0);
    }
}

static void check_worker(const struct fsm *f, struct slice id, const struct record_worker *rec) {
    const struct fsm_worker *w = workers_find(f, id);

    ASSERT(w);
    ASSERT(w->incarnation == rec->incarnation);
    ASSERT(w->slots == rec->slots);
    ASSERT(w->node_id == rec->node_id);
    ASSERT(w->lost == rec->lost);
    ASSERT(w->registered_index == rec->registered_index);
    ASSERT(w->hello == rec->hello);
    ASSERT(w->directory == rec->directory && w->start == rec->start);
    ASSERT(w->tells_gone == rec->tells_gone);
    ASSERT(w->ephemeral == rec->ephemeral && w->jobs_taken == rec->jobs_taken);
    ASSERT(w->silent_since_ms == rec->silent_since_ms);
    ASSERT(w->lost || w->silent_since_ms == 0);
    ASSERT(w->own_draining == rec->draining);
    ASSERT(w->own_drain_until_ms == rec->drain_until_ms);
    ASSERT(w->resumed_ms == rec->resumed_ms);
    ASSERT(w->home_node_id == rec->home_node_id);
}

static void check_node_record(const struct fsm *f, uint64_t id, const struct record_node *rec) {
    const struct fsm_node *n = nodes_find(f, id);

    ASSERT(n);
    ASSERT(rec->node_id == id);
    ASSERT(n->bound == (rec->disk.len == RECORD_DISK_BYTES));
    ASSERT(!n->bound || memcmp(n->disk, rec->disk.data, RECORD_DISK_BYTES) == 0);
    ASSERT(strlen(n->peer_address) == rec->peer_address.len);
    ASSERT(strlen(n->client_address) == rec->client_address.len);
    ASSERT(n->feature_max == rec->feature_max);
    ASSERT(n->draining == rec->draining);
    ASSERT(n->drain_until_ms == rec->drain_until_ms);
    ASSERT(n->removed == rec->removed);
}

static const struct record_kind *kind_of(uint8_t prefix) {
    size_t i = 0;

    while (i < record_kinds_count && record_kinds[i].prefix != prefix)
        i++;
    ASSERT(i < record_kinds_count);
    return &record_kinds[i];
}

static void note_child(struct recount *c, struct slice value) {
    struct record_child rec;
    int r = record_decode(&record_shape_child, value, &rec, NULL);

    if (r == 0)
        r = ARRAY_RESERVE(c->children, c->children_cap, c->children_count + 1);
    ASSERT(r >= 0);
    c->children[c->children_count++] = rec.job_seq;
}

/* J166: no ChildRecord outlives its job. */
static void check_children(struct fsm *f, const struct recount *c) {
    for (size_t i = 0; i < c->children_count; i++) {
        struct record_job child;
        const bool child_exists = jobs_peek(f, c->children[i], &child) == 0;

        ASSERT(child_exists && fsm_family_of(&child).key.len > 0);
    }
}

/* @hashed: key, 0x00, value. */
static void count_record(const struct fsm *f, struct recount *c, struct slice key,
                         struct slice hashed) {
    struct slice value = slice_of(hashed.data + key.len + 1, hashed.len - key.len - 1);
    const struct record_kind *kind = kind_of(key.data[0]);
    struct record_job job;
    struct record_worker worker;
    struct record_node node;
    int r;

    if (key.data[0] == 'm' || key.data[0] == FSM_LOCAL_KEY)
        return;
    c->digest += store_digest(hashed);
    c->records[kind->prefix] += key.len >= kind->counted_key_bytes_min;
    ASSERT(!kind->match || kind->match(f, key, value));
    if (key.data[0] == 'j') {
        r = record_decode(&record_shape_job, value, &job, NULL);
        ASSERT(r == 0);
        ASSERT(job.state > 0);
        ASSERT(job.state < JOB_STATE_COUNT);
        c->counts[job.state]++;
        c->bytes += job.bytes;
        c->inputs -=
            job.input_bytes > 0 ? get_be64(key.data + 1) + job.input_bytes + job.spec.len : 0;
        c->checkpoints -= get_be64(key.data + 1) * job.checkpoint_bytes;
        c->results -= get_be64(key.data + 1) * job.result_bytes;
        ASSERT(job.result.len <= FSM_SMALL_RESULT_BYTES_MAX);
        ASSERT(job.checkpoint_bytes == 0 || job.state != (int32_t) S_COMPLETED);
        check_job(f, get_be64(key.data + 1), &job);
        schedules_check_job(f, &c->schedules, &job);
        r = job.batch.len > 0 ? ARRAY_RESERVE(c->batches, c->batches_cap, c->batches_count + 1) : 1;
        ASSERT(r >= 0);
        if (job.batch.len > 0)
            c->batches[c->batches_count++] = get_be64(key.data + 1);
    } else if (key.data[0] == LAST_INPUT_KEY) {
        ASSERT(value.len == LAST_INPUT_BYTES);
        for (size_t i = 0; i < value.len; i += sizeof(uint64_t))
            ASSERT(get_be64(value.data + i) == 0 ||
                   !seqmap_get(&f->jobs, get_be64(value.data + i)));
    } else if (key.data[0] == LARGE_INPUT_KEY) {
        c->inputs += get_be64(key.data + 1) + value.len;
    } else if (key.data[0] == LARGE_RESULT_KEY) {
        c->results += get_be64(key.data + 1) * value.len;
    } else if (key.data[0] == CHECKPOINT_KEY) {
        c->checkpoints += get_be64(key.data + 1) * value.len;
    } else if (key.data[0] == CHILD_KEY) {
        note_child(c, value);
    } else if (key.data[0] == 'w') {
        r = record_decode(&record_shape_worker, value, &worker, NULL);
        ASSERT(r == 0);
        check_worker(f, slice_of(key.data + 1, key.len - 1), &worker);
    } else if (key.data[0] == 'n') {
        r = record_decode(&record_shape_node, value, &node, NULL);
        ASSERT(r == 0);
        check_node_record(f, get_be64(key.data + 1), &node);
    } else if (key.data[0] == 's' || key.data[0] == 'i' || key.data[0] == 't' ||
               key.data[0] == REVISIONS_KEY) {
        schedules_check_record(f, &c->schedules, key, value);
    }
}

static void recount_all(struct fsm *f, struct recount *c) {
    struct kv_iter *it;
    int r = f->kv->ops->iter_open(f->kv, NULL, &it);

    ASSERT(r == 0);
    for (it->ops->seek(it, slice_of("", 0)); it->ops->valid(it); it->ops->next(it)) {
        struct slice key = it->ops->key(it), value = it->ops->value(it);

        if (overlay_find(&f->overlay, key))
            continue;
        buf_clear(&f->read);
        r = buf_append(&f->read, key.data, key.len);
        ASSERT(r == 0);
        r = buf_append(&f->read, "", 1);
        ASSERT(r == 0);
        r = buf_append(&f->read, value.data, value.len);
        ASSERT(r == 0);
        count_record(f, c, key, slice_of(f->read.data, f->read.len));
    }
    ASSERT(it->ops->status(it) == 0);
    it->ops->close(it);
    for (const struct overlay_entry *e = f->overlay.first; e; e = e->list_next)
        if (e->exists)
            count_record(f, c, overlay_key(e), overlay_hashed(e));
}

static void check_workers(const struct fsm *f) {
    uint64_t running = 0, workers = 0;

    for (const struct fsm_worker *w = f->workers_first; w; w = w->next, workers++) {
        const struct fsm_job *prev = NULL;
        uint64_t n = 0, http = 0;

        ASSERT(!w->next || strcmp(w->id, w->next->id) < 0);
        for (const struct fsm_job *j = w->first_job; j; prev = j, j = j->worker_next, n++) {
            ASSERT(j->state == S_RUNNING);
            ASSERT(j->worker == w);
            ASSERT(j->worker_prev == prev);
            http += fsm_job_is_http(j) && !j->by_host;
            ASSERT(!prev || prev->seq < j->seq);
        }
        ASSERT(w->last_job == prev);
        ASSERT(n == w->running && http == w->http_running);
        ASSERT(!(w->apart || (w->tasks && w->lost)) || n > 0);
        running += n;
    }
    ASSERT(running == f->counts[S_RUNNING]);
    ASSERT(workers == f->workers.count);
}

/* Who drains follows from the workers' and the nodes' records. */
static void check_draining(const struct fsm *f) {
    for (const struct fsm_worker *w = f->workers_first; w; w = w->next) {
        const struct fsm_node *n = workers_home_node(f, w);
        bool through_node = n && n->draining;

        ASSERT(w->draining == (w->own_draining || through_node));
        ASSERT(w->draining || w->drain_until_ms == 0);
        ASSERT(!w->own_draining || w->drain_until_ms <= w->own_drain_until_ms);
        ASSERT(!through_node || w->drain_until_ms <= n->drain_until_ms);
    }
}

/* The members of the configuration are the nodes that are not removed. */
static void check_nodes(struct fsm *f) {
    Chronos__Internal__V1__RaftConfig *c = NULL;
    size_t nodes = 0, members = 0;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SIZE_MAX / 2};
    int r = 0;

    if (f->config.len > 0)
        r = config_unpack(slice_of(f->config.data, f->config.len), &arena, &c, NULL);
    ASSERT(r == 0);
    for (const struct fsm_node *n = f->nodes_first; n; n = n->next, nodes++) {
        ASSERT(!n->next || n->id < n->next->id);
        members += !n->removed;
    }
    for (size_t i = 0; c && i < c->n_members; i++) {
        const struct fsm_node *n = nodes_find(f, c->members[i]->id);

        ASSERT(n);
        ASSERT(!n->removed);
    }
    ASSERT(members == (c ? c->n_members : 0));
    ASSERT(nodes == f->nodes_count);
}

/* What a remembered key names is there: else its client would be sent to a job that is not. */
static void check_keys(struct fsm *f) {
    uint8_t bytes[RECORD_JOB_KEY_BYTES];
    struct kv_iter *it;
    int r = f->kv->ops->iter_open(f->kv, NULL, &it);

    ASSERT(r == 0);
    for (it->ops->seek(it, slice_of("k", 1)); it->ops->valid(it); it->ops->next(it)) {
        struct slice key = it->ops->key(it), job;
        struct record_key rec;

        if (key.data[0] != 'k')
            break;
        if (overlay_find(&f->overlay, key))
            continue; /* it is looked at when it is written back */
        r = record_decode(&record_shape_key, it->ops->value(it), &rec, NULL);
        ASSERT(r == 0);
        if (rec.schedule_seq > 0 || rec.automatic || keys_expired(f, &rec) != 0)
            continue;
        for (uint64_t i = 0; i <= rec.more_jobs; i++) {
            uint64_t seq = rec.names_seq > 0 ? rec.names_seq : rec.job_seq + i;

            r = store_read(f, record_job_key(seq, bytes), &job);
            ASSERT(r == 0);
        }
    }
    it->ops->close(it);
}

void fsm_check_invariants(struct fsm *f) {
    struct recount c = {0};

    ASSERT(f);
    ASSERT(!f->failed);
    recount_all(f, &c);
    ASSERT(c.digest == f->digest);
    ASSERT(memcmp(c.counts, f->counts, sizeof(c.counts)) == 0);
    for (const struct record_kind *k = record_kinds; k < record_kinds + record_kinds_count; k++) {
        ASSERT(kind_of(k->prefix) == k); /* no two kinds share a prefix */
        ASSERT(!k->count || k->count(f) == c.records[k->prefix]);
    }
    ASSERT(f->keys_count ==
           f->keys.tables[0].count + f->keys.tables[1].count + f->keys.listed_count);
    ASSERT(c.inputs == 0);
    ASSERT(c.checkpoints == 0);
    ASSERT(c.results == 0);
    for (size_t i = 0; i < c.batches_count; i++)
        c.records[BATCH_SLOTS_KEY] -= batch_check(f, c.batches[i]);
    free(c.batches);
    check_children(f, &c);
    free(c.children);
    ASSERT(c.records[BATCH_SLOTS_KEY] == 0);
    ASSERT(f->feature_level >= FSM_KEYS_LEVEL || f->keys_count <= f->options.idempotency_max);
    ASSERT(ready_queues_check(f) + f->paused_ready + f->held == f->counts[S_PENDING]);
    tally_check(f);
    check_workers(f);
    check_draining(f);
    ASSERT(c.bytes == f->retention.bytes);
    check_nodes(f);
    check_keys(f);
    schedules_check_all(f, &c.schedules);
    index_check(f);
}
