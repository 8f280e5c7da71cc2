/* A gRPC client for the tests of the API that takes requests and returns responses as JSON.
 *
 * A request is a printf format. Single quotes in it stand for double quotes. Every returned value
 * belongs to the client and is valid until api_client_free(). */
#pragma once

#include "unit/server/api/api_world.h"

#include "server/api/api_methods.h"

#include <jansson.h>

#define API_CLIENT_TOKEN_BYTES 128

struct api_client {
    struct world *world;
    json_t *kept; /* array of all values that were returned */
};

/* A connection that presents one token, or none. */
struct caller {
    struct api_client *client;
    struct rpc_channel *channel;
    char token[API_CLIENT_TOKEN_BYTES];
};

struct api_stream {
    struct caller *caller;
    const ProtobufCMethodDescriptor *types;
    struct rpc_stream *rpc; /* NULL after the end */
    json_t *messages;       /* array of all messages received */
    struct answer end;
};

/* Starts a node and waits until it has reached its highest feature level. */
struct api_client *api_client_new(const struct world_options *o);
void api_client_free(struct api_client *c);

/* @token is "" for a caller without a token. */
struct caller caller_with(struct api_client *c, const char *token);
/* Has @issuer create a token from the CreateTokenRequest @format. */
struct caller caller_new(struct caller *issuer, const char *format, ...) _printf_(2, 3);

const struct api_method *method_named(const char *name);
const ProtobufCMethodDescriptor *method_types(const struct api_method *m);

/* Returns the parsed JSON text @format. */
json_t *json_format(struct api_client *c, const char *format, ...) _printf_(2, 3);

/* Calls a unary method. Returns the response, or {"code": N, "message": "..."} for an error. */
json_t *rpc_send(struct caller *who, const struct api_method *m, const json_t *request);
json_t *rpc_try(struct caller *who, const char *method, const char *format, ...) _printf_(3, 4);
/* Like rpc_try(), but an error fails the test. */
json_t *rpc_do(struct caller *who, const char *method, const char *format, ...) _printf_(3, 4);

/* Returns the value at a path such as "results.0.job_id". A missing value fails the test. */
json_t *json_at(const json_t *j, const char *path);
const char *text_at(const json_t *j, const char *path);
/* Returns the status of a response or of an item of a batch. */
enum rpc_code code_of(const json_t *j);

/* Opens a stream. @request is the request of a server stream; a bidirectional stream sends it as
 * its first message. @s must stay valid until the stream has ended. */
void api_stream_open(struct api_stream *s, struct caller *who, const struct api_method *m,
                     const json_t *request);
void api_stream_send(struct api_stream *s, const json_t *message);
/* Waits until @count messages have arrived or the stream has ended. */
void api_stream_wait(struct api_stream *s, size_t count);
/* Cancels the stream, if it is still open, and waits for its end. */
void api_stream_close(struct api_stream *s);

/* A worker with one slot that runs nothing by itself: the test reports the results. */
void fake_worker_connect(struct api_stream *s, struct caller *who, const char *id);
/* Waits until the job @id is assigned to the worker. Returns the AttemptRef. */
json_t *fake_worker_await(struct api_stream *s, const char *id);
/* Waits for the job @id, reports its exit code and output, and waits until that is applied. */
void fake_worker_finish(struct api_stream *s, const char *id, int exit_code, const char *output);
