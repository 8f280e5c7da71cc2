/* The index of jobs (find.h), as the files of fsm/ see it.
 *
 * Keys: "lx": what the index covers; "lx" + term u64 + piece u64, both big-endian: a set. They
 * begin as the local record does, so every release leaves them at home when it sends a snapshot.
 * Thread: the loop. */
#pragma once

#include "core/fsm/index/find.h"

#include "base/arena.h"
#include "base/codec.h"

#include <string.h>

#define INDEX_LABELS_MAX 8 /* of one job; those of a job with more are found through one term */
/* Its state, queue, schedule, worker, labels, and that it has more of them. */
#define INDEX_TERMS_MAX (4 + INDEX_LABELS_MAX + 1)
#define INDEX_PREFIX "lx"
#define INDEX_PREFIX_BYTES 2
#define INDEX_KEY_BYTES 18
#define INDEX_NONE                                                                                 \
    UINT64_MAX /* nothing is covered: what an earlier index left is removed first                  \
                */

struct index_terms {
    size_t count;
    uint64_t term[INDEX_TERMS_MAX];
};

enum index_kind {
    INDEX_STATE = 1,
    INDEX_QUEUE,
    INDEX_SCHEDULE,
    INDEX_WORKER,
    INDEX_LABEL,
    INDEX_MANY_LABELS, /* the job has more than INDEX_LABELS_MAX */
};

struct index_change;
struct index_group;

struct job_index {
    uint64_t from_seq;  /* jobs from this one on are covered; <= 1: all; INDEX_NONE */
    uint64_t known_seq; /* no job from this one on is in the store yet */
    /* Of the batch being made; empty between calls. */
    struct index_change *changes;
    size_t changes_count, changes_cap;
    struct index_group *groups;
    size_t groups_count, groups_cap;
    uint32_t *slots; /* hash table: place in groups plus 1 */
    size_t slots_count;
    struct arena arena; /* keys and values of the batch */
    uint8_t head[17];
};

/* ---- index_terms.c -------------------- */

uint64_t index_term(enum index_kind kind, const void *text, size_t len);
uint64_t index_label(struct slice key, struct slice value);
/* What a job is found by, from its record. One that is malformed has none: whoever reads it says
 * what is wrong. */
void index_terms(struct slice record, struct index_terms *ret);
static inline bool index_has(const struct index_terms *t, uint64_t term) {
    for (size_t i = 0; i < t->count; i++)
        if (t->term[i] == term)
            return true;
    return false;
}

/* ---- index_set.c: a piece of a set -------------------- */

#define INDEX_SET_WORDS (FIND_SET_JOBS / 64)
#define INDEX_SET_BYTES_MAX (FIND_SET_JOBS / 8)

struct index_set {
    uint64_t word[INDEX_SET_WORDS];
};

/* Add the members in @bytes to @s. False: malformed. */
bool index_set_decode(struct slice bytes, struct index_set *s) _must_check_;
/* The shorter form; returns its length, 0 for an empty set. */
size_t index_set_encode(const struct index_set *s, uint8_t ret[INDEX_SET_BYTES_MAX]);

/* ---- job_index.c -------------------- */

struct kv_op;
struct overlay_entry;

void index_init(struct job_index *x);
void index_done(struct job_index *x);
/* What the store says the index covers. @f has its scalars. */
int index_load(struct fsm *f) _must_check_;
/* The record of a job as the store has it: remember its terms beside @e. 0 or -ENOMEM. */
int index_note(struct fsm *f, struct overlay_entry *e, struct slice value) _must_check_;
/* What the overlay changes in the index; index_ops_max() operations at most. */
int index_collect(struct fsm *f) _must_check_;
size_t index_ops_max(const struct fsm *f);
/* Add them at f->ops[*io_count], for a batch after which the store is at @applied_index. They live
 * until index_end(), which follows in any case. */
int index_write(struct fsm *f, uint64_t applied_index, size_t *io_count) _must_check_;
void index_end(struct fsm *f);
/* Compare with the records: assertion on difference. */
void index_check(struct fsm *f);

static inline struct slice index_key(uint64_t term, uint64_t piece, uint8_t out[INDEX_KEY_BYTES]) {
    memcpy(out, INDEX_PREFIX, INDEX_PREFIX_BYTES);
    put_be64(out + 2, term);
    put_be64(out + 10, piece);
    return slice_of(out, INDEX_KEY_BYTES);
}
