/* Validates the id, addresses and disk of the new node in a request to add or replace a member.
 *
 * Like the other checks of a membership change (membership.c), these run before anything is
 * proposed, and give a human-readable reason for a rejection. Thread: the loop. */
#include "core/node/replica_internal.h"

#include "base/address.h"

#include <string.h>

#define CODE_INVALID_ARGUMENT 3
#define CODE_ALREADY_EXISTS 6
#define CODE_FAILED_PRECONDITION 9
#define CODE_UNAVAILABLE 14

typedef Chronos__Internal__V1__ChangeCall change_call;

static unsigned long long ull(uint64_t v) {
    return (unsigned long long) v;
}

static bool address_ok(const char *s) {
    return strlen(s) < RAFT_ADDRESS_BYTES_MAX && address_check(s, NULL) == 0;
}

bool newcomer_request_ok(const change_call *c, struct change_verdict *v) {
    bool replace = c->kind == REPLICA_CHANGE_REPLACE;

    if (c->kind > REPLICA_CHANGE_REPLACE) {
        membership_refuse(v, CODE_INVALID_ARGUMENT, "unknown kind of membership change: %u",
                          c->kind);
        return false;
    }
    if (c->id == 0 || c->id > NODE_ID_MAX) {
        membership_refuse(v, CODE_INVALID_ARGUMENT,
                          "%s: %llu is not a valid node id; ids are 1 to 65535",
                          replace ? "old_id" : "id", ull(c->id));
        return false;
    }
    if (replace && (c->new_id == 0 || c->new_id > NODE_ID_MAX || c->new_id == c->id)) {
        membership_refuse(
            v, CODE_INVALID_ARGUMENT,
            "new_id: %llu cannot replace node %llu; use a different id from 1 to 65535",
            ull(c->new_id), ull(c->id));
        return false;
    }
    if ((replace || c->kind == REPLICA_CHANGE_ADD) && !address_ok(c->peer_address)) {
        membership_refuse(v, CODE_INVALID_ARGUMENT,
                          "peer_address: \"%.100s\" is not a host:port of at most %d bytes",
                          c->peer_address, RAFT_ADDRESS_BYTES_MAX - 1);
        return false;
    }
    if ((replace || c->kind == REPLICA_CHANGE_ADD) && c->client_address[0] &&
        !address_ok(c->client_address)) {
        membership_refuse(v, CODE_INVALID_ARGUMENT,
                          "client_address: \"%.100s\" is not a host:port of at most %d bytes",
                          c->client_address, RAFT_ADDRESS_BYTES_MAX - 1);
        return false;
    }
    if (c->disk.len != 0 && c->disk.len != 16) {
        membership_refuse(v, CODE_INVALID_ARGUMENT,
                          "disk: has %zu bytes; must be 16 bytes or empty", c->disk.len);
        return false;
    }
    return true;
}

static const char *address_of(struct replica *r, const struct raft_member *m) {
    const struct fsm_node *n = fsm_node_find(r->fsm, m->id);

    return n && n->peer_address && n->peer_address[0] ? n->peer_address : m->address;
}

/* Returns true if the node @id is to replace the member @old, or is already replacing it. */
static bool is_replacing(const change_call *c, uint64_t id, const struct raft_config *config,
                         const struct raft_member *old) {
    const struct raft_member *m = raft_config_find(config, id);

    if (m)
        return m->replaces == old->id || old->flags == RAFT_MEMBER_VOTER_OLD;
    return c->kind == REPLICA_CHANGE_REPLACE && c->id == old->id;
}

/* Returns true, and rejects the request, if its address belongs to a member other than @id. A
 * replacement may take over the address of a node that has stopped. The two cannot be confused,
 * because the handshake between peers names the expected id. */
static bool judge_taken(struct replica *r, const change_call *c, uint64_t id,
                        struct change_verdict *v) {
    const struct raft_config *config = &v->config;

    for (size_t i = 0; i < config->count; i++) {
        const struct raft_member *m = &config->members[i];
        bool replacing = is_replacing(c, id, config, m);

        if (m->id == id || strcmp(address_of(r, m), c->peer_address) != 0 ||
            (replacing && !membership_is_responding(r, m->id)))
            continue;
        v->settling = replacing; /* the node may have stopped a moment ago */
        if (replacing)
            membership_refuse(v, CODE_ALREADY_EXISTS,
                              "peer_address: %s is the address of node %llu, which is still "
                              "running; stop that node first",
                              c->peer_address, ull(m->id));
        else
            membership_refuse(v, CODE_ALREADY_EXISTS,
                              "peer_address: %s is the address of node %llu; to replace that node, "
                              "use \"chronos cluster join-token --replace %llu\"",
                              c->peer_address, ull(m->id), ull(m->id));
        return true;
    }
    return false;
}

