/* Stores the idempotency keys of a batch in one record (lib/domain/batch_key.h, ADR-0076).
 *
 * Each job keeps the meaning of its own key, so a batch can be repeated whole, in parts or job by
 * job, and a job that was rejected is tried again. The record is written for the first job. The
 * other jobs are collected while the batch is "open", and are written together. Thread: the loop.
 */
#include "core/fsm/jobs/keys_internal.h"

#include <errno.h>
#include <xxhash.h>

/* The layout of one element of IdempotencyRecord.members. */
enum { AT_POSITION = 0, AT_MORE_JOBS = 2, AT_HASH = 4, AT_JOB = 8, MEMBER_BYTES = 16 };
/* It replaces the separator in the name of the record. No client's key contains it. */
#define BATCH_MARK '\x01'

STATIC_ASSERT(FSM_EACH_MAX <= UINT16_MAX, "more_jobs has two bytes");

static uint32_t hash_of(struct slice request_hash) {
    return (uint32_t) XXH3_64bits(request_hash.data, request_hash.len);
}

static struct slice open_name(const struct key_batch *b) {
    return slice_of(b->name, b->name_len);
}

int key_batch_close(struct fsm *f, struct apply *a) {
    struct key_batch *b = &f->keys.batch;
    struct record_key rec;
    int r = 0;

    if (b->members.len > b->stored_bytes) {
        r = keys_find(f, a, open_name(b), &rec);
        ASSERT(r != KEYS_NOT_FOUND);
        rec.members = slice_of(b->members.data, b->members.len);
        if (r == 0)
            r = keys_rewrite(f, open_name(b), &rec);
    }
    for (size_t i = 0; i < b->members.len; i += MEMBER_BYTES)
        b->element_of[get_le16(b->members.data + i + AT_POSITION)] = 0;
    buf_clear(&b->members);
    b->name_len = b->stored_bytes = 0;
    return r;
}

static int add_members(struct key_batch *b, struct slice members) {
    int r = members.len % MEMBER_BYTES == 0 ? buf_reserve(&b->members, members.len) : ERR_CORRUPT;

    for (size_t i = 0; r == 0 && i < members.len; i += MEMBER_BYTES) {
        uint16_t position = get_le16(members.data + i + AT_POSITION);

        if (position >= BATCH_KEY_JOBS_MAX || b->element_of[position] != 0)
            return ERR_CORRUPT;
        r = buf_append(&b->members, members.data + i, MEMBER_BYTES);
        b->element_of[position] = (uint16_t) (b->members.len / MEMBER_BYTES);
    }
    return r;
}

/* Opens the batch whose keys start with the first @len bytes of @k. */
static int open_batch(struct fsm *f, struct apply *a, const struct key_name *k, size_t len) {
    uint8_t common[FSM_IDEMPOTENCY_KEY_BYTES_MAX], stored[RECORD_NAME_BYTES_MAX];
    const struct key_name batch = {.key = slice_of(common, len), .scope = k->scope};
    struct key_batch *b = &f->keys.batch;
    struct record_key rec;
    struct slice name;
    int r;

    memcpy(common, k->key.data, len);
    common[len - 1] = BATCH_MARK;
    name = keys_stored_name(f, &batch, a->caller.scoped, stored);
    if (slice_equal(name, open_name(b)))
        return 0;
    r = key_batch_close(f, a);
    if (r == 0)
        r = keys_find(f, a, name, &rec);
    if (r == 0)
        r = add_members(b, rec.members);
    memcpy(b->name, name.data, name.len);
    b->name_len = name.len;
    b->stored_bytes = b->members.len;
    return MIN(r, 0);
}

static size_t split(const struct fsm *f, const struct key_name *k, uint16_t *ret_position) {
    return f->feature_level >= FSM_KEYS_LEVEL ? batch_key_split(k->key, ret_position) : 0;
}

/* Returns true if keys from before the upgrade may remain. Those have a record for each job. */
static bool has_old_keys(const struct fsm *f) {
    struct idem_front front;

    for (size_t i = 0; i < ARRAY_LEN(f->keys.tables); i++)
        if (idem_peek(&f->keys.tables[i].order, &front) && front.number == 0)
            return true;
    return false;
}

int key_batch_check(struct fsm *f, struct apply *a, const struct key_name *k,
                    struct slice request_hash, struct record_key *ret, enum fsm_code *ret_code) {
    const struct key_batch *b = &f->keys.batch;
    uint16_t position = 0;
    size_t len = split(f, k, &position);
    const uint8_t *member;
    int r = 0;

    if (len == 0) { /* a new key could otherwise drop the record of the open batch */
        r = k->key.len > 0 ? key_batch_close(f, a) : 0;
        return r < 0 ? r : keys_check(f, a, k, request_hash, ret, ret_code);
    }
    if (has_old_keys(f)) {
        r = keys_check(f, a, k, request_hash, ret, ret_code);
        if (r < 0 || (*ret_code != FSM_OK && ret->number == 0))
            return r;
    }
    *ret = (struct record_key){0};
    *ret_code = FSM_OK;
    r = open_batch(f, a, k, len);
    if (r < 0 || b->element_of[position] == 0)
        return r;
    member = b->members.data + (b->element_of[position] - 1UL) * MEMBER_BYTES;
    ret->job_seq = get_le64(member + AT_JOB);
    ret->more_jobs = get_le16(member + AT_MORE_JOBS);
    *ret_code =
        get_le32(member + AT_HASH) == hash_of(request_hash) ? FSM_EXISTING : FSM_KEY_CONFLICT;
    return 0;
}

int key_batch_remember(struct fsm *f, struct apply *a, const struct key_name *k,
                       struct record_key *rec) {
    struct key_batch *b = &f->keys.batch;
    uint8_t member[MEMBER_BYTES];
    uint16_t position = 0;
    int r;

    if (split(f, k, &position) == 0)
        return keys_remember(f, a, k, rec);
    put_le16(member + AT_POSITION, position);
    put_le16(member + AT_MORE_JOBS, (uint16_t) rec->more_jobs);
    put_le32(member + AT_HASH, hash_of(rec->request_hash));
    put_le64(member + AT_JOB, rec->names_seq > 0 ? rec->names_seq : rec->job_seq);
    r = add_members(b, slice_of(member, sizeof(member)));
    if (r < 0 || b->stored_bytes > 0)
        return r;
    b->stored_bytes = sizeof(member);
    rec->members = slice_of(b->members.data, b->members.len);
    return keys_add(f, a, open_name(b), rec);
}
