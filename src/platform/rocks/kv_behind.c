#include "platform/rocks/kv_behind.h"

#include "base/key_hash.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#define BUCKETS 32768

struct kv_behind {
    kv_behind_write_fn *write;
    void *ctx;
    /* The batch. It does not change while the writer thread runs. */
    struct buf memory; /* holds `ops`, `earlier`, and then the keys and values */
    struct kv_op *ops;
    size_t count;
    /* A hash table of the keys. Each entry is 1 + the index of the last operation in that bucket,
     * or 0 if the bucket is empty. */
    uint32_t buckets[BUCKETS];
    /* The hash chains: earlier[i] is 1 + the index of the previous operation in the bucket of
     * ops[i], or 0. */
    uint32_t *earlier;
    pthread_t writer;
    bool writing;     /* the writer thread has not been joined */
    atomic_bool busy; /* it has not finished either */
    int result;       /* owned by the writer thread until it is joined */
};

struct kv_behind *kv_behind_new(kv_behind_write_fn *write, void *ctx) {
    struct kv_behind *b = calloc(1, sizeof(*b));

    if (!b)
        return NULL;
    b->write = write;
    b->ctx = ctx;
    buf_init(&b->memory, KV_BEHIND_BYTES_MAX);
    return b;
}

static void join(struct kv_behind *b) {
    if (b->writing)
        (void) pthread_join(b->writer, NULL);
    b->writing = false;
}

bool kv_behind_is_busy(const struct kv_behind *b) {
    return b->writing && atomic_load(&b->busy);
}

void kv_behind_drop(struct kv_behind *b) {
    join(b);
    b->count = 0;
    b->result = 0;
}

struct kv_behind *kv_behind_free(struct kv_behind *b) {
    if (!b)
        return NULL;
    join(b);
    buf_done(&b->memory);
    free(b);
    return NULL;
}

int kv_behind_settle(struct kv_behind *b) {
    join(b);
    if (b->result < 0)
        b->result = b->write(b->ctx, b->ops, b->count);
    if (b->result == 0)
        b->count = 0;
    return b->result;
}

static struct slice copy_slice(uint8_t **at, struct slice s) {
    struct slice copy = slice_of(*at, s.len);

    if (s.len > 0)
        memcpy(*at, s.data, s.len);
    *at += s.len;
    return copy;
}

static bool copy_batch(struct kv_behind *b, const struct kv_op *ops, size_t n) {
    size_t bytes = n * (sizeof(*b->ops) + sizeof(*b->earlier));
    uint8_t *at;

    for (size_t i = 0; i < n; i++)
        bytes += ops[i].key.len + (ops[i].del ? 0 : ops[i].value.len);
    if (n == 0 || buf_reserve(&b->memory, bytes) < 0)
        return false;
    b->ops = (struct kv_op *) (void *) b->memory.data;
    b->earlier = (uint32_t *) (void *) (b->ops + n);
    at = (uint8_t *) (b->earlier + n);
    memset(b->buckets, 0, sizeof(b->buckets));
    for (size_t i = 0; i < n; i++) {
        uint32_t *bucket = &b->buckets[key_hash(ops[i].key) % BUCKETS];

        b->ops[i] = (struct kv_op){.key = copy_slice(&at, ops[i].key), .del = ops[i].del};
        if (!ops[i].del)
            b->ops[i].value = copy_slice(&at, ops[i].value);
        b->earlier[i] = *bucket;
        *bucket = (uint32_t) i + 1;
    }
    b->count = n;
    return true;
}

static void *writer_main(void *arg) {
    struct kv_behind *b = arg;

    (void) pthread_setname_np(pthread_self(), "chronos-store");
    /* SCHED_BATCH keeps the thread's CPU share, but stops it from preempting the loop on wakeup. */
    (void) pthread_setschedparam(pthread_self(), SCHED_BATCH, &(struct sched_param){0});
    b->result = b->write(b->ctx, b->ops, b->count);
    atomic_store(&b->busy, false);
    return NULL;
}

/* Starts a writer thread for this batch, and returns false on failure. Creating a thread per batch
 * costs about 1% of the time to write the batch, and needs no locks. */
static bool start_writer(struct kv_behind *b) {
    atomic_store(&b->busy, true);
    b->writing = pthread_create(&b->writer, NULL, writer_main, b) == 0;
    return b->writing;
}

int kv_behind_write(struct kv_behind *b, const struct kv_op *ops, size_t n) {
    int r = kv_behind_settle(b);

    if (r < 0 || (copy_batch(b, ops, n) && start_writer(b)))
        return r;
    b->count = 0;
    return b->write(b->ctx, ops, n);
}

const struct kv_op *kv_behind_find(const struct kv_behind *b, struct slice key) {
    if (b->count == 0)
        return NULL;
    for (uint32_t i = b->buckets[key_hash(key) % BUCKETS]; i > 0; i = b->earlier[i - 1]) {
        const struct kv_op *op = &b->ops[i - 1];

        if (op->key.len == key.len &&
            (key.len == 0 || memcmp(op->key.data, key.data, key.len) == 0))
            return op;
    }
    return NULL;
}
