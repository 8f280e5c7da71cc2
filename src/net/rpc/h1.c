#include "net/rpc/h1.h"

#include "base/buf.h"
#include "net/rpc/rpc_wire.h"

#include <ctype.h>
#include <llhttp.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define H1_URL_BYTES_MAX ((size_t) 8 * 1024)
#define H1_HEADER_BYTES_MAX ((size_t) 16 * 1024)

struct h1 {
    llhttp_t parser;
    llhttp_settings_t settings;
    const struct h1_sink *sink;
    void *arg;
    size_t body_max, body_bytes;
    struct buf url;
    struct buf headers; /* key-value pairs; see rpc_wire.h */
    size_t header_bytes;
    bool in_value; /* a header value has started and is not yet terminated */
    bool in_head, has_head;
    bool goes_on, knows_chunks;
    struct h1_refusal why;
};

static int refuse(struct h1 *h, unsigned status, const char *text) {
    h->why = (struct h1_refusal){.status = status, .text = text};
    return HPE_USER;
}

/* --- llhttp callbacks --- */

static int on_begin(llhttp_t *p) {
    struct h1 *h = p->data;

    h->header_bytes = h->body_bytes = 0;
    buf_clear(&h->url);
    buf_clear(&h->headers);
    h->in_value = h->has_head = false;
    h->in_head = true;
    return 0;
}

static int on_url(llhttp_t *p, const char *at, size_t len) {
    struct h1 *h = p->data;

    return buf_append(&h->url, at, len) < 0 ? refuse(h, 414, "the URL is too long") : 0;
}

static int keep_header(struct h1 *h, const char *at, size_t len) {
    h->header_bytes += len;
    if (h->header_bytes > H1_HEADER_BYTES_MAX)
        return refuse(h, 431, "the headers are larger than 16 KiB");
    if (h->has_head) /* trailers are ignored */
        return 0;
    return buf_append(&h->headers, at, len) < 0 ? refuse(h, 431, "there are too many headers") : 0;
}

/* Terminates the pending header value. llhttp may skip the value callback for an empty one. */
static int end_value(struct h1 *h) {
    bool was_in_value = h->in_value;

    h->in_value = false;
    return was_in_value ? keep_header(h, "", 1) : 0;
}

static int on_name(llhttp_t *p, const char *at, size_t len) {
    struct h1 *h = p->data;
    int r = end_value(h);
    size_t from = h->headers.len;

    if (r == 0)
        r = keep_header(h, at, len);
    for (size_t i = from; i < h->headers.len; i++)
        h->headers.data[i] = (uint8_t) tolower(h->headers.data[i]);
    return r;
}

static int on_name_complete(llhttp_t *p) {
    struct h1 *h = p->data;

    h->in_value = true;
    return keep_header(h, "", 1);
}

static int on_value(llhttp_t *p, const char *at, size_t len) {
    return keep_header(p->data, at, len);
}

/* Returns the path of @url, which may be in the absolute form "http://host/path" (RFC 9112,
 * 3.2.2). */
static struct slice path_of(const struct buf *url) {
    struct slice s = slice_of(url->data, url->len);
    const uint8_t *at = NULL;

    if (s.len < 8 || s.data[0] == '/' || strncasecmp((const char *) s.data, "http", 4) != 0)
        return s;
    at = memmem(s.data, s.len, "://", 3);
    at = at ? memchr(at + 3, '/', s.len - (size_t) (at + 3 - s.data)) : NULL;
    return at ? slice_of(at, s.len - (size_t) (at - s.data)) : slice_of("/", 1);
}

static void tell(struct h1 *h, const char *name, struct slice value) {
    h->sink->header(h->arg, slice_of(name, strlen(name)), value);
}

static void tell_head(struct h1 *h) {
    const char *method = llhttp_method_name((llhttp_method_t) h->parser.method);
    struct rpc_metadata md;
    size_t pos = 0;

    tell(h, ":method", slice_of(method, strlen(method)));
    tell(h, ":path", path_of(&h->url));
    while (rpc_wire_next_pair(&h->headers, &pos, &md))
        tell(h, md.key, slice_of(md.value, strlen(md.value)));
}

