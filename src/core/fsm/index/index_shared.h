/* The interface of the job index (find.h) for the other files of fsm/.
 *
 * The key "lx" holds the header, which records the jobs that the index covers. The key "lx" + term
 * + piece (both 64-bit big-endian) holds one piece of a set. These keys start with the same byte as
 * the local record, so every release omits them from snapshots. Thread: the loop. */
#pragma once

#include "core/fsm/index/failures.h"
#include "core/fsm/index/index_set.h"

#include "base/arena.h"
#include "base/codec.h"

#include <string.h>

/* Per job; a job with more labels also gets the term INDEX_MANY_LABELS. */
#define INDEX_LABELS_MAX 8
/* A job's terms are its state, queue, task, schedule, worker, labels and INDEX_MANY_LABELS. An open
 * failure has two more, and a held job and a run that its host has started each have one more.
 * So has a child. Two prefixes of the queue's name count as queues (patterns_name_keys()). */
#define INDEX_TERMS_MAX (5 + INDEX_LABELS_MAX + 1 + 2 + 1 + 1 + 2)
#define INDEX_READS_MAX 2048 /* a write-back is due when it would read this many sets */
#define INDEX_PREFIX "lx"
#define INDEX_PREFIX_BYTES 2
#define INDEX_KEY_BYTES 18
#define UNFINISHED_PREFIX "lu" /* see unfinished.h */
#define UNFINISHED_KEY_BYTES 10
#define FAILURES_PREFIX "ly" /* see failures.c; it must directly follow INDEX_PREFIX */
#define FAILURES_KEY_BYTES 10
#define FAILURES_ENTRY_BYTES 26UL
#define FAILURES_PIECE_BYTES_MAX (FAILURES_PIECE_JOBS * FAILURES_ENTRY_BYTES)
/* No job is covered, and the keys of any outdated index must be deleted first. */
#define INDEX_NONE UINT64_MAX

struct index_terms {
    bool unfinished; /* see index_is_unfinished() */
    uint8_t count;
    struct fsm_failure failure; /* its cause is 0 unless the job is an open failure */
    uint64_t term[INDEX_TERMS_MAX];
};

enum index_kind {
    INDEX_STATE = 1,
    INDEX_QUEUE,
    INDEX_SCHEDULE,
    INDEX_WORKER,
    INDEX_LABEL,
    INDEX_MANY_LABELS, /* the job has more than INDEX_LABELS_MAX labels */
    INDEX_TASK,
    INDEX_CAUSE, /* see index_cause() */
    INDEX_HOST_RUN,
    INDEX_WAITING, /* the WaitReason of a pending job, unless that is QUEUED */
    INDEX_PARENT,
};

struct index_change;
struct index_group;
struct overlay_entry;

struct job_index {
    uint64_t from_seq;    /* first job covered; <= 1 if all are, INDEX_NONE if none is */
    uint64_t known_seq;   /* this and all later jobs are not in the kv store yet */
    bool has_unfinished;  /* the stored set of unfinished jobs is up to date */
    size_t reads;         /* an estimate of the sets that the next write-back must read */
    uint64_t noted_piece; /* of the last job that `reads` has counted */
    size_t labels;        /* of the new jobs in the overlay; each can need a set of its own */
    /* A Bloom filter with one hash function. It contains every stored set whose piece is at least
     * filter_piece, which is 0 before the first batch. */
    uint64_t filter[8192], filter_piece;
    /* The batch being built. It is empty between calls, unless a write-back is paused. */
    bool is_paused;
    const struct overlay_entry *next_entry; /* the first one whose changes are not collected */
    size_t groups_done;                     /* the groups whose operations are in fsm.ops */
    struct index_change *changes;
    size_t changes_count, changes_cap;
    struct index_group *groups;
    size_t groups_count, groups_cap;
    uint32_t *slots; /* hash table; each entry is an index into groups, plus 1 */
    size_t slots_count;
    struct arena arena; /* keys and values of the batch */
    uint8_t head[17];
};

/* ---- index_terms.c -------------------- */

uint64_t index_term(enum index_kind kind, const void *text, size_t len);
uint64_t index_label(struct slice key, struct slice value);
/* Returns the term of the open failures with @cause, or of all open failures if it is 0. */
uint64_t index_cause(uint64_t cause);
uint64_t index_host_run(uint64_t entry, int64_t run);
uint64_t index_parent(uint64_t seq);
/* Computes a job's terms from its record. A malformed record has no terms; the error is reported
 * when the record is read. */
void index_terms(struct slice record, struct index_terms *ret);
/* Returns the number of labels in @spec that get a term. */
size_t index_labels_count(struct slice spec);
/* Returns true if the job belongs to the set that a start reads (unfinished.h). */
bool index_is_unfinished(const struct record_job *rec);
static inline bool index_has(const struct index_terms *t, uint64_t term) {
    for (size_t i = 0; i < t->count; i++)
        if (t->term[i] == term)
            return true;
    return false;
}

/* ---- failures.c -------------------- */

void failures_put(uint8_t out[FAILURES_ENTRY_BYTES], uint16_t place, const struct fsm_failure *x);
bool failures_are_valid(struct slice piece);

/* ---- job_index.c -------------------- */

void index_init(struct job_index *x);
void index_done(struct job_index *x);
/* Reads the index header from the store. The StateMeta fields of @f must already be loaded. */
int index_load(struct fsm *f) _must_check_;
/* Saves in @e the terms of @value, the job's record as it is in the kv store. Returns 0 or
 * -ENOMEM. */
int index_note(struct fsm *f, struct overlay_entry *e, struct slice value) _must_check_;
/* Continues to compute the index changes for the records in the overlay, which must not change
 * until index_end(). Stops after about as much work as @records records cause. Returns 0 at the
 * end, FSM_WRITE_BACK_MORE, or a negative error. */
int index_prepare(struct fsm *f, size_t records) _must_check_;
/* Completes the prepared operations at the start of f->ops, for a batch that brings the store to
 * @applied_index, and returns their number. They are valid until index_end(), which must be called
 * even after a failure. */
size_t index_finish(struct fsm *f, uint64_t applied_index);
void index_end(struct fsm *f);
/* Asserts that the index matches the records. */
void index_check(struct fsm *f);

static inline struct slice index_key(uint64_t term, uint64_t piece, uint8_t out[INDEX_KEY_BYTES]) {
    memcpy(out, INDEX_PREFIX, INDEX_PREFIX_BYTES);
    put_be64(out + 2, term);
    put_be64(out + 10, piece);
    return slice_of(out, INDEX_KEY_BYTES);
}

static inline struct slice unfinished_key(uint64_t piece, uint8_t out[INDEX_KEY_BYTES]) {
    memcpy(out, UNFINISHED_PREFIX, INDEX_PREFIX_BYTES);
    put_be64(out + 2, piece);
    return slice_of(out, UNFINISHED_KEY_BYTES);
}

static inline struct slice failures_key(uint64_t piece, uint8_t out[FAILURES_KEY_BYTES]) {
    memcpy(out, FAILURES_PREFIX, INDEX_PREFIX_BYTES);
    put_be64(out + 2, piece);
    return slice_of(out, FAILURES_KEY_BYTES);
}
