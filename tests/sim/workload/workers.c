/* An actor that drains workers, destroys their hosts, and declares or forgets the lost ones. */
#include "sim/sim_internal.h"

static void drain(struct sim_node *n, const char *worker, bool on) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__Drain body = CHRONOS__INTERNAL__V1__DRAIN__INIT;

    body.worker_id = sim_text(worker);
    body.on = on;
    body.timeout_ms = (int64_t) rng_range(&n->world->rng, 10, 3000);
    if (body.timeout_ms % 4 == 0) /* it is rejected below level 10 */
        body.timeout_ms = on ? -1 : 0;
    command.body_case = SIM_BODY(DRAIN);
    command.drain = &body;
    sim_propose(n, &command, 0);
}

void sim_workers_undrain(struct sim_node *n) {
    for (const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica)); k; k = k->next)
        if (k->own_draining && !k->apart)
            drain(n, k->id, false);
}

/* Forgetting is rejected unless the worker is lost and has no attempts. */
static void forget(struct sim_node *n, const char *worker) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__ForgetWorkers body = CHRONOS__INTERNAL__V1__FORGET_WORKERS__INIT;
    Chronos__Internal__V1__ForgetWorkersItem *item =
        sim_new(n->world, &chronos__internal__v1__forget_workers_item__descriptor);

    item->worker_id = sim_text(worker);
    body.items = &item;
    body.n_items = 1;
    command.body_case = SIM_BODY(FORGET_WORKERS);
    command.forget_workers = &body;
    sim_propose(n, &command, 0);
}

/* Only an operator ends the runs of a host that was replaced. */
void sim_old_hosts_declare(struct sim_node *n) {
    const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica));

    while (k && !(k->apart && k->unslotted > 0))
        k = k->next;
    if (k)
        sim_worker_declare(n->world, n);
}

/* Only an operator ends the last attempt of a command without a time limit on a lost worker. */
void sim_unlimited_jobs_declare(struct sim_node *n) {
    for (const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica)); k; k = k->next)
        for (const struct fsm_job *j = k->lost ? k->first_job : NULL; j; j = j->worker_next)
            if (j->lost_not_before_ms < 0) {
                sim_worker_declare(n->world, n);
                return;
            }
}

void sim_workers_manage(struct sim_node *n) {
    const struct fsm_worker *lost = fsm_worker_first(replica_fsm(n->replica));
    struct world *w = n->world;
    struct sim_worker *wk = &w->workers[rng_below(&w->rng, w->workers_count)];
    uint64_t dice = rng_below(&w->rng, 100);

    while (lost && (!lost->lost || lost->apart))
        lost = lost->next;
    if (lost && lost->running > 0)
        sim_worker_declare(w, n);
    else if (dice < 3 || (lost && dice < 50))
        forget(n, lost ? lost->id : wk->id);
    else if (dice < 10)
        sim_worker_destroy(wk);
    else if (dice < 20)
        drain(n, wk->id, true);
    else
        sim_workers_undrain(n);
}
