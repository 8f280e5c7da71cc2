/* Real replicas over a simulated disk, a memory store and a hand-driven clock and network, for the
 * tests of node/ and controllers/. The network does what os/peer_net does with env_peers: a link to
 * a node exists while this one was told its right address. Nothing moves but by the calls below; in
 * the simulator (tests/sim) a seed moves everything, and no test can say what happens when. The
 * node of a slot has the id slot + 1. */
#pragma once

#include "unit/lib/cron/fake_zones.h"
#include "unit/core/node/held_jobs.h"
#include "core/node/replica.h"
#include "lib/diagnosis/alarm.h"
#include "sim/fakes/sim_disk.h"

#define NODE_WORLD_MAX 10
#define NODE_WORLD_MESSAGES 8192

struct node_world;

struct node_world_node {
    struct node_world *world;
    uint64_t id;
    struct replica *replica; /* NULL: down */
    struct sim_disk *disk;
    struct kv *kv;
    struct logger log;
    struct held_jobs jobs, bulk;
    bool hold_disk;    /* jobs wait */
    bool hold_bulk;    /* those of the bulk thread */
    bool bulk_counted; /* only bulk_budget more of them run */
    unsigned bulk_budget;
    bool bulk_full;                 /* send_bulk takes nothing */
    bool may_fail;                  /* a test that expects it */
    bool joins;                     /* not in the first configuration: it waits to be added */
    bool older_version;             /* it exchanges no facts about divergence or stalls */
    uint64_t disk_free, disk_total; /* total 0: as the simulated disk says */
    struct disk_ops disk_ops;
    uint64_t random;
    int64_t wall_off_ms;       /* its wall clock is that much ahead */
    struct fake_zone zones[2]; /* Europe/Berlin, at first without a file */
    char address[32];          /* where it listens now */
    /* What the replica told the network below. */
    bool peer_set[NODE_WORLD_MAX];
    char peer_address[NODE_WORLD_MAX][2][32];
    bool link[NODE_WORLD_MAX];        /* usable for sending */
    uint64_t dial_at[NODE_WORLD_MAX]; /* after a rejected hello, no link is made before this time */
    bool reset[NODE_WORLD_MAX];       /* the other side closed it */
    /* With node_world.servers only. */
    unsigned told_of;       /* id of the node its configuration file names; 0 = the first one */
    unsigned refusals;      /* hellos refused, by whomever */
    int failed;             /* replica_failed() of a node that ended itself; it is down */
    struct errtext failure; /* and why */
};

struct node_world_message {
    uint64_t from, to;
    bool bulk;
    struct bytes *payload;
};

struct node_world {
    uint64_t now_ns;
    unsigned count;
    struct node_world_node nodes[NODE_WORLD_MAX];
    bool cut[NODE_WORLD_MAX][NODE_WORLD_MAX]; /* from, to: lost */
    struct node_world_message queue[NODE_WORLD_MESSAGES];
    size_t head, tail;
    struct replica_options options; /* change before node_world_open() */
    bool servers; /* what a server process does around a replica is done, too: all greet each other
                     with their disks, and one that has failed is gone. See cluster_world.h */
    struct raft_config config;     /* of the bootstrap; may be set before node_world_open() */
    bool hold_delivery;            /* messages wait */
    bool lose_bulk;                /* the bulk connections are broken: what is sent is lost */
    uint64_t bulk_sent, bulk_lost; /* messages */
    size_t bulk_bytes_max;         /* largest sum of bulk messages on the way at one time */
    size_t bulk_bytes;             /* on the way now */
};

void node_world_init(struct node_world *w, unsigned count);
void node_world_open(struct node_world *w);
void node_world_close(struct node_world *w);
/* End the process of one node in order; its directory stays. */
void node_world_stop(struct node_world *w, unsigned slot);
/* The power of one node goes: its log keeps what @model says, its state store the first
 * @keep_batches that were not flushed. */
void node_world_crash(struct node_world *w, unsigned slot, enum sim_disk_model model,
                      size_t keep_batches);
/* Start it again over what is left. What replica_open() said. */
int node_world_start(struct node_world *w, unsigned slot, struct errtext *reterr);
/* The same; it must succeed. */
void node_world_restart(struct node_world *w, unsigned slot);
/* Turns, disk jobs and messages until nothing moves; time stands still. */
void node_world_settle(struct node_world *w);
/* Let @ms pass, waking each node when it asked for it. */
void node_world_run(struct node_world *w, uint64_t ms);
/* The slot of a node that leads and is ready, or -1. */
int node_world_leader(const struct node_world *w);
/* Run until there is one. Its slot. */
unsigned node_world_lead(struct node_world *w);
/* All of this with the options as they are: init, open, lead. */
unsigned node_world_begin(struct node_world *w, unsigned count);
/* Nothing from node @slot or to it arrives; with @cut false everything of it does again. */
void node_world_cut_off(struct node_world *w, unsigned slot, bool cut);

/* Returns the number of alarms that @r raises about itself or the cluster. */
size_t node_alarms_count(struct replica *r);
/* Returns the one that has the name of @kind, or an empty alarm. Valid until the next call. */
const struct alarm *node_alarm(struct replica *r, enum alarm_kind kind);

/* What an answer was. */
struct answer {
    unsigned count;
    enum replica_status status;
    uint64_t index;
    int code; /* of the first item's result, -1 = none */
    uint64_t job_seq;
    uint64_t at_ns;
    struct node_world *world;
};
void answer_proposed(void *arg, const struct replica_proposed *res);
void answer_read(void *arg, enum replica_status status, uint64_t index);

/* Propose @command, whose reference is taken, at node @slot; @a is set anew. What replica_propose()
 * returned. */
int node_world_propose(struct node_world *w, unsigned slot, struct bytes *command, unsigned flags,
                       struct mono deadline, struct answer *a);
/* Propose one submit with @key ("" = none) at node @slot. What replica_propose() returned. */
int node_world_submit(struct node_world *w, unsigned slot, const char *key, unsigned flags,
                      struct mono deadline, struct answer *a);
struct mono node_world_in_ms(const struct node_world *w, uint64_t ms);
