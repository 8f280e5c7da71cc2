/* In some worlds schedules promise something of their runs, and somebody runs again what has
 * failed.
 *
 * Chance has a stream of its own: worlds without it are what they always were. Thread: one. */
#include "sim/checkers/checker_model.h"
#include "sim/models/schedule_model.h"

#include "core/fsm/command.h"

#define ONE_IN 3 /* worlds */

void sim_promises_start(struct world *w) {
    w->promises_rng = rng_seed(w->o.seed ^ 0x70726f6d69736573ULL);
    w->promises = rng_below(&w->promises_rng, ONE_IN) == 0;
}

void sim_promises_draw(struct world *w, Chronos__V1__ScheduleSpec *spec) {
    struct rng *rng = &w->promises_rng;

    if (!w->promises)
        return;
    spec->start_within_ms = rng_chance(rng, 400) ? (int64_t) rng_range(rng, 1, 3000) : 0;
    spec->finish_within_ms = rng_chance(rng, 400) ? (int64_t) rng_range(rng, 3001, 20000) : 0;
    spec->longer_than_ms = rng_chance(rng, 600) ? 0 : rng_chance(rng, 500) ? -2000 : 1500;
}

static void retry_done(void *arg, const struct replica_proposed *res) {
    struct world *w = arg;

    w->ops_pending--;
    if (res->status == REPLICA_OK)
        checker_model_answered(w, res);
}

/* Somebody runs one of a schedule's newest runs again, whatever has become of it. */
static void run_again(struct sim_node *n) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    Chronos__Internal__V1__SubmitJobItem *items[] = {&item};
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    struct world *w = n->world;
    struct rng *rng = &w->promises_rng;
    const struct model_schedule *s = w->checker.schedules->first;
    struct bytes *command = NULL;

    for (uint64_t i = rng_below(rng, 4); s && i > 0; i--)
        s = s->next;
    /* The models do not describe the retries of feature level 4 yet. */
    if (!s || s->runs_count == 0 || n->feature_max >= FSM_ADMISSION_LEVEL)
        return;
    item.retry_of = s->runs[rng_below(rng, MIN(s->runs_count, (size_t) 3))].first;
    body.items = items;
    body.n_items = 1;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB;
    cmd.submit_job = &body;
    if (command_encode(&cmd, &command) < 0) {
        w->no_memory = true;
        return;
    }
    w->ops_pending++;
    if (replica_propose(n->replica, command, 0, MONO_NEVER, retry_done, w) != 0)
        w->ops_pending--;
}

bool sim_promises_act(struct sim_node *n) {
    struct world *w = n->world;

    if (!w->promises || fsm_feature_level(replica_fsm(n->replica)) < 2 ||
        !rng_chance(&w->promises_rng, 200))
        return false;
    run_again(n);
    return true;
}
