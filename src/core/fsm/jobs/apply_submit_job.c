/* SubmitJob.
 *
 * "Ids are short, unique, ordered by creation": the job's number is the next one, given by the log.
 * "Same key and same request return the first job's id; same key with another request is
 * ALREADY_EXISTS; remembered 24 h, bounded; holds across failover": a client whose submit has an
 * unknown outcome repeats it with its key and gets at most one job. */
#include "core/fsm/fsm_internal.h"

#define REQUEST_HASH_BYTES_MAX 64

/* @more jobs would be too many for its queue. */
static bool is_full(const struct fsm *f, const struct item_submit *s, size_t more) {
    const struct fsm_queue *q = bytesmap_get(&f->queues, s->queue);

    return q && q->limits.max_pending > 0 && q->pending + more > q->limits.max_pending;
}

/* Its queue is full, or another job has its unique key: says so in @res. */
static bool is_taken(const struct fsm *f, const struct item_submit *s, struct fsm_result *res) {
    bool refuse = false;
    const struct fsm_job *j = unique_find(f, s->spec, &refuse);

    if (j) {
        res->code = refuse ? FSM_UNIQUE_TAKEN : FSM_EXISTING;
        res->job_seq = j->seq;
        return true;
    }
    if (!is_full(f, s, 1))
        return false;
    res->code = FSM_QUEUE_FULL;
    return true;
}

/* Whoever repeats this submit with its key gets the same job, also when that one has ended. */
static int remember_other(struct fsm *f, struct apply *a, const struct item_submit *s,
                          uint64_t seq) {
    struct record_key key = {.request_hash = s->request_hash,
                             .job_seq = f->next_seq,
                             .created_at_ms = a->now_ms,
                             .names_seq = seq};
    int r;

    if (s->idempotency_key.len == 0)
        return 0;
    f->next_seq++;
    r = jobs_note_key(f, a, seqmap_get(&f->jobs, seq));
    return r < 0 ? r : keys_remember(f, s->idempotency_key, &key);
}

/* What its key says: true when that is the answer. */
static bool is_known(const struct record_key *key, struct fsm_result *res) {
    if (res->code == FSM_OK)
        return false;
    if (key->schedule_seq > 0) {
        res->code = FSM_KEY_CONFLICT; /* a schedule's: no job has that number */
        return true;
    }
    res->job_seq = key->names_seq > 0 ? key->names_seq : key->job_seq;
    res->more_jobs = key->more_jobs;
    return true;
}

static int create(struct fsm *f, struct apply *a, const struct item_submit *s, struct slice spec,
                  const struct after_wants *after, uint64_t *ret_seq) {
    struct record_job rec = {.spec = spec, .max_attempts = s->max_attempts, .queue = s->queue};
    int r = after_begin(f, after, &rec);

    if (s->idempotency_key.len > 0)
        retention_note_key(f, a, &rec);
    a->created_bytes += spec.len;
    return r < 0 ? r : jobs_create(f, a, &rec, ret_seq);
}

/* One for each worker of @e. */
static int create_each(struct fsm *f, struct apply *a, const struct item_submit *s, struct each *e,
                       const struct after_wants *after, struct fsm_result *res) {
    uint64_t seq;
    int r = create(f, a, s, each_next(f, e), after, &res->job_seq);

    for (size_t i = 1; r == 0 && i < e->count; i++) {
        r = create(f, a, s, each_next(f, e), after, &seq);
        ASSERT(r < 0 || seq == res->job_seq + i);
        res->more_jobs++;
    }
    return r;
}

/* @e NULL: it is one job. */
static int submit(struct fsm *f, struct apply *a, const struct item_submit *s, struct each *e,
                  struct fsm_result *res) {
    struct after_wants after;
    int r = after_read(f, a, s->spec, e ? MAX(e->count, 1UL) : 1, &after, res);

    if (r < 0 || res->code != FSM_OK)
        return r;
    r = e ? create_each(f, a, s, e, &after, res) : create(f, a, s, s->spec, &after, &res->job_seq);
    if (r == 0 && s->idempotency_key.len > 0) {
        struct record_key key = {.request_hash = s->request_hash,
                                 .job_seq = res->job_seq,
                                 .more_jobs = res->more_jobs,
                                 .created_at_ms = a->now_ms};

        r = keys_remember(f, s->idempotency_key, &key);
    }
    for (uint64_t i = 0; r == 0 && after.count > 0 && i <= res->more_jobs; i++)
        r = after_judge(f, a, res->job_seq + i, &after);
    return r;
}

static int submit_each(struct fsm *f, struct apply *a, const struct item_submit *s,
                       struct fsm_result *res) {
    struct each e;
    int r = each_begin(f, s->spec, &e);

    if (r < 0)
        return r;
    if (e.count > FSM_EACH_MAX)
        refuse(res, "spec.run_on: more than 1,000 workers fit");
    else if (e.count > 1 && a->created_bytes + e.count * s->spec.len > FSM_CREATED_BYTES_MAX)
        refuse(res, "spec.run_on: for so many workers it is too long (8 MiB in all)");
    else if (is_full(f, s, e.count))
        res->code = FSM_QUEUE_FULL;
    else
        r = submit(f, a, s, &e, res);
    each_end(&e);
    return r;
}

int apply_submit_job(struct fsm *f, struct apply *a, const void *item, struct slice raw,
                     struct fsm_result *res) {
    const struct item_submit *s = item;
    struct record_key key;
    int r;

    ASSERT(raw.len >= s->spec.len);
    if (s->retry_of > 0)
        return jobs_retry(f, a, s->retry_of, res);
    if (s->spec.len > FSM_SPEC_BYTES_MAX || s->queue.len > FSM_IDEMPOTENCY_KEY_BYTES_MAX ||
        s->idempotency_key.len > FSM_IDEMPOTENCY_KEY_BYTES_MAX ||
        s->request_hash.len > REQUEST_HASH_BYTES_MAX) {
        res->code = FSM_REFUSED;
        return 0;
    }
    r = keys_check(f, a, s->idempotency_key, s->request_hash, &key, &res->code);
    if (r < 0 || is_known(&key, res))
        return r;
    if (is_taken(f, s, res))
        return res->code == FSM_EXISTING ? remember_other(f, a, s, res->job_seq) : 0;
    return s->on_each && f->feature_level >= 2 ? submit_each(f, a, s, res)
                                               : submit(f, a, s, NULL, res);
}
