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
    /* The batch. It does not change while the writer thread is busy. */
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
    bool has_writer;
    pthread_mutex_t lock;   /* guards changes of `busy` and `is_closing` */
    pthread_cond_t changed; /* signals them */
    atomic_bool busy;       /* the writer thread has a batch */
    bool is_closing;
    int result; /* owned by the writer thread while it is busy */
};

struct kv_behind *kv_behind_new(kv_behind_write_fn *write, void *ctx) {
    struct kv_behind *b = calloc(1, sizeof(*b));

    if (!b)
        return NULL;
    b->write = write;
    b->ctx = ctx;
    buf_init(&b->memory, KV_BEHIND_BYTES_MAX);
    (void) pthread_mutex_init(&b->lock, NULL);
    (void) pthread_cond_init(&b->changed, NULL);
    return b;
}

static void set_busy(struct kv_behind *b, bool busy) {
    (void) pthread_mutex_lock(&b->lock);
    atomic_store(&b->busy, busy);
    (void) pthread_cond_broadcast(&b->changed);
    (void) pthread_mutex_unlock(&b->lock);
}

/* Waits until b->busy equals @busy. Returns false if the store is closing instead. */
static bool await_busy(struct kv_behind *b, bool busy) {
    bool is_open;

    (void) pthread_mutex_lock(&b->lock);
    while (atomic_load(&b->busy) != busy && !b->is_closing)
        (void) pthread_cond_wait(&b->changed, &b->lock);
    is_open = !b->is_closing;
    (void) pthread_mutex_unlock(&b->lock);
    return is_open;
}

static void finish_batch(struct kv_behind *b) {
    if (atomic_load(&b->busy))
        (void) await_busy(b, false);
}

static void stop_writer(struct kv_behind *b) {
    finish_batch(b);
    (void) pthread_mutex_lock(&b->lock);
    b->is_closing = true;
    (void) pthread_cond_broadcast(&b->changed);
    (void) pthread_mutex_unlock(&b->lock);
    (void) pthread_join(b->writer, NULL);
}

bool kv_behind_is_busy(const struct kv_behind *b) {
    return atomic_load(&b->busy);
}

void kv_behind_drop(struct kv_behind *b) {
    finish_batch(b);
    b->count = 0;
    b->result = 0;
}

struct kv_behind *kv_behind_free(struct kv_behind *b) {
    if (!b)
        return NULL;
    if (b->has_writer)
        stop_writer(b);
    (void) pthread_cond_destroy(&b->changed);
    (void) pthread_mutex_destroy(&b->lock);
    buf_done(&b->memory);
    free(b);
    return NULL;
}

int kv_behind_settle(struct kv_behind *b) {
    finish_batch(b);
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
    while (await_busy(b, true)) {
        b->result = b->write(b->ctx, b->ops, b->count);
        set_busy(b, false);
    }
    return NULL;
}

/* Hands the batch to the writer thread, and returns false if that thread cannot be created.
 *
 * All batches must use the same thread. RocksDB draws the heights of its skip list from a generator
 * that it seeds with the thread's id, and a new thread usually gets the id of the previous one.
 * Each batch would then repeat the same heights, and searches would become linear. */
static bool start_batch(struct kv_behind *b) {
    if (!b->has_writer)
        b->has_writer = pthread_create(&b->writer, NULL, writer_main, b) == 0;
    if (b->has_writer)
        set_busy(b, true);
    return b->has_writer;
}

int kv_behind_write(struct kv_behind *b, const struct kv_op *ops, size_t n) {
    int r = kv_behind_settle(b);

    if (r < 0 || (copy_batch(b, ops, n) && start_batch(b)))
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
