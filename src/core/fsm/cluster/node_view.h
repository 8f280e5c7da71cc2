/* The nodes and the state of the cluster. Pointers are borrowed until the next apply. */
#pragma once

#include "base/bytes.h"

struct fsm;

/* What is agreed about a node: every id that ever was a member has one. */
struct fsm_node {
    uint64_t id;
    uint8_t disk[16]; /* incarnation of its data directory */
    bool bound;       /* disk is known */
    bool removed;     /* was a member once, is none now: the id is used up */
    bool draining;
    int64_t drain_until_ms;
    uint32_t feature_max;
    const char *peer_address; /* "" when unknown */
    const char *client_address;
    struct fsm_node *next; /* all, sorted by id */
};

const struct fsm_node *fsm_node_first(const struct fsm *f); /* then ->next */
const struct fsm_node *fsm_node_find(const struct fsm *f, uint64_t id);
/* The RaftConfig of the last applied CONFIG entry, encoded; empty when none was. Borrowed until the
 * next apply. */
struct slice fsm_config(const struct fsm *f, uint64_t *ret_index);
uint32_t fsm_feature_level(const struct fsm *f); /* >= 1 */
/* The snapshot this store was installed from: 0, 0 when it grew from the log alone. */
void fsm_installed(const struct fsm *f, uint64_t *ret_index, uint64_t *ret_term);
/* The last entry before this cluster's own, when it was made from an older state (a restore, a
 * recovery); else 0. A worker that registered before it has not yet come to this cluster. */
uint64_t fsm_begun_index(const struct fsm *f);
/* Returns StateMeta.earlier_cluster. */
uint64_t fsm_earlier_cluster(const struct fsm *f);

/* Whether no job is assigned and no schedule fires (PauseWork). */
struct fsm_work_pause {
    bool paused;
    int64_t since_ms;
    const char *reason; /* "" = none was given; borrowed until the next apply */
};
void fsm_work_pause(const struct fsm *f, struct fsm_work_pause *ret);
