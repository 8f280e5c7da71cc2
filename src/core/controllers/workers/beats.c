/* Acknowledges worker heartbeats on the leader.
 *
 * An acknowledgment renews the worker's lease, during which the worker may start its assigned jobs.
 * Only the current leader, which times the leases, may therefore send one. A partitioned leader
 * keeps running briefly after a new leader has started timing the lease. If it acknowledged
 * heartbeats, the worker's lease would outlast the time that the new leader waits before
 * reassigning the job.
 *
 * The leader therefore first confirms its leadership with a quorum, once for all queued heartbeats.
 * It need not wait until the entries of its own term are applied: only the leader ends the lease of
 * a live worker, and leases_hold() is false from that proposal on. Thread: the loop. */
#include "core/controllers/workers/beats.h"

#include "core/controllers/controllers.h"
#include "core/controllers/workers/deliveries.h"
#include "core/controllers/workers/leases.h"
#include "core/controllers/workers/worker_session.h"
#include "base/array.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FIELD_BEAT 5
#define FIELD_BEAT_ACK 6
/* Maximum number of queued heartbeats. A worker rarely has more than one in the queue. */
#define BEATS_MAX FSM_WORKERS_MAX

struct beat {
    uint64_t node; /* the node that the worker is connected to */
    uint64_t incarnation, sequence;
    bool draining;
    char worker_id[FSM_WORKER_NAME_BYTES_MAX + 1];
};

struct beats {
    struct beat *items; /* owned */
    size_t cap;
    uint64_t term; /* term of the last leadership check */
    size_t count;
    /* The number of items, from the start of the queue, that wait for the leadership check in
     * progress. */
    size_t asked;
};

static struct beats *beats_of(const struct replica *r) {
    return controller_state(r, &beats_controller);
}

static void answer(struct replica *r, const struct beat *x) {
    Chronos__Internal__V1__WorkerBeat ack = CHRONOS__INTERNAL__V1__WORKER_BEAT__INIT;

    if (!leases_hold(r, x->worker_id, x->incarnation))
        return; /* the worker was lost in the meantime */
    /* The acknowledgment tells a stopping worker that it will get no more jobs, so mark its lease
     * as draining first. Marking it when the heartbeat arrived is not enough: the lease may have
     * been created later, while the heartbeat was queued during an election or before the worker's
     * registration was applied. */
    if (x->draining)
        leases_drain(r, x->worker_id);
    leases_confirm(r, x->worker_id);
    /* The cast is safe because serializing the message does not modify the string. */
    ack.worker_id = (char *) (uintptr_t) x->worker_id;
    ack.incarnation = x->incarnation;
    ack.sequence = x->sequence;
    ack.stalled = deliveries_are_suspended(r, lease_find(r, x->worker_id));
    if (x->node == replica_settings(r)->id)
        worker_session_beaten(r, &ack);
    else
        replica_tell_peer(r, x->node, FIELD_BEAT_ACK, &ack.base);
}

static void on_confirmed(void *arg, enum replica_status status, _unused_ uint64_t index) {
    struct replica *r = arg;
    struct beats *b = beats_of(r);
    size_t asked = b->asked;

    b->asked = 0;
    /* If the term has changed, another leader may have confirmed the check, so it proves nothing
     * about this node. */
    for (size_t i = 0; i < asked && status == REPLICA_OK && replica_is_leader(r) &&
                       raft_term(replica_raft(r)) == b->term;
         i++)
        answer(r, &b->items[i]);
    ASSERT(asked <= b->count);
    b->count -= asked;
    memmove(b->items, b->items + asked, b->count * sizeof(*b->items));
    if (b->count > 0)
        replica_want_iteration(r);
}

static void iterate(struct replica *r) {
    struct beats *b = beats_of(r);

    if (b->count == 0 || b->asked > 0)
        return;
    if (!replica_is_leader(r)) {
        b->count = 0;
        return;
    }
    b->term = raft_term(replica_raft(r));
    if (replica_confirm_leader(r, on_confirmed, r) == 0)
        b->asked = b->count;
    else
        /* Too many reads are pending, or memory ran out. Drop the heartbeats; the workers will send
         * new ones soon. */
        b->count = 0;
}

void beats_take(struct replica *r, uint64_t node, const char *worker_id, uint64_t incarnation,
                uint64_t sequence, bool draining) {
    struct beats *b = beats_of(r);

    if (b->count == BEATS_MAX)
        return;
    if (ARRAY_RESERVE(b->items, b->cap, b->count + 1) < 0)
        return;
    b->items[b->count] = (struct beat){
        .node = node, .incarnation = incarnation, .sequence = sequence, .draining = draining};
    (void) snprintf(b->items[b->count++].worker_id, sizeof(b->items->worker_id), "%s", worker_id);
    replica_want_iteration(r);
}

void beats_forward(struct replica *r, const char *worker_id, uint64_t incarnation,
                   const Chronos__V1__WorkerHeartbeat *h, struct beat_delivery delivery) {
    Chronos__Internal__V1__WorkerBeat beat = CHRONOS__INTERNAL__V1__WORKER_BEAT__INIT;

    beat.worker_id = (char *) (uintptr_t) worker_id; /* serializing does not modify it */
    beat.incarnation = incarnation;
    beat.sequence = h->sequence;
    beat.draining = h->draining;
    beat.trouble = h->trouble;
    beat.crontab_problem = h->crontab_problem;
    beat.cron_held = h->cron_held;
    beat.mail_problem = h->mail_problem;
    beat.certificate_problem = h->certificate_problem;
    beat.forward_problem = h->forward_problem;
    beat.forward_waiting = h->forward_waiting;
    beat.forward_lost = h->forward_lost;
    beat.position = delivery.position;
    beat.repeats = delivery.repeats;
    if (raft_role(replica_raft(r)) != RAFT_LEADER) {
        replica_tell_peer(r, replica_leader(r), FIELD_BEAT, &beat.base);
        return;
    }
    leases_beat(r, &beat);
    if (!beat.repeats)
        beats_take(r, replica_settings(r)->id, worker_id, incarnation, h->sequence, h->draining);
}

void beats_report_copy(struct replica *r, const struct fsm_worker *w, char *host) {
    Chronos__Internal__V1__WorkerBeat beat = CHRONOS__INTERNAL__V1__WORKER_BEAT__INIT;

    beat.worker_id = w->id;
    beat.incarnation = w->incarnation;
    beat.copy = host;
    if (raft_role(replica_raft(r)) == RAFT_LEADER)
        leases_beat(r, &beat);
    else
        replica_tell_peer(r, replica_leader(r), FIELD_BEAT, &beat.base);
}

void beats_report_exit(struct replica *r, const struct fsm_worker *w) {
    Chronos__Internal__V1__WorkerBeat beat = CHRONOS__INTERNAL__V1__WORKER_BEAT__INIT;

    beat.worker_id = w->id;
    beat.incarnation = w->incarnation;
    beat.exited = true;
    replica_tell_peer(r, replica_leader(r), FIELD_BEAT, &beat.base);
}

/* Frees the queue and resets the state, because on_confirmed() may still be called. */
static void done(struct replica *r) {
    free(beats_of(r)->items);
    *beats_of(r) = (struct beats){0};
}

const struct controller beats_controller = {.state_bytes = sizeof(struct beats),
                                            .kept_bytes = offsetof(struct beats, count),
                                            .free = done,
                                            .iterate = iterate};
