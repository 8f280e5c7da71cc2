/* The scenario of many jobs at once. */
#include "sim/checkers/checker_model.h"
#include "sim/faults/topology_internal.h"

#define ROUNDS 3
#define JOBS 700 /* of a round: twice as many transitions */
#define SETTLE_TIMEOUTS 20

void topology_crowd_draw(struct world *w) {
    w->node_options.wal.segment_bytes = 128 * 1024;
    w->node_options.log_bytes_kept = 0;
}

/* Thousands of jobs come and go while nobody watches; then the watchers go on where they were. */
void topology_crowd(struct world *w) {
    struct checker_model *c = w->checker.model;
    struct sim_client *cl = &w->clients[0];
    unsigned first = w->ops_count;

    c->asleep = true;
    w->idle = true;
    for (unsigned i = 0; i < ROUNDS && !w->failed; i++) {
        struct sim_node *n = topology_leader(w);

        if (!n)
            break;
        sim_client_submit_many(cl, n, JOBS);
        sim_node_turn(n);
        topology_wait(w, 2);
        if (n->up && !w->failed)
            sim_client_cancel_many(cl, n, first);
        sim_node_turn(n);
        topology_wait(w, 2);
    }
    c->asleep = false;
    w->idle = false;
    topology_hold(w, SETTLE_TIMEOUTS);
}
