/* Maintains the job index (find.h) and the set of unfinished jobs (unfinished.h). Both are updated
 * whenever changed records are written to the store (a "write-back"). The index is built in steps
 * for jobs that were stored earlier.
 *
 * Invariant, verified by index_check(): for every stored record from `from_seq` on, the stored sets
 * contain exactly its terms. A write-back therefore needs only the record's previously stored
 * terms, which store_open() saves, and its new value. A build step needs only the store.
 *
 * The header "lx" records the applied index at which the job index was written. If an older release
 * has run on this store since then, it has advanced the records without updating the job index, and
 * the job index is rebuilt. Thread: the loop. */
#include "core/fsm/store.h"

#include "base/array.h"

#include <errno.h>
#include <stdlib.h>

#define HEAD_VERSION 7
/* Limits for one build step. The step ends after the record that reaches any of them. */
#define STEP_RECORDS 128
#define STEP_BYTES (256UL * 1024)
#define STEP_SETS 200
#define STEP_DELETES 1024
#define FILTER_PIECES 16 /* the filter is emptied after this many pieces */
#define KEPT_MAX 65536UL /* tables with more entries than this are freed after the batch */
#define NO_CHANGE UINT32_MAX
#define SET_RECORDS                                                                                \
    4 /* rewriting a set counts as this many records, because it can read the disk */

struct index_change {
    uint32_t next; /* next change in the same piece, or NO_CHANGE */
    uint16_t place;
    bool add;
    const struct fsm_failure *failure; /* in the arena, if the change adds an open failure */
};

enum group_kind { GROUP_TERM, GROUP_UNFINISHED, GROUP_FAILURES };

/* The pending changes to one piece of one term's set of jobs, of the set of unfinished jobs, or of
 * the open failures. */
struct index_group {
    uint64_t term; /* 0 unless the kind is GROUP_TERM */
    uint64_t piece;
    uint32_t first;
    enum group_kind kind;
};

void index_init(struct job_index *x) {
    *x = (struct job_index){.from_seq = 1, .known_seq = 1, .has_unfinished = true};
    /* The arena needs no limit of its own, because the size of a write-back bounds it. */
    arena_init(&x->arena, SIZE_MAX / 2);
}

static void drop_tables(struct job_index *x) {
    free(x->changes);
    free(x->groups);
    free(x->slots);
    x->changes = NULL;
    x->groups = NULL;
    x->slots = NULL;
    x->changes_cap = x->groups_cap = x->slots_count = 0;
}

void index_done(struct job_index *x) {
    drop_tables(x);
    arena_done(&x->arena);
}

bool fsm_index_complete(const struct fsm *f) {
    ASSERT(f);
    return f->index.from_seq <= 1;
}

/* ---- collecting the changes of a batch ------------------------------------------------------- */

/* Ensures capacity for one more item. Returns 0 or -ENOMEM. */
static int grow(void **items, size_t count, size_t *cap, size_t item_bytes) {
    if (count < *cap)
        return 0;
    return *cap * 2 < NO_CHANGE ? array_grow(items, cap, count + 1, item_bytes) : -ENOMEM;
}

/* Returns the hash table slot for the piece that @wanted names. Its term is already a hash, so
 * little further mixing is needed. */
static size_t slot_of(const struct job_index *x, const struct index_group *wanted) {
    size_t mask = x->slots_count - 1;
    size_t at = (size_t) ((wanted->term ^ wanted->piece * 0x9e3779b97f4a7c15UL) >> 20) & mask;

    while (x->slots[at] != 0) {
        const struct index_group *g = &x->groups[x->slots[at] - 1];

        if (g->term == wanted->term && g->piece == wanted->piece && g->kind == wanted->kind)
            break;
        at = (at + 1) & mask;
    }
    return at;
}

static int grow_slots(struct job_index *x) {
    size_t count = x->slots_count ? x->slots_count * 2 : 512;
    uint32_t *slots;

    if (x->groups_count * 2 < x->slots_count)
        return 0;
    slots = calloc(count, sizeof(*slots));
    if (!slots)
        return -ENOMEM;
    free(x->slots);
    x->slots = slots;
    x->slots_count = count;
    for (size_t i = 0; i < x->groups_count; i++)
        slots[slot_of(x, &x->groups[i])] = (uint32_t) i + 1;
    return 0;
}

