/* Maps HTTP verbs and paths to API methods.
 *
 * The table is generated from the @http annotations in proto/. Paths that are not API methods, such
 * as /metrics, are in pages.h. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

#include <protobuf-c/protobuf-c.h>

#define ROUTE_FIELDS_MAX 4
#define ROUTE_VERBS_BYTES_MAX 64

struct route {
    const char *verb; /* "GET", also for HEAD; "POST", "PUT", "DELETE" */
    const char *path; /* "/v1/jobs/{job_id}": what is in braces is a field of the request */
    const ProtobufCServiceDescriptor *service;
    const char *method;
    /* Streams: NULL = server-sent events; else what the messages' `data` are together. */
    const char *content;
    /* Streams: the field of the request that a client goes on with, and that says where a message
     * ends; NULL = it cannot go on. */
    const char *resume;
    bool is_login; /* of a browser: the token comes in the body, and a cookie back */
    bool is_logout;
    bool get_by_name; /* /v1/METHOD takes GET instead of POST */
};

extern const struct route routes[];
extern const size_t routes_count;

/* What stands in the path for a field; still percent-encoded. */
struct route_field {
    struct slice name, value;
};

struct route_match {
    const struct route *route; /* NULL: none */
    struct route_field fields[ROUTE_FIELDS_MAX];
    size_t fields_count;
    char verbs[ROUTE_VERBS_BYTES_MAX]; /* that the path has: "GET, POST"; "" = it is not known */
};

void routes_find(const char *verb, const char *path, struct route_match *ret);

/* A part of a URL as it is meant: %41 is A, and with @plus a + is a space. @out has room for
 * text.len + 1. False: a code that is none, or a NUL. */
bool routes_decode(struct slice text, bool plus, char *out);
