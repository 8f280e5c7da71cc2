/* Verifies that the job index matches the job records. Used by tests and the simulator. */
#include "core/fsm/fsm_state.h"
#include "core/fsm/index/unfinished.h"

static uint64_t members(const struct index_set *s) {
    uint64_t n = 0;

    for (size_t i = 0; i < INDEX_SET_WORDS; i++)
        n += (uint64_t) __builtin_popcountl(s->word[i]);
    return n;
}

/* Returns the total number of members of all sets. */
static uint64_t count_members(struct kv_iter *it) {
    uint64_t n = 0;

    for (it->ops->seek(it, slice_of(INDEX_PREFIX, INDEX_PREFIX_BYTES)); it->ops->valid(it);
         it->ops->next(it)) {
        struct slice key = it->ops->key(it);
        struct index_set s = {0};
        bool ok;

        if (key.len < INDEX_PREFIX_BYTES || memcmp(key.data, INDEX_PREFIX, INDEX_PREFIX_BYTES) != 0)
            break;
        if (key.len == INDEX_PREFIX_BYTES)
            continue; /* the index header */
        ASSERT(key.len == INDEX_KEY_BYTES);
        ok = index_set_decode(it->ops->value(it), &s);
        ASSERT(ok);
        ASSERT(members(&s) > 0);
        n += members(&s);
    }
    return n;
}

static void check_member(struct fsm *f, uint64_t term, uint64_t seq) {
    uint64_t place = seq % FIND_SET_JOBS;
    uint8_t key[INDEX_KEY_BYTES];
    struct index_set s = {0};
    bool ok;
    int r;

    buf_clear(&f->read);
    r = f->kv->ops->get(f->kv, index_key(term, seq / FIND_SET_JOBS, key), &f->read);
    ASSERT(r == 0);
    ok = index_set_decode(slice_of(f->read.data, f->read.len), &s);
    ASSERT(ok);
    ASSERT(s.word[place / 64] >> (place % 64) & 1);
}

/* Asserts that the stored open failures include job @seq, as @x describes it. */
static void check_failure(struct fsm *f, uint64_t seq, const struct fsm_failure *x) {
    uint8_t key[FAILURES_KEY_BYTES], entry[FAILURES_ENTRY_BYTES];
    int r;

    buf_clear(&f->read);
    r = f->kv->ops->get(f->kv, failures_key(seq / FAILURES_PIECE_JOBS, key), &f->read);
    ASSERT(r == 0);
    failures_put(entry, (uint16_t) (seq % FAILURES_PIECE_JOBS), x);
    ASSERT(memmem(f->read.data, f->read.len, entry, sizeof(entry)));
}

static uint64_t count_failures(struct kv_iter *it) {
    uint64_t n = 0;

    for (it->ops->seek(it, slice_of_text(FAILURES_PREFIX));
         it->ops->valid(it) && it->ops->key(it).len == FAILURES_KEY_BYTES &&
         memcmp(it->ops->key(it).data, FAILURES_PREFIX, INDEX_PREFIX_BYTES) == 0;
         it->ops->next(it))
        n += it->ops->value(it).len / FAILURES_ENTRY_BYTES;
    return n;
}

static int count_unfinished(void *ctx, _unused_ struct slice key, struct slice value) {
    struct index_terms t;

    index_terms(value, &t);
    ASSERT(t.unfinished);
    ++*(uint64_t *) ctx;
    return 0;
}

/* Asserts that the set of unfinished jobs contains exactly the records that belong to it. */
static void check_unfinished(struct fsm *f) {
    struct kv_iter *it;
    uint64_t n = 0;
    int r = unfinished_read(f->kv, count_unfinished, &n);

    ASSERT(r == 0);
    r = f->kv->ops->iter_open(f->kv, NULL, &it);
    ASSERT(r == 0);
    for (it->ops->seek(it, slice_of("j", 1)); it->ops->valid(it) && it->ops->key(it).data[0] == 'j';
         it->ops->next(it)) {
        struct index_terms t;

        index_terms(it->ops->value(it), &t);
        n -= t.unfinished;
    }
    ASSERT(it->ops->status(it) == 0);
    ASSERT(n == 0);
    it->ops->close(it);
}

/* Asserts that the index contains every term of every job record that it covers, and nothing
 * else. */
void index_check(struct fsm *f) {
    uint8_t key_bytes[RECORD_JOB_KEY_BYTES];
    struct kv_iter *it;
    uint64_t n = 0, failures = 0;
    int r;

    if (f->index.has_unfinished)
        check_unfinished(f);
    if (f->index.from_seq == INDEX_NONE)
        return;
    r = f->kv->ops->iter_open(f->kv, NULL, &it);
    ASSERT(r == 0);
    for (it->ops->seek(it, record_job_key(f->index.from_seq, key_bytes)); it->ops->valid(it);
         it->ops->next(it)) {
        struct slice key = it->ops->key(it);
        struct index_terms t;

        if (key.data[0] != 'j')
            break;
        index_terms(it->ops->value(it), &t);
        if (t.failure.cause != 0) {
            check_failure(f, get_be64(key.data + 1), &t.failure);
            failures++;
        }
        for (uint8_t i = 0; i < t.count; i++) {
            struct index_terms before = t;

            before.count = i;
            if (index_has(&before, t.term[i]))
                continue; /* two labels have the same hash */
            check_member(f, t.term[i], get_be64(key.data + 1));
            n++;
        }
    }
    ASSERT(it->ops->status(it) == 0);
    ASSERT(count_members(it) == n);
    ASSERT(count_failures(it) == failures);
    it->ops->close(it);
}
