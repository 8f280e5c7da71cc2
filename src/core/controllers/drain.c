/* Transfers leadership away from a node that an operator has drained.
 *
 * Drains are stored in the state machine (the Drain command), so each node acts on them
 * independently. If the leader's own node is drained, it transfers leadership to a voter that is
 * not. Each node notifies its connected workers (session_drain.c), and the scheduler stops
 * assigning jobs to drained workers. Thread: the loop. */
#include "core/controllers/controllers.h"

#define DRAIN_RETRY_MS 500

struct drain {
    /* When to try the leadership transfer again. MONO_NEVER unless this node is the leader and is
     * drained. */
    struct mono retry_at;
};

static struct drain *drain_of(const struct replica *r) {
    return controller_state(r, &drain_controller);
}

static int drain_init(struct replica *r) {
    drain_of(r)->retry_at = MONO_NEVER;
    return 0;
}

static void drain_iterate(struct replica *r) {
    const struct fsm_node *self = fsm_node_find(replica_fsm(r), replica_settings(r)->id);
    struct drain *d = drain_of(r);
    uint64_t to;

    if (!replica_leads(r) || !self || !self->draining) {
        d->retry_at = MONO_NEVER;
        return;
    }
    if (d->retry_at.ns != MONO_NEVER.ns && !mono_reached(replica_iteration_at(r), d->retry_at))
        return;
    d->retry_at = mono_add_ms(replica_iteration_at(r), DRAIN_RETRY_MS);
    to = replica_successor(r);
    if (to == 0)
        return; /* no node can take over, so remain the leader */
    log_info(replica_env(r)->log, "node is drained; transferring leadership", "node=%llu to=%llu",
             (unsigned long long) self->id, (unsigned long long) to);
    replica_transfer_leadership(r, to);
}

static struct mono drain_deadline(const struct replica *r) {
    return drain_of(r)->retry_at;
}

const struct controller drain_controller = {.state_bytes = sizeof(struct drain),
                                            .init = drain_init,
                                            .iterate = drain_iterate,
                                            .deadline = drain_deadline};
