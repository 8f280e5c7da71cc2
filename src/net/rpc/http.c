#include "net/rpc/http.h"

#include "net/rpc/gzip.h"
#include "net/rpc/rpc_call.h"
#include "net/rpc/rpc_wire.h"

#include <errno.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#define ANSWER_HEADER_BYTES_MAX ((size_t) 8 * 1024)
#define COMPRESSED_BYTES_MIN 1024

const char *http_request_header(const struct http_request *q, const char *name) {
    return rpc_wire_find_pair(q->headers, name);
}

bool http_request_accepts_gzip(const struct http_request *q) {
    bool accepts_any = false;

    for (const char *p = http_request_header(q, "accept-encoding"); p && *p != '\0';
         p += strcspn(p, ",")) {
        const char *name = p + strspn(p, ", \t");
        size_t len = strcspn(name, ",; \t");
        bool has_weight;

        p = name + strcspn(name, ",=");
        has_weight = *p != '=' || strcspn(p, "123456789") < strcspn(p, ",");
        if (len == 4 && strncasecmp(name, "gzip", len) == 0)
            return has_weight;
        if (len == 1 && name[0] == '*')
            accepts_any = has_weight;
    }
    return accepts_any;
}

bool http_request_has_etag(const struct http_request *q, const char *etag) {
    const char *list = http_request_header(q, "if-none-match");

    return list && (strcmp(list, "*") == 0 || strstr(list, etag));
}

bool http_request_is_local(const struct http_request *q) {
    const char *peer = q->call && q->call->stream.conn ? h2_conn_peer(q->call->stream.conn) : "";

    return strncmp(peer, "ipv4:127.", 9) == 0 || strncmp(peer, "ipv6:[::1]", 10) == 0;
}

const char *http_request_peer(const struct http_request *q) {
    return q->call ? rpc_call_peer(q->call) : "";
}

uint64_t http_request_origin(const struct http_request *q) {
    return q->call ? rpc_call_origin(q->call) : 0;
}

void http_answer_init(struct http_answer *a) {
    *a = (struct http_answer){.status = 404};
    buf_init(&a->headers, ANSWER_HEADER_BYTES_MAX);
    http_answer_text(a, 404, "page not found\n");
}

void http_answer_done(struct http_answer *a) {
    buf_done(&a->headers);
    a->body = bytes_unref(a->body);
}

void http_answer_text(struct http_answer *a, unsigned status, const char *text) {
    _cleanup_(bytes_unrefp) struct bytes *b = bytes_copy(text, strlen(text));

    a->status = status;
    if (b)
        http_answer_body(a, "text/plain; charset=utf-8", b);
    else
        a->error = -ENOMEM;
}

void http_answer_refusal(struct http_answer *a, unsigned status, const char *text) {
    if (status == 413)
        text =
            "{\"status\":413,\"title\":\"Content Too Large\",\"detail\":\"the request body is too "
            "large for limits.message_bytes; send less data in each request\","
            "\"code\":\"RESOURCE_EXHAUSTED\"}\n";
    http_answer_text(a, status, text);
    if (status == 413)
        a->type = "application/problem+json";
}

void http_answer_body(struct http_answer *a, const char *type, struct bytes *body) {
    (void) bytes_unref(a->body);
    a->type = type;
    a->body = bytes_ref(body);
}

void http_answer_add(struct http_answer *a, const char *name, const char *value) {
    int r = 0;

    ASSERT(rpc_wire_key_ok(name));
    ASSERT(rpc_wire_value_ok(value));
    ASSERT(a->headers_count < HTTP_ANSWER_HEADERS_MAX);
    a->headers_count++;
    r = rpc_wire_add_pair(&a->headers, slice_of(name, strlen(name)),
                          slice_of(value, strlen(value)));
    if (r < 0)
        a->error = r;
}

void http_answer_seal(struct http_answer *a) {
    if (!rpc_wire_find_pair(&a->headers, "cache-control"))
        http_answer_add(a, "cache-control", "no-store");
    http_answer_add(a, "x-content-type-options", "nosniff");
}

bool http_answer_has_content(const struct http_answer *a) {
    return a->status != 204 && a->status != 304;
}

struct bytes *http_compress(const struct bytes *body) {
    struct bytes *packed = body->len >= COMPRESSED_BYTES_MIN ? bytes_new(body->len) : NULL;

    if (!packed)
        return NULL;
    packed->len = (uint32_t) gzip_pack(slice_of(body->data, body->len), packed->data);
    return packed->len > 0 ? packed : bytes_unref(packed);
}

/* --- HTTP/1.1 --- */

const char *http_reason(unsigned status) {
    static const struct {
        unsigned status;
        const char *reason;
    } rows[] = {{200, "OK"},
                {201, "Created"},
                {202, "Accepted"},
                {204, "No Content"},
                {303, "See Other"},
                {304, "Not Modified"},
                {400, "Bad Request"},
                {401, "Unauthorized"},
                {403, "Forbidden"},
                {404, "Not Found"},
                {405, "Method Not Allowed"},
                {406, "Not Acceptable"},
                {408, "Request Timeout"},
                {409, "Conflict"},
                {410, "Gone"},
                {412, "Precondition Failed"},
                {413, "Content Too Large"},
                {414, "URI Too Long"},
                {415, "Unsupported Media Type"},
                {421, "Misdirected Request"},
                {429, "Too Many Requests"},
                {431, "Request Header Fields Too Large"},
                {500, "Internal Server Error"},
                {501, "Not Implemented"},
                {503, "Service Unavailable"},
                {504, "Gateway Timeout"}};

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        if (rows[i].status == status)
            return rows[i].reason;
    }
    return "";
}

static int print_length(const struct http_answer *a, enum http_framing framing, struct buf *out) {
    if (!http_answer_has_content(a))
        return 0;
    switch (framing) {
    case HTTP_LENGTH:
        return buf_printf(out, "content-length: %u\r\n", a->body ? a->body->len : 0);
    case HTTP_CHUNKS:
        return buf_printf(out, "transfer-encoding: chunked\r\n");
    case HTTP_UNTIL_CLOSE:
        break;
    }
    return 0;
}

int http_print_head(const struct http_answer *a, enum http_framing framing, bool last,
                    struct buf *out) {
    time_t now = time(NULL);
    struct rpc_metadata md;
    char date[64] = "";
    size_t pos = 0;
    struct tm tm;
    int r = 0;

    if (gmtime_r(&now, &tm))
        (void) strftime(date, sizeof(date), "%a, %d %b %Y %H:%M:%S GMT", &tm);
    r = buf_printf(out, "HTTP/1.1 %u %s\r\ndate: %s\r\n", a->status, http_reason(a->status), date);
    if (r == 0 && http_answer_has_content(a))
        r = buf_printf(out, "content-type: %s\r\n", a->type);
    if (r == 0)
        r = print_length(a, framing, out);
    while (r == 0 && rpc_wire_next_pair(&a->headers, &pos, &md))
        r = buf_printf(out, "%s: %s\r\n", md.key, md.value);
    return r == 0 ? buf_printf(out, "%s\r\n", last ? "connection: close\r\n" : "") : r;
}
