/* The server under what no client library would send: frames and compressed messages made by hand.
 *
 * Method: a server on a loop and a plain socket in one process; what the handlers were told is
 * compared with what was written. Random parts print their seed. */
#include "base/rand.h"
#include "net/rpc/gzip.h"
#include "net/rpc/rpc_server.h"
#include "unit/seed.h"

#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#define ROUNDS 40
#define HANGS_S 300
#define MIB ((size_t) 1024 * 1024)

enum { DATA, HEADERS, RST_STREAM = 3, CONTINUATION = 9 };
enum { END_STREAM = 1, END_HEADERS = 4, PADDED = 8, PRIORITY = 32 };

struct world {
    uv_loop_t loop;
    struct rpc_server *server;
    int fd;
    struct rng rng;
    struct buf out;    /* to be sent */
    unsigned calls;    /* of /u */
    char keys[64];     /* their headers "k", one after the other */
    unsigned messages; /* of /b */
    size_t bytes;      /* in them */
};

static void on_unary(void *ctx, struct rpc_call *call, struct slice request) {
    _cleanup_(bytes_unrefp) struct bytes *b = bytes_copy(request.data, request.len);
    const char *key = rpc_call_metadata(call, "k");
    struct world *w = ctx;

    assert_non_null(b);
    assert_non_null(key);
    w->calls++;
    strncat(w->keys, key, sizeof(w->keys) - strlen(w->keys) - 1);
    rpc_call_reply(call, b);
}

static void on_open(void *ctx, struct rpc_call *call, struct slice request) {
    (void) ctx;
    (void) call;
    (void) request;
}

static void on_message(void *ctx, struct rpc_call *call, struct slice message, bool end) {
    struct world *w = ctx;

    if (end) {
        rpc_call_finish(call, RPC_OK, NULL, NULL, 0);
        return;
    }
    w->messages++;
    w->bytes += message.len;
}

static void on_gone(void *ctx, struct rpc_call *call) {
    (void) ctx;
    (void) call;
}

static const struct rpc_method methods[] = {
    {.path = "/u", .kind = RPC_UNARY, .on_call = on_unary, .on_gone = on_gone},
    {.path = "/b",
     .kind = RPC_BIDI_STREAM,
     .on_call = on_open,
     .on_message = on_message,
     .on_gone = on_gone},
};

/* --- writing --- */

static void put(struct buf *b, const void *data, size_t len) {
    assert_int_equal(buf_append(b, data, len), 0);
}

static void put_frame(struct buf *b, int type, int flags, int stream, struct slice payload) {
    const uint8_t head[] = {(uint8_t) (payload.len >> 16),
                            (uint8_t) (payload.len >> 8),
                            (uint8_t) payload.len,
                            (uint8_t) type,
                            (uint8_t) flags,
                            0,
                            0,
                            0,
                            (uint8_t) stream};

    put(b, head, sizeof(head));
    put(b, payload.data, payload.len);
}

/* RFC 7541, 5.2, without Huffman's code. */
static void put_string(struct buf *b, const char *text, size_t len) {
    uint8_t length[6] = {(uint8_t) MIN(len, (size_t) 127)};
    size_t n = 1;

    if (len >= 127) {
        size_t rest = len - 127;

        for (; rest >= 128; rest >>= 7)
            length[n++] = (uint8_t) (rest | 128);
        length[n++] = (uint8_t) rest;
    }
    put(b, length, n);
    put(b, text, len);
}

/* @first  0x40: both sides remember it, as number 62; 0: they do not */
static void put_field(struct buf *b, uint8_t first, const char *name, const char *value,
                      size_t len) {
    put(b, &first, 1);
    put_string(b, name, strlen(name));
    put_string(b, value, len);
}

static void put_call(struct buf *block, const char *path) {
    put(block, "\x83\x86\x01", 3); /* POST, http, :authority */
    put_string(block, "x", 1);
    put(block, "\x04", 1); /* :path */
    put_string(block, path, strlen(path));
}

/* A block of headers in random pieces, some of them empty; the first may have padding and a
 * priority. */
