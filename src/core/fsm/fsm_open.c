/* Loading the state machine from its records.
 *
 * Finished jobs are not read (index/unfinished.h). The records that are read are checked against
 * the counters of StateMeta. A difference is corruption, and the node must not start on it.
 * Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/access/access_internal.h"
#include "core/fsm/cluster/cluster_internal.h"
#include "core/fsm/index/unfinished.h"
#include "core/fsm/jobs/after_internal.h"
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/jobs/keys_internal.h"
#include "core/fsm/calendars/calendars_shared.h"
#include "core/fsm/queues/queues_internal.h"
#include "core/fsm/record_kinds.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_internal.h"
#include "base/array.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#define WRITE_STEP_RECORDS_DEFAULT 256
/* No cluster comes there, and counting on from beyond would come back to 0. */
#define COUNT_MAX (UINT64_MAX / 2)

struct key_ref {
    struct idem_front entry; /* its key is in f->arena */
    bool automatic;
};

struct loader {
    struct fsm *f;
    struct kv_iter *it;
    struct errtext *err;
    const struct record_kind *kind; /* for load_by_kind() */
    uint64_t first_active_seq;
    uint64_t expected_keys;
    uint64_t expected_schedules;
    uint64_t expected[JOB_STATE_COUNT];
    struct unfinished_builder unfinished; /* used if the store has no current set */
    struct key_ref *keys;                 /* owned; set during load_keys() */
    size_t keys_count, keys_cap;
};

static int corrupt(struct loader *l, const char *what, uint64_t n) {
    errtext_set(l->err, "state store: %s (%" PRIu64 ")", what, n);
    return ERR_CORRUPT;
}

/* The configuration and the feature level, replicated with everything else. */
static int take_cluster(struct loader *l, const Chronos__Internal__V1__StateMeta *m) {
    Chronos__Internal__V1__RaftConfig *config;
    struct fsm *f = l->f;
    int r;

    if (m->feature_level > f->options.feature_level_max) {
        errtext_set(l->err,
                    "state store has feature level %" PRIu32
                    ", but this program supports levels up to %" PRIu32,
                    m->feature_level, f->options.feature_level_max);
        return ERR_VERSION;
    }
    f->feature_level = MAX(m->feature_level, 1U);
    if ((m->config.len == 0) != (m->config_index == 0) || m->config_index > m->applied_index)
        return corrupt(l, "invalid configuration index", m->config_index);
    f->config_index = m->config_index;
    if (m->config.len == 0)
        return 0;
    r = buf_append(&f->config, m->config.data, m->config.len);
    if (r == 0)
        r = config_unpack(slice_of(m->config.data, m->config.len), &f->arena, &config, l->err);
    return r == ERR_PROTO ? corrupt(l, "unreadable configuration, bytes", m->config.len) : r;
}

static bool take_pause(struct fsm *f, const Chronos__Internal__V1__StateMeta *m) {
    struct schedules_pause *p = &f->schedules_pause;

    p->reason_len = strlen(m->schedules_pause_reason);
    if (p->reason_len > FSM_SCHEDULE_REASON_BYTES_MAX || m->schedules_paused_until_ms < 0 ||
        (!m->schedules_paused && m->schedules_paused_until_ms != 0))
        return false;
    memcpy(p->reason, m->schedules_pause_reason, p->reason_len + 1);
    p->paused = m->schedules_paused;
    p->until_ms = m->schedules_paused_until_ms;
    p->resumed_ms = m->schedules_resumed_ms;
    return true;
}

static bool take_work_pause(struct fsm *f, const Chronos__Internal__V1__StateMeta *m) {
    struct work_pause *p = &f->work_pause;

    p->reason_len = strlen(m->work_pause_reason);
    if (p->reason_len > FSM_SCHEDULE_REASON_BYTES_MAX || m->begun_index > m->applied_index ||
        (!m->work_paused && (m->work_paused_ms != 0 || p->reason_len > 0)))
        return false;
    memcpy(p->reason, m->work_pause_reason, p->reason_len + 1);
    p->paused = m->work_paused;
    p->since_ms = m->work_paused_ms;
    p->resumed_ms = m->work_resumed_ms;
    f->begun_index = m->begun_index;
    f->earlier_cluster = m->earlier_cluster;
    return true;
}

