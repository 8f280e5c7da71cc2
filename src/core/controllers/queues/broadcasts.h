/* The broadcasts of queues: messages for the clients that are reading now (ADR-0109).
 *
 * They are not stored in the log. The node that receives one sends it to the other nodes, and each
 * keeps it in memory. A node with a reader reports that to the others, and a broadcast without a
 * reader is discarded at once. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

/* A node keeps a broadcast for this long. A reader counts for as long after its last call. */
#define BROADCASTS_KEEP_MS 30000
/* Beyond this memory, the oldest broadcasts are dropped. */
#define BROADCASTS_BYTES_MAX (16UL * 1024 * 1024)
/* A node sends at most this much to each peer in a second, on the connection that Raft uses. */
#define BROADCASTS_RATE_BYTES_MAX (4UL * 1024 * 1024)
/* Beyond this many queues with readers, the queue that was read least recently is forgotten. */
#define BROADCASTS_QUEUES_MAX 256
/* If even that queue was read within this time, the new reader is not recorded instead. That
 * protects the active readers, and limits the reports of readers to the other nodes. */
#define BROADCASTS_ACTIVE_MS 5000

/* A position in the broadcasts of one node. */
struct broadcast_cursor {
    uint64_t epoch;  /* identifies the node's process; 0 for a new reader */
    uint64_t number; /* of the last broadcast that the reader has passed */
};

/* Receives a broadcast, which is valid until the next message from a client or a peer. Returns
 * false to leave it for the next read. */
typedef bool broadcast_fn(void *arg, struct slice data);

/* Passes @data, unless it is empty, to the readers of @queue. Returns false if there are none. If
 * memory is exhausted, the broadcast is dropped. */
bool broadcasts_send(struct replica *r, const char *queue, struct slice data);
/* Records that @queue has a reader, passes its broadcasts after *@cursor to @take, and advances the
 * cursor. Returns true if @take has left one. */
bool broadcasts_read(struct replica *r, const char *queue, struct broadcast_cursor *cursor,
                     broadcast_fn *take, void *arg);
