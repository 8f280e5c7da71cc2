/* Lists in each batch the jobs that were cancelled because it did not complete, so that retention
 * keeps them for its retry. A job that depends on several batches is listed in all of them, and is
 * retried with the last one that is reopened. Thread: the loop. */
#include "core/fsm/jobs/batch_internal.h"

#include "core/fsm/jobs/after_internal.h"
#include "core/fsm/store.h"
#include "lib/job/job_id.h"

#define SEQ_BYTES sizeof(uint64_t)

struct batch_list {
    uint8_t bytes[FSM_AFTER_MAX * SEQ_BYTES];
    size_t len;
};

bool batch_list_has(struct slice list, uint64_t seq) {
    for (size_t at = 0; at + SEQ_BYTES <= list.len; at += SEQ_BYTES)
        if (get_be64(list.data + at) == seq)
            return true;
    return false;
}

static void add_all(struct batch_list *l, struct slice more) {
    for (size_t at = 0; at + SEQ_BYTES <= more.len && l->len < sizeof(l->bytes); at += SEQ_BYTES) {
        if (batch_list_has(slice_of(l->bytes, l->len), get_be64(more.data + at)))
            continue;
        memcpy(l->bytes + l->len, more.data + at, SEQ_BYTES);
        l->len += SEQ_BYTES;
    }
}

/* Lists the job @seq in @batch, unless that is a step, has completed or has been removed. Sets
 * *@listed if it does. */
static int note_in(struct fsm *f, struct apply *a, uint64_t batch, uint64_t seq, bool *listed) {
    uint8_t ids[FSM_BATCH_DEPENDENTS_MAX * (JOB_ID_BYTES_MAX + 2)], encoded[BATCH_RECORD_BYTES_MAX];
    uint8_t *end = ids;
    char id[JOB_ID_BYTES_MAX];
    struct overlay_entry *e;
    struct wire_reader known;
    struct wire_field field;
    struct record_batch b;
    struct record_job rec;
    const struct fsm_job *j = seqmap_get(&f->jobs, batch);
    int r = j ? jobs_load(f, a, j, &rec, &e) : jobs_read_ended(f, a, batch, &rec);

    if (r != 0 || rec.run_first > 0 || rec.state == (int32_t) S_COMPLETED)
        return MIN(r, 0);
    if (!j && (r = jobs_open_ended(f, a, batch, &rec, &e)) < 0)
        return r;
    b = fsm_batch_of(&rec);
    known = wire_reader_of(b.cancelled_dependents);
    for (size_t count = 1; wire_next(&known, &field) == 0; count++) {
        if (count == FSM_BATCH_DEPENDENTS_MAX || field.bytes.len >= sizeof(id))
            return 0;
        end = wire_put_bytes(end, FIELD_FOLLOWED_JOBS_IDS, field.bytes);
    }
    job_id_format(seq, id);
    end = wire_put_bytes(end, FIELD_FOLLOWED_JOBS_IDS, slice_of_text(id));
    b.cancelled_dependents = slice_of(ids, (size_t) (end - ids));
    rec.batch = batch_encode(&b, encoded);
    *listed = true;
    return j ? jobs_put_unfinished(f, &rec, e) : jobs_put_ended(f, &rec, e);
}

/* Notes in the job @upstream that a retry of @dependent needs it. Steps follow their run. */
static int note_need(struct fsm *f, struct apply *a, uint64_t upstream, uint64_t dependent) {
    const struct fsm_job *j = seqmap_get(&f->jobs, upstream);
    struct overlay_entry *e;
    struct record_job rec;
    int r = j ? jobs_load(f, a, j, &rec, &e) : jobs_read_ended(f, a, upstream, &rec);

    if (r != 0 || rec.run_first > 0 || (!j && (r = jobs_open_ended(f, a, upstream, &rec, &e)) < 0))
        return MIN(r, 0);
    rec.needed_by = MAX(rec.needed_by, dependent);
    return j ? jobs_put_unfinished(f, &rec, e) : jobs_put_ended(f, &rec, e);
}

int batch_note_dependent(struct fsm *f, struct apply *a, struct fsm_job *j,
                         const uint64_t *upstream, size_t count) {
    struct batch_list all = {.len = 0};
    struct record_job rec, other;
    struct overlay_entry *e;
    bool listed = false;
    int r = jobs_load(f, a, j, &rec, &e);

    if (r < 0)
        return r;
    add_all(&all, rec.after_batches);
    for (size_t i = 0; i < count; i++) {
        if (seqmap_get(&f->jobs, upstream[i]))
            continue;
        if ((r = after_has_batches(f, a, upstream[i])) > 0 &&
            (r = jobs_read_ended(f, a, upstream[i], &other)) == 0 &&
            record_job_lost_upstream(&other))
            add_all(&all, other.after_batches);
        if (r < 0)
            return r;
    }
    r = 0;
    if (all.len > rec.after_batches.len) {
        rec.after_batches = slice_of(all.bytes, all.len);
        r = jobs_put_unfinished(f, &rec, e);
    }
    for (size_t at = 0; r == 0 && at < all.len; at += SEQ_BYTES)
        r = note_in(f, a, get_be64(all.bytes + at), j->seq, &listed);
    for (size_t i = 0; r == 0 && listed && f->feature_level >= FSM_RUNS_LEVEL && i < count; i++)
        r = note_need(f, a, upstream[i], j->seq);
    return r;
}

int batch_find_user(struct fsm *f, uint64_t seq, const struct record_job *rec) {
    uint8_t key[RECORD_JOB_KEY_BYTES], field[JOB_ID_BYTES_MAX + 2];
    char id[JOB_ID_BYTES_MAX];
    struct slice value;
    size_t len;

    if (rec->state == (int32_t) S_COMPLETED && rec->needed_by > 0)
        return store_read(f, record_job_key(rec->needed_by, key), &value);
    if (rec->state != (int32_t) S_CANCELLED)
        return STORE_NOT_FOUND;
    job_id_format(seq, id);
    len = (size_t) (wire_put_bytes(field, FIELD_FOLLOWED_JOBS_IDS, slice_of_text(id)) - field);
    for (size_t at = 0; at + SEQ_BYTES <= rec->after_batches.len; at += SEQ_BYTES) {
        int r = store_read(f, record_job_key(get_be64(rec->after_batches.data + at), key), &value);
        struct record_job batch = {0};

        if (r < 0 || (r == 0 && record_decode(&record_shape_job, value, &batch, NULL) < 0))
            return r < 0 ? r : ERR_CORRUPT;
        value = fsm_batch_of(&batch).cancelled_dependents;
        if (value.len > 0 && memmem(value.data, value.len, field, len))
            return 0;
    }
    return STORE_NOT_FOUND;
}