static int take_meta(struct loader *l, const Chronos__Internal__V1__StateMeta *m) {
    struct fsm *f = l->f;

    ASSERT(f->applied_index == 0);
    if (m->version != FSM_COMMAND_VERSION) {
        errtext_set(l->err,
                    "state store has version %" PRIu32 ", but this program supports version %d",
                    m->version, FSM_COMMAND_VERSION);
        return ERR_VERSION;
    }
    if (m->n_jobs_by_state != JOB_STATE_COUNT)
        return corrupt(l, "wrong number of job counters", m->n_jobs_by_state);
    if (m->applied_index == 0 || m->applied_index > COUNT_MAX || m->next_job_seq == 0 ||
        m->next_job_seq > COUNT_MAX || m->last_schedule_seq > COUNT_MAX || m->last_now_ms < 0)
        return corrupt(l, "invalid metadata at index", m->applied_index);
    if (m->first_active_seq == 0 || m->first_active_seq > m->next_job_seq)
        return corrupt(l, "first unfinished job out of range", m->first_active_seq);
    f->applied_index = f->written_index = m->applied_index;
    f->applied_term = m->applied_term;
    f->next_seq = m->next_job_seq;
    f->last_now_ms = m->last_now_ms;
    f->clock_steps_ms = m->clock_steps_ms;
    f->set_back_index = m->set_back_index;
    f->digest = ((fsm_u128) m->digest_high << 64) | m->digest_low;
    for (size_t i = 0; i < JOB_STATE_COUNT; i++)
        l->expected[i] = m->jobs_by_state[i];
    l->first_active_seq = f->oldest_seq = m->first_active_seq;
    l->expected_keys = m->idempotency_keys;
    if (!key_pages_load(f, m))
        return corrupt(l, "invalid lists of idempotency keys; their keys are", m->listed_keys);
    f->audit = (struct audit){.removed = m->audit_removed, .last = m->audit_last};
    f->session_audit =
        (struct audit){.removed = m->session_audit_removed, .last = m->session_audit_last};
    l->expected_schedules = m->schedules;
    f->last_schedule_seq = m->last_schedule_seq;
    if (!take_pause(f, m))
        return corrupt(l, "invalid end time of the schedule pause",
                       (uint64_t) m->schedules_paused_until_ms);
    if (!retention_decode(m, &f->retention))
        return corrupt(l, "invalid retention settings; jobs removed", f->retention.removed);
    if (!take_work_pause(f, m))
        return corrupt(l, "invalid start time of the cluster pause", (uint64_t) m->work_paused_ms);
    return take_cluster(l, m);
}

/* What is this store's own; there is none unless the state came as a snapshot. */
static int load_local(struct loader *l) {
    const Chronos__Internal__V1__LocalRecord *rec;
    const char key[] = {FSM_LOCAL_KEY};
    ProtobufCMessage *m;
    struct fsm *f = l->f;
    int r;

    buf_clear(&f->read);
    r = f->kv->ops->get(f->kv, slice_of(key, sizeof(key)), &f->read);
    if (r != 0)
        return r == KV_NOT_FOUND ? 0 : r;
    arena_clear(&f->arena);
    r = store_unpack(&chronos__internal__v1__local_record__descriptor,
                     slice_of(f->read.data, f->read.len), &f->arena, &m);
    if (r < 0)
        return r == ERR_CORRUPT ? corrupt(l, "unreadable local record, bytes", f->read.len) : r;
    rec = (const Chronos__Internal__V1__LocalRecord *) (void *) m;
    if (rec->installed_index > f->applied_index || rec->installed_term > f->applied_term)
        return corrupt(l, "the installed snapshot is ahead of the applied index; snapshot index",
                       rec->installed_index);
    f->installed_index = rec->installed_index;
    f->installed_term = rec->installed_term;
    return 0;
}

