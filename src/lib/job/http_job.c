#include "lib/job/http_job.h"

#include "base/url.h"
#include "base/utf8.h"
#include "base/words.h"
#include "lib/codec/json_valid.h"

#include "chronos/generated/schema_limits.h"

#include <stdlib.h>
#include <strings.h>

#define SHOWN_BYTES_MAX 64
#define ALPHANUMERIC "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
#define TOKEN_CHARS ALPHANUMERIC "!#$%&'*+-.^_`|~" /* RFC 9110, 5.6.2 */
#define NOT_A_NAME "must be the name of a secret, made of A-Z a-z 0-9 . _ -, and not its value"

/* Returns the problem with the host and port of a URL that url_check_syntax() accepts, or NULL. */
static const char *site_problem(const char *url) {
    const char *host = strstr(url, "//") + 2, *end = host + strcspn(host, "/?#");
    const char *p = host + strspn(host, ALPHANUMERIC "._-");
    unsigned long port;

    if (host[0] == '[') {
        p = host + 1 + strspn(host + 1, "0123456789abcdefABCDEF:.");
        p = *p == ']' ? p + 1 : host;
    }
    if (p == end)
        return NULL;
    if (*p != ':')
        return "has an invalid host; use a name, an IPv4 address or an IPv6 address in brackets";
    port = p + 1 + strspn(p + 1, "0123456789") == end ? strtoul(p + 1, NULL, 10) : 0;
    return port >= 1 && port <= 65535 ? NULL : "has an invalid port; use a number from 1 to 65535";
}

/* Returns the problem with the name of a header, or NULL. */
static const char *name_problem(const char *name) {
    static const char *const reserved[] = {"Connection", "Content-Length",    "Expect",
                                           "Keep-Alive", "Proxy-Connection",  "TE",
                                           "Trailer",    "Transfer-Encoding", "Upgrade"};

    if (name[0] == '\0' || name[strspn(name, TOKEN_CHARS)] != '\0')
        return "is not a valid header name; use letters, digits and hyphens";
    for (size_t i = 0; i < ARRAY_LEN(reserved); i++)
        if (strcasecmp(name, reserved[i]) == 0)
            return "is set by Chronos; remove it";
    if (strncasecmp(name, "webhook-", 8) == 0 || strncasecmp(name, "chronos-", 8) == 0)
        return "names that start with webhook- or chronos- are reserved";
    return NULL;
}

/* Returns the name of header @i, counting the secret headers after the others. */
static const char *name_at(const Chronos__V1__Http *http, size_t i) {
    return i < http->n_headers ? http->headers[i]->key
                               : http->secret_headers[i - http->n_headers]->key;
}

static bool is_secret_name(const char *name) {
    return name[0] != '\0' && name[strspn(name, ALPHANUMERIC "._-")] == '\0';
}

static const char *header_problem(const Chronos__V1__Http *http, size_t i) {
    for (size_t k = 0; k < i; k++)
        if (strcasecmp(name_at(http, k), name_at(http, i)) == 0)
            return "is given twice; header names are not case-sensitive";
    if (i < http->n_headers && !http_job_is_header_value(slice_of_text(http->headers[i]->value)))
        return "must not contain control characters";
    if (i >= http->n_headers && !is_secret_name(http->secret_headers[i - http->n_headers]->value))
        return NOT_A_NAME;
    return name_problem(name_at(http, i));
}

static int check_headers(const Chronos__V1__Http *http, struct errtext *reterr) {
    for (size_t i = 0; i < http->n_headers + http->n_secret_headers; i++) {
        const char *problem = header_problem(http, i);
        char shown[SHOWN_BYTES_MAX + 1];

        if (!problem)
            continue;
        return errtext_fail(reterr, 1, "%s[\"%s\"]: %s",
                            i < http->n_headers ? "headers" : "secret_headers",
                            words_plain(name_at(http, i), shown, sizeof(shown)), problem);
    }
    return 0;
}

