/* Recent state digests of one node, and their comparison with those of the other members.
 *
 * Digests are comparable only at equal applied indexes, and under load two nodes almost never
 * report at the same index. A history therefore has several levels: level n holds the digests at
 * the last DIGEST_SLOTS multiples of DIGEST_SLOTS^n. Two nodes that are d entries apart share a
 * sample that is at most a few times d entries old, whatever the load. Thread: any; there is no
 * state beyond the structs. */
#pragma once

#include "core/raft/raft.h"

#define DIGEST_BYTES 16
#define DIGEST_SLOTS 4
#define DIGEST_LEVELS 10 /* the last level spans about a million entries */
#define DIGEST_SAMPLES_MAX (DIGEST_LEVELS * DIGEST_SLOTS)

struct digest_sample {
    uint64_t index; /* 0: the slot is empty */
    uint8_t digest[DIGEST_BYTES];
};

struct digest_history { /* empty if zeroed */
    struct digest_sample levels[DIGEST_LEVELS][DIGEST_SLOTS];
};

/* Records @digest at @index. Samples may be added in any order; newer ones replace older ones. */
void digest_history_add(struct digest_history *h, uint64_t index,
                        const uint8_t digest[DIGEST_BYTES]);
/* Stores pointers to the distinct samples of @h in @ret, in no order. Returns their number. */
size_t digest_history_list(const struct digest_history *h,
                           const struct digest_sample *ret[DIGEST_SAMPLES_MAX]);

struct digest_verdict {
    /* The newest sample at which a quorum of the voters has one digest; 0 if there is none. */
    uint64_t index;
    bool agrees;                       /* the subject has that digest */
    uint64_t majority[RAFT_NODES_MAX]; /* ids of the members that have it */
    size_t majority_count;
    /* The newest sample after @index at which a voter differs from the subject; 0 if none does. */
    uint64_t disputed_index;
    uint64_t disputed_by;
};

/* Compares @subject with the histories of the members of @config. @members is parallel to
 * config->members; NULL means that the member's digests are unknown. Such a member still counts
 * towards the size of the quorum. A joint configuration requires a majority of both halves. */
void digest_history_judge(const struct digest_history *subject, const struct raft_config *config,
                          const struct digest_history *const *members, struct digest_verdict *ret);
