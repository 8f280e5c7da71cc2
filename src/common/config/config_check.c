/* What follows from other settings, and what may not stand together. */
#include "common/config/config_internal.h"

#include "base/address.h"
#include "base/url.h"
#include "base/words.h"
#include "common/backup/backup_times.h"
#include "lib/args/args_env.h"
#include "platform/crypto/join_token.h"
#include "net/outbound/sender.h"
#include "net/outbound/sender_guard.h"
#include "lib/job/queue_list.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#define DEFAULT_PORT "7400"
#define DEFAULT_PEER_PORT "7402"
#define DEFAULT_LISTEN "127.0.0.1:" DEFAULT_PORT
#define DEFAULT_PEER_LISTEN "127.0.0.1:" DEFAULT_PEER_PORT
#define LOST_AFTER_MS_DEFAULT 120000
#define WAL_BLOCK_BYTES 4096 /* the log writes whole blocks (docs/internals/formats.md) */

/* "chronos.yaml:12: node.id" or "--node.id" or "node.id (default)", then what is wrong. */
static int refuse(const struct config *c, const char *setting, struct errtext *reterr,
                  const char *why) {
    size_t i = config_find(setting);
    struct config_origin from = {0};
    char variable[ARGS_ENV_NAME_BYTES];

    if (i < config_settings_count)
        from = c->origins[i];
    else if (strcmp(setting, "cluster.members") == 0)
        from.line = c->members_line;
    else if (strcmp(setting, "worker.labels") == 0)
        from.line = c->labels_line;
    if (from.flag)
        errtext_set(reterr, "--%s: %s", setting, why);
    else if (from.variable)
        errtext_set(reterr, "%s: %s", args_env_name(&config_server_command, setting, variable),
                    why);
    else if (from.line > 0)
        errtext_set(reterr, "%.128s:%u: %s: %s", c->file ? c->file : "config", from.line, setting,
                    why);
    else
        errtext_set(reterr, "%s: %s", setting, why);
    return 1;
}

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
        return refuse(c, setting, reterr, why.s);
    if (address_is_loopback(address) || c->security.insecure_bind || c->tls.own)
        return 0;
    /* Clients are authenticated by certificates or by tokens. */
    if ((c->tls.ca || (c->tls.cert && c->security.tokens) || c->security.development) &&
        strcmp(setting, "node.listen") == 0)
        return 0;
    if (c->tls.peers == CONFIG_TLS_PEERS_REQUIRED && strcmp(setting, "node.peer_listen") == 0)
        return 0;
    if (c->tls.cert && strcmp(setting, "node.listen") == 0)
        return refuse(c, setting, reterr,
                      "is not a loopback address, so clients must be authenticated; set "
                      "security.tokens to true, or set tls.ca to require client certificates");
    errtext_set(
        &why,
        "%.128s is not a loopback address, and without TLS and authentication anyone who can reach "
        "it can run commands on this host. Bootstrap a single node, which creates certificates, "
        "and add the others with a join token (chronos cluster join-token). Alternatively, listen "
        "on 127.0.0.1, or set security.insecure_bind to true on a trusted network",
        address);
    return refuse(c, setting, reterr, why.s);
}

static int check_tls(struct config *c, struct errtext *reterr) {
    const char **files[] = {&c->tls.cert, &c->tls.key, &c->tls.ca, &c->tls.public_cert,
                            &c->tls.public_key};

    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        if (*files[i] && !(*files[i])[0])
            *files[i] = NULL;
    }
    if (!c->tls.cert != !c->tls.key)
        return refuse(c, c->tls.cert ? "tls.cert" : "tls.key", reterr,
                      "tls.cert and tls.key must be set together");
    if (c->tls.ca && !c->tls.cert)
        return refuse(c, "tls.ca", reterr,
                      "requires tls.cert and tls.key; without them the node does not use TLS");
    if (c->tls.peers != CONFIG_TLS_PEERS_OFF && !c->tls.ca)
        return refuse(c, "tls.peers", reterr,
                      "requires tls.ca, which nodes use to verify each other's certificates");
    return 0;
}

