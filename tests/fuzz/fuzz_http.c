/* Requests of plain HTTP, from their bytes to the message of a method: no assertion, the same whole
 * and in pieces, and what is taken is a message that unpacks.
 *
 * The first byte says how many bytes are given at a time. What is behind a whole request is one
 * more. */
#include "fuzz.h"

#include "server/api/message_check.h"
#include "server/api/http/web.h"
#include "net/rpc/h1.h"
#include "net/rpc/rpc_wire.h"

#include <stdlib.h>
#include <string.h>

#define BODY_MAX ((size_t) 64 * 1024)
#define HEADERS_MAX ((size_t) 64 * 1024)

struct seen {
    struct buf headers, body;
    unsigned requests;
    uint32_t hash; /* of all that was told */
};

static void note(struct seen *s, struct slice what) {
    for (size_t i = 0; i < what.len; i++)
        s->hash = (s->hash ^ what.data[i]) * 16777619u;
}

static bool on_begin(void *arg) {
    struct seen *s = arg;

    buf_clear(&s->headers);
    buf_clear(&s->body);
    return true;
}

static void on_header(void *arg, struct slice name, struct slice value) {
    struct seen *s = arg;

    ASSERT(rpc_wire_add_pair(&s->headers, name, value) == 0);
    note(s, name);
    note(s, value);
}

static void on_body_begins(void *arg, bool waits) {
    (void) arg;
    (void) waits;
}

static void on_body(void *arg, struct slice piece) {
    struct seen *s = arg;

    ASSERT(buf_append(&s->body, piece.data, piece.len) == 0);
    note(s, piece);
}

static const struct h1_sink sink = {
    .begin = on_begin, .header = on_header, .body_begins = on_body_begins, .body = on_body};

/* As the api does it. */
static void read_request(struct seen *s) {
    char *path = strdup(rpc_wire_find_pair(&s->headers, ":path"));
    char *query = path ? strchr(path, '?') : NULL;
    struct http_request q = {.method = rpc_wire_find_pair(&s->headers, ":method"),
                             .headers = &s->headers};
    struct web_call w = {.wait_end = MONO_NEVER};
    struct errtext why = {""};
    struct route_match m;
    unsigned status;

    ASSERT(path);
    if (query)
        *query++ = '\0';
    q.path = path;
    q.query = query ? query : "";
    routes_find(q.method, q.path, &m);
    if (m.route) {
        const ProtobufCMethodDescriptor *types =
            protobuf_c_service_descriptor_get_method_by_name(m.route->service, m.route->method);

        w.route = m.route;
        buf_init(&w.request, 4 * BODY_MAX);
        status = web_request_read(&w, &q, &m, slice_of(s->body.data, s->body.len), &why);
        ASSERT(status == 0 || why.s[0] != '\0');
        if (status == 0 &&
            message_check(types->input, slice_of(w.request.data, w.request.len), &why) == 0) {
            ProtobufCMessage *p =
                protobuf_c_message_unpack(types->input, NULL, w.request.len, w.request.data);

            ASSERT(p);
            protobuf_c_message_free_unpacked(p, NULL);
        }
        buf_done(&w.request);
        free(w.token);
    }
    free(path);
}

static uint32_t take(struct slice in, size_t piece, bool reads) {
    struct seen s = {.headers = {.max = HEADERS_MAX}, .body = {.max = BODY_MAX}};
    struct h1 *h = h1_new(&sink, &s, BODY_MAX);
    enum h1_result r = H1_MORE;

    ASSERT(h);
    while (in.len > 0 && r != H1_REFUSED) {
        size_t taken = 0;

        r = h1_take(h, slice_of(in.data, MIN(in.len, piece)), &taken);
        ASSERT(taken <= in.len);
        in = slice_of(in.data + taken, in.len - taken);
        if (r != H1_REQUEST)
            continue;
        s.requests++;
        if (reads)
            read_request(&s);
        if (!h1_goes_on(h))
            break;
    }
    buf_done(&s.headers);
    buf_done(&s.body);
    (void) h1_free(h);
    return r == H1_REFUSED ? 0 : s.hash + s.requests;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct slice in;
    uint32_t whole;

    if (size < 1)
        return 0;
    in = slice_of(data + 1, size - 1);
    whole = take(in, SIZE_MAX, true);
    ASSERT(take(in, (size_t) data[0] + 1, false) == whole);
    return 0;
}
