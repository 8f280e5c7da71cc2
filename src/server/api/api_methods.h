/* The methods that a node serves: one row each, in api_methods.c.
 *
 * A row is all that stands between the transport and a handler: api_call.c looks at it, unpacks the
 * request and hands it on. Whoever serves the same methods in another form reads the same rows.
 * Thread: any; constant. */
#pragma once

#include "server/api/status.h"
#include "base/bytes.h"
#include "net/rpc/rpc_server.h"

#include <protobuf-c/protobuf-c.h>

struct api_call;

/* Answers @call, now or later, with the functions of api_call.h. @request is the method's message
 * in the scratch arena, for the handler to change as it likes; NULL when the client's messages come
 * later, one by one. */
typedef void api_handler(struct api_call *call, void *request);

enum access_verdict {
    ACCESS_YES,
    ACCESS_NO,    /* and the call was failed in words */
    ACCESS_ASK,   /* the state here may be too old to say it */
    ACCESS_LATER, /* only from an api_scope: its time slice is over; call it again */
};

/* Whether @call may do what its request asks for, with what belongs to queues and schedules. */
typedef enum access_verdict api_scope(struct api_call *call, const ProtobufCMessage *request);

/* Who may call a method. An admin may do what an operator may, and so on up to anybody; a worker is
 * none of them. */
enum api_right {
    API_NOBODY, /* a row that does not say it */
    API_ANYBODY,
    API_VIEWER,    /* looks */
    API_SUBMITTER, /* has jobs and schedules */
    API_OPERATOR,  /* holds up or moves everybody's work */
    API_ADMIN,     /* changes the members, takes all data away */
    API_WORKER,    /* runs jobs */
};

struct api_method {
    const ProtobufCServiceDescriptor *service;
    const char *name;        /* in the service, which knows the types of request and answer */
    enum status_kind access; /* a STATUS_READ proposes nothing */
    enum api_right right;
    /* What of queues and schedules it is about. NULL: of all, so a token for some is not enough. */
    api_scope *scope;
    enum rpc_kind kind;
    api_handler *on_call;
    /* What else a call may bring; each may be NULL. */
    void (*on_message)(struct api_call *call, struct slice message, bool end);
    void (*on_writable)(struct api_call *call);
    void (*on_gone)(struct api_call *call); /* the last; api_call.data is the handler's to free */
    /* Exceptions. */
    bool while_stopping;      /* a node that is stopping answers all the same */
    bool without_contact;     /* and one that has lost the others */
    size_t request_bytes_max; /* less than the transport lets in; 0 = no less */
    const char *long_field;   /* what makes a request longer than that */
};

extern const struct api_method api_methods[];
extern const size_t api_methods_count;

/* ---- scopes (access_scope.c) ----------------------------------------------------------------- */

api_scope scope_none; /* nothing of it belongs to anybody */
api_scope scope_list; /* the handler leaves out what the caller may not see */
api_scope scope_submit;
api_scope scope_submits;
api_scope scope_job;  /* job_id */
api_scope scope_jobs; /* job_ids */
api_scope scope_create;
api_scope scope_update;
api_scope scope_schedule; /* name; "" = all */
api_scope scope_trigger;
api_scope scope_preview;
api_scope scope_explain;
api_scope scope_queue; /* name */

/* ---- the handlers, one file per group -------------------------------------------------------- */

api_handler submit_on_job;
api_handler submit_on_jobs;
api_handler retry_on_call;
api_handler cancel_on_call;
api_handler cancel_jobs_on_call;
api_handler read_on_get;
api_handler list_on_call;
api_handler watch_on_call;
void watch_on_writable(struct api_call *call);
void watch_on_gone(struct api_call *call);
api_handler logs_on_call;
void logs_on_writable(struct api_call *call);
void logs_on_gone(struct api_call *call);

api_handler schedule_rpc_on_create;
api_handler schedule_rpc_on_update;
api_handler schedule_rpc_on_get;
api_handler schedule_rpc_on_list;
api_handler schedule_rpc_on_delete;
api_handler schedule_rpc_on_pause;
api_handler schedule_rpc_on_resume;
api_handler schedule_rpc_on_trigger;
api_handler schedule_rpc_on_backfill;
api_handler schedule_rpc_on_preview;
api_handler schedule_rpc_on_ticks;
api_handler explain_on_call;

api_handler queue_on_set;
api_handler queue_on_get;
api_handler queue_on_list;
api_handler queue_on_pause;
api_handler queue_on_resume;

api_handler notify_on_create;
api_handler notify_on_get;
api_handler notify_on_list;
api_handler notify_on_delete;
api_handler notify_on_test;
api_handler notify_on_secret;
api_handler notify_on_rule;

api_handler cluster_on_status;
api_handler cluster_on_log_entries;
api_handler cluster_on_add;
api_handler cluster_on_remove;
api_handler cluster_on_promote;
api_handler cluster_on_demote;
api_handler cluster_on_replace;
api_handler cluster_on_transfer;
api_handler cluster_on_drain;
api_handler cluster_on_declare_lost;
api_handler cluster_on_work_pause;
api_handler cluster_on_retention;
api_handler cluster_on_forget_worker;
api_handler audit_on_list;
api_handler backup_on_call;
void backup_on_writable(struct api_call *call);
void backup_on_gone(struct api_call *call);

api_handler access_on_create;
api_handler access_on_list;
api_handler access_on_revoke;
api_handler access_on_close;
api_handler access_on_open;
api_handler access_on_caller;

api_handler join_on_create_token;
api_handler join_on_join;
api_handler join_on_renew;

api_handler worker_stream_on_call;
void worker_stream_on_message(struct api_call *call, struct slice message, bool end);
void worker_stream_on_writable(struct api_call *call);
void worker_stream_on_gone(struct api_call *call);

api_handler health_on_check;
api_handler health_on_watch;
void health_on_gone(struct api_call *call);
void reflect_on_message(struct api_call *call, struct slice message, bool end);

void listing_on_gone(struct api_call *call); /* of all that list */
