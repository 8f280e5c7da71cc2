/* The record with the key "l": facts about one node's state store that are not replicated.
 *
 * The quarantine mark is kept here, inside the diverged store, so that the atomic switch to a
 * received store also clears the mark and records the repair.
 * Thread: any that may use the store. */
#pragma once

#include "base/kv.h"
#include "core/raft/raft.h"

#include "chronos/internal/v1/divergence.pb-c.h"

/* A copy of the most recent diverged state, in the data directory and in the format of a backup. */
#define DIVERGED_COPY_NAME "diverged.backup"

/* The fields of these two structs are described in divergence.proto. */
struct quarantine {
    uint64_t index; /* 0: the node is not quarantined */
    uint64_t majority[RAFT_NODES_MAX];
    size_t majority_count;
    bool copy_finished, copy_saved;
};

struct repair {
    uint64_t count; /* 0: the node was never repaired */
    uint64_t index, source_id;
    int64_t at_ms;
    bool copy_saved;
};

struct local_record {
    /* The store was installed together with a new log that starts after this entry; 0 otherwise. */
    uint64_t installed_index, installed_term;
    struct quarantine quarantine;
    struct repair repair;
};

/* Reads the record; *ret is zeroed if there is none. Returns 0, ERR_CORRUPT, -ENOMEM or an error of
 * the store. */
int local_record_read(struct kv *kv, struct local_record *ret) _must_check_;
/* Writes the record with @put, which is the write or stage_write function of @kv. Returns the
 * result of that function. */
int local_record_write(struct kv *kv, int (*put)(struct kv *, const struct kv_op *, size_t),
                       const struct local_record *rec) _must_check_;

/* Fills @out and returns it, or returns NULL if @repair is empty. */
Chronos__Internal__V1__RepairRecord *repair_encode(const struct repair *repair,
                                                   Chronos__Internal__V1__RepairRecord *out);
/* Returns an empty repair if @m is NULL. */
struct repair repair_decode(const Chronos__Internal__V1__RepairRecord *m);
