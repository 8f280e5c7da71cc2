/* HTTP/1.1 as its specification says (RFC 9112), for requests that probes and strangers send.
 *
 * Method: each input is given whole, and again byte by byte: what is told of it must be the same.
 */
#include "net/rpc/h1.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define TRACE_BYTES 4096
#define BODY_MAX 64
#define HOST "Host: x\r\n"

/* What the sink was told, as text. */
struct trace {
    char text[TRACE_BYTES];
    size_t len;
};

static void add(struct trace *t, const char *what, struct slice s) {
    t->len += (size_t) snprintf(t->text + t->len, TRACE_BYTES - t->len, "%s%.*s", what, (int) s.len,
                                (const char *) s.data);
    assert_true(t->len < TRACE_BYTES);
}

static bool on_begin(void *arg) {
    add(arg, "", slice_of("", 0));
    return true;
}

static void on_header(void *arg, struct slice name, struct slice value) {
    add(arg, "", name);
    add(arg, "=", value);
    add(arg, " ", slice_of("", 0));
}

static void on_body_begins(void *arg, bool waits) {
    add(arg, waits ? "waits body=" : "body=", slice_of("", 0));
}

static void on_body(void *arg, struct slice piece) {
    add(arg, "", piece);
}

static const struct h1_sink sink = {
    .begin = on_begin, .header = on_header, .body_begins = on_body_begins, .body = on_body};

/* @piece  bytes given at a time */
static void take(const char *text, size_t len, size_t piece, struct trace *t) {
    struct h1 *h = h1_new(&sink, t, BODY_MAX);
    bool ends = false;

    assert_non_null(h);
    *t = (struct trace){.len = 0};
    for (size_t at = 0; at < len && !ends;) {
        size_t taken = 0, n = MIN(piece, len - at);

        switch (h1_take(h, slice_of(text + at, n), &taken)) {
        case H1_MORE:
            assert_int_equal(taken, n);
            break;
        case H1_REQUEST:
            ends = !h1_goes_on(h);
            add(t, ends ? ". end" : ". ", slice_of("", 0));
            break;
        case H1_REFUSED:
            t->len = 0; /* how much was told before depends on the pieces */
            t->len += (size_t) snprintf(t->text, TRACE_BYTES, "refused %u", h1_why(h)->status);
            ends = true;
            break;
        }
        at += taken;
    }
    (void) h1_free(h);
}

/* Goal: what a request says, where it ends, and whether another one may follow. */
static void test_requests(void **state) {
    static const struct {
        const char *request, *trace;
    } rows[] = {
        {"GET /a?x=1 HTTP/1.1\r\n" HOST "\r\n", ":method=GET :path=/a?x=1 host=x body=. "},
        {"GET /a HTTP/1.1\r\n" HOST "\r\nGET /b HTTP/1.1\r\n" HOST "\r\n",
         ":method=GET :path=/a host=x body=. :method=GET :path=/b host=x body=. "},
        {"GET /a HTTP/1.1\r\n" HOST "Connection: close\r\n\r\nGET /a HTTP/1.1\r\n" HOST "\r\n",
         ":method=GET :path=/a host=x connection=close body=. end"},
        {"GET /a HTTP/1.0\r\n\r\n", ":method=GET :path=/a body=. end"},
        {"POST /a HTTP/1.1\r\n" HOST "Empty:\r\nContent-Length: 3\r\n\r\nabcHEAD /b "
         "HTTP/1.1\r\n" HOST "\r\n",
         ":method=POST :path=/a host=x empty= content-length=3 body=abc. :method=HEAD :path=/b "
         "host=x body=. "},
        {"PUT /a HTTP/1.1\r\n" HOST "Transfer-Encoding: chunked\r\n\r\n2;x=y\r\nab\r\n1\r\nc\r\n"
         "0\r\nTrailer: t\r\n\r\n",
         ":method=PUT :path=/a host=x transfer-encoding=chunked body=abc. "},
        {"POST /a HTTP/1.1\r\n" HOST "Expect: 100-continue\r\nContent-Length: 1\r\n\r\na",
         ":method=POST :path=/a host=x expect=100-continue content-length=1 waits body=a. "},
        {"GET http://x:1/a HTTP/1.1\r\n" HOST "\r\n", ":method=GET :path=/a host=x body=. "},
        {"GET http://x HTTP/1.1\r\n" HOST "\r\n", ":method=GET :path=/ host=x body=. "},
        {"GET /a HTTP/1.1\r\n" HOST "Upgrade: h2c\r\nConnection: Upgrade\r\n\r\n",
         ":method=GET :path=/a host=x upgrade=h2c connection=Upgrade body=. "},
        {"GET /a HTTP/1.1\r\n\r\n", "refused 400"},
        {"nonsense\r\n\r\n", "refused 400"},
        {"GET /a HTTP/1.1\r\n" HOST
         "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
         "refused 400"},
        {"GET /a HTTP/1.1\r\n" HOST "Bad Name: x\r\n\r\n", "refused 400"},
        {"GET /a HTTP/1.1\r\n" HOST "A: b\n c\r\n\r\n", "refused 400"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct trace whole, pieces;

        take(rows[i].request, strlen(rows[i].request), SIZE_MAX, &whole);
        take(rows[i].request, strlen(rows[i].request), 1, &pieces);
        assert_string_equal(whole.text, rows[i].trace);
        assert_string_equal(pieces.text, rows[i].trace);
    }
}

/* Goal: every part of a request has its bound. */
static void test_bounds(void **state) {
    static const struct {
        const char *begin, *fill, *trace;
    } rows[] = {{"GET /", "a", "refused 414"},
                {"GET /a HTTP/1.1\r\nA: ", "a", "refused 431"},
                {"GET /a HTTP/1.1\r\n", "A: b\r\n", "refused 431"},
                {"POST /a HTTP/1.1\r\n" HOST "Content-Length: 65\r\n\r\n", "a", "refused 413"},
                {"POST /a HTTP/1.1\r\n" HOST "Transfer-Encoding: chunked\r\n\r\n",
                 "8\r\naaaaaaaa\r\n", "refused 413"}};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char *text = calloc(1, 200000);
        size_t len = strlen(rows[i].begin), fill = strlen(rows[i].fill);
        struct trace t;

        assert_non_null(text);
        memcpy(text, rows[i].begin, len);
        for (; len + fill < 200000; len += fill)
            memcpy(text + len, rows[i].fill, fill);
        take(text, len, 10000, &t);
        assert_string_equal(t.text, rows[i].trace);
        free(text);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_requests),
                                       cmocka_unit_test(test_bounds)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
