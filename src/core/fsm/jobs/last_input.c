/* Keeps a manual retry from running an old input after a newer one (ADR-0093).
 *
 * If the last finished job of a unique key in a queue has UNIQUE_CONFLICT_REPLACE and did not
 * complete, the record "h" + hashes of the queue and the key holds its number. No other job with
 * that rule can be retried. When a newer job with the key finishes, the older one is dismissed.
 * Replaced jobs are ignored, because their replacements stand for them. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/jobs/replace_internal.h"
#include "core/fsm/store.h"

#include <xxhash.h>

#define KEY_BYTES 25

/* Opens the record for the key of @rec, and stores its job number in *ret_seq, or 0. */
static int open_last(struct fsm *f, const struct record_job *rec, struct overlay_entry **ret,
                     uint64_t *ret_seq) {
    const struct slice text = unique_key_of(record_job_options(rec));
    const XXH128_hash_t hash = XXH3_128bits(text.data, text.len);
    uint8_t key[KEY_BYTES] = {LAST_INPUT_KEY};
    int r;

    put_be64(key + 1, fsm_queue_hash(rec->queue));
    put_be64(key + 9, hash.high64);
    put_be64(key + 17, hash.low64);
    *ret_seq = 0;
    r = store_open(f, slice_of(key, sizeof(key)), ret);
    if (r < 0 || !(*ret)->exists)
        return r;
    if (overlay_value(*ret).len != sizeof(*ret_seq))
        return ERR_CORRUPT;
    *ret_seq = get_be64(overlay_value(*ret).data);
    return 0;
}

static bool needs_record(const struct fsm *f, const struct record_job *rec) {
    return f->feature_level >= FSM_REPLACE_LEVEL && rec->state != (int32_t) S_COMPLETED &&
           rec->replaced_by == 0 && unique_replaces(record_job_options(rec));
}

int last_input_ended(struct fsm *f, struct apply *a, uint64_t seq, struct record_job *rec) {
    uint8_t value[sizeof(seq)];
    struct overlay_entry *e;
    struct record_job older;
    uint64_t last;
    int r;

    if (f->feature_level < FSM_REPLACE_LEVEL || rec->replaced_by > 0 ||
        !u64map_get(&f->claims, seq))
        return 0;
    if ((r = open_last(f, rec, &e, &last)) < 0)
        return r;
    if (last > seq) { /* its successor was cancelled while it ran */
        rec->dismissed = needs_record(f, rec) && record_is_open_failure(rec);
        return 0;
    }
    put_be64(value, seq);
    if (needs_record(f, rec))
        r = store_put(f, e, slice_of(value, sizeof(value)));
    else if (last > 0)
        store_delete(f, e);
    if (r < 0 || last == 0 || (r = jobs_open_ended(f, a, last, &older, &e)) < 0 ||
        !record_is_open_failure(&older))
        return r;
    older.dismissed = true;
    return jobs_put_ended(f, &older, e);
}

int last_input_check_retry(struct fsm *f, uint64_t seq, const struct record_job *rec,
                           struct fsm_result *res) {
    struct overlay_entry *e;
    uint64_t last = seq;
    int r = needs_record(f, rec) ? open_last(f, rec, &e, &last) : 0;

    if (r == 0 && last != seq)
        refuse(res,
               "a newer job with its unique key has finished, so its input is out of date; to run "
               "that input anyway, submit a new job");
    return r;
}

int last_input_drop(struct fsm *f, uint64_t seq, const struct record_job *rec) {
    struct overlay_entry *e = NULL;
    uint64_t last = 0;
    int r = needs_record(f, rec) ? open_last(f, rec, &e, &last) : 0;

    if (last == seq)
        store_delete(f, e);
    return r;
}
