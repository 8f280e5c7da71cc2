/* Nodes that speak TLS: messages whole and in order, and nobody speaks for another node.
 *
 * Method: nets in one loop, with certificates made here. */
#include "unit/platform/os_test.h"
#include "unit/platform/crypto/tls_fixture.h"

#include "base/codec.h"
#include "net/peer/peer_net.h"

#define MESSAGES 2000

struct side {
    struct peer_net *net;
    struct logger log;
    char refusals[4096];
    struct tls_context *in, *out;
    uint64_t received, bulk_bytes;
    unsigned ups, downs;
    bool closed;
};

static void sink(void *ctx, enum log_level level, const char *msg, const char *fields) {
    struct side *s = ctx;
    size_t len = strlen(s->refusals);

    if (level >= LOG_WARN)
        (void) snprintf(s->refusals + len, sizeof(s->refusals) - len, "%s %s\n", msg, fields);
}

/* A number, and what follows from it: the sender's, for messages; 0 for bulk. */
static void on_message(void *ctx, uint64_t from, struct slice m) {
    struct side *s = ctx;
    uint64_t number = get_le64(m.data);

    (void) from;
    for (size_t i = 8; i < m.len; i++)
        assert_int_equal(m.data[i], (uint8_t) (number + i));
    if (number == 0) {
        s->bulk_bytes += m.len;
        return;
    }
    assert_true(number == s->received + 1);
    s->received = number;
}

static void on_link(void *ctx, uint64_t node, bool up) {
    struct side *s = ctx;

    (void) node;
    s->ups += up;
    s->downs += !up;
}

static struct bytes *message(uint64_t number, size_t len) {
    struct bytes *b = bytes_new(len);

    assert_non_null(b);
    put_le64(b->data, number);
    for (size_t i = 8; i < len; i++)
        b->data[i] = (uint8_t) (number + i);
    return b;
}

static void start(uv_loop_t *loop, struct side *s, uint64_t id, enum peer_net_tls tls,
                  const struct tls_files *f) {
    const struct tls_options in = {.is_server = true, .cert = f->cert, .key = f->key, .ca = f->ca},
                             out = {
                                 .is_server = false, .cert = f->cert, .key = f->key, .ca = f->ca};
    struct peer_net_options o = {
        .self_id = id,
        .listen_address = "127.0.0.1:0",
        .log = &s->log,
        .seed = id,
        .reject_retry_ms = 50,
        .tls = tls,
        .callbacks = {.on_message = on_message, .on_link = on_link, .ctx = s}};

    *s = (struct side){.log = {.level = LOG_INFO, .sink = sink, .ctx = s}};
    assert_int_equal(tls_context_new(&in, &s->in, NULL), 0);
    assert_int_equal(tls_context_new(&out, &s->out, NULL), 0);
    o.tls_in = s->in;
    o.tls_out = s->out;
    memset(o.cluster_id, 'c', sizeof(o.cluster_id));
    assert_int_equal(peer_net_new(loop, &o, &s->net, NULL), 0);
}

static void on_closed(void *arg) {
    ((struct side *) arg)->closed = true;
}

static bool is_closed(void *arg) {
    return ((struct side *) arg)->closed;
}

static void stop(uv_loop_t *loop, struct side *s) {
    peer_net_close(s->net, on_closed, s);
    os_test_run_until(loop, is_closed, s);
    s->in = tls_context_free(s->in);
    s->out = tls_context_free(s->out);
}

static void dial(struct side *a, uint64_t id, const struct side *b) {
    char address[32];

    (void) snprintf(address, sizeof(address), "127.0.0.1:%u", peer_net_port(b->net));
    assert_int_equal(peer_net_set_peer(a->net, id, address, NULL), 0);
}

static bool is_up(void *arg) {
    const struct side *s = arg;

    return s->ups > s->downs;
}

static bool got_all(void *arg) {
    const struct side *s = arg;

    return s->received == MESSAGES && s->bulk_bytes >= 8000000;
}

static bool was_refused(void *arg) {
    return ((const struct side *) arg)->refusals[0] != '\0';
}

static struct tls_files node_files(const char *names, const struct tls_cert *ca) {
    const struct tls_spec spec = {.names = names};
    struct tls_cert c = tls_make(&spec, "node", ca);
    struct tls_files f = tls_write(&c, ca);

    tls_drop(&c);
    return f;
}

#define CLUSTER "63636363636363636363636363636363" /* as start() has it */

struct world {
    uv_loop_t loop;
    struct tls_cert ca;
    struct tls_files one, two, client, elsewhere;
};

