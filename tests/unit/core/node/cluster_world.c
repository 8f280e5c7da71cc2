#include "unit/core/node/cluster_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "unit/core/fsm/log_commands.h"
#include "sim/fakes/kv_mem.h"

/* ---- nodes ----------------------------------------------------------------------------------- */

void cluster_init(struct node_world *c) {
    node_world_init(c, NODE_WORLD_MAX);
    c->servers = true;
}

static void start(struct node_world *c, unsigned slot) {
    struct node_world_node *n = &c->nodes[slot];

    n->failed = node_world_start(c, slot, &n->failure);
}

void cluster_bootstrap(struct node_world *c, unsigned count) {
    c->config.count = count;
    for (unsigned i = 0; i < count; i++) {
        struct raft_member *m = &c->config.members[i];

        m->id = i + 1;
        m->flags = RAFT_MEMBER_VOTER;
        (void) snprintf(m->address, sizeof(m->address), "%s", c->nodes[i].address);
    }
    for (unsigned i = 0; i < count; i++) {
        start(c, i);
        assert_int_equal(c->nodes[i].failed, 0);
    }
}

void cluster_restart(struct node_world *c, unsigned slot) {
    c->nodes[slot].joins = true;
    start(c, slot);
}

void cluster_join(struct node_world *c, unsigned slot) {
    cluster_restart(c, slot);
    assert_int_equal(c->nodes[slot].failed, 0);
}

void cluster_wipe(struct node_world *c, unsigned slot) {
    struct node_world_node *n = &c->nodes[slot];

    assert_null(n->replica);
    n->kv->ops->close(n->kv);
    n->kv = NULL;
    n->disk = sim_disk_free(n->disk);
}

void cluster_move(struct node_world *c, unsigned slot, const char *address) {
    struct node_world_node *n = &c->nodes[slot];

    assert_null(n->replica);
    (void) snprintf(n->address, sizeof(n->address), "%s", address);
}

struct node_world *cluster_new(unsigned count) {
    struct node_world *c = malloc(sizeof(*c));

    assert_non_null(c);
    cluster_init(c);
    cluster_bootstrap(c, count);
    (void) node_world_lead(c);
    node_world_run(c, 2500);
    return c;
}

void cluster_free(struct node_world *c) {
    node_world_close(c);
    free(c);
}

bool cluster_until(struct node_world *c, bool (*until)(struct node_world *c, void *arg), void *arg,
                   uint64_t ms) {
    for (uint64_t t = 0; t < ms; t += 10) {
        if (until(c, arg))
            return true;
        node_world_run(c, 10);
    }
    return until(c, arg);
}

const struct raft_config *cluster_config(struct node_world *c, unsigned slot) {
    return raft_config_latest(replica_raft(c->nodes[slot].replica));
}

bool cluster_has(struct node_world *c, unsigned voters, unsigned learners) {
    int leader = node_world_leader(c);
    const struct raft_config *config;
    const struct raft *raft;
    unsigned v = 0, l = 0;

    if (leader < 0)
        return false;
    raft = replica_raft(c->nodes[leader].replica);
    config = raft_config_latest(raft);
    for (size_t i = 0; i < config->count; i++) {
        v += config->members[i].flags == RAFT_MEMBER_VOTER;
        l += config->members[i].flags == RAFT_MEMBER_LEARNER;
    }
    return !config->joint && v + l == config->count && v == voters && l == learners &&
           raft_commit(raft) >= raft_config_latest_index(raft);
}

struct counts {
    unsigned voters, learners;
};

static bool has(struct node_world *c, void *arg) {
    const struct counts *n = arg;

    return cluster_has(c, n->voters, n->learners);
}

void cluster_await(struct node_world *c, unsigned voters, unsigned learners) {
    struct counts n = {voters, learners};

    if (!cluster_until(c, has, &n, 30000))
        fail_msg("not %u voters and %u learners after 30 s", voters, learners);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void on_change(void *arg, uint32_t code, const char *message, uint64_t index, bool changed) {
    struct change_answer *a = arg;

    a->count++;
    a->code = code;
    (void) snprintf(a->message, sizeof(a->message), "%s", message);
    a->index = index;
    a->changed = changed;
}

void cluster_change_start(struct node_world *c, unsigned slot, const struct replica_change *change,
                          struct change_answer *a) {
    *a = (struct change_answer){0};
    assert_int_equal(replica_change_membership(c->nodes[slot].replica, change,
                                               node_world_in_ms(c, 5000), on_change, a),
                     0);
}

static bool answered(struct node_world *c, void *arg) {
    (void) c;
    return ((const struct change_answer *) arg)->count > 0;
}

struct change_answer cluster_change(struct node_world *c, unsigned slot,
                                    const struct replica_change *change) {
    struct change_answer a;

    cluster_change_start(c, slot, change, &a);
    assert_int_equal(a.count, 0);
    assert_true(cluster_until(c, answered, &a, 6000));
    assert_int_equal(a.count, 1);
    return a;
}

struct change_answer cluster_transfer(struct node_world *c, unsigned slot, uint64_t to) {
    struct change_answer a = {0};

    assert_int_equal(replica_request_transfer(c->nodes[slot].replica, to, node_world_in_ms(c, 5000),
                                              on_change, &a),
                     0);
    assert_true(cluster_until(c, answered, &a, 6000));
    assert_int_equal(a.count, 1);
    return a;
}

static void on_submitted(void *arg, const struct replica_proposed *res) {
    struct cluster_load *l = arg;

    if (res->status == REPLICA_OK && res->output->results[0].code == FSM_OK) {
        assert_true(l->acked < ARRAY_LEN(l->seqs));
        l->seqs[l->acked++] = res->output->results[0].job_seq;
    } else if (res->status == REPLICA_OK && res->output->results[0].code == FSM_EXISTING) {
        l->seqs[l->acked++] = res->output->results[0].job_seq;
    } else {
        l->other++;
    }
}

void cluster_submit(struct node_world *c, unsigned slot, struct cluster_load *l) {
    static const uint8_t spec[] = {0x1a, 0};
    char key[32];

    l->cluster = c;
    (void) snprintf(key, sizeof(key), "k%u", l->sent++);
    assert_int_equal(
        replica_propose(c->nodes[slot].replica, log_submit(slice_of(spec, sizeof(spec)), key),
                        REPLICA_RETRY_SAFE, node_world_in_ms(c, 5000), on_submitted, l),
        0);
}
