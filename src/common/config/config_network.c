/* Completes and checks the settings with which clients and other nodes reach a node: its addresses,
 * the members, TLS and authentication. Their defaults depend on each other. Thread: any. */
#include "common/config/config_internal.h"

#include "base/address.h"
#include "net/outbound/sender_guard.h"
#include "platform/crypto/join_token.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define DEFAULT_PORT "7400"
#define DEFAULT_PEER_PORT "7402"
#define DEFAULT_LISTEN "127.0.0.1:" DEFAULT_PORT
#define DEFAULT_PEER_LISTEN "127.0.0.1:" DEFAULT_PEER_PORT

/* ---- addresses ----------------------------------------------------------------------------- */

static int check_join(const struct config *c, struct errtext *reterr) {
    const char *p = c->join;
    struct errtext why;

    if (!p)
        return 0;
    if (c->bootstrap) {
        errtext_set(reterr,
                    "--bootstrap and --join cannot be combined: a node either creates a cluster or "
                    "joins one");
        return 1;
    }
    for (;;) {
        char one[ADDRESS_HOST_BYTES_MAX + 16];
        size_t len = strcspn(p, ",");

        (void) snprintf(one, sizeof(one), "%.*s", (int) MIN(len, sizeof(one) - 1), p);
        if (address_check(one, &why) != 0) {
            errtext_set(reterr, "--join: %s", why.s);
            return 1;
        }
        if (p[len] == '\0')
            break;
        p += len + 1;
    }
    if (address_is_wildcard(c->node.advertise_peer) || address_is_wildcard(c->node.advertise)) {
        errtext_set(reterr,
                    "--join: other nodes cannot reach this node at %.128s; set node.advertise_peer "
                    "and node.advertise to reachable addresses",
                    address_is_wildcard(c->node.advertise_peer) ? c->node.advertise_peer
                                                                : c->node.advertise);
        return 1;
    }
    return 0;
}

static int check_listen(const struct config *c, const char *setting, const char *address,
                        struct errtext *reterr) {
    struct errtext why;

    if (address_check(address, &why) != 0)
        return config_reject(c, setting, reterr, why.s);
    if (address_is_loopback(address) || c->security.insecure_bind || c->tls.own)
        return 0;
    /* Clients are authenticated by certificates or by tokens. */
    if ((c->tls.ca || (c->tls.cert && c->security.tokens) || c->security.development) &&
        strcmp(setting, "node.listen") == 0)
        return 0;
    if (c->tls.peers == CONFIG_TLS_PEERS_REQUIRED && strcmp(setting, "node.peer_listen") == 0)
        return 0;
    if (c->tls.cert && strcmp(setting, "node.listen") == 0)
        return config_reject(
            c, setting, reterr,
            "is not a loopback address, so clients must be authenticated; set "
            "security.tokens to true, or set tls.ca to require client certificates");
    errtext_set(
        &why,
        "%.128s is not a loopback address, and without TLS and authentication anyone who can reach "
        "it can run commands on this host. Bootstrap a single node, which creates certificates, "
        "and add the others with a join token (chronos cluster join-token). Alternatively, listen "
        "on 127.0.0.1, or set security.insecure_bind to true on a trusted network",
        address);
    return config_reject(c, setting, reterr, why.s);
}

static int check_tls(struct config *c, struct errtext *reterr) {
    const char **files[] = {&c->tls.cert, &c->tls.key, &c->tls.ca, &c->tls.public_cert,
                            &c->tls.public_key};

    for (size_t i = 0; i < ARRAY_LEN(files); i++)
        config_drop_empty(files[i]);
    if (!c->tls.cert != !c->tls.key)
        return config_reject(c, c->tls.cert ? "tls.cert" : "tls.key", reterr,
                             "tls.cert and tls.key must be set together");
    if (c->tls.ca && !c->tls.cert)
        return config_reject(
            c, "tls.ca", reterr,
            "requires tls.cert and tls.key; without them the node does not use TLS");
    if (c->tls.peers != CONFIG_TLS_PEERS_OFF && !c->tls.ca)
        return config_reject(
            c, "tls.peers", reterr,
            "requires tls.ca, which nodes use to verify each other's certificates");
    return 0;
}

static int check_browser_access(const struct config *c, struct errtext *reterr) {
    struct sender_guard ranges;
    struct errtext why = {""};

    if (sender_guard_init(&ranges, c->security.trusted_proxies, &why) != 0)
        return config_reject(c, "security.trusted_proxies", reterr, why.s);
    if (!c->tls.public_cert != !c->tls.public_key)
        return config_reject(c, c->tls.public_cert ? "tls.public_cert" : "tls.public_key", reterr,
                             "tls.public_cert and tls.public_key must be set together");
    if (c->tls.public_cert && !c->tls.own && !c->tls.cert)
        return config_reject(
            c, "tls.public_cert", reterr,
            "is an additional certificate, but this node does not use TLS; set tls.cert "
            "and tls.key instead");
    if (c->tls.public_cert && c->tls.ca && !c->security.tokens)
        return config_reject(c, "tls.public_cert", reterr,
                             "admits clients without a certificate; set security.tokens to true");
    return 0;
}

