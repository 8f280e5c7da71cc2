/* The load of `chronos bench`, on others: N calls outstanding, the next one when one was answered.
 *
 *   peer_load etcd|rabbitmq HOST:PORT OUTSTANDING SECONDS
 *
 * etcd: Put, through this program's own client. RabbitMQ: publish, deliver and ack in a quorum
 * queue. Values have 128 bytes.
 *
 * Prints {"per_s": ..., "p50_us": ..., "p99_us": ...}. The first second is not counted.
 * tools/peers.py starts those that it is for. Thread: one. */
#include "base/defs.h"
#include "base/histogram.h"
#include "net/rpc/rpc_client.h"

#include <amqp.h>
#include <amqp_tcp_socket.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define VALUE_BYTES 128
#define KEYS 1000
#define CHANNELS 2 /* connections, as chronos bench has */
#define OUTSTANDING_MAX 1024
#define CALL_MS 10000
#define WARM_NS (1000 * NS_PER_MS)
#define QUEUE "bench"

struct measured {
    uint64_t from_ns, until_ns;
    struct histogram latency;
};

static _Noreturn void die(const char *what, const char *why) {
    (void) fprintf(stderr, "peer_load: %s: %s\n", what, why);
    exit(1);
}

static struct measured *begin(uint64_t seconds) {
    struct measured *m = calloc(1, sizeof(*m));

    if (!m)
        die("memory", "there is none");
    m->from_ns = uv_hrtime() + WARM_NS;
    m->until_ns = m->from_ns + seconds * NS_PER_S;
    return m;
}

/* False: the time is over. */
static bool count(struct measured *m, uint64_t began_ns) {
    uint64_t now = uv_hrtime();

    if (now >= m->from_ns && now < m->until_ns)
        histogram_add(&m->latency, now - began_ns);
    return now < m->until_ns;
}

static void tell(const struct measured *m) {
    double seconds = (double) (m->until_ns - m->from_ns) / 1e9;

    printf("{\"per_s\": %.0f, \"p50_us\": %.1f, \"p99_us\": %.1f}\n",
           (double) m->latency.total / seconds,
           (double) histogram_quantile(&m->latency, 500000) / 1e3,
           (double) histogram_quantile(&m->latency, 990000) / 1e3);
}

/* ---- etcd ------------------------------------------------------------------------------------ */

struct put_slot {
    struct puts *all;
    struct rpc_channel *channel;
    uint64_t began_ns;
};

struct puts {
    struct measured *measured;
    struct bytes *requests[KEYS];
    size_t next, outstanding;
    struct put_slot slots[OUTSTANDING_MAX];
};

static void put(struct put_slot *s);

static void on_put(void *arg, const struct rpc_result *res) {
    struct put_slot *s = arg;

    if (res->code != RPC_OK)
        die("etcd", res->message);
    if (count(s->all->measured, s->began_ns))
        put(s);
    else
        s->all->outstanding--;
}

static void put(struct put_slot *s) {
    struct puts *p = s->all;

    s->began_ns = uv_hrtime();
    if (rpc_unary(s->channel, "/etcdserverpb.KV/Put", p->requests[p->next++ % KEYS], CALL_MS,
                  /* wait_ready= */ true, on_put, s) != 0)
        die("etcd", "a call cannot be made");
}

/* PutRequest {bytes key = 1; bytes value = 2;} */
static struct bytes *put_request(unsigned key) {
    uint8_t text[16 + VALUE_BYTES] = {0x0a, 8};
    struct bytes *b;

    (void) snprintf((char *) text + 2, 9, "key%05u", key);
    text[10] = 0x12;
    text[11] = 0x80; /* the length, 128, as two bytes */
    text[12] = 0x01;
    memset(text + 13, 'x', VALUE_BYTES);
    b = bytes_copy(text, 13 + VALUE_BYTES);
    if (!b)
        die("memory", "there is none");
    return b;
}

static void run_etcd(const char *address, size_t outstanding, uint64_t seconds) {
    struct rpc_channel *channels[CHANNELS];
    struct puts *p = calloc(1, sizeof(*p));
    struct rpc_client *client = NULL;
    struct errtext why = {0};
    uv_loop_t loop;

    if (!p || uv_loop_init(&loop) < 0 || rpc_client_new(&loop, &client, &why) < 0)
        die("the client", why.s);
    for (size_t i = 0; i < CHANNELS; i++)
        if (rpc_channel_new(client, address, 0, &channels[i]) < 0)
            die(address, "no address");
    for (unsigned i = 0; i < KEYS; i++)
        p->requests[i] = put_request(i);
    p->measured = begin(seconds);
    p->outstanding = outstanding;
    for (size_t i = 0; i < outstanding; i++) {
        p->slots[i] = (struct put_slot){.all = p, .channel = channels[i % CHANNELS]};
        put(&p->slots[i]);
    }
    while (p->outstanding > 0)
        (void) uv_run(&loop, UV_RUN_ONCE);
    tell(p->measured);
}

