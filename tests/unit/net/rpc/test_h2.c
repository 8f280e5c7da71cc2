/* The guards of an HTTP/2 connection that the library leaves to us.
 *
 * Goal: who floods, says nothing, stops in the middle or is gone loses the connection, and nobody
 * else does. Method: a hub over one half of a socket pair, frames written by hand into the other
 * half; time is what the test hands to the sweep. */
#include "net/rpc/h2.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#define PING_MS 30000
#define SILENCE_MS 60000
#define GREETING_MS 5000

enum { HEADERS = 1, SETTINGS = 4, PING = 6, GOAWAY = 7 };

struct world {
    uv_loop_t loop;
    struct h2_hub *hub;
    struct h2_conn *conn; /* NULL when it has ended */
    int fd;               /* the client's half */
    char why[128];
    bool greeted;
};

static struct h2_stream *refuse(struct h2_conn *c) {
    (void) c;
    return NULL;
}

static void on_greeted(struct h2_conn *c) {
    struct world *w = c->hub->owner;

    w->greeted = true;
}

static void on_end(struct h2_conn *c, const char *why) {
    struct world *w = c->hub->owner;

    assert_ptr_equal(c, w->conn);
    w->conn = NULL;
    (void) snprintf(w->why, sizeof(w->why), "%s", why);
}

static const struct h2_role role = {.is_server = true,
                                    .greeting_ms = GREETING_MS,
                                    .ping_ms = PING_MS,
                                    .silence_ms = SILENCE_MS,
                                    .pings_idle = true,
                                    .header_bytes_max = 16384,
                                    .streams_max = 100,
                                    .held_bytes_max = 1 << 20,
                                    .unsent_bytes_max = 1 << 20,
                                    .on_begin = refuse,
                                    .on_greeted = on_greeted,
                                    .on_conn_end = on_end};

static int setup(void **state) {
    struct world *w = calloc(1, sizeof(*w));
    int fds[2];

    assert_non_null(w);
    assert_int_equal(uv_loop_init(&w->loop), 0);
    assert_int_equal(h2_hub_new(&w->loop, &role, w, &w->hub), 0);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
    w->fd = fds[0];
    w->conn = h2_conn_new(w->hub, NULL, NULL, fds[1], true);
    assert_non_null(w->conn);
    *state = w;
    return 0;
}

static int teardown(void **state) {
    struct world *w = *state;

    h2_hub_free(w->hub);
    (void) uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&w->loop), 0);
    (void) close(w->fd);
    free(w);
    return 0;
}

static void run(struct world *w) {
    for (int i = 0; i < 8; i++)
        (void) uv_run(&w->loop, UV_RUN_NOWAIT);
}

static void put(struct world *w, int type, int flags, int stream, const void *data, size_t len) {
    uint8_t f[9 + 64] = {0, 0, (uint8_t) len,   (uint8_t) type, (uint8_t) flags, 0,
                         0, 0, (uint8_t) stream};

    assert_true(len <= 64);
    if (len > 0)
        memcpy(f + 9, data, len);
    assert_int_equal(send(w->fd, f, 9 + len, MSG_NOSIGNAL), 9 + len);
}

static void greet(struct world *w) {
    assert_int_equal(send(w->fd, NGHTTP2_CLIENT_MAGIC, NGHTTP2_CLIENT_MAGIC_LEN, MSG_NOSIGNAL),
                     NGHTTP2_CLIENT_MAGIC_LEN);
    put(w, SETTINGS, 0, 0, NULL, 0);
    run(w);
    assert_true(w->greeted);
}

/* The first frame of that type that has come: its payload's @at'th byte; -1: none. */
static int got(struct world *w, int type, size_t at) {
    static const size_t head = 9;
    uint8_t in[65536];
    ssize_t n = recv(w->fd, in, sizeof(in), 0);

    for (size_t i = 0; n > 0 && i + head <= (size_t) n;) {
        size_t len = (size_t) in[i] << 16 | (size_t) in[i + 1] << 8 | in[i + 2];

        if (in[i + 3] == type)
            return in[i + head + at];
        i += head + len;
    }
    return -1;
}