static int find_local_users(struct config *c, struct errtext *reterr) {
    struct errtext why;

    if (!local_users_parse(c->security.local_users, &c->security.trusted, &why))
        return config_reject(c, "security.local_users", reterr, why.s);
    return 0;
}

const struct local_users *config_local_users(const struct config *c, const char *listen) {
    return address_is_loopback(listen) && !c->security.trusted.all ? &c->security.trusted : NULL;
}

bool config_relies_on_tokens(const struct config *c) {
    if (c->security.development)
        return true;
    if (c->tls.own || !c->tls.cert)
        return false;
    return c->tls.ca ? c->tls.public_cert != NULL
                     : !c->security.insecure_bind && !address_is_loopback(c->node.listen);
}

/* The node's certificate contains its advertised address. */
static int check_own_name(const struct config *c, struct errtext *reterr) {
    if (!c->tls.own || !c->bootstrap || !address_is_wildcard(c->node.advertise))
        return 0;
    return config_reject(c, "node.advertise", reterr,
                         "is required if node.listen is a wildcard address, because the node's "
                         "certificate must contain the address that others connect to");
}

static int check_ports(const struct config *c, struct errtext *reterr) {
    struct address client, peer;
    struct errtext why;
    int r = check_listen(c, "node.listen", c->node.listen, reterr);

    if (r == 0)
        r = check_listen(c, "node.peer_listen", c->node.peer_listen, reterr);
    if (r != 0)
        return r;
    if (address_check(c->node.advertise, &why) != 0)
        return config_reject(c, "node.advertise", reterr, why.s);
    if (address_check(c->node.advertise_peer, &why) != 0)
        return config_reject(c, "node.advertise_peer", reterr, why.s);
    if (address_parse(c->node.listen, &client, &why) != 0 ||
        address_parse(c->node.peer_listen, &peer, &why) != 0)
        return config_reject(c, "node.listen", reterr, why.s);
    if (client.port == peer.port && strcmp(client.host, peer.host) == 0) {
        errtext_set(&why,
                    "%.128s is already used by node.listen; clients and peers need separate ports, "
                    "for example 7400 and 7402",
                    c->node.peer_listen);
        return config_reject(c, "node.peer_listen", reterr, why.s);
    }
    return 0;
}

/* ---- members ------------------------------------------------------------------------------- */

static int reject_member(const struct config *c, const struct config_member *m,
                         struct errtext *reterr, const char *why) {
    if (m->line > 0)
        errtext_set(reterr, "%.128s:%u: cluster.members: member %" PRIu64 ": %s",
                    c->file ? c->file : "config", m->line, m->id, why);
    else
        errtext_set(reterr, "--member: member %" PRIu64 ": %s", m->id, why);
    return 1;
}

static int check_pair(const struct config *c, const struct config_member *a,
                      const struct config_member *b, struct errtext *reterr) {
    struct errtext why;

    if (a->id == b->id)
        return reject_member(c, b, reterr, "this id is given twice; member ids must be unique");
    if (strcmp(a->address, b->client_address) == 0 || strcmp(a->client_address, b->address) == 0)
        return reject_member(c, b, reterr,
                             "one of its addresses is already used by an earlier member; all "
                             "addresses must be unique");
    if (strcmp(a->address, b->address) == 0) {
        errtext_set(&why, "has the address %.128s of member %" PRIu64 "; addresses must be unique",
                    b->address, a->id);
        return reject_member(c, b, reterr, why.s);
    }
    if (b->client_address[0] && strcmp(a->client_address, b->client_address) == 0) {
        errtext_set(&why,
                    "has the client address %.128s of member %" PRIu64 "; addresses must be unique",
                    b->client_address, a->id);
        return reject_member(c, b, reterr, why.s);
    }
    return 0;
}

static int check_members(const struct config *c, struct errtext *reterr) {
    for (size_t i = 0; i < c->cluster.members_count; i++) {
        const struct config_member *m = &c->cluster.members[i];
        struct errtext why;
        int r = address_check(m->address, &why);

        if (r == 0 && m->client_address[0])
            r = address_check(m->client_address, &why);
        if (r == 0 && strcmp(m->address, m->client_address) == 0) {
            errtext_set(&why, "address and client_address are the same; use two different ports");
            r = 1;
        }
        if (r != 0)
            return reject_member(c, m, reterr, why.s);
        for (size_t j = 0; j < i; j++) {
            r = check_pair(c, &c->cluster.members[j], m, reterr);
            if (r != 0)
                return r;
        }
    }
    return 0;
}