static int load_node(struct loader *l, struct slice key, struct slice value) {
    struct record_node rec;
    struct fsm_node *n;
    size_t at = 0;

    ASSERT(key.data[0] == 'n');
    if (record_decode(&record_shape_node, value, &rec, &at) < 0)
        return corrupt(l, "a node's record is malformed at byte", at);
    if (key.len != RECORD_NODE_KEY_BYTES || rec.node_id == 0 ||
        rec.node_id != get_be64(key.data + 1))
        return corrupt(l, "a node's record has the wrong key; node id", rec.node_id);
    if ((rec.disk.len != 0 && rec.disk.len != RECORD_DISK_BYTES) ||
        !nodes_address_ok(rec.peer_address) || !nodes_address_ok(rec.client_address) ||
        (!rec.draining && rec.drain_until_ms != 0))
        return corrupt(l, "invalid fields in the record of node", rec.node_id);
    n = nodes_new(l->f, rec.node_id);
    if (!n)
        return -ENOMEM;
    n->bound = rec.disk.len > 0;
    if (n->bound)
        memcpy(n->disk, rec.disk.data, sizeof(n->disk));
    nodes_set_peer_address(n, rec.peer_address);
    nodes_set_client_address(n, rec.client_address);
    n->feature_max = rec.feature_max;
    n->draining = rec.draining;
    n->drain_until_ms = rec.drain_until_ms;
    n->removed = rec.removed;
    return 0;
}

/* 0, or STORE_NOT_FOUND in an empty store. */
static int load_meta(struct loader *l) {
    ProtobufCMessage *m;
    struct fsm *f = l->f;
    int r;

    buf_clear(&f->read);
    r = f->kv->ops->get(f->kv, slice_of("m", 1), &f->read);
    if (r < 0)
        return r;
    if (r == KV_NOT_FOUND) {
        l->it->ops->seek(l->it, slice_of("", 0));
        if (l->it->ops->valid(l->it))
            return corrupt(l, "records exist but the metadata record is missing; key bytes",
                           l->it->ops->key(l->it).len);
        return l->it->ops->status(l->it) < 0 ? l->it->ops->status(l->it) : STORE_NOT_FOUND;
    }
    arena_clear(&f->arena);
    r = store_unpack(&chronos__internal__v1__state_meta__descriptor,
                     slice_of(f->read.data, f->read.len), &f->arena, &m);
    if (r == ERR_CORRUPT)
        return corrupt(l, "unreadable metadata record, bytes", f->read.len);
    return r < 0 ? r : take_meta(l, (const Chronos__Internal__V1__StateMeta *) (void *) m);
}

static int load_worker(struct loader *l, struct slice key, struct slice value) {
    struct record_worker rec;
    struct fsm_worker *w;
    size_t at = 0;
    int r;

    ASSERT(key.data[0] == 'w');
    if (record_decode(&record_shape_worker, value, &rec, &at) < 0)
        return corrupt(l, "a worker's record is malformed at byte", at);
    if (rec.worker_id.len != key.len - 1 || rec.worker_id.len == 0 ||
        rec.worker_id.len > FSM_WORKER_NAME_BYTES_MAX ||
        memcmp(rec.worker_id.data, key.data + 1, rec.worker_id.len) != 0)
        return corrupt(l, "a worker's record has the wrong key; id bytes", rec.worker_id.len);
    if (!rec.draining && rec.drain_until_ms != 0)
        return corrupt(l, "a worker that is not draining has a drain deadline",
                       (uint64_t) rec.drain_until_ms);
    w = workers_new(l->f, rec.worker_id);
    if (!w)
        return -ENOMEM;
    w->incarnation = rec.incarnation;
    w->node_id = rec.node_id;
    w->slots = rec.slots;
    w->lost = rec.lost;
    w->registered_index = rec.registered_index;
    w->hello = rec.hello;
    w->directory = rec.directory;
    w->start = rec.start;
    w->tells_gone = rec.tells_gone;
    w->silent_since_ms = rec.silent_since_ms;
    w->stopped = rec.stopped;
    w->ephemeral = rec.ephemeral;
    w->max_jobs = rec.max_jobs;
    w->jobs_taken = rec.jobs_taken;
    w->own_draining = rec.draining;
    w->own_drain_until_ms = rec.drain_until_ms;
    w->resumed_ms = rec.resumed_ms;
    w->home_node_id = rec.home_node_id;
    r = workers_set_labels(w, value);
    if (r == 0)
        r = workers_set_work(w, rec.tasks, rec.queues, rec.poll_hash);
    w->concurrency = rec.concurrency;
    if (r == 0)
        r = task_options_set(w, rec.task_options);
    if (r == 0)
        r = workers_set_abilities(l->f, w, rec.abilities);
    workers_refresh_drain(l->f, w); /* nodes are loaded before */
    return r;
}