/* Adds job @seq to the set that @kind and @term select, or removes it. */
static int change(struct job_index *x, enum group_kind kind, uint64_t term, uint64_t seq,
                  bool add) {
    const uint64_t piece = kind == GROUP_FAILURES ? seq / FAILURES_PIECE_JOBS : seq / FIND_SET_JOBS;
    const struct index_group wanted = {
        .term = term, .piece = piece, .first = NO_CHANGE, .kind = kind};
    struct index_group *g;
    size_t at;
    int r = grow((void **) &x->changes, x->changes_count, &x->changes_cap, sizeof(*x->changes));

    if (r == 0)
        r = grow((void **) &x->groups, x->groups_count, &x->groups_cap, sizeof(*x->groups));
    if (r == 0)
        r = grow_slots(x);
    if (r < 0)
        return r;
    at = slot_of(x, &wanted);
    if (x->slots[at] == 0) {
        x->groups[x->groups_count++] = wanted;
        x->slots[at] = (uint32_t) x->groups_count;
    }
    g = &x->groups[x->slots[at] - 1];
    x->changes[x->changes_count] = (struct index_change){
        .next = g->first, .place = (uint16_t) (seq % FIND_SET_JOBS), .add = add};
    g->first = (uint32_t) x->changes_count++;
    return 0;
}

/* Replaces the entry of job @seq in the open failures with @now, or removes it. */
static int change_failure(struct job_index *x, uint64_t seq, const struct fsm_failure *now) {
    struct index_change *c;
    int r = change(x, GROUP_FAILURES, 0, seq, now->cause != 0);

    if (r < 0 || now->cause == 0)
        return r;
    c = &x->changes[x->changes_count - 1];
    c->failure = arena_memdup(&x->arena, now, sizeof(*now));
    return c->failure ? 0 : -ENOMEM;
}

/* Records the index changes for job @seq, whose terms change from @was to @now. */
static int change_job(struct job_index *x, uint64_t seq, const struct index_terms *was,
                      const struct index_terms *now) {
    /* The other members of a failure never change. */
    int r = was->failure.cause != now->failure.cause ? change_failure(x, seq, &now->failure) : 0;

    for (size_t i = 0; r == 0 && i < was->count; i++)
        if (!index_has(now, was->term[i]))
            r = change(x, GROUP_TERM, was->term[i], seq, false);
    for (size_t i = 0; r == 0 && i < now->count; i++)
        if (!index_has(was, now->term[i]))
            r = change(x, GROUP_TERM, now->term[i], seq, true);
    return r;
}

int index_note(struct fsm *f, struct overlay_entry *e, struct slice value) {
    struct index_terms t;

    if (overlay_key(e).data[0] != 'j')
        return 0;
    const uint64_t piece = get_be64(overlay_key(e).data + 1) / FIND_SET_JOBS;

    index_terms(value, &t);
    /* A removal changes all sets of the job, and a transition only those that its neighbors share.
     */
    f->index.reads += !e->exists || piece != f->index.noted_piece ? t.count : 0;
    f->index.noted_piece = piece;
    e->terms = arena_memdup(&f->overlay.arena, &t,
                            offsetof(struct index_terms, term) + t.count * sizeof(t.term[0]));
    return e->terms ? 0 : -ENOMEM;
}

/* Records the index changes for one record of the overlay. */
static int collect(struct job_index *x, const struct overlay_entry *e) {
    static const struct index_terms none = {0};
    const struct index_terms *was = e->terms ? e->terms : &none, *now = &none;
    const struct slice key = overlay_key(e);
    struct index_terms found;
    uint64_t seq;
    int r = 0;

    if (!e->dirty || key.data[0] != 'j')
        return 0;
    seq = get_be64(key.data + 1);
    if (e->exists) {
        index_terms(overlay_value(e), &found);
        now = &found;
    }
    if (x->has_unfinished && was->unfinished != now->unfinished)
        r = change(x, GROUP_UNFINISHED, 0, seq, now->unfinished);
    if (r == 0 && seq >= x->from_seq) /* otherwise, a build step will index it */
        r = change_job(x, seq, was, now);
    return r;
}

/* ---- writing a batch ------------------------------------------------------------------------- */

