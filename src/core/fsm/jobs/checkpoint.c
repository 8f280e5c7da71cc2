/* The checkpoints of tasks (ADR-0108).
 *
 * A job has the record "B" + seq exactly if its own record has `checkpoint_bytes`. A save replaces
 * the whole record, unless the same attempt has already stored a save with at least that number.
 * A job that repeats another one gets a copy, so that each record has one owner. The record is
 * deleted when its job completes or is removed. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/store.h"

#include <errno.h>

int checkpoint_save(struct fsm *f, const struct item_update *s, struct record_job *rec,
                    struct overlay_entry *e, struct fsm_result *res) {
    const struct record_checkpoint next = {.checkpoint = s->checkpoint,
                                           .fencing_token = s->fencing_token,
                                           .save_number = s->save_number};
    uint8_t bytes[RECORD_JOB_KEY_BYTES];
    const struct slice key = record_number_key(CHECKPOINT_KEY, s->job_seq, bytes);
    struct record_checkpoint stored = {0};
    struct overlay_entry *own;
    int r;

    res->code = s->checkpoint.len > FSM_CHECKPOINT_ENCODED_MAX ? FSM_REFUSED : FSM_OK;
    if (res->code != FSM_OK || s->save_number == 0)
        return 0;
    r = rec->checkpoint_bytes > 0 ? store_open_flat(f, key, &record_shape_checkpoint, &stored, &own)
                                  : store_create(f, key, &own);
    if (r < 0 || (stored.fencing_token == s->fencing_token && stored.save_number >= s->save_number))
        return r;
    r = store_put_flat(f, own, &record_shape_checkpoint, &next);
    if (r < 0 || rec->checkpoint_bytes == overlay_value(own).len)
        return r;
    rec->checkpoint_bytes = (uint32_t) overlay_value(own).len;
    return jobs_put_unfinished(f, rec, e);
}

int checkpoint_inherit(struct fsm *f, struct apply *a, uint64_t seq, struct record_job *rec) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    struct record_checkpoint old;
    struct overlay_entry *e;
    struct slice value;
    fsm_u128 digest;
    /* Unlike store_read(), this does not overwrite bytes that @rec may borrow. */
    int r = store_weigh(f, record_number_key(CHECKPOINT_KEY, rec->resumes, key), &value, &digest);

    if (r != 0 || record_decode(&record_shape_checkpoint, value, &old, NULL) < 0)
        return r < 0 ? r : ERR_CORRUPT;
    rec->checkpoint_bytes = (uint32_t) value.len;
    a->created_bytes += value.len;
    r = store_create(f, record_number_key(CHECKPOINT_KEY, seq, key), &e);
    return r < 0 ? r : store_put_flat(f, e, &record_shape_checkpoint, &old);
}

int checkpoint_drop(struct fsm *f, uint64_t seq) {
    uint8_t bytes[RECORD_JOB_KEY_BYTES];
    struct slice key = record_number_key(CHECKPOINT_KEY, seq, bytes), value;
    fsm_u128 digest;
    int r = store_weigh(f, key, &value, &digest);

    return r == 0 ? store_drop(f, key, value, digest) : r < 0 ? r : ERR_CORRUPT;
}

bool checkpoint_applies(struct slice old_spec, struct slice spec) {
    return slice_equal(wire_find(old_spec, FIELD_JOB_SPEC_TASK),
                       wire_find(spec, FIELD_JOB_SPEC_TASK));
}

int fsm_read_checkpoint(struct fsm *f, uint64_t seq, const struct record_job *rec,
                        struct arena *arena, struct slice *ret) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    struct record_checkpoint stored = {0};
    int r = 0;

    if (rec->checkpoint_bytes > 0)
        r = store_read_existing(f, record_number_key(CHECKPOINT_KEY, seq, key),
                                &record_shape_checkpoint, &stored);
    if (r < 0)
        return r;
    *ret = stored.checkpoint;
    if (ret->len > 0 && !(ret->data = arena_memdup(arena, ret->data, ret->len)))
        return -ENOMEM;
    return 0;
}
