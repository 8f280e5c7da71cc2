/* Why a node did not answer OK, as one word beside the gRPC code.
 *
 * One code has several causes, and what a client may do next depends on the cause: a full disk is a
 * reason to ask another node, a message that is too large is not. The word travels as the trailing
 * metadata RPC_REASON_KEY; clients that do not look at it lose nothing. docs/reference/errors.md
 * explains each code and word, and tests/lint/check_errors.py holds that page against this table
 * and the code. Pure. Thread: any. */
#pragma once

#include <stdbool.h>

#define RPC_REASON_KEY "chronos-reason"

enum rpc_reason {
    RPC_REASON_NONE,        /* the code says all there is to say, or the node is older */
    RPC_REASON_BUSY,        /* too much waits already */
    RPC_REASON_DISK_FULL,   /* no room for it on the disks */
    RPC_REASON_NO_MEMORY,   /* for the request or for its answer */
    RPC_REASON_TOO_MANY,    /* streams of this kind on this node */
    RPC_REASON_NO_LEADER,   /* nobody has taken it */
    RPC_REASON_UNCONFIRMED, /* somebody has taken it, and nobody has said how it ended */
    RPC_REASON_STOPPING,    /* the node takes nothing more */
    RPC_REASON_FAILED,      /* the node has failed and ends, or is quarantined */
    RPC_REASON_DAMAGED,     /* what was asked for is damaged on this node, which ends */
    RPC_REASON_UNREACHABLE, /* who has the answer cannot be asked */
    RPC_REASON_QUEUE_FULL,  /* the job's queue takes no more */
    RPC_REASON_GUESSING,    /* the address has shown too many bad tokens */
    RPC_REASON_UNSENT,      /* the client's own: no connection took the request */
    RPC_REASON_COUNT
};

/* What a client may take for true, and where it may ask again. */
struct rpc_reason_row {
    const char *word;  /* as sent; "" for RPC_REASON_NONE */
    bool nothing_done; /* certainly; so the same may be asked again, whatever it is */
    bool elsewhere;    /* another node may do it; else the same one, later */
};

const struct rpc_reason_row *rpc_reason_row(enum rpc_reason r);
/* RPC_REASON_NONE for a word of a newer program. */
enum rpc_reason rpc_reason_from_word(const char *word);
