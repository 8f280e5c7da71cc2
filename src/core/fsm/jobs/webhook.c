/* The webhook-id of an HTTP job that repeats another one (ADR-0146).
 *
 * The receiver may have done the work of a job that did not complete. A manual retry, and the same
 * step or item of a rerun, therefore keep that job's id if they send the same request. The record
 * has a copy of the id's parts, because retention can remove the earlier job. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/store.h"

/* Reads the job @seq without overwriting the bytes that a new record may borrow. *ret is valid
 * until the next call. Returns 0, STORE_NOT_FOUND or a negative error. */
static int peek(struct fsm *f, uint64_t seq, struct record_job *ret) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    struct slice value;
    fsm_u128 digest;
    int r = seq > 0 ? store_weigh(f, record_job_key(seq, key), &value, &digest) : STORE_NOT_FOUND;

    return r == 0 && record_decode(&record_shape_job, value, ret, NULL) < 0 ? ERR_CORRUPT : r;
}

/* Finds the job of the step @rec in the run that its own run repeats. Returns like peek(). */
static int find_earlier_step(struct fsm *f, uint64_t seq, const struct record_job *rec,
                             uint64_t *ret) {
    struct record_job first = *rec;
    struct record_run_step step;
    struct wire_reader steps;
    struct wire_field field;
    int r = rec->run_first == seq ? 0 : peek(f, rec->run_first, &first);

    if (r != 0 || (r = peek(f, first.rerun_of, &first)) != 0)
        return r;
    for (steps = wire_reader_of(first.run_steps); wire_next(&steps, &field) == 0;) {
        if (record_decode(&record_shape_run_step, field.bytes, &step, NULL) < 0)
            return ERR_CORRUPT;
        if (slice_equal(step.name, rec->step)) {
            *ret = step.job_seq;
            return 0;
        }
    }
    return STORE_NOT_FOUND;
}

static bool is_same_request(const struct record_job *old, const struct record_job *rec) {
    const struct slice request = wire_find(rec->spec, FIELD_JOB_SPEC_HTTP);
    struct record_http http;

    if (!slice_equal(wire_find(old->spec, FIELD_JOB_SPEC_HTTP), request) ||
        !slice_equal(old->params, rec->params) || !slice_equal(old->item, rec->item) ||
        record_decode(&record_shape_http, request, &http, NULL) < 0)
        return false;
    /* Other upstream jobs may have returned other results. */
    return !http.send_inputs || slice_equal(old->after, rec->after);
}

int webhook_inherit(struct fsm *f, uint64_t seq, struct record_job *rec) {
    uint64_t earlier = rec->retry_of > 0 ? rec->retry_of : rec->repeats;
    struct record_job old;
    int r;

    if (!rec->unique_id || f->feature_level < FSM_SAME_WORK_LEVEL)
        return 0;
    r = rec->run_first > 0 ? find_earlier_step(f, seq, rec, &earlier) : 0;
    if (r != 0 || (r = peek(f, earlier, &old)) != 0)
        return MIN(r, 0);
    if (old.state == (int32_t) S_COMPLETED || !old.unique_id || !is_same_request(&old, rec))
        return 0;
    rec->webhook_seq = old.webhook_seq > 0 ? old.webhook_seq : earlier;
    rec->webhook_ms = old.webhook_seq > 0 ? old.webhook_ms : old.created_at_ms;
    rec->webhook_index = old.webhook_seq > 0 ? old.webhook_index : old.created_index;
    return 0;
}
