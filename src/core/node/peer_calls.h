/* Small remote procedure calls between nodes. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

enum peer_call_kind {
    PEER_CALL_STATUS = 1,
    PEER_CALL_LOGS = 2,
    PEER_CALL_CANCEL = 3,
    PEER_CALL_CHANGE = 4,   /* body ChangeCall, reply ChangeReply */
    PEER_CALL_TRANSFER = 5, /* body TransferCall, reply ChangeReply */
    PEER_CALL_REMOVED = 6,  /* body RemovedCall */
    PEER_CALL_HISTORY = 20  /* body: one byte, a part of the queue history; reply: that part */
};

/* Receives a reply. @code is a canonical gRPC status code. @more is true if further replies
 * follow. */
typedef void (*peer_call_fn)(void *arg, uint32_t code, struct slice body, bool more);

/* Starts a call to @peer. Returns 0 and sets *ret_id if @done will be called. Otherwise returns
 * REPLICA_REFUSED if the node cannot be called, or -ENOMEM. */
int peer_call_start(struct replica *r, uint64_t peer, enum peer_call_kind kind, struct slice body,
                    struct mono deadline, peer_call_fn done, void *arg,
                    uint64_t *ret_id) _must_check_;
void peer_call_forget(struct replica *r, uint64_t id); /* cancels further callbacks */
void peer_calls_reply(struct replica *r, uint64_t to, uint64_t id, uint32_t code,
                      const char *message, struct slice body, bool more);
