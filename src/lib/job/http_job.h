/* The rules of HTTP jobs that nodes, workers and the CLI share. Pure. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

#include "chronos/v1/job.pb-c.h"

/* Checks the rules that the schema cannot express. A request that passes contains nothing that
 * could end the request line or a header. Returns 0, or 1 with "FIELD: PROBLEM" in *reterr. */
int http_job_check(const Chronos__V1__Http *http, struct errtext *reterr) _must_check_;
/* Returns true if @value may be sent as the value of a header. */
bool http_job_is_header_value(struct slice value);
/* Returns the method of the request, with its default applied. */
const char *http_job_method(const Chronos__V1__Http *http);
/* Writes the default limit key for @url to @out and returns it. The key is the host and port as the
 * URL spells them, in lower case and truncated to @out_bytes. @url may contain any bytes. The state
 * machine depends on the result, so it must never change. */
struct slice http_job_limit_key(struct slice url, char *out, size_t out_bytes);

/* Returns the value of a secret without the final line break that files usually have. */
struct slice http_job_secret_value(struct slice value);

#define HTTP_JOB_RESULT_REMEDY                                                                     \
    "change the response, or set --no-result (http_no_result) on the HTTP job if its dependents "  \
    "do not need it"

enum http_body { HTTP_BODY_EMPTY, HTTP_BODY_JSON, HTTP_BODY_TEXT, HTTP_BODY_UNUSABLE };

/* Classifies a response body of @total_bytes that ends with @tail. Stores the body without a byte
 * order mark in *ret_text, or for HTTP_BODY_UNUSABLE, the reason in *ret_why. */
enum http_body http_job_read_body(struct slice tail, uint64_t total_bytes, struct slice *ret_text,
                                  struct errtext *ret_why);
/* Returns true if the body, given as for http_job_read_body(), is clearly not meant as JSON, such
 * as a page or an image. Only the end of a large body is known. */
bool http_job_is_document(struct slice tail, uint64_t total_bytes);
