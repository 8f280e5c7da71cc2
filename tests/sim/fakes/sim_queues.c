/* An operator of queues: in some worlds their limits change all the time. The model of jobs knows
 * what may start under them (job_model_queues.c).
 *
 * Chance has a stream of its own: worlds without it are what they always were. Thread: one. */
#include "sim/checkers/checker_model.h"

#include "core/fsm/command.h"

#include <string.h>

#define ONE_IN 6 /* worlds */
#define GAP_MAX_NS (2 * NS_PER_S)
#define KEYS 3

static const char *const queue_names[] = {"default", "ceph", "mail"};

void sim_queues_start(struct world *w) {
    w->queues_rng = rng_seed(w->o.seed ^ 0x7175657565ULL);
    w->queues = w->topology == 0 && rng_below(&w->queues_rng, ONE_IN) == 0;
    if (w->queues)
        sim_push(w, GAP_MAX_NS, SIM_QUEUES, 0, 0, 0, NULL);
}

const char *sim_queues_name(const struct world *w, uint64_t number) {
    return queue_names[w->queues ? number % ARRAY_LEN(queue_names) : 0];
}

void sim_queues_place(const struct world *w, uint64_t number, Chronos__V1__JobSpec *spec) {
    static char *const keys[KEYS] = {(char *) (uintptr_t) "", (char *) (uintptr_t) "a",
                                     (char *) (uintptr_t) "b"};

    if (!w->queues)
        return;
    spec->limit_key = keys[number / ARRAY_LEN(queue_names) % KEYS];
    spec->head_start_ms = number % 7 == 0 ? 3000 : 0;
}

static void set_done(void *arg, const struct replica_proposed *res) {
    struct world *w = arg;

    w->ops_pending--;
    if (res->status != REPLICA_OK)
        return;
    sim_count(w, SIM_STAT_QUEUES_SET);
    checker_model_answered(w, res);
}

static void set(struct sim_node *n, const char *name, Chronos__Internal__V1__SetQueue *body) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    struct bytes *command = NULL;
    struct world *w = n->world;

    body->name = (char *) (uintptr_t) name; /* packing reads only */
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_QUEUE;
    cmd.set_queue = body;
    if (command_encode(&cmd, &command) < 0) {
        w->no_memory = true;
        return;
    }
    w->ops_pending++;
    if (replica_propose(n->replica, command, 0, MONO_NEVER, set_done, w) != 0)
        w->ops_pending--;
}

/* One setting of one queue. */
static void change(struct sim_node *n, struct rng *rng) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    body.fields = 1U << rng_range(rng, 3, 5);
    if (rng_chance(rng, 300))
        body.fields = rng_chance(rng, 500) ? 1U << 7 : 1U << 9;
    body.max_running = (uint32_t) rng_below(rng, 4);
    body.max_running_per_key = (uint32_t) rng_below(rng, 3);
    body.fair = rng_chance(rng, 500);
    body.rate_starts = (uint32_t) rng_below(rng, 4);
    body.rate_period_ms = body.rate_starts > 0 ? (int64_t) rng_range(rng, 1000, 4000) : 0;
    body.paused = rng_chance(rng, 500);
    set(n, queue_names[rng_below(rng, ARRAY_LEN(queue_names))], &body);
}

/* At the end all limits are lifted, or some jobs would wait for very long. */
static void lift(struct sim_node *n) {
    for (size_t i = 0; i < ARRAY_LEN(queue_names); i++) {
        const struct fsm_queue *q = fsm_queue_find(replica_fsm(n->replica), queue_names[i]);
        Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

        body.fields = 1U << 3 | 1U << 4 | 1U << 5 | 1U << 7 | 1U << 9 | 1U << 14 | 1U << 15;
        if (q && q->kept)
            set(n, queue_names[i], &body);
    }
}

void sim_queues_act(struct world *w) {
    struct sim_node *n = &w->nodes[rng_below(&w->queues_rng, w->nodes_count)];

    /* Programs of level 1 have no such command. */
    if (n->up && fsm_feature_level(replica_fsm(n->replica)) >= 2 &&
        (!w->healing || sim_world_counts(w, n))) {
        if (w->healing)
            lift(n);
        else
            change(n, &w->queues_rng);
        sim_node_turn(n);
    }
    sim_push(w, rng_range(&w->queues_rng, NS_PER_MS, GAP_MAX_NS), SIM_QUEUES, 0, 0, 0, NULL);
}
