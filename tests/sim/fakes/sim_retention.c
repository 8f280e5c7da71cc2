/* An operator who wants ended jobs gone soon, and lost workers forgotten; in one world of four, and
 * with a chance of its own. Its queues and schedules have rules for themselves, too. The jobs go by
 * the nodes' own doing. */
#include "sim/checkers/checker_model.h"

#include "core/fsm/command.h"

#define ONE_WORLD_IN 4
#define GAP_MS_MAX 3000

static void done(void *arg, const struct replica_proposed *res) {
    struct world *w = arg;

    w->ops_pending--;
    if (res->status != REPLICA_OK)
        return;
    if (res->output->kind != CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_FORGET_WORKERS)
        sim_count(w, SIM_STAT_RULES_SET);
    else if (res->output->results[0].code == FSM_OK)
        sim_count(w, SIM_STAT_WORKERS_FORGOTTEN);
    checker_model_answered(w, res);
}

static void propose(struct world *w, struct sim_node *n,
                    const Chronos__Internal__V1__LogCommand *cmd) {
    struct bytes *command = NULL;

    if (command_encode(cmd, &command) < 0) {
        w->no_memory = true;
        return;
    }
    w->ops_pending++;
    if (replica_propose(n->replica, command, 0, MONO_NEVER, done, w) != 0)
        w->ops_pending--;
    sim_node_turn(n);
}

/* Short ages: worlds last for seconds, unless all nodes are off for longer. */
static void set_rules(struct world *w, struct sim_node *n) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetRetention body = CHRONOS__INTERNAL__V1__SET_RETENTION__INIT;
    struct rng *rng = &w->retention_rng;

    body.ended_ms = (int64_t) rng_range(rng, 1, 3000);
    body.failed_ms = (int64_t) rng_range(rng, 1, 3000);
    body.runs_ms = (int64_t) rng_range(rng, 1, 3000);
    body.last_runs = rng_chance(rng, 300) ? -1 : (int64_t) rng_range(rng, 1, 5);
    body.max_jobs = rng_chance(rng, 600) ? -1 : (int64_t) rng_range(rng, 1, 30);
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_RETENTION;
    cmd.set_retention = &body;
    propose(w, n, &cmd);
}

/* What a queue says for itself. */
static void set_queue(struct world *w, struct sim_node *n) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    struct rng *rng = &w->retention_rng;

    body.name = (char *) (uintptr_t) sim_queues_name(w, rng_below(rng, 3)); /* packing reads only */
    body.fields = rng_chance(rng, 500) ? 1U << 14 : 1U << 15;
    body.remove_after_ms = (int64_t) rng_below(rng, 3000) - 1;
    body.keep_jobs_max = rng_below(rng, 4);
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_QUEUE;
    cmd.set_queue = &body;
    propose(w, n, &cmd);
}

void sim_retention_keep(struct world *w, const struct sim_node *n,
                        Chronos__Internal__V1__PutSchedule *put) {
    struct rng *rng = &w->retention_rng;

    if (!w->retention || fsm_feature_level(replica_fsm(n->replica)) < 2 || rng_chance(rng, 500))
        return;
    put->remove_after_ms = (int64_t) rng_below(rng, 3000) - 1;
    put->keep_runs = rng_below(rng, 4);
    put->keep_runs_max = rng_chance(rng, 500) ? 0 : put->keep_runs + rng_below(rng, 3);
}

/* One that is lost, if there is one: the others are refused. */
static const char *draw_worker(struct world *w, const struct sim_node *n) {
    for (const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica)); k; k = k->next)
        if (k->lost && k->running == 0 && !k->apart)
            return k->id;
    return w->workers[rng_below(&w->retention_rng, w->workers_count)].id;
}

static void forget_worker(struct world *w, struct sim_node *n) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__ForgetWorkers body = CHRONOS__INTERNAL__V1__FORGET_WORKERS__INIT;
    Chronos__Internal__V1__ForgetWorkersItem item =
        CHRONOS__INTERNAL__V1__FORGET_WORKERS_ITEM__INIT;
    Chronos__Internal__V1__ForgetWorkersItem *items[] = {&item};

    item.worker_id = (char *) (uintptr_t) draw_worker(w, n); /* packing reads only */
    body.items = items;
    body.n_items = 1;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_FORGET_WORKERS;
    cmd.forget_workers = &body;
    propose(w, n, &cmd);
}

static void again(struct world *w) {
    sim_push(w, rng_range(&w->retention_rng, 1, GAP_MS_MAX) * NS_PER_MS, SIM_RETENTION, 0, 0, 0,
             NULL);
}

void sim_retention_start(struct world *w) {
    if (w->o.seed % ONE_WORLD_IN != 0 || w->workers_count == 0)
        return;
    w->retention = true;
    w->retention_rng = rng_seed(w->o.seed ^ 0x6f6c64206a6f6273ULL);
    again(w);
}

void sim_retention_act(struct world *w) {
    struct sim_node *n = &w->nodes[rng_below(&w->retention_rng, w->nodes_count)];

    if (w->healing)
        return;
    again(w);
    if (!n->up || n->paused || !n->joined || n->wiped ||
        fsm_feature_level(replica_fsm(n->replica)) < 2)
        return;
    if (rng_chance(&w->retention_rng, 400))
        set_rules(w, n);
    else if (rng_chance(&w->retention_rng, 400))
        set_queue(w, n);
    else
        forget_worker(w, n);
}
