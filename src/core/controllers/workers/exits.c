/* Keeps the exits of polling workers until the cluster has removed those workers. See exits.h.
 *
 * A follower repeats its exits to the leader, because messages can be lost and the leader can
 * change. An exit is dropped a lease after worker.lost_after. Most attempts have been lost by then
 * anyway, and a worker that closed its lifeline by mistake is then protected again. Thread: the
 * loop. */
#include "core/controllers/workers/exits.h"

#include "base/array.h"
#include "core/controllers/controllers.h"
#include "core/controllers/workers/beats.h"
#include "core/controllers/workers/leases.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPEAT_MS 250

struct worker_exit {
    uint64_t incarnation;
    struct mono until;
    char worker_id[FSM_WORKER_ID_BYTES_MAX + 1];
};

struct exits {
    struct worker_exit *items; /* owned */
    size_t count, cap;
    struct mono repeat_at;
    bool has_seen_leader;
};

static struct exits *exits_of(const struct replica *r) {
    return controller_state(r, &exits_controller);
}

/* Returns the polling worker with this id and incarnation, or NULL. */
static const struct fsm_worker *find_worker(const struct replica *r, const char *worker_id,
                                            uint64_t incarnation) {
    const struct fsm_worker *w = fsm_worker_find(replica_fsm(r), worker_id);

    return w && w->poll_hash != 0 && w->incarnation == incarnation ? w : NULL;
}

bool exits_has(const struct replica *r, const char *worker_id, uint64_t incarnation) {
    const struct exits *all = exits_of(r);

    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].incarnation == incarnation &&
            strcmp(all->items[i].worker_id, worker_id) == 0)
            return true;
    return false;
}

bool exits_may_be_missing(const struct replica *r) {
    return !exits_of(r)->has_seen_leader;
}

void exits_add(struct replica *r, const char *worker_id, uint64_t incarnation) {
    const struct replica_options *o = replica_settings(r);
    struct exits *all = exits_of(r);
    struct worker_exit *x;

    if (!find_worker(r, worker_id, incarnation) || exits_has(r, worker_id, incarnation) ||
        all->count == FSM_WORKERS_MAX || ARRAY_RESERVE(all->items, all->cap, all->count + 1) < 0)
        return;
    replica_wake(r);
    x = &all->items[all->count++];
    x->incarnation = incarnation;
    x->until = mono_add_ns(replica_iteration_at(r), o->worker_lease_ns + o->worker_lost_after_ns);
    (void) snprintf(x->worker_id, sizeof(x->worker_id), "%s", worker_id);
    leases_suspend(r, worker_id);
    leases_check(r);
}

static void iterate(struct replica *r) {
    struct exits *all = exits_of(r);
    const struct mono now = replica_iteration_at(r);
    size_t kept = 0;

    all->has_seen_leader |=
        raft_role(replica_raft(r)) == RAFT_LEADER ? replica_leads(r) : replica_leader(r) != 0;
    if (all->count == 0 || !mono_reached(now, all->repeat_at))
        return;
    all->repeat_at = mono_add_ms(now, REPEAT_MS);
    for (size_t i = 0; i < all->count; i++) {
        const struct worker_exit *x = &all->items[i];
        const struct fsm_worker *w = find_worker(r, x->worker_id, x->incarnation);

        if (!w || mono_reached(now, x->until))
            continue;
        if (raft_role(replica_raft(r)) != RAFT_LEADER)
            beats_report_exit(r, w);
        all->items[kept++] = *x;
    }
    all->count = kept;
}

static struct mono deadline(const struct replica *r) {
    return exits_of(r)->count > 0 ? exits_of(r)->repeat_at : MONO_NEVER;
}

static void on_message(struct replica *r, _unused_ uint64_t from,
                       const Chronos__Internal__V1__PeerMessage *m) {
    for (size_t i = 0; i < m->n_worker_beats; i++)
        if (m->worker_beats[i]->exited && replica_is_leader(r))
            exits_add(r, m->worker_beats[i]->worker_id, m->worker_beats[i]->incarnation);
}

static void exits_free(struct replica *r) {
    free(exits_of(r)->items);
}

const struct controller exits_controller = {.state_bytes = sizeof(struct exits),
                                            .kept_bytes = sizeof(struct exits),
                                            .free = exits_free,
                                            .iterate = iterate,
                                            .deadline = deadline,
                                            .message = on_message};