static int setup(void **state) {
    static const struct tls_spec ca = {.is_ca = true};
    struct world *w = calloc(1, sizeof(*w));

    assert_non_null(w);
    assert_int_equal(uv_loop_init(&w->loop), 0);
    w->ca = tls_make(&ca, "authority", NULL);
    w->one = node_files("URI:chronos:node:1", &w->ca);
    w->two = node_files("DNS:x,URI:chronos:node:2,URI:chronos:cluster:" CLUSTER, &w->ca);
    w->elsewhere = node_files("URI:chronos:node:2,URI:chronos:cluster:64", &w->ca);
    w->client = node_files("DNS:client", &w->ca);
    *state = w;
    return 0;
}

static int teardown(void **state) {
    struct world *w = *state;

    (void) uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&w->loop), 0);
    tls_remove(&w->one);
    tls_remove(&w->two);
    tls_remove(&w->client);
    tls_remove(&w->elsewhere);
    tls_drop(&w->ca);
    free(w);
    return 0;
}

/* Goal: messages of 8 bytes to 2 MiB arrive whole and in order, bulk data beside them. */
static void test_exchange(void **state) {
    struct world *w = *state;
    struct side a, b;

    start(&w->loop, &a, 1, PEER_NET_TLS_ONLY, &w->one);
    start(&w->loop, &b, 2, PEER_NET_TLS_ONLY, &w->two);
    dial(&a, 2, &b);
    dial(&b, 1, &a);
    os_test_run_until(&w->loop, is_up, &a);
    os_test_run_until(&w->loop, is_up, &b);
    for (uint64_t i = 1; i <= MESSAGES; i++) {
        size_t len = i % 500 == 0 ? 2 << 20 : 8 + i * 7 % 3000;

        peer_net_send(a.net, 2, message(i, len));
        peer_net_send(b.net, 1, message(i, len));
        if (i % 100 == 0)
            (void) uv_run(&w->loop, UV_RUN_NOWAIT);
    }
    while (!got_all(&a) || !got_all(&b)) {
        if (a.bulk_bytes < 8000000)
            (void) !peer_net_send_bulk(b.net, 1, message(0, 100000));
        if (b.bulk_bytes < 8000000)
            (void) !peer_net_send_bulk(a.net, 2, message(0, 100000));
        (void) uv_run(&w->loop, UV_RUN_NOWAIT);
    }
    assert_string_equal(a.refusals, "");
    assert_int_equal(a.downs + b.downs, 0);
    stop(&w->loop, &a);
    stop(&w->loop, &b);
}

/* Goal: a certificate of the same authority is not enough: it must be the node's that is claimed,
 * and of its cluster when it names one. */
static void test_impostors(void **state) {
    struct world *w = *state;
    const struct tls_files *files[] = {&w->client, &w->one, &w->elsewhere};

    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        struct side a, b;

        start(&w->loop, &a, 1, PEER_NET_TLS_ONLY, &w->one);
        start(&w->loop, &b, 2, PEER_NET_TLS_ONLY, files[i]); /* says that it is node 2 */
        dial(&b, 1, &a);
        os_test_run_until(&w->loop, was_refused, &a);
        assert_non_null(strstr(a.refusals, i == 2 ? "to another cluster" : "not valid for node 2"));
        a.refusals[0] = '\0';
        dial(&a, 2, &b);
        while (!strstr(a.refusals, "peer link rejected"))
            (void) uv_run(&w->loop, UV_RUN_ONCE);
        assert_int_equal(a.ups + b.ups, 0);
        stop(&w->loop, &a);
        stop(&w->loop, &b);
    }
}

/* Goal: while a cluster changes over, nodes with and without TLS talk; later plain text is refused.
 */
static void test_change_over(void **state) {
    struct world *w = *state;
    struct side a, b;

    start(&w->loop, &a, 1, PEER_NET_PLAIN, &w->one);
    start(&w->loop, &b, 2, PEER_NET_TLS_BOTH, &w->two);
    dial(&a, 2, &b);
    dial(&b, 1, &a);
    os_test_run_until(&w->loop, is_up, &a);
    os_test_run_until(&w->loop, is_up, &b);
    stop(&w->loop, &b);
    start(&w->loop, &b, 2, PEER_NET_TLS_ONLY, &w->two);
    dial(&a, 2, &b);
    os_test_run_until(&w->loop, was_refused, &b);
    assert_non_null(strstr(b.refusals, "plaintext"));
    assert_int_equal(b.ups, 0);
    stop(&w->loop, &a);
    stop(&w->loop, &b);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_exchange, setup, teardown),
        cmocka_unit_test_setup_teardown(test_impostors, setup, teardown),
        cmocka_unit_test_setup_teardown(test_change_over, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
