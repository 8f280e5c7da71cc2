/* A synchronous client of the cluster for the command line.
 *
 * What it is: one call at a time over os/rpc_client on a private loop. It tries the next node when
 * one is away, follows the leader's address when a node names it, and repeats what is safe to
 * repeat until its overall time is over.
 * What it is not: a pool, or for more than one thread.
 * Invariants: a call is repeated only by the rules of common/client/call_rule.h.
 * Thread: the caller's. */
#pragma once

#include "base/err.h"
#include "net/rpc/rpc_client.h"
#include "net/rpc/rpc_reason.h"

#include <protobuf-c/protobuf-c.h>

#define CLIENT_NODES_MAX 16
#define CLIENT_ADDRESS_BYTES_MAX 256

struct client;

/* What the last call ended with when it did not succeed. */
struct client_error {
    enum rpc_code code;
    char message[1024];
    enum rpc_reason reason;
    char field[RPC_FIELD_BYTES_MAX + 1]; /* the path of the field that caused the error, or "" */
    char missing[16];    /* the kind of object that does not exist, such as "job", or "" */
    bool shows_code;     /* see client_show_codes() */
    bool turned_away;    /* as in rpc_result */
    bool has_hint;       /* the node said how long to wait */
    bool is_unclear;     /* the call changes something, and may have done so */
    bool follows_change; /* an earlier call of the same client has changed something */
    const char *look;    /* is_unclear: the command that shows it; static */
    const ProtobufCMessageDescriptor *request; /* the type of the request; may be NULL */
};

/* @addresses   "host:port[,host:port...]", borrowed for the call
 * @timeout_ms  for each call with all its repetitions; > 0
 * Returns 0; 1 = an address is malformed (*reterr); negative errors of the transport (*reterr). */
int client_new(const char *addresses, uint64_t timeout_ms, struct client **ret,
               struct errtext *reterr) _must_check_;
struct client *client_free(struct client *c); /* NULL allowed; returns NULL */
DEFINE_CLEANUP(struct client *, client_free);
/* Marks the errors of @c as being for a program, which needs their status code. */
void client_show_codes(struct client *c, bool on);
/* Makes @c report a long wait for unreachable nodes even if standard error is not a terminal. */
void client_report_absence(struct client *c, bool on);
/* Makes every read try the next node early if one is slow, as a request for the cluster's status
 * always does. Such a request also asks the other nodes before it accepts that there is no leader.
 */
void client_survey_reads(struct client *c);
/* Makes the first call fail if the cluster is older than RELEASE_MIN, because its nodes would
 * ignore the fields that they do not know. The check costs one round trip. */
void client_check_release(struct client *c);
/* Makes every later request use the current token of login_token(). */
void client_follow_token(struct client *c);

/* One unary call with repetitions.
 *
 * @ret_reply   owned, release with protobuf_c_message_free_unpacked(reply, NULL)
 * Returns 0, or the gRPC code (positive) with *reterr filled. */
int client_call(struct client *c, const char *path, const ProtobufCMessage *request,
                const ProtobufCMessageDescriptor *reply, ProtobufCMessage **ret_reply,
                struct client_error *reterr) _must_check_;

/* The cluster's feature level: all its nodes know what came with it. Asked once, but waits
 * for a new cluster to agree on its level. Results as of client_call. */
int client_feature_level(struct client *c, uint32_t *ret, struct client_error *reterr) _must_check_;

/* Tries of the last call. */
uint32_t client_attempts(const struct client *c);
/* Whether one of them, before the last, may have taken effect: then "it is so already" is no news.
 */
bool client_maybe_done(const struct client *c);

struct client_stream_handler {
    /* 0 = go on; else stop: the stream is cancelled and client_stream returns 0. */
    int (*on_message)(void *arg, const ProtobufCMessage *message);
    void (*on_tick)(void *arg); /* every 100 ms while waiting; may be NULL */
    void *arg;
    const bool *stop;   /* if on_tick sets it, the stream is cancelled as above; may be NULL */
    bool cannot_resume; /* the stream must stay at its node; see lookout.h */
};

/* One server stream on the current node, until it ends, or until another node is ready and this one
 * is not. No repetition: only the caller knows where to resume.
 * Returns 0 when the server ended it well or the handler stopped it; else the gRPC code.
 */
int client_stream(struct client *c, const char *path, const ProtobufCMessage *request,
                  const ProtobufCMessageDescriptor *reply, const struct client_stream_handler *h,
                  struct client_error *reterr) _must_check_;

/* Selects the next node after a stream has failed with @e, and waits as the retry policy requires.
 * Returns false if the caller must give up, and then sets @e to the error to report. @progress
 * restarts the timeout, and must be true if messages have arrived since the last call. */
bool client_stream_retry(struct client *c, struct client_error *e, bool progress,
                         const struct client_stream_handler *h) _must_check_;

/* Forget the failed streams and start the overall time anew, before a fresh stream. */
void client_stream_start(struct client *c);

/* RESOURCE_EXHAUSTED as gRPC gives it by itself, without a reason. */
bool client_is_too_large(const struct client_error *e);
/* The exit code for a failed call, by base/exit_code.h. */
int client_exit_code(const struct client_error *e);
