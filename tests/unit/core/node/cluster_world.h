/* Clusters that change shape, over node_world.h with node_world.servers: there are NODE_WORLD_MAX
 * slots, of which those run that were bootstrapped or joined. */
#pragma once

#include "unit/core/node/node_world.h"

void cluster_init(struct node_world *c);
/* @count new nodes of a new cluster. */
void cluster_bootstrap(struct node_world *c, unsigned count);
/* A node with an empty directory that waits to be added. */
void cluster_join(struct node_world *c, unsigned slot);
void cluster_restart(struct node_world *c, unsigned slot); /* 0 or a failed start, see failed */
void cluster_wipe(struct node_world *c, unsigned slot);    /* stopped: its directory is empty */
void cluster_move(struct node_world *c, unsigned slot, const char *address); /* while it is down */

/* @count bootstrapped nodes of which one leads, and whose facts have gone round: disks are bound.
 */
struct node_world *cluster_new(unsigned count);
void cluster_free(struct node_world *c);

/* Run until @until says so, at most @ms. */
bool cluster_until(struct node_world *c, bool (*until)(struct node_world *c, void *arg), void *arg,
                   uint64_t ms);
const struct raft_config *cluster_config(struct node_world *c, unsigned slot);
/* Nothing is joint, promised or uncommitted at a leader, and it has @voters and @learners. */
bool cluster_has(struct node_world *c, unsigned voters, unsigned learners);
/* Run until cluster_has(); fails the test after 30 s. */
void cluster_await(struct node_world *c, unsigned voters, unsigned learners);

struct change_answer {
    unsigned count;
    uint32_t code;
    char message[512];
    uint64_t index;
    bool changed;
};
void cluster_change_start(struct node_world *c, unsigned slot, const struct replica_change *change,
                          struct change_answer *a);
/* Ask at @slot and run until the answer is there. */
struct change_answer cluster_change(struct node_world *c, unsigned slot,
                                    const struct replica_change *change);
struct change_answer cluster_transfer(struct node_world *c, unsigned slot, uint64_t to);
/* Submits under load: count acknowledged; each has its own key and may be tried again. */
struct cluster_load {
    struct node_world *cluster;
    unsigned sent, acked, other;
    uint64_t seqs[4096]; /* job numbers of the acknowledged ones */
};
void cluster_submit(struct node_world *c, unsigned slot, struct cluster_load *l);
