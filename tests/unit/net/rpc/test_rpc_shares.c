/* A server gives handshakes, requests and responses a bounded share of each iteration, and serves
 * all clients in the end. Method: real sockets, and a meter whose clock counts slices. */
#include "unit/platform/crypto/tls_fixture.h"
#include "unit/platform/os_test.h"
#include "unit/share_clock.h"

#include "net/rpc/rpc_client.h"
#include "net/rpc/rpc_server.h"
#include "platform/crypto/tls.h"

#include <arpa/inet.h>
#include <sys/socket.h>

#define CLIENTS 40

struct world {
    uv_loop_t loop;
    struct share_clock clock;
    struct rpc_server *server;
    uint64_t give_up_ms;
    size_t calls, responses;
};

static void on_call(void *ctx, struct rpc_call *call, struct slice request) {
    _cleanup_(bytes_unrefp) struct bytes *b = bytes_copy(request.data, request.len);

    ((struct world *) ctx)->calls++;
    rpc_call_reply(call, b);
}

static void on_gone(void *ctx, struct rpc_call *call) {
    (void) ctx;
    (void) call;
}

static void on_done(void *arg, const struct rpc_result *res) {
    assert_int_equal(res->code, RPC_OK);
    ((struct world *) arg)->responses++;
}

static void start(struct world *w, enum share slow, struct tls_context *tls) {
    static const struct rpc_method echo = {
        .path = "/t/Echo", .kind = RPC_UNARY, .on_call = on_call, .on_gone = on_gone};
    const struct rpc_server_options o = {.address = "127.0.0.1:0",
                                         .methods = &echo,
                                         .methods_count = 1,
                                         .shares = &w->clock.meter,
                                         .tls = tls,
                                         .ctx = w};

    *w = (struct world){0};
    share_clock_init(&w->clock, slow);
    assert_int_equal(uv_loop_init(&w->loop), 0);
    w->give_up_ms = uv_now(&w->loop) + (uint64_t) os_test_deadline_ms();
    assert_int_equal(rpc_server_new(&w->loop, &o, &w->server, NULL), 0);
}

static void iterate(struct world *w) {
    (void) uv_run(&w->loop, UV_RUN_NOWAIT);
    share_finish(&w->clock.meter, w->clock.now, NULL);
    assert_true(uv_now(&w->loop) < w->give_up_ms);
}

static void stop(struct world *w) {
    (void) rpc_server_free(w->server);
    (void) uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&w->loop), 0);
}

/* Makes @each calls on each of @connections, and checks the progress of every iteration. */
static void call_all(enum share slow, size_t connections, size_t each) {
    _cleanup_(bytes_unrefp) struct bytes *request = bytes_copy("x", 1);
    struct rpc_client *client = NULL;
    char address[32];
    struct world w;

    start(&w, slow, NULL);
    (void) snprintf(address, sizeof(address), "127.0.0.1:%d", rpc_server_port(w.server));
    assert_int_equal(rpc_client_new(&w.loop, &client, NULL), 0);
    for (size_t i = 0; i < connections; i++) {
        struct rpc_channel *channel = NULL;

        assert_int_equal(rpc_channel_new(client, address, 1024, &channel), 0);
        for (size_t k = 0; k < each; k++)
            assert_int_equal(rpc_unary(channel, "/t/Echo", request, 0, true, on_done, &w), 0);
    }
    for (size_t iterations = 1; w.responses < connections * each; iterations++) {
        const size_t calls = w.calls, responses = w.responses;

        iterate(&w);
        if (slow == SHARE_REQUESTS)
            assert_in_range(w.calls - calls, 0, SLICES_PER_SHARE);
        else /* the kernel may deliver the output of several iterations together */
            assert_true(w.responses - responses < connections &&
                        w.responses <= iterations * SLICES_PER_SHARE);
    }
    (void) rpc_client_free(client);
    stop(&w);
}

static void test_many_connections(void **state) {
    (void) state;
    call_all(SHARE_REQUESTS, CLIENTS, 1);
}

/* Goal: the share also bounds the requests that arrive in a single read. */
static void test_many_streams(void **state) {
    (void) state;
    call_all(SHARE_REQUESTS, 1, CLIENTS);
}

static void test_responses(void **state) {
    (void) state;
    call_all(SHARE_RESPONSES, CLIENTS, 1);
}

/* Returns a socket that has sent the first message of a handshake. */
static int greet(struct world *w, struct tls_context *client) {
    const struct sockaddr_in to = {.sin_family = AF_INET,
                                   .sin_port = htons((uint16_t) rpc_server_port(w->server)),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    _cleanup_(buf_done) struct buf hello = {.max = 65536};
    struct tls *t = tls_new(client, "localhost");
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    assert_int_equal(connect(fd, (const struct sockaddr *) &to, sizeof(to)), 0);
    assert_int_equal(tls_begin(t, &hello), 0);
    assert_int_equal(send(fd, hello.data, hello.len, 0), hello.len);
    (void) tls_free(t);
    return fd;
}

/* Goal: handshakes are spread over iterations, and none is done for a client that has given up
 * while it waited. */
static void test_handshakes(void **state) {
    struct tls_cert ca = tls_make(&(struct tls_spec){.is_ca = true}, "ca", NULL);
    struct tls_cert cert = tls_make(&(struct tls_spec){.names = "DNS:localhost"}, "node", &ca);
    const struct tls_files f = tls_write(&cert, &ca);
    const struct tls_options own = {.is_server = true, .cert = f.cert, .key = f.key};
    struct tls_context *server = NULL, *client = NULL;
    size_t served = 0, dropped = 0;
    int fds[CLIENTS];
    struct world w;

    (void) state;
    assert_int_equal(tls_context_new(&own, &server, NULL), 0);
    assert_int_equal(tls_context_new(&(struct tls_options){.ca = f.ca}, &client, NULL), 0);
    start(&w, SHARE_HANDSHAKES, server);
    for (size_t i = 0; i < CLIENTS; i++)
        fds[i] = greet(&w, client);
    assert_int_equal(shutdown(fds[CLIENTS / 2], SHUT_WR), 0);
    for (size_t iterations = 1; served + dropped < CLIENTS; iterations++) {
        char byte;

        iterate(&w);
        served = dropped = 0;
        for (size_t i = 0; i < CLIENTS; i++) {
            const ssize_t n = recv(fds[i], &byte, 1, MSG_DONTWAIT | MSG_PEEK);

            served += n > 0;
            dropped += n == 0 || (n < 0 && errno == ECONNRESET);
        }
        assert_true(served <= iterations * SLICES_PER_SHARE);
    }
    assert_int_equal(dropped, 1);
    for (size_t i = 0; i < CLIENTS; i++)
        assert_int_equal(close(fds[i]), 0);
    stop(&w);
    (void) tls_context_free(server);
    (void) tls_context_free(client);
    tls_remove(&f);
    tls_drop(&cert);
    tls_drop(&ca);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_many_connections),
        cmocka_unit_test(test_many_streams),
        cmocka_unit_test(test_responses),
        cmocka_unit_test(test_handshakes),
    };

    return cmocka_run_group_tests_name("rpc_shares", tests, NULL, NULL);
}
