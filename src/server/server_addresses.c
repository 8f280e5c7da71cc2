/* Checks that a joining node and its cluster can reach each other at their advertised addresses.
 *
 * A loopback or wildcard address means something different on each host. A node that advertised one
 * to other hosts would become a member that never receives a message. Such addresses do work if all
 * nodes share a host, so the checks depend on where the cluster runs. */
#include "server/server_internal.h"

#include "base/address.h"
#include "platform/os/own_address.h"

#include <inttypes.h>
#include <string.h>

/* Copies the first address in the list that belongs to another host. Returns false if there is
 * none. */
static bool find_elsewhere(const char *addresses, char ret[RAFT_ADDRESS_BYTES_MAX]) {
    for (const char *p = addresses; p;) {
        size_t len = strcspn(p, ",");

        (void) snprintf(ret, RAFT_ADDRESS_BYTES_MAX, "%.*s", (int) len, p);
        if (!own_address(ret))
            return true;
        p = p[len] ? p + len + 1 : NULL;
    }
    return false;
}

static int refuse_own(const struct server *s, const char *other, struct errtext *why) {
    errtext_set(why,
                "the cluster could not reach this node: %.128s is on another host, but this node "
                "advertises the loopback address %.128s. Set node.advertise_peer to an address "
                "that the other nodes can reach, and node.peer_listen to listen on it",
                other, s->config.node.advertise_peer);
    return ERR_CONFIG;
}

int server_check_way(const struct server *s, struct errtext *why) {
    char other[RAFT_ADDRESS_BYTES_MAX];

    if (!address_is_loopback(s->config.node.advertise_peer) ||
        !find_elsewhere(s->config.join, other))
        return 0;
    return refuse_own(s, other, why);
}

int server_check_members(const struct server *s, const Chronos__V1__GetClusterStatusResponse *res,
                         struct errtext *why) {
    const struct config *c = &s->config;
    char other[RAFT_ADDRESS_BYTES_MAX];
    bool elsewhere = find_elsewhere(c->join, other);

    for (size_t i = 0; i < res->n_nodes; i++) {
        const Chronos__V1__NodeStatus *n = res->nodes[i];
        bool vague = address_is_loopback(n->peer_address) || address_is_wildcard(n->peer_address);

        if (n->id == c->node.id || strcmp(n->membership, "voter") != 0)
            continue;
        if (vague && elsewhere) {
            errtext_set(why,
                        "this node could not reach node %" PRIu64
                        ": it is on another host but advertises the local address %.128s. Set "
                        "node.advertise_peer and node.peer_listen on that node, restart it, and "
                        "then join again",
                        n->id, n->peer_address);
            return ERR_CONFIG;
        }
        if (!vague && address_is_loopback(c->node.advertise_peer) && !own_address(n->peer_address))
            return refuse_own(s, n->peer_address, why);
        elsewhere |= !vague && !own_address(n->peer_address);
    }
    if (elsewhere && address_is_loopback(c->node.advertise))
        log_warn(
            &s->log,
            "this node advertises a loopback address, which clients on other hosts cannot reach",
            "node=%" PRIu64 " node.advertise=%s", c->node.id, c->node.advertise);
    return 0;
}

void server_warn_wildcard(const struct server *s) {
    const struct config *c = &s->config;

    if (address_is_wildcard(c->node.advertise_peer))
        log_warn(&s->log, "this node advertises a wildcard address, which other nodes cannot reach",
                 "node=%" PRIu64
                 " node.advertise_peer=%s note=\"set it to an address of this host "
                 "before another node joins\"",
                 c->node.id, c->node.advertise_peer);
}