/* Checks a request whose id already belongs to the member @m. It is accepted if it repeats the
 * original request, with the same address and disk id. The learner flag is not compared, because
 * promote and demote change it. A request with the member's disk id may give a new address, so that
 * a join with a wrong address can continue once the address is corrected. */
void newcomer_judge_again(struct replica *r, const change_call *c, const struct raft_member *m,
                          struct change_verdict *v) {
    const struct fsm_node *n = fsm_node_find(r->fsm, m->id);
    const char *address = address_of(r, m);
    bool has_disk = c->disk.len == 16 && n && n->bound;

    if (has_disk && memcmp(n->disk, c->disk.data, 16) != 0)
        membership_refuse(
            v, CODE_FAILED_PRECONDITION,
            "node %llu is already a member, with another disk; a new disk needs a new id",
            ull(m->id));
    else if (has_disk)
        (void) judge_taken(r, c, m->id, v);
    else if (strcmp(address, c->peer_address) != 0 && strcmp(m->address, c->peer_address) != 0)
        membership_refuse(v, CODE_FAILED_PRECONDITION, "node %llu is already a member, at %s",
                          ull(m->id), address);
}

/* Returns true if the members can be expected to reach the new node's address. A loopback address
 * is accepted if all members share a host, or if the node itself sent the request (which then
 * includes its disk id), because the node has already checked its address. */
static bool judge_way(struct replica *r, const change_call *c, uint64_t id,
                      struct change_verdict *v) {
    if (address_is_wildcard(c->peer_address)) {
        membership_refuse(v, CODE_INVALID_ARGUMENT,
                          "peer_address: %s is a wildcard address; give the address at which the "
                          "other nodes can reach node %llu (its node.advertise_peer)",
                          c->peer_address, ull(id));
        return false;
    }
    if (c->disk.len == 16 || !address_is_loopback(c->peer_address))
        return true;
    for (size_t i = 0; i < v->config.count; i++) {
        const char *address = address_of(r, &v->config.members[i]);

        if (address_is_loopback(address) || address_is_wildcard(address))
            continue;
        membership_refuse(
            v, CODE_INVALID_ARGUMENT,
            "peer_address: %s is a loopback address, which node %llu at %s cannot reach; give the "
            "address at which the other nodes can reach node %llu (its node.advertise_peer)",
            c->peer_address, ull(v->config.members[i].id), address, ull(id));
        return false;
    }
    return true;
}

/* Returns true if a node with @id and the requested address may be added. Otherwise stores the
 * reason in @v. */
bool newcomer_may_come(struct replica *r, const change_call *c, uint64_t id,
                       struct change_verdict *v) {
    const struct fsm_node *n = fsm_node_find(r->fsm, id);
    const struct raft_config *config = &v->config;

    /* Wait until the previous membership change is applied. Until a removal is applied, the removed
     * node's id looks unused and could be reused. A stalled disk can delay applying for long enough
     * that this matters. */
    if (raft_config_latest_index(r->raft) > fsm_applied_index(r->fsm)) {
        v->settling = true;
        membership_refuse(v, CODE_UNAVAILABLE,
                          "the previous membership change has not been applied yet; try again");
        return false;
    }
    if (n && n->removed) {
        membership_refuse(v, CODE_FAILED_PRECONDITION,
                          "id %llu belonged to a removed node, and ids cannot be reused; start the "
                          "new node with another --node.id",
                          ull(id));
        return false;
    }
    if (!judge_way(r, c, id, v) || judge_taken(r, c, id, v))
        return false;
    for (const struct fsm_node *o = fsm_node_first(r->fsm); c->disk.len == 16 && o; o = o->next) {
        if (o->id == id || !o->bound || memcmp(o->disk, c->disk.data, 16) != 0)
            continue;
        membership_refuse(v, CODE_FAILED_PRECONDITION, "disk: belongs to node %llu", ull(o->id));
        return false;
    }
    if (config->count >= RAFT_NODES_MAX) {
        membership_refuse(v, CODE_FAILED_PRECONDITION,
                          "the cluster has %zu members, which is the maximum", config->count);
        return false;
    }
    if (!c->stay_learner && c->kind == REPLICA_CHANGE_ADD &&
        membership_voters(config) >= VOTERS_MAX) {
        membership_refuse(
            v, CODE_FAILED_PRECONDITION,
            "the cluster has %zu voters, which is the maximum; node %llu can join as a learner",
            membership_voters(config), ull(id));
        return false;
    }
    return true;
}