/* Validates the headers and passes them to the sink. Upgrade requests, such as h2c, are ignored
 * (RFC 9110, 7.8). */
static int on_headers(llhttp_t *p) {
    struct h1 *h = p->data;
    const char *expects = NULL;
    int r = end_value(h);

    if (r != 0)
        return r;
    p->upgrade = 0;
    h->in_head = false;
    h->has_head = true;
    h->knows_chunks = p->http_major == 1 && p->http_minor >= 1;
    expects = rpc_wire_find_pair(&h->headers, "expect");
    if (h->knows_chunks && !rpc_wire_find_pair(&h->headers, "host"))
        return refuse(h, 400, "the Host header is missing");
    if (p->content_length > h->body_max)
        return refuse(h, 413, "the request body is too large");
    if (!h->sink->begin(h->arg))
        return refuse(h, 503, "this node is out of memory");
    tell_head(h);
    h->sink->body_begins(h->arg, expects && strcasecmp(expects, "100-continue") == 0);
    return 0;
}

static int on_body(llhttp_t *p, const char *at, size_t len) {
    struct h1 *h = p->data;

    h->body_bytes += len;
    if (h->body_bytes > h->body_max)
        return refuse(h, 413, "the request body is too large");
    h->sink->body(h->arg, slice_of(at, len));
    return 0;
}

static int on_complete(llhttp_t *p) {
    struct h1 *h = p->data;

    h->goes_on = llhttp_should_keep_alive(p) && h->knows_chunks;
    return HPE_PAUSED;
}

/* --- public functions --- */

struct h1 *h1_new(const struct h1_sink *sink, void *arg, size_t body_max) {
    struct h1 *h = calloc(1, sizeof(*h));

    if (!h)
        return NULL;
    h->sink = sink;
    h->arg = arg;
    h->body_max = body_max;
    buf_init(&h->url, H1_URL_BYTES_MAX);
    buf_init(&h->headers, 2 * H1_HEADER_BYTES_MAX);
    llhttp_settings_init(&h->settings);
    h->settings.on_message_begin = on_begin;
    h->settings.on_url = on_url;
    h->settings.on_header_field = on_name;
    h->settings.on_header_field_complete = on_name_complete;
    h->settings.on_header_value = on_value;
    h->settings.on_headers_complete = on_headers;
    h->settings.on_body = on_body;
    h->settings.on_message_complete = on_complete;
    llhttp_init(&h->parser, HTTP_REQUEST, &h->settings);
    h->parser.data = h;
    return h;
}

struct h1 *h1_free(struct h1 *h) {
    if (!h)
        return NULL;
    buf_done(&h->url);
    buf_done(&h->headers);
    free(h);
    return NULL;
}

enum h1_result h1_take(struct h1 *h, struct slice in, size_t *ret_taken) {
    llhttp_errno_t e = HPE_OK;

    ASSERT(h->why.status == 0);
    e = llhttp_execute(&h->parser, (const char *) in.data, in.len);
    *ret_taken = in.len;
    if (e == HPE_OK)
        return H1_MORE;
    if (e == HPE_PAUSED) {
        *ret_taken = (size_t) ((const uint8_t *) llhttp_get_error_pos(&h->parser) - in.data);
        llhttp_resume(&h->parser);
        return H1_REQUEST;
    }
    if (h->why.status == 0)
        (void) refuse(h, 400, "malformed HTTP request");
    return H1_REFUSED;
}

const struct h1_refusal *h1_why(const struct h1 *h) {
    return &h->why;
}

bool h1_is_in_head(const struct h1 *h) {
    return h->in_head;
}

bool h1_goes_on(const struct h1 *h) {
    return h->goes_on;
}

bool h1_knows_chunks(const struct h1 *h) {
    return h->knows_chunks;
}