/* Goal: pings without a reason cost the connection; as many over a long time do not. */
static void test_pings(void **state) {
    static const uint8_t data[8] = {0};
    struct world *w = *state;

    greet(w);
    for (int i = 0; i < 900; i++) {
        put(w, PING, 0, 0, data, sizeof(data));
        if (i % 100 == 0)
            run(w);
    }
    run(w);
    assert_int_equal(got(w, GOAWAY, 7), -1);
    for (int i = 0; i < 200; i++)
        put(w, PING, 0, 0, data, sizeof(data));
    run(w);
    assert_int_equal(got(w, GOAWAY, 7), NGHTTP2_ENHANCE_YOUR_CALM);
}

/* Goal: who says nothing, or something else, is closed after the time for greetings. */
static void test_no_greeting(void **state) {
    struct world *w = *state;
    uint64_t now = uv_now(&w->loop);

    assert_int_equal(send(w->fd, NGHTTP2_CLIENT_MAGIC, 10, MSG_NOSIGNAL), 10);
    run(w);
    h2_conn_sweep(w->conn, now + GREETING_MS - 1);
    assert_non_null(w->conn);
    h2_conn_sweep(w->conn, uv_now(&w->loop) + GREETING_MS);
    assert_null(w->conn);
    assert_string_equal(w->why, "HTTP/2 handshake timed out");
}

/* Goal: a silent client is asked, lives when it answers, and is closed when it does not. */
static void test_silence(void **state) {
    static const uint8_t data[8] = {0};
    struct world *w = *state;
    uint64_t now = 0;

    greet(w);
    now = uv_now(&w->loop);
    h2_conn_sweep(w->conn, now + PING_MS / 2);
    run(w);
    assert_int_equal(got(w, PING, 0), -1);
    h2_conn_sweep(w->conn, now + PING_MS + 1000);
    run(w);
    assert_int_equal(got(w, PING, 0), 0);
    put(w, PING, NGHTTP2_FLAG_ACK, 0, data, sizeof(data));
    run(w);
    assert_int_equal(w->conn->pinged_ms, 0);
    h2_conn_sweep(w->conn, now + 2 * PING_MS + 2000);
    run(w);
    assert_int_equal(got(w, PING, 0), 0);
    h2_conn_sweep(w->conn, now + 2 * PING_MS + 2000 + SILENCE_MS - 1);
    assert_non_null(w->conn);
    h2_conn_sweep(w->conn, now + 2 * PING_MS + 2000 + SILENCE_MS);
    assert_null(w->conn);
    assert_string_equal(w->why, "keepalive ping timed out");
}

/* Goal: a block of headers that does not end is not waited for; one that ended is forgotten. */
static void test_endless_headers(void **state) {
    static const uint8_t get[] = {0x82, 0x86, 0x84}; /* GET, http, / */
    struct world *w = *state;

    greet(w);
    put(w, HEADERS, NGHTTP2_FLAG_END_HEADERS | NGHTTP2_FLAG_END_STREAM, 1, get, sizeof(get));
    run(w);
    put(w, HEADERS, 0, 3, get, sizeof(get));
    run(w);
    assert_non_null(w->conn);
    h2_conn_sweep(w->conn, uv_now(&w->loop) + 9000);
    assert_non_null(w->conn);
    h2_conn_sweep(w->conn, uv_now(&w->loop) + 11000);
    assert_null(w->conn);
    assert_string_equal(w->why, "timed out reading headers");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_pings, setup, teardown),
        cmocka_unit_test_setup_teardown(test_no_greeting, setup, teardown),
        cmocka_unit_test_setup_teardown(test_silence, setup, teardown),
        cmocka_unit_test_setup_teardown(test_endless_headers, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
