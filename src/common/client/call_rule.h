/* Which call may be repeated after which answer, and where: the one place that decides it.
 *
 * What it is: the retry class of each method (@read or @write in proto/), and the meaning of a
 * failed try. A call that changes something is sent again only when the earlier try certainly did
 * nothing, or when doing it twice does what doing it once does. What it is not: it sends nothing,
 * waits for nothing (common/client/retry.h) and knows no transport. docs/errors.md says the same
 * for people and for other clients. Pure. Thread: any. */
#pragma once

#include "net/rpc/rpc_reason.h"
#include "net/rpc/rpc_server.h"

#include <protobuf-c/protobuf-c.h>

/* What sending a request twice does. */
enum call_kind {
    CALL_READS, /* it changes nothing */
    CALL_SETS,  /* it asks for a state, or names the version it changes: nothing more happens */
    CALL_KEYED, /* with an idempotency key nothing more happens, without one it happens again */
    CALL_MOVES, /* it happens again, unless the request names its target */
};

struct call_rule {
    const char *path; /* "/chronos.v1.JobService/SubmitJob" */
    enum call_kind kind;
    const char *look; /* the command that shows what became of it; NULL for reads */
};

/* Returns the rule of a method. @path must name a method of the schemas. */
const struct call_rule *call_rule_of(const char *path);
/* Whether @request may be carried out twice. */
bool call_rule_repeatable(const struct call_rule *rule, const ProtobufCMessage *request);

/* A failed try. */
struct call_answer {
    enum rpc_code code; /* not RPC_OK */
    enum rpc_reason reason;
    bool has_hint; /* a pause to wait came with it */
};

enum call_next {
    CALL_GIVE_UP,
    CALL_SAME_NODE,   /* after a pause */
    CALL_NEXT_NODE,   /* and round again, with pauses */
    CALL_ONCE_AROUND, /* each other node once: it may be the same everywhere */
};

/* Whether the try certainly changed nothing. */
bool call_rule_nothing_done(const struct call_answer *a);
enum call_next call_rule_next(const struct call_answer *a, bool repeatable);
/* After a try with an unknown outcome another one was refused with @code: whether that tells how
 * things stand. Else the first may have been carried out. */
bool call_rule_settles(const struct call_rule *rule, enum rpc_code code);