static int load_by_kind(struct loader *l, struct slice key, struct slice value) {
    int r = l->kind->load(l->f, key, value);

    if (r == ERR_CORRUPT)
        errtext_set(l->err, "state store: the record of %s is invalid; key bytes (%zu)",
                    l->kind->noun, key.len);
    return r;
}

static int load_job(struct loader *l, struct slice key, struct slice value) {
    struct fsm *f = l->f;
    struct record_job rec;
    struct fsm_job *j;
    uint64_t seq;
    int r;

    ASSERT(key.data[0] == 'j');
    if (key.len != RECORD_JOB_KEY_BYTES)
        return corrupt(l, "a job's key has the wrong length", key.len);
    seq = get_be64(key.data + 1);
    if (seq < l->first_active_seq || seq >= f->next_seq)
        return corrupt(l, "job out of range", seq);
    if (record_decode(&record_shape_job, value, &rec, NULL) < 0)
        return corrupt(l, "the record of this job is malformed", seq);
    if (job_state_is_terminal((Chronos__V1__JobState) rec.state))
        return rec.after_untold ? after_load_unprocessed(f, seq, &rec) : 0;
    if (rec.state != (int32_t) S_PENDING && rec.state != (int32_t) S_RUNNING)
        return corrupt(l, "this job has an unknown state", seq);
    j = jobs_new(f, seq);
    if (!j)
        return -ENOMEM;
    j->state = (uint8_t) rec.state;
    j->attempt = rec.attempt;
    j->fencing_token = rec.fencing_token;
    j->cancel_requested = rec.cancel_requested;
    j->kill = rec.kill;
    j->losses = jobs_losses(&rec);
    if (j->state == S_RUNNING) {
        j->lost_after_ms = rec.lost_after_ms;
        j->lost_not_before_ms = rec.lost_not_before_ms;
        j->by_host = rec.host_attempt == rec.attempt;
    } else {
        j->ready_ms = tally_ready_ms(&rec);
    }
    r = attempts_load(j, &rec);
    if (r < 0)
        return r == ERR_CORRUPT ? corrupt(l, "malformed earlier attempts of job", seq) : r;
    r = jobs_read_spec(f, j, &rec);
    if (r < 0)
        return r == ERR_CORRUPT ? corrupt(l, "this job has invalid dependencies", seq) : r;
    if (j->state == S_RUNNING) {
        j->worker = workers_find(f, rec.worker_id);
        if (!j->worker || (j->worker->lost && j->lost_after_ms == 0)) {
            j->worker = NULL;
            return corrupt(l, "this job runs on an unknown or lost worker", seq);
        }
        r = fsm_slot_use_add(&j->worker->scheduled, j->schedule_seq);
        if (r < 0)
            return r;
    }
    f->counts[j->state]++;
    queues_count(f, j, S_NONE, j->state);
    j->holds = j->state == S_PENDING ? jobs_holds(&rec) : 0;
    jobs_link(f, j);
    if (j->holds & FSM_HOLD_AFTER) {
        r = after_link(f, seq, &rec);
        if (r < 0)
            return r == ERR_CORRUPT ? corrupt(l, "this job has invalid dependencies", seq) : r;
    }
    return due_follow(f, j, &rec);
}

