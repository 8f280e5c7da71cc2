/* Makes one blocking HTTP request to a service that the operator names, with libcurl.
 *
 * Unlike a webhook, the service may have a private address. Redirects are not followed, and
 * certificates are verified. Thread: any but the event loop, except for fetch_init(). */
#pragma once

#include "base/buf.h"
#include "base/err.h"

#include <stdatomic.h>

struct libcurl;

struct fetcher {
    struct libcurl *curl;  /* owned */
    atomic_bool cancelled; /* if set, requests fail within a second */
};

struct fetch_route {
    const char *ca_file, *proxy; /* borrowed; NULL selects the system's CAs, and no proxy */
    const char *ca_advice;       /* ends the error message if the certificate is not trusted */
};

struct fetch_request {
    struct fetch_route route;
    const char *url;
    const char *form;          /* the body of a POST, or NULL for a GET */
    const char *authorization; /* the whole header line, or NULL */
    const char *cert, *key;    /* the PEM files of a client certificate, or NULL */
};

/* Loads libcurl into @f. Returns 0, -ENOMEM, or -ENOENT with the reason. */
int fetch_init(struct fetcher *f, struct errtext *reterr) _must_check_;
void fetch_done(struct fetcher *f);
/* Appends the body of the response to @body, up to its maximum. Returns the HTTP status, or 0 with
 * the reason. */
unsigned fetch(struct fetcher *f, const struct fetch_request *r, struct buf *body,
               struct errtext *reterr) _must_check_;
