/* Builds and reads the set of unfinished jobs (unfinished.h). job_index.c keeps it up to date. */
#include "core/fsm/index/unfinished.h"

#include "core/fsm/index/index_shared.h"
#include "base/array.h"

#include <errno.h>
#include <stdlib.h>

static int add_op(struct unfinished_builder *b, struct slice key, struct slice value) {
    uint8_t *copy;

    if (ARRAY_RESERVE(b->ops, b->ops_cap, b->ops_count + 1) < 0)
        return -ENOMEM;
    copy = malloc(key.len + value.len);
    if (!copy)
        return -ENOMEM;
    memcpy(copy, key.data, key.len);
    if (value.len > 0)
        memcpy(copy + key.len, value.data, value.len);
    b->ops[b->ops_count++] = (struct kv_op){.key = slice_of(copy, key.len),
                                            .value = slice_of(copy + key.len, value.len),
                                            .del = value.len == 0};
    return 0;
}

static int close_piece(struct unfinished_builder *b) {
    uint8_t key[INDEX_KEY_BYTES], bytes[INDEX_SET_BYTES_MAX];
    size_t len = index_set_encode(&b->set, bytes);

    memset(&b->set, 0, sizeof(b->set));
    return len == 0 ? 0 : add_op(b, unfinished_key(b->piece, key), slice_of(bytes, len));
}

int unfinished_take(struct unfinished_builder *b, struct slice key, struct slice value) {
    struct record_job rec;
    uint64_t seq;
    int r = 0;

    if (key.len != RECORD_JOB_KEY_BYTES || key.data[0] != 'j' ||
        record_decode(&record_shape_job, value, &rec, NULL) < 0 || !index_is_unfinished(&rec))
        return 0;
    seq = get_be64(key.data + 1);
    if (seq / FIND_SET_JOBS != b->piece)
        r = close_piece(b);
    b->piece = seq / FIND_SET_JOBS;
    b->set.word[seq % FIND_SET_JOBS / 64] |= 1UL << (seq % 64);
    return r;
}

int unfinished_write(struct unfinished_builder *b, uint64_t applied_index, struct kv *kv,
                     int (*put_batch)(struct kv *kv, const struct kv_op *ops, size_t n)) {
    uint8_t head[8];
    int r = close_piece(b);

    put_le64(head, applied_index);
    if (r == 0)
        r = add_op(b, slice_of(UNFINISHED_PREFIX, INDEX_PREFIX_BYTES),
                   slice_of(head, sizeof(head)));
    return r < 0 ? r : put_batch(kv, b->ops, b->ops_count);
}

void unfinished_done(struct unfinished_builder *b) {
    for (size_t i = 0; i < b->ops_count; i++)
        free((void *) (uintptr_t) b->ops[i].key.data);
    free(b->ops);
    memset(b, 0, sizeof(*b));
}

static void seek_first_piece(struct kv_iter *it) {
    uint8_t key[INDEX_KEY_BYTES];

    it->ops->seek(it, unfinished_key(0, key));
}

static bool is_at_piece(const struct kv_iter *it) {
    return it->ops->valid(it) && it->ops->key(it).len == UNFINISHED_KEY_BYTES &&
           memcmp(it->ops->key(it).data, UNFINISHED_PREFIX, INDEX_PREFIX_BYTES) == 0;
}

int unfinished_replace(struct unfinished_builder *b, struct kv_iter *it) {
    int r = 0;

    for (seek_first_piece(it); r == 0 && is_at_piece(it); it->ops->next(it))
        r = add_op(b, it->ops->key(it), (struct slice){0});
    return r < 0 ? r : it->ops->status(it);
}

struct reader {
    struct kv_iter *jobs;
    uint64_t at_seq; /* the job that `jobs` shows, or 0 */
    int (*each)(void *ctx, struct slice key, struct slice value);
    void *ctx;
};

static int read_job(struct reader *x, uint64_t seq) {
    uint8_t bytes[RECORD_JOB_KEY_BYTES];
    struct slice key = record_job_key(seq, bytes);
    struct kv_iter *it = x->jobs;

    if (x->at_seq != 0 && seq == x->at_seq + 1)
        it->ops->next(it); /* much cheaper than a seek */
    else
        it->ops->seek(it, key);
    x->at_seq = seq;
    if (!it->ops->valid(it) || !slice_equal(it->ops->key(it), key))
        return it->ops->status(it) < 0 ? it->ops->status(it) : ERR_CORRUPT;
    return x->each(x->ctx, key, it->ops->value(it));
}

static int read_piece(struct reader *x, struct slice key, struct slice value) {
    uint64_t first = get_be64(key.data + INDEX_PREFIX_BYTES) * FIND_SET_JOBS;
    struct index_set s = {0};
    int r = index_set_decode(value, &s) ? 0 : ERR_CORRUPT;

    for (size_t i = 0; i < INDEX_SET_WORDS; i++)
        for (uint64_t left = s.word[i]; r == 0 && left != 0; left &= left - 1)
            r = read_job(x, first + 64 * i + (uint64_t) __builtin_ctzl(left));
    return r;
}

int unfinished_read(struct kv *kv, int (*each)(void *ctx, struct slice key, struct slice value),
                    void *ctx) {
    struct reader x = {.each = each, .ctx = ctx};
    struct kv_iter *it;
    int r = kv->ops->iter_open(kv, NULL, &it);

    if (r < 0)
        return r;
    r = kv->ops->iter_open(kv, NULL, &x.jobs);
    if (r == 0) {
        for (seek_first_piece(it); r == 0 && is_at_piece(it); it->ops->next(it))
            r = read_piece(&x, it->ops->key(it), it->ops->value(it));
        x.jobs->ops->close(x.jobs);
    }
    if (r == 0)
        r = it->ops->status(it);
    it->ops->close(it);
    return r;
}
