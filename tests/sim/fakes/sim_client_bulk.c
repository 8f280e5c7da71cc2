/* Simulated client calls that submit or cancel hundreds of jobs at once. */
#include "sim/checkers/checker_model.h"

#include "core/fsm/command.h"

#include <stdlib.h>

#define MANY_MAX 1000

struct many {
    Chronos__Internal__V1__CancelJobItem cancels[MANY_MAX], *cancel_at[MANY_MAX];
};

static void many_done(void *arg, const struct replica_proposed *res) {
    struct sim_call *c = arg;
    struct world *w = c->world;
    bool done = res->status == REPLICA_OK;
    bool unknown = res->status == REPLICA_UNKNOWN || res->status == REPLICA_STOPPING;

    if (done && res->output->results_count != c->count) {
        sim_fail(w, "%zu results for %u jobs", res->output->results_count, c->count);
        return;
    }
    for (unsigned i = 0; i < c->count && c->op; i++) {
        struct sim_op *op = &c->op[i];

        op->state = done ? OP_ACKED : unknown ? OP_UNKNOWN : OP_REFUSED;
        op->job_seq = done ? res->output->results[i].job_seq : 0;
        if (done && res->output->results[i].code != FSM_OK)
            sim_fail(w, "op %u: submit answered code %d", op->number,
                     (int) res->output->results[i].code);
    }
    if (done) {
        checker_model_answered(w, res);
        sim_call_answered(c, res->index);
    }
    w->clients[c->client].in_flight--;
    sim_call_end(c);
}

static void call(struct sim_client *cl, struct sim_node *n,
                 const Chronos__Internal__V1__LogCommand *cmd, struct sim_op *first,
                 unsigned count) {
    struct bytes *command = NULL;
    struct mono deadline;
    struct sim_call *c;

    if (command_encode(cmd, &command) < 0) {
        cl->world->no_memory = true;
        return;
    }
    c = sim_call_begin(cl, n, &deadline);
    c->op = first;
    c->count = count;
    cl->in_flight++;
    if (replica_propose(n->replica, command, 0U, deadline, many_done, c) == 0)
        return;
    for (unsigned i = 0; i < count && first; i++)
        first[i].state = OP_REFUSED;
    cl->in_flight--;
    sim_call_end(c);
}

void sim_client_submit_many(struct sim_client *cl, struct sim_node *n, unsigned count,
                            const char *host) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__SubmitJobItem *items[MANY_MAX];
    struct world *w = cl->world;
    struct sim_op *first = &w->ops[w->ops_count];

    count = MIN(count, MIN(MANY_MAX, SIM_OPS_MAX - w->ops_count));
    arena_clear(&w->arena);
    for (unsigned i = 0; i < count; i++) {
        Chronos__V1__JobSpec *spec = sim_job_spec_draw(n, &w->rng, SIM_JOB_IN_BULK, "", 0);

        spec->host = sim_text(host);
        items[i] = &sim_op_new(w, spec)->item;
    }
    body.items = items;
    body.n_items = count;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB;
    cmd.submit_job = &body;
    if (count > 0)
        call(cl, n, &cmd, first, count);
}

void sim_client_cancel_many(struct sim_client *cl, struct sim_node *n, unsigned first,
                            unsigned end) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__CancelJob body = CHRONOS__INTERNAL__V1__CANCEL_JOB__INIT;
    struct world *w = cl->world;
    struct many *m = calloc(1, sizeof(*m));

    for (unsigned i = end; m && i > first && body.n_items < MANY_MAX; i--) {
        const struct sim_op *op = &w->ops[i - 1];

        if (op->state != OP_ACKED)
            continue;
        chronos__internal__v1__cancel_job_item__init(&m->cancels[body.n_items]);
        m->cancels[body.n_items].job_seq = op->job_seq;
        m->cancel_at[body.n_items] = &m->cancels[body.n_items];
        body.n_items++;
    }
    if (body.n_items > 0) {
        body.items = m->cancel_at;
        cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_CANCEL_JOB;
        cmd.cancel_job = &body;
        call(cl, n, &cmd, NULL, (unsigned) body.n_items);
    }
    w->no_memory = w->no_memory || !m;
    free(m);
}
