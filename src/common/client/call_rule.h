/* Decides whether a failed call may be retried, and on which node.
 *
 * Each method's retry class comes from its @read or @write annotation in proto/. A call that
 * changes state is sent again only if the earlier try certainly had no effect, or if the call is
 * idempotent. Sending and waiting happen elsewhere (common/client/retry.h).
 * docs/reference/errors.md describes the same rules for other clients. Pure. Thread: any. */
#pragma once

#include "net/rpc/rpc_reason.h"
#include "net/rpc/rpc_server.h"

#include <protobuf-c/protobuf-c.h>

/* The effect of sending a request twice. */
enum call_kind {
    CALL_READS, /* read-only */
    CALL_SETS,  /* idempotent: it sets a value, or names the version to change */
    CALL_KEYED, /* idempotent only with an idempotency key */
    CALL_MOVES, /* idempotent only if the request names its target */
};

struct call_rule {
    const char *path; /* such as "/chronos.v1.JobService/SubmitJob" */
    enum call_kind kind;
    /* The CLI command with which a user can check whether the call took effect. NULL for reads. */
    const char *look;
};

/* Returns the retry rule of a method. @path must name a method that is defined in proto/. */
const struct call_rule *call_rule_of(const char *path);
/* Returns true if a successful @request may have changed something. */
bool call_rule_changes(const struct call_rule *rule, const ProtobufCMessage *request);
/* Returns true if it is safe to execute @request twice. */
bool call_rule_repeatable(const struct call_rule *rule, const ProtobufCMessage *request);

/* The result of a failed try. */
struct call_answer {
    enum rpc_code code; /* not RPC_OK */
    enum rpc_reason reason;
    bool has_hint; /* the response included a retry delay */
};

enum call_next {
    CALL_GIVE_UP,
    CALL_SAME_NODE,   /* retry on the same node, after a pause */
    CALL_NEXT_NODE,   /* cycle through the nodes, with pauses */
    CALL_ONCE_AROUND, /* try each other node once, then give up */
};

/* Returns true if the try certainly had no effect. */
bool call_rule_nothing_done(const struct call_answer *a);
enum call_next call_rule_next(const struct call_answer *a, bool repeatable);
/* Called when a try had an unknown outcome and a later try was rejected with @code. Returns true if
 * the rejection can be reported as the result of the whole call. If it returns false, the outcome
 * remains unknown, because the earlier try may have taken effect. */
bool call_rule_settles(const struct call_rule *rule, enum rpc_code code);