static void put_block(struct world *w, int stream, const struct buf *block) {
    uint8_t frame[16384];
    size_t at = 0;
    int type = HEADERS;

    do {
        int flags = type == HEADERS && rng_below(&w->rng, 2) ? PADDED | PRIORITY : 0;
        size_t padding = flags & PADDED ? 1 + (size_t) rng_below(&w->rng, 256) : 0;
        size_t before = (padding > 0 ? 1U : 0U) + (flags & PRIORITY ? 5U : 0U);
        size_t most = rng_below(&w->rng, 8) ? sizeof(frame) - 300 : (size_t) rng_below(&w->rng, 9);
        size_t n = MIN(block->len - at, most);

        memset(frame, 0, sizeof(frame));
        frame[0] = (uint8_t) (padding > 0 ? padding - 1 : 0);
        memcpy(frame + before, block->data + at, n);
        at += n;
        flags |= at == block->len ? END_HEADERS : 0;
        put_frame(&w->out, type, flags, stream,
                  slice_of(frame, before + n + (padding > 0 ? padding - 1 : 0)));
        type = CONTINUATION;
    } while (at < block->len);
}

/* Throw away what is answered; the server has not closed the connection. */
static void turn(struct world *w, uv_run_mode mode) {
    static uint8_t in[65536];

    (void) uv_run(&w->loop, mode);
    assert_int_not_equal(recv(w->fd, in, sizeof(in), MSG_DONTWAIT), 0);
}

/* Send it in random pieces. */
static void send_all(struct world *w) {
    size_t at = 0;

    while (at < w->out.len) {
        size_t piece = rng_below(&w->rng, 4) ? 1 + (size_t) rng_below(&w->rng, 20000)
                                             : 1 + (size_t) rng_below(&w->rng, 12);
        ssize_t n =
            send(w->fd, w->out.data + at, MIN(piece, w->out.len - at), MSG_DONTWAIT | MSG_NOSIGNAL);

        at += n > 0 ? (size_t) n : 0;
        turn(w, UV_RUN_NOWAIT);
    }
    buf_clear(&w->out);
}

/* --- the world --- */

static int setup(void **state) {
    struct world *w = calloc(1, sizeof(*w));
    uint64_t seed = test_seed();
    const struct rpc_server_options o = {.address = "127.0.0.1:0",
                                         .methods = methods,
                                         .methods_count = ARRAY_LEN(methods),
                                         .message_bytes_max = 2 * MIB,
                                         .ctx = w};
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};

    (void) alarm(HANGS_S);
    assert_non_null(w);
    w->rng = rng_seed(seed);
    buf_init(&w->out, 64 * MIB);
    assert_int_equal(uv_loop_init(&w->loop), 0);
    assert_int_equal(rpc_server_new(&w->loop, &o, &w->server, NULL), 0);
    a.sin_port = htons((uint16_t) rpc_server_port(w->server));
    w->fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(w->fd, (struct sockaddr *) &a, sizeof(a)), 0);
    put(&w->out, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0", 24 + 9);
    *state = w;
    return 0;
}

static int teardown(void **state) {
    struct world *w = *state;

    w->server = rpc_server_free(w->server);
    (void) uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&w->loop), 0);
    (void) close(w->fd);
    buf_done(&w->out);
    free(w);
    return 0;
}

/* --- headers --- */

enum key { KEY_NEW, KEY_AGAIN, KEY_AGAIN_AND_LARGE, LARGE_REMEMBERED };

static void put_request(struct world *w, int stream, enum key key) {
    _cleanup_(buf_done) struct buf block = {.max = 2 * MIB};
    size_t large = 16384 + (size_t) rng_below(&w->rng, 65536 - 16384 + 1);
    char value[] = {(char) ('a' + stream / 2), '\0'}, *text = malloc(large);

    assert_non_null(text);
    memset(text, 'y', large);
    put_call(&block, "/u");
    if (key == KEY_NEW)
        put_field(&block, 0x40, "k", value, 1);
    else if (key != LARGE_REMEMBERED)
        put(&block, "\xbe", 1); /* number 62 */
    if (key == KEY_AGAIN_AND_LARGE)
        put_field(&block, 0, "large", text, large);
    if (key == LARGE_REMEMBERED)
        put_field(&block, 0x40, "large", text, large);
    put_block(w, stream, &block);
    put_frame(&w->out, DATA, END_STREAM, stream, slice_of("\0\0\0\0", 5));
    free(text);
}

/* Goal: a header of 16 to 64 KiB fails only its call, and the HPACK tables stay synchronized.
 * Method: calls that refer to what was remembered before and after those that are refused. */
static void test_large_headers(void **state) {
    static const enum key keys[] = {
        KEY_NEW, KEY_AGAIN, KEY_AGAIN_AND_LARGE, KEY_AGAIN, LARGE_REMEMBERED, KEY_NEW, KEY_AGAIN};
    struct world *w = *state;

    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        put_request(w, (int) (2 * i + 1), keys[i]);
    send_all(w);
    while (w->calls < 5)
        turn(w, UV_RUN_ONCE);
    assert_string_equal(w->keys, "aaaff");
}

