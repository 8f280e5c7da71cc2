/* What a replica knows of itself that metrics show. Counted as it happens; looking costs nothing.
 * Thread: the loop. */
#pragma once

#include "base/buckets.h"

struct replica;

struct replica_figures {
    /* As leader: from taking entries until a majority and its own disk have them. buckets_short */
    struct buckets commit;
    struct buckets sync; /* of the log, each time it was made durable; buckets_short */
    uint64_t elections;  /* this node stood for */
    uint64_t turns_us;   /* the longest turn of the loop so far */
    uint64_t disk_free_bytes, disk_total_bytes; /* 0, 0: not known yet */
    uint64_t log_bytes, state_bytes;            /* on this node's disk */
    uint64_t nodes_up, nodes;                   /* members that answer, this one included */
    uint64_t verified_index; /* newest index at which the state matched the majority's */
    uint64_t repairs;        /* of a diverged state, in the life of the data directory */
    int64_t repaired_ms;     /* time of the most recent repair */
};

void replica_figures(const struct replica *r, struct replica_figures *ret);

#define REPLICA_ALARMS_MAX 6
/* What is wrong here, as the cluster's status tells it: each begins with a word and a colon.
 * Borrowed until the next turn. */
size_t replica_alarms(const struct replica *r, const char *ret[REPLICA_ALARMS_MAX]);
