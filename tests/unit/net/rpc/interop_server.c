/* A server for the public interoperability cases of gRPC (github.com/grpc/grpc,
 * doc/interop-test-descriptions.md), on os/rpc_server. Driven by tests/system/api/test_interop.py
 * and client_js/test_interop.js; prints its port and serves until it is killed. Usage:
 * interop_server [CERTIFICATE KEY]
 *
 * Messages are simpler than there, the cases are the same. A message that begins with byte 0 asks
 * for answers: a byte says how many, and four bytes for each its size; the rest is ballast. One
 * that begins with 1 asks for a status: a byte of code, then the text. The header "echo-bin" comes
 * back as trailing metadata. */
#include "net/rpc/rpc_server.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HEADER "echo-bin"

static void finish(struct rpc_call *call, enum rpc_code code, const char *text) {
    struct rpc_metadata md = {.key = HEADER, .value = rpc_call_metadata(call, HEADER)};

    rpc_call_finish(call, code, text, &md, md.value ? 1 : 0);
}

/* True when the message was a wish for a status, which ends the call. */
static bool end_as_asked(struct rpc_call *call, struct slice m) {
    char text[256] = "";

    if (m.len < 2 || m.data[0] != 1)
        return false;
    memcpy(text, m.data + 2, MIN(m.len - 2, sizeof(text) - 1));
    finish(call, (enum rpc_code) m.data[1], text);
    return true;
}

static size_t size_at(struct slice m, size_t at) {
    size_t n = 0;

    for (size_t i = at; i < at + 4; i++)
        n = n << 8 | m.data[i];
    return n;
}

static struct bytes *zeros(size_t len) {
    struct bytes *b = bytes_new(len);

    ASSERT(b);
    memset(b->data, 0, len);
    return b;
}

static void on_unary(void *ctx, struct rpc_call *call, struct slice m) {
    _cleanup_(bytes_unrefp) struct bytes *b = NULL;

    (void) ctx;
    if (end_as_asked(call, m))
        return;
    b = zeros(m.len >= 6 && m.data[0] == 0 ? size_at(m, 2) : 0);
    rpc_call_reply(call, b);
}

static void write_as_asked(struct rpc_call *call, struct slice m) {
    size_t count = m.len >= 2 && m.data[0] == 0 ? m.data[1] : 0;

    for (size_t i = 0; i < count && 6 + 4 * i <= m.len; i++) {
        _cleanup_(bytes_unrefp) struct bytes *b = zeros(size_at(m, 2 + 4 * i));

        (void) rpc_call_write(call, b);
    }
}

static void on_output(void *ctx, struct rpc_call *call, struct slice m) {
    (void) ctx;
    write_as_asked(call, m);
    finish(call, RPC_OK, NULL);
}

static void on_open(void *ctx, struct rpc_call *call, struct slice m) {
    (void) ctx;
    (void) m;
    rpc_call_set_user(call, NULL);
}

static void on_duplex(void *ctx, struct rpc_call *call, struct slice m, bool end) {
    (void) ctx;
    if (end)
        finish(call, RPC_OK, NULL);
    else if (!end_as_asked(call, m))
        write_as_asked(call, m);
}

/* The answer's length is what came in. */
static void on_input(void *ctx, struct rpc_call *call, struct slice m, bool end) {
    size_t sum = (size_t) (uintptr_t) rpc_call_user(call) + m.len;
    _cleanup_(bytes_unrefp) struct bytes *b = NULL;

    (void) ctx;
    rpc_call_set_user(call, (void *) (uintptr_t) sum); /* a number in the handler's pointer */
    if (!end)
        return;
    b = zeros(sum);
    (void) rpc_call_write(call, b);
    finish(call, RPC_OK, NULL);
}

static void on_silent(void *ctx, struct rpc_call *call, struct slice m) {
    (void) ctx;
    (void) call;
    (void) m;
}

static void on_gone(void *ctx, struct rpc_call *call) {
    (void) ctx;
    (void) call;
}

#define SERVICE "/grpc.testing.TestService/"

static const struct rpc_method methods[] = {
    {.path = SERVICE "Unary", .kind = RPC_UNARY, .on_call = on_unary, .on_gone = on_gone},
    {.path = SERVICE "Silent", .kind = RPC_UNARY, .on_call = on_silent, .on_gone = on_gone},
    {.path = SERVICE "Output", .kind = RPC_SERVER_STREAM, .on_call = on_output, .on_gone = on_gone},
    {.path = SERVICE "Input",
     .kind = RPC_BIDI_STREAM,
     .on_call = on_open,
     .on_message = on_input,
     .on_gone = on_gone},
    {.path = SERVICE "Duplex",
     .kind = RPC_BIDI_STREAM,
     .on_call = on_open,
     .on_message = on_duplex,
     .on_gone = on_gone},
};

int main(int argc, char **argv) {
    const struct tls_options tls = {
        .is_server = true, .cert = argc > 2 ? argv[1] : NULL, .key = argc > 2 ? argv[2] : NULL};
    struct rpc_server_options o = {
        .address = "127.0.0.1:0", .methods = methods, .methods_count = ARRAY_LEN(methods)};
    struct rpc_server *s = NULL;
    struct errtext e = {""};
    uv_loop_t loop;

    if ((tls.cert && tls_context_new(&tls, &o.tls, &e) < 0) || uv_loop_init(&loop) < 0 ||
        rpc_server_new(&loop, &o, &s, &e) < 0) {
        fprintf(stderr, "interop_server: %s\n", e.s);
        return 1;
    }
    printf("%d\n", rpc_server_port(s));
    (void) fflush(stdout);
    return uv_run(&loop, UV_RUN_DEFAULT);
}
