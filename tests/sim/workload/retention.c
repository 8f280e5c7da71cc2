/* An actor that sets short retention rules. The nodes remove the jobs. */
#include "sim/sim_internal.h"

#include "server/api/validate/validate_job.h"

/* The ages are short, because most worlds last only seconds. */
static void set_cluster_rules(struct sim_node *n) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetRetention body = CHRONOS__INTERNAL__V1__SET_RETENTION__INIT;
    struct rng *rng = &n->world->rng;

    body.ended_ms = (int64_t) rng_range(rng, 1, 3000);
    body.failed_ms = (int64_t) rng_range(rng, 1, 3000);
    body.runs_ms = (int64_t) rng_range(rng, 1, 3000);
    body.last_runs = rng_chance(rng, 300) ? -1 : (int64_t) rng_range(rng, 1, 5);
    body.max_jobs = rng_chance(rng, 600) ? -1 : (int64_t) rng_range(rng, 1, 30);
    if (sim_has(n->world, SIM_SIZE_LIMITS))
        body.max_bytes = rng_chance(rng, 600) ? -1 : (int64_t) rng_range(rng, 1, 20000);
    /* The limit only rises, because the model does not know how quickly a lower one takes effect.
     */
    if (sim_level(n) >= FSM_KEYS_LEVEL && rng_chance(rng, 300))
        body.max_keys = (int64_t) n->world->node_options.fsm.idempotency_max + 3;
    command.body_case = SIM_BODY(SET_RETENTION);
    command.set_retention = &body;
    sim_propose(n, &command, 0);
}

static void set_queue_rules(struct sim_node *n) {
    Chronos__V1__QueueSettings settings = CHRONOS__V1__QUEUE_SETTINGS__INIT;
    struct rng *rng = &n->world->rng;

    settings.remove_after_ms = rng_chance(rng, 200)
                                   ? (int64_t) rng_below(rng, 2) - 1
                                   : (int64_t) rng_range(rng, SCHEMA_RETENTION_ENDED_MS_MIN, 3000);
    settings.keep_jobs_max = rng_below(rng, 4);
    if (sim_has(n->world, SIM_SIZE_LIMITS))
        settings.keep_bytes_max = rng_below(rng, 4) * 700;
    sim_queue_set(n, &settings, SIM_QUEUE_FIELD(rng_range(rng, 14, 16)));
}

void sim_retention_change(struct sim_node *n) {
    if (rng_chance(&n->world->rng, 550))
        set_cluster_rules(n);
    else
        set_queue_rules(n);
}
