/* HTTP/1.1: the bytes of one connection as requests.
 *
 * What it is: llhttp reads them, strictly, and whoever wants the requests is told of their parts.
 * What it is not: it owns no socket and no time, and answers nothing (h1_conn.c).
 * Thread: the loop's. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

struct h1;

/* The parts of a request, in this order, all from inside h1_take(). Slices hold for the call. */
struct h1_sink {
    /* Its line and headers are complete. False: there is no memory for it. */
    bool (*begin)(void *arg);
    /* ":method", ":path" and then each header, names in lower case. */
    void (*header)(void *arg, struct slice name, struct slice value);
    /* @waits  the client sends nothing more until it is told to go on */
    void (*body_begins)(void *arg, bool waits);
    void (*body)(void *arg, struct slice piece);
};

enum h1_result {
    H1_MORE,    /* all was taken */
    H1_REQUEST, /* a request is complete; the rest is to be given when it is answered */
    H1_REFUSED, /* what came is to be answered as h1_why() says, and nothing may follow */
};

/* What is wrong with a request that cannot be read. */
struct h1_refusal {
    unsigned status;
    const char *text; /* static */
};

/* @sink       borrowed for the object's life
 * @body_max   a longer one is refused
 * NULL without memory. */
struct h1 *h1_new(const struct h1_sink *sink, void *arg, size_t body_max);
struct h1 *h1_free(struct h1 *h); /* NULL allowed; returns NULL */

/* @ret_taken  how much of @in was read */
enum h1_result h1_take(struct h1 *h, struct slice in, size_t *ret_taken) _must_check_;
const struct h1_refusal *h1_why(const struct h1 *h);
/* The headers of a request have begun and not ended. */
bool h1_is_in_head(const struct h1 *h);
/* After H1_REQUEST: another one may follow on this connection. */
bool h1_goes_on(const struct h1 *h);
/* Of the last request: its client knows content that comes in pieces. */
bool h1_knows_chunks(const struct h1 *h);
