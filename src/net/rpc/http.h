/* One request of plain HTTP and its answer, the same for HTTP/1.1 and HTTP/2.
 *
 * What it is not: it knows no page and no method (api/), and sends nothing (rpc_plain.c).
 * Thread: the loop's. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

struct rpc_call;

/* Everything is borrowed for the call. */
struct http_request {
    const char *method;        /* "GET"; also for HEAD, whose content is left out by itself */
    const char *path;          /* without the query, as it came */
    const char *query;         /* what is behind "?"; "" = nothing */
    const struct buf *headers; /* as rpc_wire.h has pairs; names in lower case */
    struct rpc_call *call;     /* NULL in tests */
};

/* The value of the first header @name, which is in lower case; NULL: there is none. */
const char *http_request_header(const struct http_request *q, const char *name);
/* The client's address, "ipv4:127.0.0.1:5012"; "" when it is not known. */
const char *http_request_peer(const struct http_request *q);
/* The same for all of one IPv4 address or IPv6 network; 0: not known. */
uint64_t http_request_origin(const struct http_request *q);

#define HTTP_ANSWER_HEADERS_MAX 24

struct http_answer {
    unsigned status;    /* 200, 404, 503 */
    const char *type;   /* of the content; static */
    struct buf headers; /* further ones: http_answer_add() */
    unsigned headers_count;
    struct bytes *body; /* owned reference; NULL: empty */
    int error;          /* there was no memory for all of it, so the client gets none of it */
};

void http_answer_init(struct http_answer *a);
void http_answer_done(struct http_answer *a);
/* A short text, which is copied. */
void http_answer_text(struct http_answer *a, unsigned status, const char *text);
/* The content, of which the answer takes a reference of its own. */
void http_answer_body(struct http_answer *a, const char *type, struct bytes *body);
/* One more header. @name in lower case and as HTTP/2 lets it through, as is @value; both are
 * copied. "cache-control" is no-store unless it is set here. */
void http_answer_add(struct http_answer *a, const char *name, const char *value);
/* For whoever writes it: adds what all answers have. */
void http_answer_seal(struct http_answer *a);
/* Whether the status lets a content follow: 204 and 304 have none. */
bool http_answer_has_content(const struct http_answer *a);

/* "Not Found"; "" for a status that is not used here. */
const char *http_reason(unsigned status);

/* How a client of HTTP/1.1 knows where the content ends. */
enum http_framing {
    HTTP_LENGTH, /* the answer has all of it */
    HTTP_CHUNKS,
    HTTP_UNTIL_CLOSE,
};

/* The answer's beginning in HTTP/1.1. @last: the connection ends behind it. 0, -ENOMEM, ERR_LIMIT.
 */
int http_print_head(const struct http_answer *a, enum http_framing framing, bool last,
                    struct buf *out) _must_check_;
