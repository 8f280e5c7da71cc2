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
    const char *verb; /* "GET" (includes HEAD), "POST", "PUT" or "DELETE" */
    const char *path; /* "/v1/jobs/{job_id}"; braces enclose a field of the request */
    const ProtobufCServiceDescriptor *service;
    const char *method;
    /* For streams: the content type of the concatenated `data` fields of the messages, or NULL for
     * server-sent events. */
    const char *content;
    /* For streams: the request field that holds the position from which a client resumes, or NULL
     * if the stream cannot be resumed. */
    const char *resume;
    const char *explicit_field; /* the field that must be present, or NULL */
    bool filter;                /* the fields are filters, which must not be null */
    bool is_login;              /* browser login: takes the token in the body and sets a cookie */
    bool is_logout;
    bool get_by_name; /* /v1/METHOD takes GET instead of POST */
};

extern const struct route routes[];
extern const size_t routes_count;

/* A path parameter. The value is still percent-encoded. */
struct route_field {
    struct slice name, value;
};

struct route_match {
    const struct route *route; /* NULL if no route matches */
    struct route_field fields[ROUTE_FIELDS_MAX];
    size_t fields_count;
    char verbs[ROUTE_VERBS_BYTES_MAX]; /* without a route: "GET, POST", or "" for an unknown path */
};

void routes_find(const char *verb, const char *path, struct route_match *ret);

/* Percent-decodes @text into @out, which must hold text.len + 1 bytes. If @plus is true, "+"
 * becomes a space. Returns false if an escape is invalid or encodes NUL. */
bool routes_decode(struct slice text, bool plus, char *out);