/* ---- RabbitMQ -------------------------------------------------------------------------------- */

static void check(amqp_connection_state_t c, const char *what) {
    if (amqp_get_rpc_reply(c).reply_type != AMQP_RESPONSE_NORMAL)
        die("rabbitmq", what);
}

static void publish(amqp_connection_state_t c) {
    uint8_t body[VALUE_BYTES] = {0};
    uint64_t now = uv_hrtime();
    amqp_basic_properties_t properties = {._flags = AMQP_BASIC_DELIVERY_MODE_FLAG,
                                          .delivery_mode = AMQP_DELIVERY_PERSISTENT};

    memcpy(body, &now, sizeof(now));
    if (amqp_basic_publish(c, 1, amqp_empty_bytes, amqp_cstring_bytes(QUEUE), 0, 0, &properties,
                           (amqp_bytes_t){.len = sizeof(body), .bytes = body}) != AMQP_STATUS_OK)
        die("rabbitmq", "publish");
}

static amqp_connection_state_t connect_rabbitmq(const char *host, int port) {
    amqp_connection_state_t c = amqp_new_connection();
    amqp_socket_t *socket = amqp_tcp_socket_new(c);
    amqp_table_entry_t quorum = {.key = amqp_cstring_bytes("x-queue-type"),
                                 .value = {.kind = AMQP_FIELD_KIND_UTF8}};
    amqp_table_t arguments = {.num_entries = 1, .entries = &quorum};

    quorum.value.value.bytes = amqp_cstring_bytes("quorum");
    if (!socket || amqp_socket_open(socket, host, port) != AMQP_STATUS_OK)
        die("rabbitmq", "cannot connect");
    if (amqp_login(c, "/", 0, 131072, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest").reply_type !=
        AMQP_RESPONSE_NORMAL)
        die("rabbitmq", "login");
    (void) amqp_channel_open(c, 1);
    check(c, "channel");
    (void) amqp_queue_declare(c, 1, amqp_cstring_bytes(QUEUE), 0, 1, 0, 0, arguments);
    check(c, "queue");
    (void) amqp_queue_purge(c, 1, amqp_cstring_bytes(QUEUE));
    check(c, "purge");
    (void) amqp_basic_consume(c, 1, amqp_cstring_bytes(QUEUE), amqp_empty_bytes, 0, 0, 0,
                              amqp_empty_table);
    check(c, "consume");
    return c;
}

static void run_rabbitmq(char *address, size_t outstanding, uint64_t seconds) {
    char *colon = strrchr(address, ':');
    struct measured *m;
    amqp_connection_state_t c;
    bool more = true;

    if (!colon)
        die(address, "HOST:PORT");
    *colon = '\0';
    c = connect_rabbitmq(address, (int) strtol(colon + 1, NULL, 10));
    m = begin(seconds);
    for (size_t i = 0; i < outstanding; i++)
        publish(c);
    while (outstanding > 0) {
        amqp_envelope_t e;
        uint64_t began_ns;

        amqp_maybe_release_buffers(c);
        if (amqp_consume_message(c, &e, NULL, 0).reply_type != AMQP_RESPONSE_NORMAL)
            die("rabbitmq", "no delivery");
        memcpy(&began_ns, e.message.body.bytes, sizeof(began_ns));
        if (amqp_basic_ack(c, 1, e.delivery_tag, 0) != AMQP_STATUS_OK)
            die("rabbitmq", "ack");
        amqp_destroy_envelope(&e);
        more = count(m, began_ns) && more;
        if (more)
            publish(c);
        else
            outstanding--;
    }
    tell(m);
}

int main(int argc, char **argv) {
    size_t outstanding = argc == 5 ? strtoul(argv[3], NULL, 10) : 0;
    uint64_t seconds = argc == 5 ? strtoul(argv[4], NULL, 10) : 0;

    if (outstanding == 0 || outstanding > OUTSTANDING_MAX || seconds == 0)
        die("usage", "peer_load etcd|rabbitmq HOST:PORT OUTSTANDING SECONDS");
    if (strcmp(argv[1], "etcd") == 0)
        run_etcd(argv[2], outstanding, seconds);
    else if (strcmp(argv[1], "rabbitmq") == 0)
        run_rabbitmq(argv[2], outstanding, seconds);
    else
        die(argv[1], "etcd or rabbitmq");
    return 0;
}
