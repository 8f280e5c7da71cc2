/* Actors that submit jobs with UNIQUE_CONFLICT_REPLACE or UNIQUE_CONFLICT_WAIT, and occasionally
 * cancel one.
 *
 * They use the same keys as batches.c, whose jobs have the other conflict rules and can have
 * dependents. Each key is usually submitted to one queue. */
#include "base/array.h"
#include "sim/checkers/checker_model.h"

#include "server/api/validate/validate_job.h"

#include <stdlib.h>

#define ITEMS_MAX 3
#define KEYS 4
#define ORDERED_MAX 8 /* unfinished jobs that run in order, so that a world can finish them */
#define CONFLICT(x) CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_##x

/* Returns a valid job whose key is @key. Its other traits are random. */
static Chronos__V1__JobSpec *draw_spec(struct sim_node *n, unsigned key,
                                       Chronos__V1__UniqueConflict rule) {
    struct world *w = n->world;
    Chronos__V1__JobSpec *spec = sim_job_spec_draw(n, &w->rng, SIM_JOB_IN_BATCH, "replace", 0);
    struct rng of_key = rng_seed(w->o.seed + key);
    size_t bytes;

    spec->n_after = spec->n_after_run = 0;
    spec->when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS;
    spec->run_on = CHRONOS__V1__RUN_ON__RUN_ON_ONE;
    spec->queue = sim_queue_draw(rng_chance(&w->rng, 900) ? &of_key : &w->rng);
    spec->unique = sim_new(w, &chronos__v1__unique__descriptor);
    spec->unique->key = sim_format(w, "u%u", key);
    spec->unique->on_conflict = rule;
    if (spec->run_at_ms == 0 && rng_chance(&w->rng, 400)) {
        spec->delay_ms = (int64_t) rng_range(&w->rng, 1, 800);
        if (rule == CONFLICT(REPLACE) && rng_chance(&w->rng, 700))
            spec->max_delay_ms = spec->delay_ms + (int64_t) rng_below(&w->rng, 500);
    }
    if (validate_job(spec, &w->arena, &bytes, NULL) != 0 ||
        validate_job_level(spec, sim_level(n), NULL) != 0)
        sim_fail(w, "the validation rejects a job with a unique key");
    return spec;
}

static void submit(struct sim_node *n, unsigned key, Chronos__V1__UniqueConflict rule) {
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJobItem *items[ITEMS_MAX];
    struct world *w = n->world;
    const bool keyed = rng_chance(&w->rng, 400);

    body.items = items;
    body.n_items = rng_chance(&w->rng, 800) ? 1 : ITEMS_MAX;
    for (size_t i = 0; i < body.n_items; i++) {
        items[i] = sim_job_item(w, draw_spec(n, key, rule));
        if (keyed) {
            const char *prefix = rng_chance(&w->rng, 700) ? "~auto:" : "";

            items[i]->idempotency_key =
                sim_format(w, "%sr-%llu", prefix, (unsigned long long) rng_below(&w->rng, 1 << 30));
        }
    }
    command.body_case = SIM_BODY(SUBMIT_JOB);
    command.submit_job = &body;
    command.caller = sim_caller(n, "", rng_chance(&w->rng, 300));
    sim_propose(n, &command, keyed ? REPLICA_RETRY_SAFE : 0U);
}

static void cancel(struct sim_node *n, uint64_t seq) {
    Chronos__Internal__V1__CancelJobItem item = CHRONOS__INTERNAL__V1__CANCEL_JOB_ITEM__INIT;
    Chronos__Internal__V1__CancelJob body = CHRONOS__INTERNAL__V1__CANCEL_JOB__INIT;
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__CancelJobItem *items[] = {&item};

    item.job_seq = seq;
    body.items = items;
    body.n_items = ARRAY_LEN(items);
    command.body_case = SIM_BODY(CANCEL_JOB);
    command.cancel_job = &body;
    sim_propose(n, &command, REPLICA_RETRY_SAFE);
}

/* Cancels the unfinished jobs that wait for unique keys with one command, as CancelJobList does. */
static void cancel_list(struct sim_node *n) {
    Chronos__Internal__V1__CancelJob body = CHRONOS__INTERNAL__V1__CANCEL_JOB__INIT;
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__CancelJobItem *items[ORDERED_MAX];
    const struct job_model *m = n->world->checker.model->jobs;
    uint64_t seqs[ORDERED_MAX] = {0};

    for (const struct jm_job *j = m->live; j && body.n_items < ORDERED_MAX; j = j->live_next)
        if (j->spec.unique_waits)
            seqs[body.n_items++] = j->seq;
    qsort(seqs, body.n_items, sizeof(seqs[0]), array_compare_u64);
    for (size_t i = 0; i < body.n_items; i++) {
        items[i] = sim_new(n->world, &chronos__internal__v1__cancel_job_item__descriptor);
        items[i]->job_seq = seqs[body.n_items - 1 - i];
    }
    body.items = items;
    command.body_case = SIM_BODY(CANCEL_JOB);
    command.cancel_job = &body;
    sim_propose(n, &command, REPLICA_RETRY_SAFE);
}

void sim_replacements_submit(struct sim_node *n) {
    struct world *w = n->world;
    const unsigned key = rng_chance(&w->rng, 600) ? 0 : (unsigned) rng_below(&w->rng, KEYS);

    for (const struct jm_job *j = w->checker.model->jobs->live; j; j = j->live_next) {
        if (j->spec.unique_replaces && rng_chance(&w->rng, 30)) {
            cancel(n, j->seq);
            return;
        }
    }
    /* Submits through several nodes reach the leader at slightly different times, so one can
     * replace a job whose assignment is about to be proposed. */
    for (unsigned i = 0, several = rng_chance(&w->rng, 400); several && i < w->nodes_count; i++) {
        struct sim_node *other = &w->nodes[i];

        if (other == n || !other->up || other->paused || !other->joined || other->wiped ||
            sim_level(other) < FSM_REPLACE_LEVEL)
            continue;
        submit(other, key, CONFLICT(REPLACE));
        sim_node_turn(other);
    }
    if (n->up)
        submit(n, key, CONFLICT(REPLACE));
}

/* Most jobs have a key that no other actor uses. */
void sim_ordered_submit(struct sim_node *n) {
    struct world *w = n->world;
    const unsigned key = rng_chance(&w->rng, 700) ? KEYS : (unsigned) rng_below(&w->rng, KEYS);
    unsigned unfinished = 0;

    for (const struct jm_job *j = w->checker.model->jobs->live; j; j = j->live_next) {
        unfinished += j->spec.unique_waits;
        if (j->spec.unique_waits && rng_chance(&w->rng, 60)) {
            if (rng_chance(&w->rng, 200))
                cancel_list(n);
            else
                cancel(n, j->seq);
            return;
        }
    }
    if (unfinished < ORDERED_MAX)
        submit(n, key, CONFLICT(WAIT));
}
