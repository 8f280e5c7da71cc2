/* The set of jobs that a start must read: the unfinished jobs, and the finished jobs whose
 * dependents have not been processed. With it, the time to start does not depend on the number of
 * finished jobs.
 *
 * Like the job index, the set belongs to one store and is written in the same batch as the records.
 * The key "lu" holds the applied index at which it was written, and "lu" + piece holds one piece.
 * If the index differs from the store's, because an older release or a restore wrote the records,
 * fsm_open() reads all jobs from the oldest unfinished one and builds the set again. */
#pragma once

#include "core/fsm/index/index_set.h"

#include "base/kv.h"

/* Builds the set from a stream of records. A zeroed builder is empty. It can be used on any thread.
 */
struct unfinished_builder {
    struct kv_op *ops; /* owned, and so is the allocation at the key of each */
    size_t ops_count, ops_cap;
    uint64_t piece; /* the piece that `set` belongs to */
    struct index_set set;
};

/* Takes the next record in key order, of any kind. Returns 0 or -ENOMEM. */
int unfinished_take(struct unfinished_builder *b, struct slice key,
                    struct slice value) _must_check_;
/* Writes the set for a store at @applied_index, as one call of @put_batch. Returns 0 or an error.
 */
int unfinished_write(struct unfinished_builder *b, uint64_t applied_index, struct kv *kv,
                     int (*put_batch)(struct kv *kv, const struct kv_op *ops,
                                      size_t n)) _must_check_;
/* Frees the builder's memory and leaves it empty. */
void unfinished_done(struct unfinished_builder *b);

/* ---- for fsm_open() -------------------- */

/* Starts a set that replaces the outdated one that @it shows. Returns 0 or an error. */
int unfinished_replace(struct unfinished_builder *b, struct kv_iter *it) _must_check_;
/* Calls @each with the record of every member, in order, and stops at its first error. Returns 0,
 * that error, or ERR_CORRUPT if a piece is malformed or a member has no record. */
int unfinished_read(struct kv *kv, int (*each)(void *ctx, struct slice key, struct slice value),
                    void *ctx) _must_check_;
