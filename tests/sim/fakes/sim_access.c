/* An admin who makes and revokes tokens, closes the cluster and opens it again; in one world of
 * four, and with a chance of its own. No call of the simulated clients asks for a token: what
 * counts here is that all nodes agree on them. */
#include "sim/checkers/checker_model.h"

#include "core/fsm/command.h"

#include <stdio.h>

#define ONE_WORLD_IN 4
#define GAP_MS_MAX 2500
#define IDS 12  /* few, so that some are made twice */
#define NAMES 6 /* likewise */

static void done(void *arg, const struct replica_proposed *res) {
    struct world *w = arg;

    w->ops_pending--;
    if (res->status != REPLICA_OK)
        return;
    sim_count(w, res->output->results[0].code == FSM_OK ? SIM_STAT_ACCESS_CHANGED
                                                        : SIM_STAT_ACCESS_REFUSED);
    checker_model_answered(w, res);
}

static void draw_token(struct rng *rng, char *id, size_t id_bytes, char *name, size_t name_bytes,
                       uint8_t *secret, Chronos__Internal__V1__TokenRecord *ret) {
    (void) snprintf(id, id_bytes, "t%u", (unsigned) rng_below(rng, IDS));
    (void) snprintf(name, name_bytes, "n%u", (unsigned) rng_below(rng, NAMES));
    *ret = (Chronos__Internal__V1__TokenRecord) CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    ret->id = id;
    ret->name = name;
    ret->role =
        rng_chance(rng, 500) ? FSM_ROLE_ADMIN : (uint32_t) rng_range(rng, FSM_ROLE_VIEWER, 5);
    if (rng_chance(rng, 300))
        ret->queues = (char *) (uintptr_t) "q1 q2"; /* packing reads only */
    ret->secret = (ProtobufCBinaryData){.len = FSM_TOKEN_SECRET_BYTES, .data = secret};
}

static void propose(struct world *w, struct sim_node *n) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord token;
    struct rng *rng = &w->access_rng;
    struct bytes *command = NULL;
    char id[16], name[16];
    uint8_t secret[FSM_TOKEN_SECRET_BYTES] = {0};

    draw_token(rng, id, sizeof(id), name, sizeof(name), secret, &token);
    if (rng_chance(rng, 300)) {
        body.revoke = id;
    } else {
        body.access = rng_chance(rng, 400) ? (uint32_t) rng_range(rng, 1, 2) : 0;
        if (body.access == 0 || rng_chance(rng, 400))
            body.token = &token;
        body.ttl_ms = rng_chance(rng, 500) ? 0 : (int64_t) rng_range(rng, 1, 5000);
    }
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_ACCESS;
    cmd.set_access = &body;
    if (command_encode(&cmd, &command) < 0) {
        w->no_memory = true;
        return;
    }
    w->ops_pending++;
    if (replica_propose(n->replica, command, 0, MONO_NEVER, done, w) != 0)
        w->ops_pending--;
    sim_node_turn(n);
}

static void again(struct world *w) {
    sim_push(w, rng_range(&w->access_rng, 1, GAP_MS_MAX) * NS_PER_MS, SIM_ACCESS, 0, 0, 0, NULL);
}

void sim_access_start(struct world *w) {
    if (w->o.seed % ONE_WORLD_IN != 1)
        return;
    w->access_rng = rng_seed(w->o.seed ^ 0x77686f20676f6573ULL);
    again(w);
}

void sim_access_act(struct world *w) {
    struct sim_node *n = &w->nodes[rng_below(&w->access_rng, w->nodes_count)];

    if (w->healing)
        return;
    again(w);
    if (n->up && !n->paused && n->joined && !n->wiped &&
        fsm_feature_level(replica_fsm(n->replica)) >= 3)
        propose(w, n);
}