/* Its runs are known by now. */
static int load_schedule(struct loader *l, struct slice key, struct slice value) {
    struct schedule_work *w = l->f->work;
    uint64_t before[FSM_SCHEDULE_AFTER_MAX];
    struct record_schedule rec;
    struct fsm_schedule *s;
    size_t at = 0, before_count;
    int r;

    ASSERT(key.data[0] == 's');
    if (record_decode(&record_shape_schedule, value, &rec, &at) < 0)
        return corrupt(l, "a schedule's record is malformed at byte", at);
    if (key.len != RECORD_SCHEDULE_KEY_BYTES || rec.seq == 0 || rec.seq != get_be64(key.data + 1) ||
        rec.seq > l->f->last_schedule_seq)
        return corrupt(l, "a schedule's record has the wrong key; schedule", rec.seq);
    if (!schedules_name_ok(rec.name) || rec.generation == 0 || rec.version == 0 ||
        rec.overlap < (int32_t) OVERLAP(SKIP) || rec.overlap > (int32_t) OVERLAP_LAST ||
        rec.first_ordinal == 0 || rec.first_ordinal > rec.next_ordinal || rec.deleted_index != 0 ||
        fsm_deleted_by_seq(l->f, rec.seq) ||
        !retention_learn(l->f, rec.remove_after_ms, rec.keep_runs_max, rec.keep_bytes_max) ||
        !schedule_read_lists(w, rec.open_runs, value, &r))
        return corrupt(l, "invalid fields in the record of schedule", rec.seq);
    if (r < 0)
        return r;
    for (size_t i = 0; i < w->open_count; i++)
        if (!seqmap_get(&l->f->jobs, w->open[i]))
            return corrupt(l, "a schedule lists a finished job as an open run; job", w->open[i]);
    s = schedules_new(l->f, rec.seq);
    if (!s)
        return -ENOMEM;
    schedules_view(s, &rec, w->open_count, w->waits, w->waits_count);
    l->f->schedules_paused += s->paused;
    calendars_count_user(l->f, &rec, /* add= */ true);
    r = schedules_list(l->f, s);
    if (r == 0)
        r = deadlines_follow(l->f, &rec);
    if (r < 0)
        return r;
    if (!health_record_ok(&rec))
        return corrupt(l, "invalid run statistics in the record of schedule", rec.seq);
    if (!follow_record_ok(&rec) || !each_record_ok(&rec) ||
        !links_read(rec.follows, before, &before_count))
        return corrupt(l, "invalid dependencies in the record of schedule", rec.seq);
    return links_set(l->f, rec.seq, before, before_count);
}

/* All are known by now. */
static int check_links(struct loader *l) {
    struct u64map_slot *x;
    size_t pos = 0;

    while ((x = u64map_next(&l->f->schedule_set->follow.links, &pos)))
        if (!u64map_get(&l->f->schedules, x->key))
            return corrupt(l, "schedules depend on a schedule that does not exist", x->key);
    return 0;
}

static int scan_prefix(struct loader *l, struct slice from,
                       int (*each)(struct loader *l, struct slice key, struct slice value)) {
    struct kv_iter *it = l->it;
    int r;

    ASSERT(from.len > 0);
    for (it->ops->seek(it, from); it->ops->valid(it); it->ops->next(it)) {
        struct slice key = it->ops->key(it);

        if (key.len == 0 || key.data[0] != from.data[0])
            break;
        r = each(l, key, it->ops->value(it));
        if (r < 0)
            return r;
    }
    return it->ops->status(it);
}

static int load_member(void *ctx, struct slice key, struct slice value) {
    return load_job(ctx, key, value);
}

static int load_and_note_job(struct loader *l, struct slice key, struct slice value) {
    int r = load_job(l, key, value);

    return r < 0 ? r : unfinished_take(&l->unfinished, key, value);
}

static int load_jobs(struct loader *l) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    int r;

    if (l->f->index.has_unfinished) {
        r = unfinished_read(l->f->kv, load_member, l);
        /* A record at or after the next job number is corruption, which load_job() reports. */
        return r < 0 ? r : scan_prefix(l, record_job_key(l->f->next_seq, key), load_job);
    }
    r = unfinished_replace(&l->unfinished, l->it);
    return r < 0 ? r : scan_prefix(l, record_job_key(l->first_active_seq, key), load_and_note_job);
}

/* Stores the set that load_jobs() has built. On a full disk, the next start builds it again. */
static int store_unfinished(struct loader *l) {
    struct fsm *f = l->f;
    int r = unfinished_write(&l->unfinished, f->applied_index, f->kv, f->kv->ops->write);

    f->index.has_unfinished = r == 0;
    return r == -ENOSPC || r == -EDQUOT ? 0 : r;
}