static int check_browser_access(const struct config *c, struct errtext *reterr) {
    struct sender_guard ranges;
    struct errtext why = {""};

    if (sender_guard_init(&ranges, c->security.trusted_proxies, &why) != 0)
        return refuse(c, "security.trusted_proxies", reterr, why.s);
    if (!c->tls.public_cert != !c->tls.public_key)
        return refuse(c, c->tls.public_cert ? "tls.public_cert" : "tls.public_key", reterr,
                      "tls.public_cert and tls.public_key must be set together");
    if (c->tls.public_cert && !c->tls.own && !c->tls.cert)
        return refuse(c, "tls.public_cert", reterr,
                      "is an additional certificate, but this node does not use TLS; set tls.cert "
                      "and tls.key instead");
    if (c->tls.public_cert && c->tls.ca && !c->security.tokens)
        return refuse(c, "tls.public_cert", reterr,
                      "admits clients without a certificate; set security.tokens to true");
    return 0;
}

bool config_relies_on_tokens(const struct config *c) {
    if (c->security.development)
        return true;
    if (c->tls.own || !c->tls.cert)
        return false;
    return c->tls.ca ? c->tls.public_cert != NULL
                     : !c->security.insecure_bind && !address_is_loopback(c->node.listen);
}

/* What others are told stands in the certificate. */
static int check_own_name(const struct config *c, struct errtext *reterr) {
    if (!c->tls.own || !c->bootstrap || !address_is_wildcard(c->node.advertise))
        return 0;
    return refuse(c, "node.advertise", reterr,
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
        return refuse(c, "node.advertise", reterr, why.s);
    if (address_check(c->node.advertise_peer, &why) != 0)
        return refuse(c, "node.advertise_peer", reterr, why.s);
    if (address_parse(c->node.listen, &client, &why) != 0 ||
        address_parse(c->node.peer_listen, &peer, &why) != 0)
        return refuse(c, "node.listen", reterr, why.s);
    if (client.port == peer.port && strcmp(client.host, peer.host) == 0) {
        errtext_set(&why,
                    "%.128s is already used by node.listen; clients and peers need separate ports, "
                    "for example 7400 and 7402",
                    c->node.peer_listen);
        return refuse(c, "node.peer_listen", reterr, why.s);
    }
    return 0;
}

/* ---- members ------------------------------------------------------------------------------- */

static int refuse_member(const struct config *c, const struct config_member *m,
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
        return refuse_member(c, b, reterr, "this id is given twice; member ids must be unique");
    if (strcmp(a->address, b->client_address) == 0 || strcmp(a->client_address, b->address) == 0)
        return refuse_member(c, b, reterr,
                             "one of its addresses is already used by an earlier member; all "
                             "addresses must be unique");
    if (strcmp(a->address, b->address) == 0) {
        errtext_set(&why, "has the address %.128s of member %" PRIu64 "; addresses must be unique",
                    b->address, a->id);
        return refuse_member(c, b, reterr, why.s);
    }
    if (b->client_address[0] && strcmp(a->client_address, b->client_address) == 0) {
        errtext_set(&why,
                    "has the client address %.128s of member %" PRIu64 "; addresses must be unique",
                    b->client_address, a->id);
        return refuse_member(c, b, reterr, why.s);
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
            return refuse_member(c, m, reterr, why.s);
        for (size_t j = 0; j < i; j++) {
            r = check_pair(c, &c->cluster.members[j], m, reterr);
            if (r != 0)
                return r;
        }
    }
    return 0;
}

/* ---- completion ---------------------------------------------------------------------------- */

static bool is_text(const char *s) {
    return s && s[0];
}

static void drop_empty(const char **text) {
    if (!is_text(*text))
        *text = NULL;
}

static const char *or_default(const char *s, const char *def) {
    return is_text(s) ? s : def;
}

/* Who has set the lease has said how long a silence may last; he keeps that. */
static void fill_timing(struct config *c) {
    bool wan = c->cluster.profile == CONFIG_PROFILE_WAN;

    if (c->cluster.heartbeat_timeout_ms == 0)
        c->cluster.heartbeat_timeout_ms = wan ? 500 : 50;
    if (c->cluster.election_timeout_ms == 0)
        c->cluster.election_timeout_ms = wan ? 1000 : 150;
    if (c->worker.lost_after_ms == 0)
        c->worker.lost_after_ms =
            config_is_given(c, "worker.lease") ? c->worker.lease_ms : LOST_AFTER_MS_DEFAULT;
}

static struct config_member *find_self(struct config *c) {
    for (size_t i = 0; i < c->cluster.members_count; i++) {
        if (c->cluster.members[i].id == c->node.id)
            return &c->cluster.members[i];
    }
    return NULL;
}

/* "host:port" with brackets where they belong; NULL without memory. */
static const char *address_of(struct config *c, const char *host, const char *port) {
    return arena_printf(&c->arena, strchr(host, ':') ? "[%s]:%s" : "%s:%s", host, port);
}

/* ---- certificates of the cluster's making ---------------------------------------------------- */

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
        return refuse(c, "tls.ca_dir", reterr,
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
    drop_empty(&c->tls.ca_dir);
    drop_empty(&c->security.admin_token_file);
    drop_empty(&c->security.worker_token_file);
    if (c->tls.ca_dir && c->tls.cert)
        return refuse(c, "tls.ca_dir", reterr,
                      "cannot be combined with tls.cert; remove one of them");
    if (c->tls.automatic && c->tls.cert)
        return refuse(c, "tls.automatic", reterr,
                      "cannot be combined with tls.cert; remove one of them");
    if (c->tls.automatic && c->cluster.members_count > 1 && c->bootstrap && !c->tls.ca_dir)
        return refuse(c, "tls.automatic", reterr,
                      "would give each of cluster.members its own CA; use tls.ca_dir instead");
    if (c->security.worker_token_file && !c->security.admin_token_file)
        return refuse(c, "security.worker_token_file", reterr,
                      "requires security.admin_token_file");
    if (c->security.development && (c->join || c->cluster.members_count > 1))
        return refuse(c, "security.development", reterr,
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

    if (!is_text(c->tls.hosts))
        return 0;
    if (!c->tls.own)
        return refuse(c, "tls.hosts", reterr,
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
        return refuse(c, "tls.hosts", reterr, why.s);
    }
    return 0;
}

/* A first node that others are to reach, and nobody has said how it is to be safe. */
static bool forms_for_others(const struct config *c) {
    if (c->tls.automatic)
        return c->bootstrap;
    return c->bootstrap && !c->security.insecure_bind && !c->security.development &&
           c->cluster.members_count == 0 && is_text(c->node.listen) &&
           !address_is_loopback(c->node.listen);
}

/* Whoever brings a certificate or says that the network is closed has chosen. */
static int choose_tls(struct config *c, struct errtext *reterr) {
    const char *path = arena_printf(&c->arena, "%s/" CONFIG_PKI_DIR "/ca.crt", c->node.data_dir);
    int r = take_token(c, reterr);

    if (r != 0 || !path)
        return r != 0 ? r : -ENOMEM;
    /* Encrypted but open to everybody would be no better than it was. */
    c->security.tokens |= c->tls.ca_dir || (!c->tls.cert && forms_for_others(c));
    c->tls.own = !c->tls.cert &&
                 (c->tls.ca_dir || c->join_token || forms_for_others(c) || access(path, F_OK) == 0);
    c->id_given = config_is_given(c, "node.id");
    c->is_placed = is_text(c->node.listen) || is_text(c->node.peer_listen) ||
                   is_text(c->node.advertise) || is_text(c->node.advertise_peer) || find_self(c);
    return 0;
}

/* Such a cluster is for several hosts: where clients come from, the other nodes do, too. */
static int fill_peer_listen(struct config *c) {
    struct address a;

    if (!c->tls.own || is_text(c->node.peer_listen) || find_self(c) || !is_text(c->node.listen) ||
        address_parse(c->node.listen, &a, NULL) != 0)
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

/* ---- completion, the rest ---------------------------------------------------------------------
 */

static int fill_addresses(struct config *c, struct errtext *reterr) {
    struct config_member *self = find_self(c);
    struct errtext why;

    /* Elsewhere the members are only where to look first: a node that joined later is not there. */
    if (!self && c->cluster.members_count > 0 && c->bootstrap) {
        errtext_set(&why, "%" PRIu64 " is not among the members; use one of their ids, or add it",
                    c->node.id);
        return refuse(c, "node.id", reterr, why.s);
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

/* ---- combinations -------------------------------------------------------------------------- */

static int check_timing(const struct config *c, struct errtext *reterr) {
    char a[UNITS_TEXT_BYTES_MAX], b[UNITS_TEXT_BYTES_MAX], want[UNITS_TEXT_BYTES_MAX];
    struct errtext why;

    /* Two heartbeats must fit, or one delayed packet starts an election. */
    if (c->cluster.election_timeout_ms < 2 * c->cluster.heartbeat_timeout_ms) {
        errtext_set(&why, "%s is less than twice the heartbeat interval of %s; use at least %s",
                    units_print_duration(c->cluster.election_timeout_ms, a),
                    units_print_duration(c->cluster.heartbeat_timeout_ms, b),
                    units_print_duration(2 * c->cluster.heartbeat_timeout_ms, want));
        return refuse(c, "cluster.raft.election_timeout", reterr, why.s);
    }
    if (c->cluster.liveness_window_ms < c->cluster.heartbeat_timeout_ms) {
        errtext_set(&why, "%s is less than the heartbeat interval of %s; use at least that",
                    units_print_duration(c->cluster.liveness_window_ms, a),
                    units_print_duration(c->cluster.heartbeat_timeout_ms, b));
        return refuse(c, "cluster.raft.liveness_window", reterr, why.s);
    }
    if (c->worker.lease_ms < 2 * c->worker.heartbeat_interval_ms) {
        errtext_set(&why, "%s is less than twice worker.heartbeat_interval of %s; use at least %s",
                    units_print_duration(c->worker.lease_ms, a),
                    units_print_duration(c->worker.heartbeat_interval_ms, b),
                    units_print_duration(2 * c->worker.heartbeat_interval_ms, want));
        return refuse(c, "worker.lease", reterr, why.s);
    }
    if (c->worker.lost_after_ms < c->worker.lease_ms) {
        errtext_set(&why, "%s is less than worker.lease of %s; use at least that",
                    units_print_duration(c->worker.lost_after_ms, a),
                    units_print_duration(c->worker.lease_ms, b));
        return refuse(c, "worker.lost_after", reterr, why.s);
    }
    return 0;
}

static int check_sizes(const struct config *c, struct errtext *reterr) {
    char a[UNITS_TEXT_BYTES_MAX], b[UNITS_TEXT_BYTES_MAX];
    struct errtext why;

    if (c->wal.segment_bytes % WAL_BLOCK_BYTES != 0) {
        errtext_set(&why, "must be a multiple of 4KiB; use %s",
                    units_print_size(c->wal.segment_bytes / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES, a));
        return refuse(c, "wal.segment_bytes", reterr, why.s);
    }
    if (c->limits.uncommitted_bytes < c->limits.message_bytes) {
        errtext_set(&why,
                    "%s is too small for one message of limits.message_bytes (%s); increase it",
                    units_print_size(c->limits.uncommitted_bytes, a),
                    units_print_size(c->limits.message_bytes, b));
        return refuse(c, "limits.uncommitted_bytes", reterr, why.s);
    }
    if (c->cluster.log_bytes_max < c->cluster.log_bytes_kept + 2 * c->wal.segment_bytes) {
        /* Else every entry would be a reason for the next snapshot. */
        errtext_set(
            &why,
            "%s is too small for cluster.raft.log_bytes_kept plus two segments; use at least %s",
            units_print_size(c->cluster.log_bytes_max, a),
            units_print_size(c->cluster.log_bytes_kept + 2 * c->wal.segment_bytes, b));
        return refuse(c, "cluster.raft.log_bytes_max", reterr, why.s);
    }
    return 0;
}

static int check_words(const struct config *c, struct errtext *reterr) {
    size_t len = strlen(c->cluster.name);

    if (c->node.data_dir[0] == '\0')
        return refuse(c, "node.data_dir", reterr, "is empty; specify a directory");
    if (len == 0 || len > 64 ||
        strspn(c->cluster.name,
               "abcdefghijklmnopqrstuvwxyz"
               "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
               "0123456789._-") != len)
        return refuse(c, "cluster.name", reterr, "must be 1 to 64 of the characters A-Za-z0-9._-");
    for (size_t i = 0; i < c->worker.labels_count; i++) {
        const struct config_label *l = &c->worker.labels[i];

        if (l->key[0] == '\0' || strlen(l->key) > 63 || strlen(l->value) > 255)
            return refuse(c, "worker.labels", reterr,
                          "a key must have 1 to 63 bytes, and a value at most 255");
        for (size_t j = 0; j < i; j++) {
            if (strcmp(c->worker.labels[j].key, l->key) == 0)
                return refuse(c, "worker.labels", reterr, "a label is given twice; keep one");
        }
    }
    return 0;
}

/* An empty text is a setting that is not made: so is it printed. */
static int check_backup(struct config *c, struct errtext *reterr) {
    struct backup_times times;
    struct errtext why = {""};
    int r;

    if (c->backup.schedule && !c->backup.schedule[0])
        c->backup.schedule = NULL;
    if (c->backup.dir && !c->backup.dir[0])
        c->backup.dir = NULL;
    if (!c->backup.schedule && !c->backup.dir)
        return 0;
    if (!c->backup.schedule)
        return refuse(c, "backup.schedule", reterr,
                      "is required if backup.dir is set, for example @every 6h");
    if (!c->backup.dir)
        return refuse(c, "backup.dir", reterr,
                      "is required if backup.schedule is set; use a directory on another disk");
    r = backup_times_init(&times, c->backup.schedule, &why);
    if (r == -ENOMEM)
        return r;
    if (r < 0)
        return refuse(c, "backup.schedule", reterr, why.s);
    backup_times_done(&times);
    return 0;
}

static int check_readable(const struct config *c, const char *setting, const char *path,
                          struct errtext *reterr) {
    struct errtext why;

    if (!path || access(path, R_OK) == 0)
        return 0;
    errtext_set(&why, "%.200s: %s", path, strerror(errno));
    return refuse(c, setting, reterr, why.s);
}

static int check_mail(struct config *c, struct errtext *reterr) {
    const char *smtp = c->notify.smtp;
    struct errtext why = {""};

    if (!smtp && (c->notify.smtp_user || c->notify.smtp_password_file ||
                  (c->notify.mail_from && !c->notify.sendmail)))
        return refuse(c, "notify.smtp", reterr, "is missing; specify the mail server");
    if (c->notify.mail_from && url_check_mail(c->notify.mail_from, &why) != 0)
        return refuse(c, "notify.mail_from", reterr, why.s);
    if (!smtp)
        return 0;
    if (strncmp(smtp, "smtp://", 7) != 0 && strncmp(smtp, "smtps://", 8) != 0)
        return refuse(
            c, "notify.smtp", reterr,
            "must start with smtp:// or smtps://, for example smtp://mail.example.com:587");
    if (!c->notify.mail_from)
        return refuse(c, "notify.mail_from", reterr,
                      "is missing; specify the sender address for email");
    if (!c->notify.smtp_user != !c->notify.smtp_password_file)
        return refuse(c, "notify.smtp_user", reterr,
                      "must be set together with notify.smtp_password_file");
    return check_readable(c, "notify.smtp_password_file", c->notify.smtp_password_file, reterr);
}

static int check_proxy(struct config *c, struct errtext *reterr) {
    struct sender_guard ranges;
    struct errtext why = {""};

    drop_empty(&c->notify.proxy);
    drop_empty(&c->notify.no_proxy);
    if (!c->notify.proxy && (c->notify.no_proxy || c->notify.proxy_resolves))
        return refuse(c, "notify.proxy", reterr,
                      "is missing; notify.no_proxy and notify.proxy_resolves require it");
    if (c->notify.proxy && !sender_proxy_is_valid(c->notify.proxy, &why))
        return refuse(c, "notify.proxy", reterr, why.s);
    if (sender_guard_init(&ranges, c->notify.no_proxy, &why) != 0)
        return refuse(c, "notify.no_proxy", reterr, why.s);
    return 0;
}

static int check_http_jobs(struct config *c, struct errtext *reterr) {
    struct sender_guard guard;
    struct errtext why = {""};

    drop_empty(&c->worker.http_allow);
    drop_empty(&c->worker.http_ca);
    if (sender_guard_init(&guard, c->worker.http_allow, &why) != 0)
        return refuse(c, "worker.http_allow", reterr, why.s);
    if (!c->worker.enabled || !c->worker.http_ca || access(c->worker.http_ca, R_OK) == 0)
        return 0;
    errtext_set(&why, "%.200s: %s", c->worker.http_ca, strerror(errno));
    return refuse(c, "worker.http_ca", reterr, why.s);
}

/* As for backups an empty text is a setting that is not made. */
static int check_notify(struct config *c, struct errtext *reterr) {
    struct sender_guard guard;
    struct errtext why = {""};
    int r;

    drop_empty(&c->notify.public_url);
    drop_empty(&c->notify.heartbeat);
    drop_empty(&c->notify.allow_addresses);
    drop_empty(&c->notify.ca);
    drop_empty(&c->notify.smtp);
    drop_empty(&c->notify.smtp_user);
    drop_empty(&c->notify.smtp_password_file);
    drop_empty(&c->notify.mail_from);
    drop_empty(&c->secrets.key_file);
    if (c->notify.public_url && url_check(c->notify.public_url, &why) != 0)
        return refuse(c, "notify.public_url", reterr, why.s);
    if (c->notify.public_url &&
        (strpbrk(c->notify.public_url, "?#<>|\"") || strlen(c->notify.public_url) > 256))
        return refuse(c, "notify.public_url", reterr,
                      "must have at most 256 bytes and none of the characters ?#<>|\"; use a URL "
                      "such as https://chronos.example.com");
    if (c->notify.heartbeat && url_check(c->notify.heartbeat, &why) != 0)
        return refuse(c, "notify.heartbeat", reterr, why.s);
    if (sender_guard_init(&guard, c->notify.allow_addresses, &why) != 0)
        return refuse(c, "notify.allow_addresses", reterr, why.s);
    if (c->notify.ca && access(c->notify.ca, R_OK) != 0) {
        errtext_set(&why, "%.200s: %s", c->notify.ca, strerror(errno));
        return refuse(c, "notify.ca", reterr, why.s);
    }
    r = check_proxy(c, reterr);
    return r != 0 ? r : check_mail(c, reterr);
}

static int check_issuer(const struct config *c, const char *setting, const char *url, size_t len,
                        struct errtext *reterr) {
    struct errtext why = {"a URL must have at most 256 bytes, and no query"};
    char text[257];

    (void) snprintf(text, sizeof(text), "%.*s", (int) len, url);
    if (len >= sizeof(text) || strpbrk(text, "?#") || url_check_secure(text, &why) != 0)
        return refuse(c, setting, reterr, why.s);
    return 0;
}

/* Checks a list of ISSUER=VALUE. The values are CA files if @is_ca, and otherwise proxies. */
static int check_per_issuer(const struct config *c, const char *setting, const char *list,
                            bool is_ca, struct errtext *reterr) {
    for (const char *p = list; p && *p != '\0'; p += strcspn(p, ","), p += *p == ',') {
        const size_t len = strcspn(p, "=,");
        char entry[1024];
        struct errtext why;

        if (p[len] != '=' || strcspn(p, ",") >= sizeof(entry) ||
            !((c->oidc.issuer && words_have(c->oidc.issuer, ',', p, len)) ||
              (c->oidc.ci_issuers && words_have(c->oidc.ci_issuers, ',', p, len))))
            return refuse(
                c, setting, reterr,
                "each entry must be ISSUER=VALUE, with a URL from oidc.issuer or oidc.ci_issuers");
        (void) snprintf(entry, sizeof(entry), "%.*s", (int) strcspn(p + len + 1, ","), p + len + 1);
        if (strcmp(entry, is_ca ? "system" : "none") == 0)
            continue;
        if (is_ca && entry[0] != '/')
            return refuse(c, setting, reterr,
                          "a value must be an absolute path, or the word system");
        if (is_ca && check_readable(c, setting, entry, reterr) != 0)
            return 1;
        if (!is_ca && !sender_proxy_is_valid(entry, &why))
            return refuse(c, setting, reterr, why.s);
    }
    return 0;
}

static int check_oidc(struct config *c, struct errtext *reterr) {
    const char **texts[] = {&c->oidc.issuer, &c->oidc.client_id,  &c->oidc.client_secret_file,
                            &c->oidc.scopes, &c->oidc.ci_issuers, &c->oidc.ca,
                            &c->oidc.proxy};
    struct errtext why;
    size_t count = 0;

    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        drop_empty(texts[i]);
    if (!c->oidc.issuer != !c->oidc.client_id)
        return refuse(c, "oidc.issuer", reterr, "must be set together with oidc.client_id");
    if (c->oidc.issuer &&
        check_issuer(c, "oidc.issuer", c->oidc.issuer, strlen(c->oidc.issuer), reterr) != 0)
        return 1;
    for (const char *p = c->oidc.ci_issuers; p && *p != '\0'; p += *p == ',') {
        if (++count > 8)
            return refuse(c, "oidc.ci_issuers", reterr, "must have at most 8 URLs");
        if (check_issuer(c, "oidc.ci_issuers", p, strcspn(p, ","), reterr) != 0)
            return 1;
        p += strcspn(p, ",");
    }
    if (c->oidc.proxy && !sender_proxy_is_valid(c->oidc.proxy, &why))
        return refuse(c, "oidc.proxy", reterr, why.s);
    return check_readable(c, "oidc.client_secret_file", c->oidc.client_secret_file, reterr) ||
           check_readable(c, "oidc.ca", c->oidc.ca, reterr) ||
           check_per_issuer(c, "oidc.issuer_ca", c->oidc.issuer_ca, true, reterr) ||
           check_per_issuer(c, "oidc.issuer_proxy", c->oidc.issuer_proxy, false, reterr);
}

/* A shell makes a home of it, a file does not: it would become a directory of that name. */
static int check_paths(const struct config *c, struct errtext *reterr) {
    for (size_t i = 0; i < config_settings_count; i++) {
        const struct arg_option *o = &config_options[i];
        const char *path = NULL;

        if (!args_is_path(o))
            continue;
        memcpy(&path, (const char *) c + o->offset, sizeof(path));
        if (path && path[0] == '~')
            return refuse(c, o->name, reterr, "~ is not expanded here; use the full path");
    }
    return 0;
}

int config_finish(struct config *c, struct errtext *reterr) {
    int r;

    ASSERT(c);
    if (c->worker.queues && !queue_list_check(c->worker.queues, "worker.queues", reterr))
        return 1;
    if (c->worker.users && !c->worker.users[0])
        c->worker.users = NULL;
    if (c->worker.cgroup && !c->worker.cgroup[0])
        c->worker.cgroup = NULL;
    if (c->worker.default_user && !c->worker.default_user[0])
        c->worker.default_user = NULL;
    fill_timing(c);
    r = check_words(c, reterr);
    if (r == 0)
        r = check_paths(c, reterr);
    if (r == 0)
        r = check_tls(c, reterr);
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
    if (r == 0 && !(c->worker.data_dir && c->worker.data_dir[0])) {
        c->worker.data_dir = arena_printf(&c->arena, "%s/worker", c->node.data_dir);
        if (!c->worker.data_dir)
            return -ENOMEM;
    }
    /* Ports first: a lone node's member is made of them, and the setting is what the user wrote. */
    if (r == 0)
        r = check_ports(c, reterr);
    if (r == 0)
        r = check_own_name(c, reterr);
    if (r == 0)
        r = check_browser_access(c, reterr);
    if (r == 0)
        r = check_members(c, reterr);
    if (r == 0)
        r = check_join(c, reterr);
    if (r == 0)
        r = check_timing(c, reterr);
    if (r == 0)
        r = check_sizes(c, reterr);
    if (r == 0)
        r = check_backup(c, reterr);
    if (r == 0)
        r = check_notify(c, reterr);
    if (r == 0)
        r = check_http_jobs(c, reterr);
    if (r == 0)
        r = check_oidc(c, reterr);
    return r;
}

const char *config_even_size_warning(size_t members_count, char out[512]) {
    size_t majority = members_count / 2 + 1;

    out[0] = '\0';
    if (members_count % 2 == 0)
        (void) snprintf(out, 512,
                        "%zu members need a majority of %zu and tolerate the loss of %zu, the same "
                        "as %zu members; the extra node adds cost and one more way to lose the "
                        "quorum. Use an odd number: 1, 3, 5 or 7.",
                        members_count, majority, members_count - majority, members_count - 1);
    return out;
}
