/* SubmitJob with retry_of: a job that has ended badly is run again, as a new job.
 *
 * The old one keeps all that is known of it, and both point to each other. So a request that is
 * repeated, a day later too, finds the job that the first one made: for so long neither is
 * removed, as if a key named them. The specification is copied here and not sent through the log
 * again; so many bytes by one command, and what is left is asked for anew. Thread: the loop. */
#include "core/fsm/fsm_internal.h"

#include <errno.h>

/* What a new job takes over. In the arena, for the store may move what it lent. */
static int copy_of(struct fsm *f, struct apply *a, uint64_t seq, const struct record_job *old,
                   struct record_job *ret) {
    uint8_t *bytes = arena_alloc(&f->arena, old->spec.len + old->queue.len + old->schedule.len + 1);
    uint8_t *p = bytes;

    if (!bytes)
        return -ENOMEM;
    a->created_bytes += old->spec.len;
    *ret = (struct record_job){
        .max_attempts = old->max_attempts,
        .retry_of = seq,
        .tick_s = old->tick_s, /* its command may ask for it; it is no open run of the schedule */
        .tick_reason = old->tick_reason,
    };
    ret->spec = slice_of(p, old->spec.len);
    if (old->spec.len > 0)
        memcpy(p, old->spec.data, old->spec.len);
    p += old->spec.len;
    ret->queue = slice_of(p, old->queue.len);
    if (old->queue.len > 0)
        memcpy(p, old->queue.data, old->queue.len);
    p += old->queue.len;
    ret->schedule = slice_of(p, old->schedule.len);
    if (old->schedule.len > 0)
        memcpy(p, old->schedule.data, old->schedule.len);
    if (f->feature_level >= 3) { /* its end may mend that of the run (schedule_health.c) */
        ret->again_schedule = old->schedule_seq > 0 ? old->schedule_seq : old->again_schedule;
        ret->again_job = old->schedule_seq > 0 ? seq : old->again_job;
    }
    return 0;
}

/* The record of a job that has ended, which now names the new one. */
static int point_to(struct fsm *f, struct apply *a, uint64_t seq, uint64_t retried_as) {
    struct overlay_entry *e;
    struct record_job rec;
    int r = jobs_open_ended(f, a, seq, &rec, &e);

    rec.retried_as = retried_as;
    retention_note_key(f, a, &rec);
    return r < 0 ? r : jobs_put_ended(f, &rec, e);
}

int jobs_retry(struct fsm *f, struct apply *a, uint64_t seq, struct fsm_result *res) {
    struct record_job old, rec;
    uint64_t made = 0;
    int r;

    res->job_seq = seq;
    if (f->feature_level < 2) {
        refuse(res, "not all members of the cluster know this yet");
        return 0;
    }
    if (seqmap_get(&f->jobs, seq)) {
        refuse(res, "it has not ended");
        return 0;
    }
    r = jobs_read_ended(f, a, seq, &old);
    if (r != 0) {
        res->code = FSM_NOT_FOUND;
        return r == STORE_NOT_FOUND ? 0 : r;
    }
    if (old.state == (int32_t) S_COMPLETED) {
        refuse(res, "it has completed; what failed or was cancelled can be run again");
        return 0;
    }
    if (old.retried_as > 0) {
        res->code = FSM_EXISTING;
        res->job_seq = old.retried_as;
        return 0;
    }
    if (a->created_bytes > 0 && a->created_bytes + old.spec.len > FSM_CREATED_BYTES_MAX) {
        res->code = FSM_PARTIAL;
        return 0;
    }
    r = copy_of(f, a, seq, &old, &rec);
    if (r == 0)
        retention_note_key(f, a, &rec);
    if (r == 0)
        r = jobs_create(f, a, &rec, &made);
    if (r == 0)
        r = point_to(f, a, seq, made);
    res->code = FSM_OK;
    res->job_seq = made;
    return r;
}