/* ---- idempotency keys: sorted by job into the queue's order -------------------- */

static int compare_refs(const void *a, const void *b) {
    const struct key_ref *x = a, *y = b;

    return (x->entry.job_seq > y->entry.job_seq) - (x->entry.job_seq < y->entry.job_seq);
}

static int collect_key(struct loader *l, struct slice key, struct slice value) {
    struct record_key rec;
    uint8_t *copy;
    size_t at = 0;

    if (record_decode(&record_shape_key, value, &rec, &at) < 0 || rec.job_seq == 0 ||
        rec.job_seq >= l->f->next_seq || key.len < 2 || key.len > RECORD_KEY_BYTES_MAX)
        return corrupt(l, "an idempotency key's record is malformed at byte", at);
    if (rec.listed)
        return 0;
    if (ARRAY_RESERVE(l->keys, l->keys_cap, l->keys_count + 1) < 0)
        return -ENOMEM;
    copy = arena_memdup(&l->f->arena, key.data + 1, key.len - 1);
    if (!copy)
        return -ENOMEM;
    l->keys[l->keys_count++] = (struct key_ref){
        .entry = {.created_at_ms = rec.created_at_ms - rec.clock_steps_ms,
                  .job_seq = rec.job_seq,
                  .number = rec.number,
                  .key = slice_of(copy, key.len - 1)},
        .automatic = rec.automatic,
    };
    return 0;
}

static int load_keys(struct loader *l) {
    int r;

    if (l->f->keys_count == l->expected_keys && l->f->feature_level >= FSM_KEY_PAGES_LEVEL)
        return 0; /* all keys are listed, and those need no memory */
    arena_clear(&l->f->arena);
    r = scan_prefix(l, slice_of("k", 1), collect_key);
    if (r == 0 && l->keys_count > 0)
        qsort(l->keys, l->keys_count, sizeof(*l->keys), compare_refs);
    for (size_t i = 0; r == 0 && i < l->keys_count; i++)
        r = keys_enter(l->f, l->keys[i].automatic, &l->keys[i].entry);
    free(l->keys);
    arena_clear(&l->f->arena);
    return r;
}

static int load_all(struct loader *l) {
    struct fsm *f = l->f;
    int r;

    r = load_meta(l);
    if (r != 0)
        return r < 0 ? r : 0; /* an empty store: a new state machine */
    r = audit_load(f);
    if (r == ERR_CORRUPT && !f->store_damaged)
        return corrupt(l, "the oldest record of the audit trail is missing or malformed, number",
                       f->audit.removed + 1);
    if (r == 0)
        r = load_local(l);
    if (r == 0)
        r = index_load(f);
    if (r == 0)
        r = scan_prefix(l, slice_of("n", 1), load_node);
    if (r == 0)
        r = scan_prefix(l, slice_of("w", 1), load_worker);
    for (l->kind = record_kinds; r == 0 && l->kind < record_kinds + record_kinds_count; l->kind++)
        if (l->kind->load)
            r = scan_prefix(l, slice_of(&l->kind->prefix, 1), load_by_kind);
    if (r == 0)
        r = load_jobs(l);
    backlogs_loaded(f);
    if (r == 0)
        r = scan_prefix(l, slice_of("s", 1), load_schedule);
    if (r == 0)
        r = check_links(l);
    if (r == 0)
        r = load_keys(l);
    if (r < 0)
        return r;
    if (f->counts[S_PENDING] != l->expected[S_PENDING] ||
        f->counts[S_RUNNING] != l->expected[S_RUNNING])
        return corrupt(l, "unfinished jobs missing; found", f->jobs.count);
    if (f->keys_count != l->expected_keys)
        return corrupt(l, "idempotency keys missing; found", f->keys_count);
    if (f->schedules.count != l->expected_schedules)
        return corrupt(l, "schedules missing; found", f->schedules.count);
    ASSERT(f->counts[S_COMPLETED] == 0);
    memcpy(f->counts, l->expected, sizeof(f->counts));
    return f->index.has_unfinished ? 0 : store_unfinished(l);
}

