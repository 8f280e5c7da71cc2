/* Messages of Raft as bytes: RaftMessage of proto/chronos/internal/v1/raft.proto, written and read
 * in place. Every entry passes here once for each follower, and protobuf-c would size, copy and
 * allocate it several times. Pure. */
#pragma once

#include "base/arena.h"
#include "core/raft/raft.h"

/* The exact size of @m, and its bytes, for which @out has that much room. */
size_t raft_wire_bytes(const struct raft_message *m);
void raft_wire_put(const struct raft_message *m, uint8_t *out);

/* False: @bytes are no well-formed message, or memory is out. The array of entries lies in @arena.
 * Call raft_wire_done() in either case. */
bool raft_wire_get(struct slice bytes, struct arena *arena, struct raft_message *ret);
void raft_wire_done(struct raft_message *m);