static const char *or_default(const char *s, const char *def) {
    return config_has_text(s) ? s : def;
}

static struct config_member *find_self(struct config *c) {
    for (size_t i = 0; i < c->cluster.members_count; i++) {
        if (c->cluster.members[i].id == c->node.id)
            return &c->cluster.members[i];
    }
    return NULL;
}

/* Returns "host:port", with brackets around an IPv6 address, or NULL if out of memory. */
static const char *address_of(struct config *c, const char *host, const char *port) {
    return arena_printf(&c->arena, strchr(host, ':') ? "[%s]:%s" : "%s:%s", host, port);
}

/* ---- automatic certificates ------------------------------------------------------------------ */

static int take_token(struct config *c, struct errtext *reterr) {
    struct join_token *t;
    struct errtext why;

    if (!c->join || !join_token_is(c->join))
        return 0;
    t = arena_alloc(&c->arena, sizeof(*t));
    if (!t)
        return -ENOMEM;
    if (join_token_parse(c->join, t, &why) != 0) {
        errtext_set(reterr, "--join: %s", why.s);
        return 1;
    }
    if (c->tls.ca_dir)
        return config_reject(c, "tls.ca_dir", reterr,
                             "cannot be combined with a join token; use --join HOST:PORT");
    if (c->tls.cert) {
        errtext_set(reterr,
                    "--join: a join token provides its own certificates; remove tls.cert, tls.key "
                    "and tls.ca, or use --join HOST:PORT");
        return 1;
    }
    c->join_token = t;
    c->join = t->addresses;
    return 0;
}

/* Checks the settings that provide a CA and tokens from files. The files are read at startup. */
static int check_credentials(struct config *c, struct errtext *reterr) {
    config_drop_empty(&c->tls.ca_dir);
    config_drop_empty(&c->security.admin_token_file);
    config_drop_empty(&c->security.worker_token_file);
    if (c->tls.ca_dir && c->tls.cert)
        return config_reject(c, "tls.ca_dir", reterr,
                             "cannot be combined with tls.cert; remove one of them");
    if (c->tls.automatic && c->tls.cert)
        return config_reject(c, "tls.automatic", reterr,
                             "cannot be combined with tls.cert; remove one of them");
    if (c->tls.automatic && c->cluster.members_count > 1 && c->bootstrap && !c->tls.ca_dir)
        return config_reject(
            c, "tls.automatic", reterr,
            "would give each of cluster.members its own CA; use tls.ca_dir instead");
    if (c->security.worker_token_file && !c->security.admin_token_file)
        return config_reject(c, "security.worker_token_file", reterr,
                             "requires security.admin_token_file");
    if (c->security.development && (c->join || c->cluster.members_count > 1))
        return config_reject(c, "security.development", reterr,
                             "is only for a cluster of one node; remove it from this node");
    c->security.tokens |= c->security.admin_token_file != NULL || c->security.development;
    return 0;
}

static bool is_host(const char *text) {
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    size_t len = strlen(text);
    struct in6_addr parsed;

    return (len > 0 && len <= 253 && strspn(text, letters) == len) ||
           inet_pton(AF_INET6, text, &parsed) == 1;
}

static int split_hosts(struct config *c, struct errtext *reterr) {
    struct errtext why;
    char *rest;

    if (!config_has_text(c->tls.hosts))
        return 0;
    if (!c->tls.own)
        return config_reject(
            c, "tls.hosts", reterr,
            "applies only to automatic certificates; set tls.ca_dir, or remove it");
    rest = arena_strdup(&c->arena, c->tls.hosts);
    if (!rest)
        return -ENOMEM;
    while (rest) {
        const char *host = strsep(&rest, ",");

        if (c->tls.hosts_count == CONFIG_TLS_HOSTS_MAX)
            errtext_set(&why, "has too many names; list at most %d", CONFIG_TLS_HOSTS_MAX);
        else if (!is_host(host))
            errtext_set(&why,
                        "\"%.128s\" is not a host name or address; separate names with commas, "
                        "and omit the port",
                        host);
        else {
            c->tls.host_list[c->tls.hosts_count++] = host;
            continue;
        }
        return config_reject(c, "tls.hosts", reterr, why.s);
    }
    return 0;
}

/* Returns true if this node creates a cluster that needs automatic certificates: they are
 * requested, or other hosts can reach the node and no setting says how it is protected. */