static struct slice key_of(const struct index_group *g, uint8_t out[INDEX_KEY_BYTES]) {
    return g->kind == GROUP_TERM         ? index_key(g->term, g->piece, out)
           : g->kind == GROUP_UNFINISHED ? unfinished_key(g->piece, out)
                                         : failures_key(g->piece, out);
}

/* Reads into f->read the stored piece that the changes in @g apply to, if there is one. */
static int read_piece(struct fsm *f, const struct index_group *g) {
    const uint64_t jobs = g->kind == GROUP_FAILURES ? FAILURES_PIECE_JOBS : FIND_SET_JOBS;
    struct job_index *x = &f->index;
    uint64_t *word = &x->filter[(g->term / 64 + g->piece) % ARRAY_LEN(x->filter)], before = *word;
    uint8_t key[INDEX_KEY_BYTES];

    buf_clear(&f->read);
    *word |= 1UL << (g->term % 64);
    if (g->piece > (x->known_seq - 1) / jobs ||
        (g->kind == GROUP_TERM && g->piece >= x->filter_piece && *word != before))
        return 0; /* no job of this piece, or none with this term, has been stored yet */
    return store_seen(f, f->kv->ops->get(f->kv, key_of(g, key), &f->read));
}

/* This function and the next write @stored with the changes of @g to @out. They return the length,
 * or ERR_CORRUPT. */
static int changed_set(const struct job_index *x, const struct index_group *g, struct slice stored,
                       uint8_t out[INDEX_SET_BYTES_MAX]) {
    struct index_set s = {0};

    if (stored.len > 0 && !index_set_decode(stored, &s))
        return ERR_CORRUPT;
    for (uint32_t i = g->first; i != NO_CHANGE; i = x->changes[i].next) {
        const struct index_change *c = &x->changes[i];
        uint64_t bit = 1UL << (c->place % 64), *word = &s.word[c->place / 64];

        *word = c->add ? *word | bit : *word & ~bit;
    }
    return (int) index_set_encode(&s, out);
}

static int changed_failures(const struct job_index *x, const struct index_group *g,
                            struct slice stored, uint8_t out[FAILURES_PIECE_BYTES_MAX]) {
    bool is_done[FAILURES_PIECE_JOBS] = {0};
    size_t len = 0;

    if (!failures_are_valid(stored))
        return ERR_CORRUPT;
    for (uint32_t i = g->first; i != NO_CHANGE; i = x->changes[i].next) {
        const uint16_t place = x->changes[i].place % FAILURES_PIECE_JOBS;

        ASSERT(!is_done[place]);
        is_done[place] = true;
        if (!x->changes[i].add)
            continue;
        failures_put(out + len, place, x->changes[i].failure);
        len += FAILURES_ENTRY_BYTES;
    }
    for (size_t at = 0; at < stored.len; at += FAILURES_ENTRY_BYTES) {
        if (is_done[get_le16(stored.data + at)])
            continue;
        is_done[get_le16(stored.data + at)] = true;
        memcpy(out + len, stored.data + at, FAILURES_ENTRY_BYTES);
        len += FAILURES_ENTRY_BYTES;
    }
    return (int) len;
}

static int write_group(struct fsm *f, const struct index_group *g, struct kv_op *ret) {
    struct job_index *x = &f->index;
    uint8_t bytes[FAILURES_PIECE_BYTES_MAX], *copy;
    size_t len;
    int r = read_piece(f, g);

    static_assert(sizeof(bytes) >= INDEX_SET_BYTES_MAX, "a set fits as well");
    if (r >= 0)
        r = (g->kind == GROUP_FAILURES ? changed_failures : changed_set)(
            x, g, slice_of(f->read.data, f->read.len), bytes);
    if (r < 0)
        return r;
    len = (size_t) r;
    copy = arena_alloc(&x->arena, INDEX_KEY_BYTES + len);
    if (!copy)
        return -ENOMEM;
    memcpy(copy + INDEX_KEY_BYTES, bytes, len);
    *ret = (struct kv_op){
        .key = key_of(g, copy), .value = slice_of(copy + INDEX_KEY_BYTES, len), .del = len == 0};
    return 0;
}

/* Returns the operation that writes the index header. */
static struct kv_op head_op(struct job_index *x, uint64_t applied_index) {
    struct kv_op op = {.key = slice_of(INDEX_PREFIX, INDEX_PREFIX_BYTES),
                       .value = slice_of(x->head, sizeof(x->head)),
                       .del = x->from_seq == INDEX_NONE};