static const char *other_problem(const Chronos__V1__Http *http) {
    const char *method = http_job_method(http);

    if (method[strspn(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-")] != '\0' ||
        strcmp(method, "CONNECT") == 0)
        return "method: must be a method other than CONNECT, in capital letters, such as POST";
    if (http->body[0] != '\0' && strcmp(method, "HEAD") == 0)
        return "body: cannot be sent with the method HEAD";
    if (http->send_inputs && http->body[0] != '\0')
        return "send_inputs: cannot be combined with body, because the inputs are the body";
    if (http->send_inputs && strcmp(method, "HEAD") == 0)
        return "send_inputs: cannot be combined with the method HEAD, which has no body";
    if (http->require_result && http->no_result)
        return "require_result: cannot be combined with no_result";
    if (http->sign_with[0] != '\0' && !is_secret_name(http->sign_with))
        return "sign_with: " NOT_A_NAME;
    for (size_t i = 0; i < http->n_ok_status; i++)
        if (http->ok_status[i] == 202 && http->poll_ms != 0)
            return "ok_status: cannot contain 202 if poll_ms is set, because 202 then repeats the "
                   "request";
    return NULL;
}

int http_job_check(const Chronos__V1__Http *http, struct errtext *reterr) {
    struct errtext why;
    const char *problem = url_check_syntax(http->url, "send them in a secret header", &why) != 0
                              ? why.s
                              : site_problem(http->url);

    if (problem)
        return errtext_fail(reterr, 1, "url: %.300s", problem);
    problem = other_problem(http);
    if (problem)
        return errtext_fail(reterr, 1, "%s", problem);
    return check_headers(http, reterr);
}

bool http_job_is_header_value(struct slice value) {
    for (size_t i = 0; i < value.len; i++)
        if ((value.data[i] < ' ' && value.data[i] != '\t') || value.data[i] == 0x7f)
            return false;
    return true;
}

const char *http_job_method(const Chronos__V1__Http *http) {
    if (http->method[0] != '\0')
        return http->method;
    return http->body[0] != '\0' || http->send_inputs ? "POST" : "GET";
}

struct slice http_job_limit_key(struct slice url, char *out, size_t out_bytes) {
    const uint8_t *slashes = url.len > 0 ? memmem(url.data, url.len, "//", 2) : NULL;
    size_t len = 0;

    for (size_t i = slashes ? (size_t) (slashes - url.data) + 2 : url.len;
         i < url.len && len < out_bytes && !strchr("/?#", url.data[i]); i++)
        out[len++] = (char) (url.data[i] >= 'A' && url.data[i] <= 'Z' ? url.data[i] + ('a' - 'A')
                                                                      : url.data[i]);
    return slice_of(out, len);
}

struct slice http_job_secret_value(struct slice value) {
    while (value.len > 0 &&
           (value.data[value.len - 1] == '\n' || value.data[value.len - 1] == '\r'))
        value.len--;
    return value;
}

enum http_body http_job_read_body(struct slice tail, uint64_t total_bytes, struct slice *ret_text,
                                  struct errtext *ret_why) {
    const struct slice text = utf8_without_bom(tail);
    size_t first = 0, at = 0;
    const char *problem;

    if (total_bytes > tail.len)
        return errtext_fail(ret_why, HTTP_BODY_UNUSABLE, "the body of the response %s",
                            total_bytes > SCHEMA_ATTEMPT_REPORT_OUTPUT_TAIL_BYTES_MAX
                                ? "exceeds 64 KiB"
                                : "was not stored completely");
    *ret_text = text;
    while (first < text.len && json_is_space(text.data[first]))
        first++;
    if (first == text.len)
        return HTTP_BODY_EMPTY;
    problem = json_problem(text, &at);
    if (!problem)
        return HTTP_BODY_JSON;
    if (text.len >= 2 && memcmp(text.data, "\x1f\x8b", 2) == 0)
        errtext_set(ret_why, "the body of the response is compressed with gzip");
    else if (utf8_text_bytes(text) < text.len)
        errtext_set(ret_why, "the body of the response is not UTF-8 text at byte %zu",
                    tail.len - text.len + utf8_text_bytes(text));
    else if (text.data[first] == '{' || text.data[first] == '[')
        errtext_set(ret_why, "the body of the response is not valid JSON at byte %zu: %s",
                    tail.len - text.len + at, problem);
    else
        return HTTP_BODY_TEXT;
    return HTTP_BODY_UNUSABLE;
}

bool http_job_is_document(struct slice tail, uint64_t total_bytes) {
    struct slice text = utf8_without_bom(tail);
    size_t first = 0;
    uint8_t last;

    while (text.len > 0 && json_is_space(text.data[text.len - 1]))
        text.len--;
    if (text.len == 0)
        return false;
    last = text.data[text.len - 1];
    if (total_bytes > tail.len) /* a JSON string cannot contain a line break */
        return total_bytes > SCHEMA_ATTEMPT_REPORT_OUTPUT_TAIL_BYTES_MAX && last != '}' &&
               last != ']' && (last != '"' || memchr(text.data, '\n', text.len));
    if (text.len >= 2 && memcmp(text.data, "\x1f\x8b", 2) == 0) /* gzip can contain JSON */
        return false;
    /* UTF-16 adds a byte order mark and zeros. */
    while (first + 1 < text.len &&
           (json_is_space(text.data[first]) || text.data[first] == 0 || text.data[first] >= 0xfe))
        first++;
    return text.data[first] != '{' && text.data[first] != '[' && text.data[first] != '"';
}
