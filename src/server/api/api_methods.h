/* The table of API methods, generated from the annotations in proto/ (see proto/README.md).
 *
 * api_call.c authenticates each call, decodes and validates its request according to the method's
 * row, and then runs the handler. gRPC and HTTP use the same rows.
 * Thread: any; constant. */
#pragma once

#include "server/api/status.h"
#include "base/bytes.h"
#include "lib/schema/field_rules.h"
#include "net/rpc/rpc_server.h"

#include <protobuf-c/protobuf-c.h>

struct api_call;

/* Responds to @call, now or later, with the functions of api_call.h. @request is the method's
 * message in the scratch arena, and the handler may change it. Its limits have been checked and its
 * defaults filled in, except in messages that the schema marks @checked_separately, which the
 * handler must validate. @request is NULL for a client stream, whose messages arrive through
 * api_call.on_message. */
typedef void api_handler(struct api_call *call, void *request);

enum access_verdict {
    ACCESS_YES,
    ACCESS_NO,    /* the call has been failed with an error message */
    ACCESS_ASK,   /* the local state may be too stale to decide */
    ACCESS_LATER, /* the scope check used up its time slice; call it again later */
    ACCESS_AWAIT, /* the request names a run that its host may be about to report */
};

/* Checks that the caller's token covers the jobs, queues and schedules that @request refers to. */
typedef enum access_verdict api_scope(struct api_call *call, const ProtobufCMessage *request);

/* The role that a method requires. Each role from API_ANYBODY to API_ADMIN includes the rights of
 * those before it. API_WORKER is outside this hierarchy. */
enum api_right {
    API_NOBODY, /* not set; the method cannot be called */
    API_ANYBODY,
    API_VIEWER,    /* reads */
    API_SUBMITTER, /* manages jobs and schedules */
    API_OPERATOR,  /* pauses or moves the work of all users */
    API_ADMIN,     /* changes the membership and can export all data */
    API_WORKER,    /* runs jobs */
};

struct api_method {
    const ProtobufCServiceDescriptor *service;
    const char *name;
    enum status_kind access; /* a STATUS_READ method proposes no command */
    enum api_right right;
    api_scope *scope; /* NULL if the method affects the whole cluster and rejects scoped tokens */
    uint32_t level;   /* the feature level that the method requires */
    const struct message_rules *rules; /* of the request; NULL for a client stream */
    enum rpc_kind kind;
    api_handler *on_call;
    bool barrier;              /* api_read() runs the handler */
    size_t consistency_offset; /* in the request; if 0, the barrier is linearizable */
    bool or_run;               /* a viewer with the right to run may also call it */
    bool while_stopping;       /* a node that is stopping still responds */
    bool at_any_level;         /* a cluster that does no work yet still responds */
    bool without_contact;      /* a node that cannot reach the others still responds */
    size_t request_bytes_max;  /* a limit below that of the transport, or 0 */
    const char *long_field;    /* the field to name if a request exceeds that limit */
};

extern const struct api_method api_methods[];
extern const size_t api_methods_count;

/* Declares handle_METHOD for each method, and scope_NAME (access_scope.c) for each "@scope NAME".
 */
#include "chronos/generated/api_handlers.h"