int fsm_open(struct kv *kv, const struct fsm_options *o, struct fsm **ret, struct errtext *reterr) {
    _cleanup_(fsm_freep) struct fsm *f = NULL;
    struct loader l = {.err = reterr};
    int r;

    ASSERT(kv);
    ASSERT(ret);
    f = calloc(1, sizeof(*f));
    if (!f)
        return -ENOMEM;
    f->kv = kv;
    f->options = o ? *o : (struct fsm_options){0};
    if (!f->options.overlay_bytes_max)
        f->options.overlay_bytes_max = FSM_OVERLAY_BYTES_MAX;
    if (!f->options.write_step_records)
        f->options.write_step_records = WRITE_STEP_RECORDS_DEFAULT;
    if (!f->options.idempotency_max)
        f->options.idempotency_max = SCHEMA_RETENTION_MAX_KEYS_INITIAL;
    if (!f->options.automatic_keep_ms)
        f->options.automatic_keep_ms = FSM_AUTOMATIC_KEEP_MS;
    if (!f->options.automatic_newest)
        f->options.automatic_newest = FSM_AUTOMATIC_NEWEST;
    if (!f->options.notices_max)
        f->options.notices_max = FSM_NOTICES_MAX;
    if (!f->options.rate_keys_max)
        f->options.rate_keys_max = FSM_RATE_KEYS_MAX;
    if (!f->options.deleted_max)
        f->options.deleted_max = FSM_DELETED_MAX;
    if (!f->options.deleted_keep_ms)
        f->options.deleted_keep_ms = FSM_DELETED_KEEP_MS;
    if (!f->options.batch_page)
        f->options.batch_page = FSM_DUE_MAX;
    if (!f->options.audit_max)
        f->options.audit_max = FSM_AUDIT_RECORDS_MAX;
    if (!f->options.feature_level_max)
        f->options.feature_level_max = FSM_FEATURE_LEVEL_MAX;
    f->next_seq = f->oldest_seq = 1;
    f->feature_level = 1;
    f->requirements.generation = 1;
    f->shortest_stay_ms = INT64_MAX;
    overlay_init(&f->overlay);
    index_init(&f->index);
    u64map_init(&f->schedules);
    bytesmap_init(&f->workers);
    bytesmap_init(&f->queues);
    bytesmap_init(&f->unique);
    tally_begin(f);
    bytesmap_init(&f->tokens.by_id);
    bytesmap_init(&f->logins.rules);
    bytesmap_init(&f->logins.sessions);
    bytesmap_init(&f->hosts);
    bytesmap_init(&f->versions);
    bytesmap_init(&f->secrets.by_name);
    arena_init(&f->arena, SIZE_MAX / 2); /* bounded by the size of a command */
    buf_init(&f->read, FSM_RECORD_BYTES_MAX);
    buf_init(&f->weighed, FSM_RECORD_BYTES_MAX);
    buf_init(&f->encode, FSM_RECORD_BYTES_MAX);
    buf_init(&f->requirements_text, FSM_RECORD_BYTES_MAX);
    buf_init(&f->requirements.key, FSM_RECORD_BYTES_MAX);
    buf_init(&f->earlier, FSM_RECORD_BYTES_MAX);
    buf_init(&f->config, FSM_RECORD_BYTES_MAX);
    buf_init(&f->notify.rule, FSM_RECORD_BYTES_MAX);
    buf_init(&f->notify.queue_rules, FSM_RECORD_BYTES_MAX);
    buf_init(&f->notify.notice, FSM_RECORD_BYTES_MAX);
    l.f = f;
    if (reterr)
        reterr->s[0] = '\0';
    r = schedules_init(f);
    if (r == 0)
        r = kv->ops->iter_open(kv, NULL, &l.it);
    if (r < 0)
        return r;
    r = load_all(&l);
    l.it->ops->close(l.it);
    unfinished_done(&l.unfinished);
    /* The store itself stopped it, and says no more than this. */
    if (r < 0 && reterr && !reterr->s[0])
        errtext_set(reterr, "state store: a record cannot be read: %s", err_name(r));
    if (r < 0)
        return r;
    *ret = TAKE_PTR(f);
    return 0;
}
