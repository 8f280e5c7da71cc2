/* Parses the bytes of one HTTP/1.1 connection into requests, with llhttp in strict mode.
 *
 * The parser passes the parts of each request to a sink. It has no socket and no timers and sends
 * no responses; h1_conn.c does that. Thread: the event loop. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

struct h1;

/* Callbacks for the parts of a request. h1_take() calls them in this order. Slices are valid only
 * during the callback. */
struct h1_sink {
    /* Called when the request line and headers are complete. Returns false if out of memory. */
    bool (*begin)(void *arg);
    /* Called for ":method", ":path" and then each header. Names are in lower case. */
    void (*header)(void *arg, struct slice name, struct slice value);
    /* If @waits is true, the client waits for "100 Continue" before it sends the body. */
    void (*body_begins)(void *arg, bool waits);
    void (*body)(void *arg, struct slice piece);
};

enum h1_result {
    H1_MORE,    /* all input was consumed */
    H1_REQUEST, /* a request is complete; pass the remaining input after responding */
    H1_REFUSED, /* invalid input: respond with h1_why() and close the connection */
};

/* The error response for a request that cannot be parsed. */
struct h1_refusal {
    unsigned status;
    const char *text; /* static */
};

/* Creates a parser, or returns NULL if out of memory. @sink must outlive it. Bodies longer than
 * @body_max bytes are rejected. */
struct h1 *h1_new(const struct h1_sink *sink, void *arg, size_t body_max);
struct h1 *h1_free(struct h1 *h); /* accepts NULL; returns NULL */

/* Parses @in and sets *ret_taken to the number of bytes consumed. */
enum h1_result h1_take(struct h1 *h, struct slice in, size_t *ret_taken) _must_check_;
const struct h1_refusal *h1_why(const struct h1 *h);
/* Returns true if the headers of a request have started but are incomplete. */
bool h1_is_in_head(const struct h1 *h);
/* After H1_REQUEST, returns true if the connection may carry another request. */
bool h1_goes_on(const struct h1 *h);
/* Returns true if the client of the last request supports chunked transfer encoding. */
bool h1_knows_chunks(const struct h1 *h);
