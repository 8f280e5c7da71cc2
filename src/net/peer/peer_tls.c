/* TLS between nodes: authentication of the peer, and encryption for one connection.
 *
 * A node's certificate contains its id in a URI name such as "chronos:node:3". Therefore a client
 * certificate from the same CA is not accepted as a node's, and no node can impersonate another.
 * peer_net.c validates the HELLO frame, in which a peer states its id. This file only checks that
 * the certificate matches that id. Thread: the event loop. */
#include "net/peer/peer_net_impl.h"

#include "base/hex.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The first byte of a TLS handshake record. Plaintext frames start with "CHRP". */
#define TLS_FIRST_BYTE 0x16
#define SEALED_BYTES_MAX ((size_t) 1024 * 1024)

/* Sends pending handshake bytes. They fit in the socket buffer of a new connection. */
static int send_sealed(struct peer_conn *c) {
    uv_buf_t b = uv_buf_init((char *) c->sealed.data, (unsigned) c->sealed.len);
    int r = 0;

    if (b.len == 0 || (c->link && c->link->writing))
        return 0; /* during a write, the bytes wait for the next write */
    r = uv_try_write((uv_stream_t *) &c->tcp, &b, 1);
    buf_clear(&c->sealed);
    if (r < 0)
        return r;
    return (size_t) r == b.len ? 0 : -EAGAIN;
}

static int start(struct peer_conn *c, struct tls_context *context) {
    c->tls = tls_new(context, NULL);
    buf_init(&c->sealed, SEALED_BYTES_MAX);
    buf_init(&c->early, 2 * PEER_FRAME_HANDSHAKE_BYTES_MAX);
    return c->tls ? 0 : -ENOMEM;
}

int peer_tls_dial(struct peer_conn *c) {
    const struct peer_net_options *o = &c->net->o;
    int r = 0;

    if (o->tls == PEER_NET_PLAIN || (o->tls == PEER_NET_TLS_BOTH && c->link->plain_turn))
        return 0;
    r = start(c, o->tls_out);
    if (r == 0)
        r = tls_begin(c->tls, &c->sealed);
    return r == 0 ? send_sealed(c) : r;
}

int peer_tls_answer(struct peer_conn *c, size_t len, struct errtext *why) {
    const struct peer_net_options *o = &c->net->o;

    c->begun = true;
    if (o->tls == PEER_NET_PLAIN || c->link)
        return 0;
    if (c->in[0] != TLS_FIRST_BYTE) {
        if (o->tls == PEER_NET_TLS_BOTH)
            return 0;
        errtext_set(why, "the peer uses plaintext, but tls.peers requires TLS");
        return ERR_PROTO;
    }
    if (start(c, o->tls_in) < 0)
        return -ENOMEM;
    ASSERT(len <= PEER_TLS_IN_BYTES);
    memcpy(c->net->tls_bytes, c->in, len);
    c->in_len = 0;
    return peer_tls_open(c, len, why);
}

int peer_tls_open(struct peer_conn *c, size_t len, struct errtext *why) {
    size_t opened = 0;
    int r = peer_conn_reserve(c, c->in_len + len + PEER_TLS_RECORD_BYTES);

    if (r < 0)
        return r;
    r = tls_open(c->tls, slice_of(c->net->tls_bytes, len), c->in + c->in_len, c->in_cap - c->in_len,
                 &opened, &c->sealed, why);
    c->in_len += opened;
    if (r == 0 && tls_is_ready(c->tls) && c->early.len > 0) {
        r = tls_seal(c->tls, slice_of(c->early.data, c->early.len), &c->sealed);
        buf_done(&c->early);
    }
    if (r > 0)
        errtext_set(why, "connection closed by peer");
    if (send_sealed(c) < 0 && r == 0) {
        errtext_set(why, "cannot send the TLS handshake");
        r = ERR_CLOSED;
    }
    return r > 0 ? ERR_CLOSED : r;
}

int peer_tls_write(struct peer_conn *c, struct slice frame) {
    int r = 0;

    if (!tls_is_ready(c->tls))
        return buf_append(&c->early, frame.data, frame.len);
    r = tls_seal(c->tls, frame, &c->sealed);
    return r == 0 ? send_sealed(c) : r;
}

int peer_tls_seal(struct peer_conn *c, const uv_buf_t *bufs, unsigned n) {
    struct buf *plain = &c->net->tls_plain;
    int r = 0;

    buf_clear(plain);
    for (unsigned i = 0; i < n && r == 0; i++)
        r = buf_append(plain, bufs[i].base, bufs[i].len);
    return r == 0 ? tls_seal(c->tls, slice_of(plain->data, plain->len), &c->sealed) : r;
}

/* Returns false if the certificate names a different cluster. Certificates issued by a cluster
 * contain its id; those from an external CA need not. */
static bool is_of_cluster(const struct peer_conn *c) {
    char name[48], own[33];

    if (!tls_other_name(c->tls, "chronos:cluster:", name, sizeof(name)))
        return true;
    return strcmp(name, hex_encode(c->net->o.cluster_id, sizeof(c->net->o.cluster_id), own)) == 0;
}

bool peer_tls_is_node(const struct peer_conn *c, uint64_t id, struct errtext *why) {
    char name[48];

    if (!c->tls)
        return true;
    if (!is_of_cluster(c)) {
        errtext_set(why, "the peer's certificate belongs to another cluster");
        return false;
    }
    (void) snprintf(name, sizeof(name), "chronos:node:%" PRIu64, id);
    if (tls_other_is(c->tls, name))
        return true;
    errtext_set(why,
                "the peer's certificate is not valid for node %" PRIu64 ": the name %s is missing",
                id, name);
    return false;
}

int peer_tls_net_init(struct peer_net *n) {
    if (n->o.tls == PEER_NET_PLAIN)
        return 0;
    ASSERT(n->o.tls_in && n->o.tls_out);
    buf_init(&n->tls_plain, SEALED_BYTES_MAX / 2);
    n->tls_bytes = malloc(PEER_TLS_IN_BYTES);
    return n->tls_bytes ? 0 : -ENOMEM;
}
