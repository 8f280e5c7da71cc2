/* Encodes and decodes RaftMessage (proto/chronos/internal/v1/raft.proto) in place. Every entry
 * passes through here once per follower, and protobuf-c would measure, copy and allocate it several
 * times. Pure. */
#pragma once

#include "base/arena.h"
#include "core/raft/raft.h"

/* raft_wire_bytes() returns the exact encoded size of @m. raft_wire_put() encodes @m into @out,
 * which must have that size. */
size_t raft_wire_bytes(const struct raft_message *m);
void raft_wire_put(const struct raft_message *m, uint8_t *out);

/* Decodes a message, allocating its array of entries in @arena. Returns false if @bytes is
 * malformed or memory is exhausted. Call raft_wire_done() in either case. */
bool raft_wire_get(struct slice bytes, struct arena *arena, struct raft_message *ret);
void raft_wire_done(struct raft_message *m);