static void test_large_headers_often(void **state) {
    (void) state;
    for (int i = 0; i < ROUNDS; i++) {
        void *w = NULL;

        (void) setup(&w);
        test_large_headers(&w);
        (void) teardown(&w);
    }
}

/* --- compressed messages --- */

/* Goal: who packs much into little does not hold up the loop.
 * Method: 40 MiB of zeros in 40 KiB, of which a turn may unpack 2 MiB. */
static void test_turns(void **state) {
    const unsigned count = 40;
    struct world *w = *state;
    _cleanup_(buf_done) struct buf block = {.max = 1000};
    uint8_t *zeros = calloc(1, MIB), *packed = calloc(1, MIB);
    size_t n = 0;

    assert_true(zeros && packed);
    n = gzip_pack(slice_of(zeros, MIB), packed + 5);
    assert_in_range(n, 1, 8000);
    packed[0] = 1;
    packed[3] = (uint8_t) (n >> 8);
    packed[4] = (uint8_t) n;
    put_call(&block, "/b");
    put_field(&block, 0, "grpc-encoding", "gzip", 4);
    put_block(w, 1, &block);
    for (unsigned i = 0; i < count; i++)
        put_frame(&w->out, DATA, i + 1 == count ? END_STREAM : 0, 1, slice_of(packed, n + 5));
    assert_int_equal(send(w->fd, w->out.data, w->out.len, 0), w->out.len);
    while (w->messages < count) {
        unsigned before = w->messages;

        turn(w, UV_RUN_ONCE);
        assert_true(w->messages - before <= 2);
    }
    assert_int_equal(w->bytes, count * MIB);
    free(zeros);
    free(packed);
}

/* Opens @stream and sends a compressed message of 900 KiB that decompresses to nothing, because it
 * consists of empty stored blocks. The last byte is left in w->out, in a frame of its own. */
static void send_expensive(struct world *w, int stream) {
    _cleanup_(buf_done) struct buf block = {.max = 1000};
    _cleanup_(buf_done) struct buf m = {.max = MIB};

    put(&m, "\1\0\0\0\0\x1f\x8b\x08\0\0\0\0\0\0\3", 15);
    while (m.len < (size_t) 900 * 1024)
        put(&m, "\0\0\0\xff\xff", 5);
    put(&m, "\3\0\0\0\0\0\0\0\0", 9);
    for (size_t i = 1; i < 5; i++)
        m.data[i] = (uint8_t) ((m.len + 1 - 5) >> (32 - 8 * i));
    put_call(&block, "/b");
    put_field(&block, 0, "grpc-encoding", "gzip", 4);
    put_block(w, stream, &block);
    for (size_t at = 0; at < m.len; at += 16384)
        put_frame(&w->out, DATA, 0, stream, slice_of(m.data + at, MIN(m.len - at, (size_t) 16384)));
    send_all(w);
    put_frame(&w->out, DATA, 0, stream, slice_of("", 1));
}

/* Sends w->out and an uncompressed message on stream 1, and waits for the first message. */
static void send_marker(struct world *w) {
    unsigned before = w->messages;

    put_frame(&w->out, DATA, 0, 1, slice_of("\0\0\0\0\1x", 6));
    while (send(w->fd, w->out.data, w->out.len, MSG_DONTWAIT) < 0)
        turn(w, UV_RUN_NOWAIT);
    buf_clear(&w->out);
    while (w->messages == before)
        turn(w, UV_RUN_ONCE);
}

/* Goal: a message with expensive input takes several turns, however small its output is. If its
 * stream is reset meanwhile, the message of another stream is decompressed.
 * Method: an uncompressed message that is sent later arrives first. */
static void test_expensive_input(void **state) {
    _cleanup_(buf_done) struct buf block = {.max = 1000};
    struct world *w = *state;

    put_call(&block, "/b");
    put_block(w, 1, &block);
    send_expensive(w, 3);
    send_marker(w);
    assert_int_equal(w->messages, 1);
    assert_int_equal(w->bytes, 1);
    put_frame(&w->out, RST_STREAM, 0, 3, slice_of("\0\0\0\x08", 4));
    send_expensive(w, 5);
    send_marker(w);
    while (w->messages < 3)
        turn(w, UV_RUN_ONCE);
    assert_int_equal(w->bytes, 2);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_large_headers_often),
        cmocka_unit_test_setup_teardown(test_turns, setup, teardown),
        cmocka_unit_test_setup_teardown(test_expensive_input, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