    x->head[0] = HEAD_VERSION;
    put_le64(x->head + 1, applied_index);
    put_le64(x->head + 9, x->from_seq);
    return op;
}

/* Sorts the groups by the first bits of their terms, because RocksDB inserts and finds nearly
 * sorted keys much faster. This counting sort reuses the hash table, which is at most half full:
 * the first half holds the counts, and the second half receives the indexes of the groups. */
static void sort_groups(struct job_index *x) {
    const size_t half = x->slots_count / 2;
    const int shift = 64 - __builtin_ctzl(half);
    uint32_t *counts = x->slots;

    ASSERT(x->groups_count <= half);
    memset(counts, 0, half * sizeof(*counts));
    for (size_t i = 0; i < x->groups_count; i++)
        counts[x->groups[i].term >> shift]++;
    for (size_t i = 1; i < half; i++)
        counts[i] += counts[i - 1];
    for (size_t i = x->groups_count; i-- > 0;)
        x->slots[half + --counts[x->groups[i].term >> shift]] = (uint32_t) i;
}

/* Puts the operations of up to @count more groups into f->ops. Returns as index_prepare() does. */
static int write_groups(struct fsm *f, size_t count) {
    struct job_index *x = &f->index;
    const uint64_t unused_piece = (x->known_seq - 1) / FIND_SET_JOBS + 1;
    int r = store_reserve_ops(f, x->groups_count + 2); /* with the two headers */

    if (x->filter_piece == 0 || unused_piece >= x->filter_piece + FILTER_PIECES) {
        memset(x->filter, 0, sizeof(x->filter));
        x->filter_piece = unused_piece;
    }
    buf_clear(&f->read);
    /* Reserve the maximum size in advance, so that memory use does not depend on the data. */
    if (r == 0)
        r = buf_reserve(&f->read, FAILURES_PIECE_BYTES_MAX);
    if (x->groups_done == 0 && x->groups_count > 0)
        sort_groups(x);
    for (; r == 0 && count > 0 && x->groups_done < x->groups_count; count--, x->groups_done++)
        r = write_group(f, &x->groups[x->slots[x->slots_count / 2 + x->groups_done]],
                        &f->ops[x->groups_done]);
    return r == 0 && x->groups_done < x->groups_count ? FSM_WRITE_BACK_MORE : r;
}

int index_prepare(struct fsm *f, size_t records) {
    struct job_index *x = &f->index;
    int r = 0;

    if (!x->is_paused) {
        ASSERT(x->groups_count == 0);
        x->is_paused = true;
        x->next_entry = f->overlay.first;
    }
    for (; r == 0 && records > 0 && x->next_entry; records--) {
        r = collect(x, x->next_entry);
        x->next_entry = x->next_entry->list_next;
    }
    if (r == 0 && x->next_entry)
        return FSM_WRITE_BACK_MORE;
    return r < 0 ? r : write_groups(f, records / SET_RECORDS + 1);
}

size_t index_finish(struct fsm *f, uint64_t applied_index) {
    struct job_index *x = &f->index;
    size_t count = x->groups_count;

    ASSERT(x->groups_done == count && count + 2 <= f->ops_cap);
    f->ops[count++] = head_op(x, applied_index);
    if (x->has_unfinished) /* its header is the applied index, which head_op() has encoded */
        f->ops[count++] = (struct kv_op){.key = slice_of(UNFINISHED_PREFIX, INDEX_PREFIX_BYTES),
                                         .value = slice_of(x->head + 1, 8)};
    return count;
}

void index_end(struct fsm *f) {
    struct job_index *x = &f->index;

    if (x->slots_count > KEPT_MAX || x->changes_cap > KEPT_MAX)
        drop_tables(x);
    if (x->slots_count > 0)
        memset(x->slots, 0, x->slots_count * sizeof(*x->slots));
    x->changes_count = x->groups_count = x->groups_done = 0;
    x->is_paused = false;
    arena_clear(&x->arena);
}

/* ---- indexing older jobs --------------------------------------------------------------------- */

