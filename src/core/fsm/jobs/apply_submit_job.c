/* SubmitJob.
 *
 * "Ids are short, unique, ordered by creation": the job's number is the next one, given by the log.
 * "Same key and same request return the first job's id; same key with another request is
 * ALREADY_EXISTS; remembered 24 h, bounded; holds across failover": a client whose submit has an
 * unknown outcome repeats it with its key and gets at most one job. */
#include "core/fsm/jobs/batch_internal.h"
#include "core/fsm/jobs/children_internal.h"
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/jobs/keys_internal.h"
#include "lib/job/trace_context.h"

#define REQUEST_HASH_BYTES_MAX 64

/* Stores the key, so that a repeated submit gets the same answer even after the job has ended. */
static int remember(struct fsm *f, struct apply *a, const struct item_submit *s,
                    const struct key_name *name, const struct fsm_result *res) {
    struct record_key key = {.request_hash = s->request_hash,
                             .job_seq = res->job_seq,
                             .more_jobs = res->more_jobs,
                             .automatic = !keys_keep_jobs(f, name->key),
                             .created_at_ms = a->now_ms};

    if (res->code == FSM_EXISTING) {
        int r = key.automatic      ? 0
                : res->unique_held ? jobs_note_key(f, a, seqmap_get(&f->jobs, res->job_seq))
                                   : children_note_key(f, a, res->job_seq);

        if (r < 0)
            return r;
        key.names_seq = res->job_seq;
        key.job_seq = f->next_seq++; /* keys are ordered by this number */
    }
    return bulk_keys_remember(f, a, name, &key);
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

static int submit(struct fsm *f, struct apply *a, const struct item_submit *s,
                  const struct key_name *name, struct fsm_result *res) {
    struct admission x = {.job = {.spec = s->spec,
                                  .max_attempts = s->max_attempts,
                                  .queue = s->queue,
                                  .scoped_keys = keys_are_scoped(f, a)},
                          .on_each = s->on_each};
    int r;

    if (f->feature_level >= FSM_TRACE_LEVEL && s->traceparent.len <= TRACE_PARENT_BYTES_MAX &&
        s->tracestate.len <= TRACE_STATE_BYTES_MAX) {
        x.job.traceparent = s->traceparent;
        x.job.tracestate = s->tracestate;
    }
    if (keys_keep_jobs(f, name->key))
        retention_note_key(f, a, &x.job);
    else if (name->key.len > 0)
        retention_note_automatic_key(f, a, &x.job);
    r = s->parent.len > 0 && f->feature_level >= FSM_CHILDREN_LEVEL
            ? children_admit(f, a, s, &x, res)
            : batch_admit(f, a, &x, res);
    if (r < 0 || name->key.len == 0 || (res->code != FSM_OK && res->code != FSM_EXISTING))
        return r;
    return remember(f, a, s, name, res);
}

int apply_submit_job(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_submit *s = item;
    const struct key_name name = {.key = s->idempotency_key,
                                  .scope = s->queue,
                                  .in_any_scope = s->key_in_any_scope &&
                                                  f->feature_level >= FSM_ANY_SCOPE_LEVEL};
    struct record_key key;
    int r;

    ASSERT(a->encoded_item.len >= s->spec.len);
    if (s->retry_of > 0)
        return jobs_retry(f, a, s, res);
    if (s->spec.len > FSM_SPEC_BYTES_MAX || s->queue.len > FSM_IDEMPOTENCY_KEY_BYTES_MAX ||
        s->idempotency_key.len > FSM_IDEMPOTENCY_KEY_BYTES_MAX ||
        s->request_hash.len > REQUEST_HASH_BYTES_MAX) {
        res->code = FSM_REFUSED;
        return 0;
    }
    r = bulk_keys_check(f, a, &name, s->request_hash, &key, &res->code);
    return r < 0 || is_known(&key, res) ? r : submit(f, a, s, &name, res);
}
