/* The effects a replica may have on the world, as tables of functions.
 *
 * node/ receives one struct env. The server fills it from platform/, and the simulator with fakes.
 * raft/, fsm/ and scheduler/ get no env at all: time and randomness reach them as arguments. All
 * callbacks into the node happen on the node's own loop thread. */
#pragma once

#include "base/bytes.h"
#include "base/disk.h"
#include "base/err.h"
#include "base/kv.h"
#include "base/log.h"
#include "base/time.h"

struct env_clock {
    struct mono (*mono)(void *ctx);
    struct wall (*wall)(void *ctx);
    void *ctx;
};

struct env_random {
    uint64_t (*next)(void *ctx);
    void *ctx;
};

/* A blocking piece of disk work. run() is executed on the disk thread (the simulator: at some later
 * virtual time); then done() on the loop. Jobs run one at a time, in the order submitted. The job's
 * memory belongs to the submitter, who may free it in done(). */
struct disk_job {
    void (*run)(struct disk_job *job);
    void (*done)(struct disk_job *job);
    struct disk_job *next; /* for the queue */
};

struct env_disk_queue {
    void (*submit)(void *ctx, struct disk_job *job);
    void *ctx;
};

/* Best-effort, unordered-across-reconnects delivery to another node. A message is delivered whole
 * and unaltered (framing and CRC are below) or not at all. */
struct env_peers {
    /* Takes one reference of @payload. Never blocks; drops when the peer is away or its queue is
     * full. */
    void (*send)(void *ctx, uint64_t node_id, struct bytes *payload);
    /* What was sent leaves now. Called once a turn, before the disk thread is woken: a follower's
     * way to its own disk is the longer one. May be NULL. */
    void (*flush)(void *ctx);
    /* As send, over a connection of its own, so that bulk data never stands in front of heartbeats.
     * Order among bulk messages of one connection is kept. False: not taken (no connection, queue
     * full), the reference is dropped as well; try again after on_bulk_ready or a while. */
    bool (*send_bulk)(void *ctx, uint64_t node_id, struct bytes *payload);
    /* Who the peers are: @address is where to connect first, @other_address a second guess ("" =
     * none). Adds or changes; remove_peer closes both connections. */
    int (*set_peer)(void *ctx, uint64_t node_id, const char *address, const char *other_address);
    void (*remove_peer)(void *ctx, uint64_t node_id);
    void *ctx;
};

/* The zone files of this machine. Small and cached by the system, so that reading one on the loop
 * is no wait; lib/cron/zones.h parses and keeps them. All NULL: there are none, UTC needs no file.
 */
struct env_zones {
    /* The bytes of the zone's TZif file with a reference for the caller; none at all (length 0)
     * means UTC for ever. *ret_stamp is another number, never 0, whenever the file has changed.
     * 0; -ENOENT, -errno, ERR_LIMIT with the reason: the zone cannot be had. */
    int (*load)(void *ctx, const char *name, struct bytes **ret, uint64_t *ret_stamp,
                struct errtext *reterr);
    /* What load would set now; 0 = there is no such file. */
    uint64_t (*stamp)(void *ctx, const char *name);
    /* Of the data as a whole, such as "2026b"; "" when it does not say. Static or owned by @ctx. */
    const char *(*version)(void *ctx);
    void *ctx;
};

/* One message to a server outside of the cluster. Texts are borrowed for the call of send. */
struct env_message {
    const char *url;     /* http or https. NULL: a mail */
    const char *to;      /* of a mail: its one address */
    const char *subject; /* of a mail: UTF-8 */
    const char *id;      /* the same whenever this message is sent again; NULL: it has none */
    int64_t at_s;        /* now, in seconds since 1970 */
    const char *secrets; /* it is signed with each: "whsec_..." with a space between them, or "" */
    const char *type;    /* of the body, such as "application/json" */
    struct slice body;   /* empty: the address is only called (GET) */
};

enum env_sent_code {
    ENV_SENT_OK,
    ENV_SENT_FAILED,  /* nobody took it: worth another try */
    ENV_SENT_REFUSED, /* the receiver does not want this message */
    ENV_SENT_GONE,    /* the receiver wants none any more */
};

struct env_sent {
    enum env_sent_code code;
    int64_t retry_after_ms; /* at the earliest, as the receiver asks; 0: it does not */
    char why[256];          /* for people; "" = ENV_SENT_OK. Without the path of the address */
};

typedef void (*env_sent_fn)(void *arg, const struct env_sent *res);

/* NULL: there is no way out, and nothing is sent. */
struct env_sender {
    /* 0: @done is called once, later, unless the host ends before. -ENOMEM, -errno. */
    int (*send)(void *ctx, const struct env_message *m, env_sent_fn done, void *arg);
    void *ctx;
    bool has_mail_server;
};

#define ENV_KEY_BYTES_MAX 96
#define ENV_SEAL_BYTES 16 /* the number of bytes that encryption adds to a value */

/* A data key, in the form in which the replicated state stores it. */
struct env_key {
    uint64_t wrapped_by; /* the fingerprint of the key that encrypts the material, or 0 */
    size_t len;
    uint8_t material[ENV_KEY_BYTES_MAX];
};

/* Deterministic authenticated encryption: the same key, label and value give the same result. The
 * functions return 0, a negative error, or 1 with the reason if the key is unavailable on this node
 * or the input is not authentic. They are all NULL in a process that has no use for secrets. */
struct env_cipher {
    /* Creates a random data key. With @wrap, the node's key file protects it, if there is one. */
    int (*new_key)(void *ctx, bool wrap, struct env_key *ret, struct errtext *reterr);
    /* Writes value.len + ENV_SEAL_BYTES bytes to @out. @label and @value must not be empty. */
    int (*seal)(void *ctx, const struct env_key *key, struct slice label, struct slice value,
                uint8_t *out, struct errtext *reterr);
    /* Writes sealed.len - ENV_SEAL_BYTES bytes, which must be at least one, to @out. */
    int (*open)(void *ctx, const struct env_key *key, struct slice label, struct slice sealed,
                uint8_t *out, struct errtext *reterr);
    void *ctx;
    bool has_key_file;
    bool is_forbidden; /* FIPS mode forbids the cipher, so every call fails */
};

struct env {
    struct env_clock clock;
    struct env_random random;
    struct env_disk_queue disk_queue; /* the log and the meta file */
    struct env_disk_queue bulk_queue; /* flushes, snapshots, scrubbing: a thread of its own */
    struct env_peers peers;
    struct env_zones zones;
    struct env_sender sender;
    struct env_cipher cipher;
    struct share_meter *shares; /* of the loop; borrowed for the node's life; may be NULL */
    struct disk disk;           /* the data directory */
    const struct logger *log;   /* borrowed for the node's life; may be NULL */
};
