/* Drains ordered by an operator: leadership moves away.
 *
 * What is drained stands in the state machine (Drain command), so every node acts on its own part:
 * the leader, when its own node is drained, hands over to a voter that is not; a node tells the
 * workers whose streams end here (session_drain.c). The scheduler gives them nothing by itself.
 * Thread: the loop. */
#include "core/controllers/drain.h"

#include "core/controllers/duties.h"

#define DRAIN_RETRY_MS 500

struct drain {
    struct mono retry_at; /* MONO_NEVER: this node is not drained, or does not lead */
};

static struct drain *drain_of(const struct replica *r) {
    return replica_duty_state(r, &drain_duty);
}

int64_t drain_timeout_ms(const struct replica *r) {
    return (int64_t) (replica_settings(r)->drain_timeout_ns / NS_PER_MS);
}

static int drain_init(struct replica *r) {
    drain_of(r)->retry_at = MONO_NEVER;
    return 0;
}

static void drain_turn(struct replica *r) {
    const struct fsm_node *self = fsm_node_find(replica_fsm(r), replica_settings(r)->id);
    struct drain *d = drain_of(r);
    uint64_t to;

    if (!replica_leads(r) || !self || !self->draining) {
        d->retry_at = MONO_NEVER;
        return;
    }
    if (d->retry_at.ns != MONO_NEVER.ns && !mono_reached(replica_turn_at(r), d->retry_at))
        return;
    d->retry_at = mono_add_ms(replica_turn_at(r), DRAIN_RETRY_MS);
    to = replica_successor(r);
    if (to == 0)
        return; /* nobody else can: it leads on */
    log_info(replica_env(r)->log, "node is drained; transferring leadership", "node=%llu to=%llu",
             (unsigned long long) self->id, (unsigned long long) to);
    replica_transfer_leadership(r, to);
}

static struct mono drain_deadline(const struct replica *r) {
    return drain_of(r)->retry_at;
}

const struct replica_duty drain_duty = {.state_bytes = sizeof(struct drain),
                                        .init = drain_init,
                                        .turn = drain_turn,
                                        .deadline = drain_deadline};
