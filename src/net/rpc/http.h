/* A plain (non-gRPC) HTTP request and its response, for both HTTP/1.1 and HTTP/2.
 *
 * server/api does the routing, and rpc_plain.c sends the response. Thread: the event loop. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

struct rpc_call;

/* All fields are borrowed from the call. */
struct http_request {
    const char *method;        /* HEAD appears as "GET"; its body is omitted automatically */
    const char *path;          /* as received, without the query */
    const char *query;         /* the part after "?", or "" */
    const struct buf *headers; /* key-value pairs (rpc_wire.h) with lower-case names */
    struct rpc_call *call;     /* NULL in tests */
    bool is_head;
};

/* Returns the value of the first header @name, or NULL. @name must be in lower case. */
const char *http_request_header(const struct http_request *q, const char *name);
/* Returns true if the Accept-Encoding header allows gzip. */
bool http_request_accepts_gzip(const struct http_request *q);
/* Returns true if the If-None-Match header matches @etag, which includes its quotes. */
bool http_request_has_etag(const struct http_request *q, const char *etag);
/* Returns the client's address, as rpc_call_peer() does, or "" if it is unknown. */
const char *http_request_peer(const struct http_request *q);
/* Returns true if the connection comes from a loopback address, regardless of X-Forwarded-For. */
bool http_request_is_local(const struct http_request *q);
/* Returns a key for the client's IPv4 address or IPv6 /64 network, or 0 if it is unknown. */
uint64_t http_request_origin(const struct http_request *q);

#define HTTP_ANSWER_HEADERS_MAX 24

struct http_answer {
    unsigned status;    /* the HTTP status code */
    const char *type;   /* the content type; static */
    struct buf headers; /* added by http_answer_add() */
    unsigned headers_count;
    struct bytes *body; /* owned reference; NULL if empty */
    int error;          /* nonzero if building the response failed; nothing is sent then */
};

void http_answer_init(struct http_answer *a);
void http_answer_done(struct http_answer *a);
/* Sets the status, and a copy of @text as the plain-text body. */
void http_answer_text(struct http_answer *a, unsigned status, const char *text);
/* Like http_answer_text(), for a request that the transport rejects. A correct client can cause the
 * status 413, so that response has the API's error format instead of @text. */
void http_answer_refusal(struct http_answer *a, unsigned status, const char *text);
/* Sets the body and takes a new reference to it. */
void http_answer_body(struct http_answer *a, const char *type, struct bytes *body);
/* Adds a header. @name must be in lower case, and both strings must be valid in HTTP/2. They are
 * copied. "cache-control" defaults to no-store. */
void http_answer_add(struct http_answer *a, const char *name, const char *value);
/* Adds the headers that every response has. Called just before the response is sent. */
void http_answer_seal(struct http_answer *a);
/* Returns true if the status allows a body. 204 and 304 do not. */
bool http_answer_has_content(const struct http_answer *a);

/* Returns @body compressed with gzip. Returns NULL if it is too small to benefit, or if out of
 * memory. Thread: any. */
struct bytes *http_compress(const struct bytes *body) _must_check_;

/* Returns the reason phrase, such as "Not Found", or "" for a status that Chronos does not use. */
const char *http_reason(unsigned status);

/* How the end of the body is marked in HTTP/1.1. */
enum http_framing {
    HTTP_LENGTH, /* the complete body is known in advance */
    HTTP_CHUNKS,
    HTTP_UNTIL_CLOSE,
};

/* Appends the HTTP/1.1 status line and headers to @out. @last means that the connection closes
 * after this response. Returns 0, -ENOMEM or ERR_LIMIT. */
int http_print_head(const struct http_answer *a, enum http_framing framing, bool last,
                    struct buf *out) _must_check_;