int index_load(struct fsm *f) {
    struct job_index *x = &f->index;
    int r;

    x->known_seq = f->next_seq;
    x->from_seq = INDEX_NONE;
    buf_clear(&f->read);
    r = f->kv->ops->get(f->kv, slice_of(UNFINISHED_PREFIX, INDEX_PREFIX_BYTES), &f->read);
    if (r < 0)
        return r;
    x->has_unfinished = f->read.len == 8 && get_le64(f->read.data) == f->applied_index;
    buf_clear(&f->read);
    r = f->kv->ops->get(f->kv, slice_of(INDEX_PREFIX, INDEX_PREFIX_BYTES), &f->read);
    if (r != 0)
        return r == KV_NOT_FOUND ? 0 : r;
    if (f->read.len == sizeof(x->head) && f->read.data[0] == HEAD_VERSION &&
        get_le64(f->read.data + 1) == f->applied_index && get_le64(f->read.data + 9) <= f->next_seq)
        x->from_seq = get_le64(f->read.data + 9);
    return 0;
}

/* Deletes some of the keys that remain from an outdated index. */
static int step_delete(struct fsm *f, struct kv_iter *it, size_t *io_count) {
    struct job_index *x = &f->index;

    for (it->ops->seek(it, slice_of(INDEX_PREFIX, INDEX_PREFIX_BYTES)); it->ops->valid(it);
         it->ops->next(it)) {
        struct slice key = it->ops->key(it);
        void *copy;

        if (key.len < INDEX_PREFIX_BYTES ||
            memcmp(key.data, FAILURES_PREFIX, INDEX_PREFIX_BYTES) > 0)
            break;
        if (*io_count == STEP_DELETES)
            return 0;
        copy = arena_memdup(&x->arena, key.data, key.len);
        if (!copy)
            return -ENOMEM;
        f->ops[(*io_count)++] = (struct kv_op){.key = slice_of(copy, key.len), .del = true};
    }
    if (it->ops->status(it) < 0)
        return it->ops->status(it);
    x->from_seq = f->next_seq;
    f->ops[(*io_count)++] = head_op(x, f->written_index);
    return 0;
}

/* Indexes a batch of the newest jobs that are not indexed yet, and lowers from_seq to include
 * them. */
static int step_add(struct fsm *f, struct kv_iter *it) {
    static const struct index_terms none = {0};
    struct job_index *x = &f->index;
    uint8_t key_bytes[RECORD_JOB_KEY_BYTES];
    uint64_t from_seq = 1; /* stays 1 if no older job remains */
    size_t count = 0, bytes = 0;
    int r = 0;

    it->ops->seek_for_prev(it, record_job_key(x->from_seq - 1, key_bytes));
    for (; r == 0 && it->ops->valid(it); it->ops->prev(it)) {
        struct slice key = it->ops->key(it), value = it->ops->value(it);
        struct index_terms now;

        if (key.len != RECORD_JOB_KEY_BYTES || key.data[0] != 'j')
            break;
        index_terms(value, &now);
        r = change_job(x, get_be64(key.data + 1), &none, &now);
        bytes += value.len;
        if (++count < STEP_RECORDS && bytes < STEP_BYTES && x->groups_count < STEP_SETS)
            continue;
        from_seq = get_be64(key.data + 1);
        break;
    }
    if (r == 0)
        r = it->ops->status(it);
    if (r < 0)
        return r;
    x->from_seq = from_seq;
    return 0;
}

static int step(struct fsm *f, struct kv_iter *it, size_t *io_count) {
    int r;

    if (f->index.from_seq == INDEX_NONE) {
        r = store_reserve_ops(f, STEP_DELETES + 1);
        return r < 0 ? r : step_delete(f, it, io_count);
    }
    r = step_add(f, it);
    if (r == 0)
        r = write_groups(f, SIZE_MAX);
    if (r == 0)
        *io_count = index_finish(f, f->written_index);
    return r;
}

int fsm_index_step(struct fsm *f) {
    uint64_t before = f->index.from_seq;
    struct kv_iter *it;
    size_t count = 0;
    int r;

    ASSERT(!f->failed);
    if (fsm_index_complete(f) || f->index.is_paused) /* a write-back is using the tables */
        return 0;
    r = store_seen(f, f->kv->ops->iter_open(f->kv, NULL, &it));
    if (r < 0)
        return r;
    r = step(f, it, &count);
    it->ops->close(it);
    if (r == 0)
        r = f->kv->ops->write(f->kv, f->ops, count);
    if (r < 0)
        f->index.from_seq = before; /* the batch is atomic, so nothing was written */
    index_end(f);
    return store_seen(f, r);
}
