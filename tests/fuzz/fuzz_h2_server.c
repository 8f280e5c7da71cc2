/* Any bytes from a client at the gRPC port: no assertion, no call without its end, nothing left.
 *
 * The first byte says in how many pieces the rest is sent. What follows is read after the beginning
 * that every HTTP/2 client sends, unless the first byte is odd. */
#include "fuzz.h"

#include "net/rpc/rpc_server.h"

#include <arpa/inet.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

struct world {
    uv_loop_t loop;
    struct rpc_server *server;
    size_t calls, gone;
};

static void on_unary(void *ctx, struct rpc_call *call, struct slice request) {
    struct world *w = ctx;
    struct bytes *b = bytes_copy(request.data, request.len);

    ASSERT(b);
    w->calls++;
    (void) rpc_call_metadata(call, "authorization");
    rpc_call_reply(call, b);
    (void) bytes_unref(b);
}

static void on_open(void *ctx, struct rpc_call *call, struct slice request) {
    struct world *w = ctx;

    (void) call;
    (void) request;
    w->calls++;
}

static void on_message(void *ctx, struct rpc_call *call, struct slice message, bool end) {
    struct bytes *b = bytes_copy(message.data, message.len);

    (void) ctx;
    ASSERT(b);
    if (end)
        rpc_call_finish(call, RPC_ABORTED, "at an end", NULL, 0);
    else
        (void) rpc_call_write(call, b);
    (void) bytes_unref(b);
}

static void on_gone(void *ctx, struct rpc_call *call) {
    struct world *w = ctx;

    (void) call;
    w->gone++;
}

static const struct rpc_method methods[] = {
    {.path = "/u", .kind = RPC_UNARY, .on_call = on_unary, .on_gone = on_gone},
    {.path = "/b",
     .kind = RPC_BIDI_STREAM,
     .on_call = on_open,
     .on_message = on_message,
     .on_gone = on_gone},
};

static struct world *world_new(void) {
    struct world *w = calloc(1, sizeof(*w));
    struct rpc_server_options o = {.address = "127.0.0.1:0",
                                   .methods = methods,
                                   .methods_count = ARRAY_LEN(methods),
                                   .message_bytes_max = 1000,
                                   .write_queue_bytes_max = 1000,
                                   .ctx = w};

    ASSERT(w && uv_loop_init(&w->loop) == 0);
    ASSERT(rpc_server_new(&w->loop, &o, &w->server, NULL) == 0);
    return w;
}

static int dial(int port) {
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t) port)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    ASSERT(fd >= 0 && connect(fd, (struct sockaddr *) &a, sizeof(a)) == 0);
    return fd;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const char begin[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    struct slice in = slice_of(data, size);
    uint8_t how = fuzz_u8(&in);
    struct world *w = world_new();
    size_t piece = 1 + in.len / (1 + how / 64U);
    int fd = dial(rpc_server_port(w->server));

    if (how % 2 == 0)
        (void) send(fd, begin, sizeof(begin) - 1, MSG_NOSIGNAL);
    while (in.len > 0) {
        struct slice s = fuzz_bytes(&in, piece);

        (void) send(fd, s.data, s.len, MSG_NOSIGNAL);
        for (int i = 0; i < 3; i++)
            (void) uv_run(&w->loop, UV_RUN_NOWAIT);
    }
    (void) close(fd);
    for (int i = 0; i < 3; i++)
        (void) uv_run(&w->loop, UV_RUN_NOWAIT);
    w->server = rpc_server_free(w->server);
    ASSERT(w->calls == w->gone);
    (void) uv_run(&w->loop, UV_RUN_DEFAULT);
    ASSERT(uv_loop_close(&w->loop) == 0);
    free(w);
    return 0;
}