static bool forms_for_others(const struct config *c) {
    if (c->tls.automatic)
        return c->bootstrap;
    return c->bootstrap && !c->security.insecure_bind && !c->security.development &&
           c->cluster.members_count == 0 && config_has_text(c->node.listen) &&
           !address_is_loopback(c->node.listen);
}

/* Decides whether the node uses automatic certificates. An explicit tls.cert always applies. */
static int choose_tls(struct config *c, struct errtext *reterr) {
    const char *path = arena_printf(&c->arena, "%s/" CONFIG_PKI_DIR "/ca.crt", c->node.data_dir);
    int r = take_token(c, reterr);

    if (r != 0 || !path)
        return r != 0 ? r : -ENOMEM;
    /* Encryption alone would still let anyone run commands. */
    c->security.tokens |= c->tls.ca_dir || (!c->tls.cert && forms_for_others(c));
    c->tls.own = !c->tls.cert &&
                 (c->tls.ca_dir || c->join_token || forms_for_others(c) || access(path, F_OK) == 0);
    c->id_given = config_is_given(c, "node.id");
    c->is_placed = config_has_text(c->node.listen) || config_has_text(c->node.peer_listen) ||
                   config_has_text(c->node.advertise) || config_has_text(c->node.advertise_peer) ||
                   find_self(c);
    return 0;
}

/* With automatic certificates, the peer port defaults to the interface of the client port. */
static int fill_peer_listen(struct config *c) {
    struct address a;

    if (!c->tls.own || config_has_text(c->node.peer_listen) || find_self(c) ||
        !config_has_text(c->node.listen) || address_parse(c->node.listen, &a, NULL) != 0)
        return 0;
    c->node.peer_listen = address_of(c, a.host, DEFAULT_PEER_PORT);
    return c->node.peer_listen ? 0 : -ENOMEM;
}

int config_take_place(struct config *c, const char *host, uint64_t id) {
    struct config_member *self = find_self(c);

    if (!c->id_given && id > 0) {
        c->node.id = id;
        if (self)
            self->id = id;
    }
    if (c->is_placed)
        return 0;
    c->node.listen = c->node.advertise = address_of(c, host, DEFAULT_PORT);
    c->node.peer_listen = c->node.advertise_peer = address_of(c, host, DEFAULT_PEER_PORT);
    if (!c->node.listen || !c->node.peer_listen)
        return -ENOMEM;
    if (self) {
        self->address = c->node.advertise_peer;
        self->client_address = c->node.advertise;
    }
    return 0;
}

/* ---- default addresses ----------------------------------------------------------------------- */

static int fill_addresses(struct config *c, struct errtext *reterr) {
    struct config_member *self = find_self(c);
    struct errtext why;

    /* Except in a bootstrap, the list is only a hint, and can lack a node that has joined later. */
    if (!self && c->cluster.members_count > 0 && c->bootstrap) {
        errtext_set(&why, "%" PRIu64 " is not among the members; use one of their ids, or add it",
                    c->node.id);
        return config_reject(c, "node.id", reterr, why.s);
    }
    c->node.listen =
        or_default(c->node.listen, or_default(self ? self->client_address : NULL, DEFAULT_LISTEN));
    c->node.peer_listen =
        or_default(c->node.peer_listen, self ? self->address : DEFAULT_PEER_LISTEN);
    c->node.advertise = or_default(c->node.advertise,
                                   or_default(self ? self->client_address : NULL, c->node.listen));
    c->node.advertise_peer = or_default(
        c->node.advertise_peer,
        self && address_is_wildcard(c->node.peer_listen) ? self->address : c->node.peer_listen);
    if (!self && c->cluster.members_count == 0) {
        self = &c->cluster.members[c->cluster.members_count++];
        *self = (struct config_member){.id = c->node.id, .address = c->node.advertise_peer};
    }
    if (self)
        self->client_address = or_default(self->client_address, c->node.advertise);
    return 0;
}

int config_finish_network(struct config *c, struct errtext *reterr) {
    int r = check_tls(c, reterr);

    if (r == 0)
        r = check_credentials(c, reterr);
    if (r == 0)
        r = choose_tls(c, reterr);
    if (r == 0)
        r = split_hosts(c, reterr);
    if (r == 0)
        r = fill_peer_listen(c);
    if (r == 0)
        r = fill_addresses(c, reterr);
    /* The ports come first. A single node's member is derived from them, and the error must name
     * the setting that the user wrote. */
    if (r == 0)
        r = check_ports(c, reterr);
    if (r == 0)
        r = check_own_name(c, reterr);
    if (r == 0)
        r = check_browser_access(c, reterr);
    if (r == 0)
        r = find_local_users(c, reterr);
    if (r == 0)
        r = check_members(c, reterr);
    if (r == 0)
        r = check_join(c, reterr);
    return r;
}
