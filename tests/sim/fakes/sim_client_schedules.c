/* Sends the simulated clients' schedule calls and checks the responses. workload/schedules.c
 * generates the requests. */
#include "sim/checkers/checker_model.h"

#include <string.h>

static void schedule_done(void *arg, const struct replica_proposed *res) {
    struct sim_call *c = arg;
    struct world *w = c->world;

    w->clients[c->client].in_flight--;
    if (res->status == REPLICA_OK) {
        /* ProcessTicks is checked through the state instead. */
        if (res->output->kind != SIM_BODY(PROCESS_TICKS))
            checker_model_answered(w, res);
        sim_call_answered(c, res->index);
        if (c->history != 0 && res->output->results_count == 1)
            checker_history_scheduled(w, c->history, res);
    } else if (res->status != REPLICA_UNKNOWN && res->status != REPLICA_STOPPING) {
        checker_history_failed(w, c->history);
    }
    sim_call_end(c);
}

/* Records the schedule version that a linearizable read returned. */
static void show_done(void *arg, enum replica_status status, uint64_t index) {
    struct sim_call *c = arg;
    struct world *w = c->world;
    struct sim_node *n = &w->nodes[c->node];
    const struct fsm_schedule *s = NULL;
    Chronos__Internal__V1__ScheduleRecord *rec = NULL;
    char name[16];
    int rc;

    if (status == REPLICA_OK) {
        (void) snprintf(name, sizeof(name), "s%u", (unsigned) c->job_seq);
        sim_call_answered(c, index);
        arena_clear(&w->arena);
        rc = fsm_schedule_find(replica_fsm(n->replica), slice_of(name, strlen(name)), &s);
        if (rc == 0)
            rc = fsm_read_schedule(replica_fsm(n->replica), s->seq, &w->arena, &rec);
        if (rc == 0)
            checker_history_shown(w, c->history, index, rec->version);
        else if (rc == FSM_READ_NOT_FOUND)
            checker_history_shown(w, c->history, index, 0);
        else if (!atlas_answers_loss(n, rc))
            sim_fail(w, "node %u: schedule %s cannot be read: %s", c->node + 1, name, err_name(rc));
    }
    sim_call_end(c);
}

void sim_client_show_schedule(struct sim_client *cl, struct sim_node *n) {
    struct world *w = cl->world;
    struct mono deadline;
    struct sim_call *c = sim_call_begin(cl, n, &deadline);
    struct history_op *op;

    c->job_seq = rng_below(&w->rng, w->schedules); /* selects the schedule name */
    c->history = checker_history_call(w, cl->slot, HISTORY_SHOW);
    op = checker_history_op(w, c->history);
    if (op)
        op->name = checker_history_name(w, 's', c->job_seq);
    if (replica_read(n->replica, deadline, show_done, c) != 0)
        sim_call_end(c);
}

void sim_client_keep_schedules(struct sim_client *cl, struct sim_node *n) {
    unsigned flags = 0;
    struct bytes *command;
    struct mono deadline;
    struct sim_call *c;

    command = sim_schedules_draw(n, &flags);
    if (!command)
        return;
    c = sim_call_begin(cl, n, &deadline);
    c->history = checker_history_schedule(cl->world, cl->slot, command);
    cl->in_flight++;
    if (replica_propose(n->replica, command, flags, deadline, schedule_done, c) != 0) {
        cl->in_flight--;
        checker_history_failed(cl->world, c->history);
        sim_call_end(c);
    }
}
