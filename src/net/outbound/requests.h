/* Runs many HTTP requests concurrently on one thread, for HTTP jobs. It uses libcurl.
 *
 * API clients choose the URLs, so requests are restricted like notifications: sender_guard.h checks
 * the address of each connection, redirects are not followed, certificates are verified, and the
 * size of the headers is limited. A request is never sent twice. A body is read to its end, because
 * a receiver may stop its work when the connection closes. Thread: one. */
#pragma once

#include "base/bytes.h"
#include "net/outbound/sender_guard.h"

struct request {
    uint64_t id; /* not 0, and unique among the requests in progress */
    const char *method, *url;
    /* Lines such as "Name: value", each followed by a NUL. An empty line ends the list. */
    const char *headers;
    struct slice body;
    /* If true, the request may use an idle connection. It then fails if the receiver closes that
     * connection at the same moment, so the caller must be able to retry. */
    bool may_reuse;
};

enum request_end {
    REQUEST_ANSWERED, /* the response is complete */
    REQUEST_FAILED,   /* a network or protocol error; the status may have been received */
    REQUEST_BLOCKED,  /* the guard rejected every address, so nothing was sent */
    REQUEST_CANCELLED,
};

struct request_result {
    uint32_t end;          /* enum request_end */
    uint32_t status;       /* the final HTTP status, or 0 */
    int32_t retry_after_s; /* see libcurl_read_retry_after() */
    char why[256];         /* the error, or the kind of address that was blocked */
};

struct requests_options {
    struct sender_guard guard;
    const char *ca_file; /* borrowed; a PEM file, or NULL for the system's certificates */
    void (*on_body)(void *arg, uint64_t id, struct slice data);
    /* Called exactly once for each request, possibly from requests_start(). */
    void (*on_end)(void *arg, uint64_t id, const struct request_result *result);
    void *arg;
};

struct requests;

/* Returns 0, -ENOMEM or -errno, and sets @reterr if libcurl cannot be loaded. The object lasts
 * until the process exits. */
int requests_new(const struct requests_options *o, struct requests **ret,
                 struct errtext *reterr) _must_check_;
/* Starts a copy of @r. */
void requests_start(struct requests *all, const struct request *r);
/* Aborts the request @id, unless it has ended. */
void requests_cancel(struct requests *all, uint64_t id);
/* Makes requests_poll() watch @fd. Returns 0 or -errno. */
int requests_watch(struct requests *all, int fd) _must_check_;
/* Waits for the next events and advances the requests. Returns 1 if the watched descriptor is
 * readable, 0 if not, or -errno. */
int requests_poll(struct requests *all) _must_check_;
