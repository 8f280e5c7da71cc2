/* Checkers of what a leader has to do by itself, without being asked: end leases (J13), give jobs
 * that wait to workers that are free (J20), hand over when its node is drained.
 *
 * Each is a matter of time, and time alone says little here: a disk or a quorum may be slow. So a
 * duty counts as neglected when nothing is on its way that could be it: the leader has applied all
 * of its log, the duty is open, and the same was true a while ago. (In between it hands over, so
 * that nothing is proposed for an election timeout.) Thread: one. */
#include "sim/checkers/checker_model.h"

#include "lib/codec/wire.h"
#include "core/controllers/workers/leases.h"
#include "core/controllers/workers/worker_session.h"
#include "core/node/controller.h"

#include <string.h>

#include "chronos/internal/v1/peer.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"

#define BACKLOG_JOBS 500
#define NEGLECTED_NS (NS_PER_S)
#define HAND_OVER_NS (3 * NS_PER_S) /* tried every half second */
#define NEAR_NS (200 * NS_PER_MS)
#define LEASE_SLACK_NS (300 * NS_PER_MS) /* it is looked at again after 100 ms, perhaps */

/* ---- which workers it believes in ------------------------------------------------------------ */

struct believed {
    bool known;
    uint64_t alive; /* bits of worker slots */
};

static void take_status(void *arg, enum replica_status status, struct slice packed) {
    struct believed *b = arg;
    Chronos__V1__GetClusterStatusResponse *s;

    if (status != REPLICA_OK)
        return;
    s = chronos__v1__get_cluster_status_response__unpack(NULL, packed.len, packed.data);
    if (!s)
        return;
    b->known = true;
    for (size_t i = 0; i < s->n_workers; i++)
        if (s->workers[i]->is_alive && s->workers[i]->n_tasks == 0)
            b->alive |= 1ULL << checker_worker_slot(s->workers[i]->id);
    chronos__v1__get_cluster_status_response__free_unpacked(s, NULL);
}

static bool believed_by(const struct sim_node *n, struct believed *ret) {
    *ret = (struct believed){0};
    return replica_cluster_status(n->replica, REPLICA_VIEW_LOCAL, MONO_NEVER, take_status, ret) ==
               0 &&
           ret->known;
}

/* ---- open duties ----------------------------------------------------------------------------- */

/* The duty @key (0 = none) is open now. True when it was @ns ago, too. */
static bool open_for(struct sim_duty *d, uint64_t key, uint64_t now, uint64_t ns) {
    if (d->key != key) {
        *d = (struct sim_duty){.key = key, .since = now};
    }
    return key != 0 && now - d->since > ns;
}

static bool neglected(struct sim_duty *d, uint64_t key, uint64_t now) {
    return open_for(d, key, now, NEGLECTED_NS);
}

/* One that stops in good order is none, whether the leader knows it yet or not; nor is one that has
 * started anew and waits for its welcome, perhaps at a node that was cut off. A worker whose
 * deliveries keep failing may be suspended. */
static bool has_room(const struct sim_node *n, const struct fsm_worker *k, bool http) {
    const struct sim_worker *wk = &n->world->workers[checker_worker_slot(k->id)];

    return !k->tasks && !k->lost && !k->apart && !k->draining && !fsm_worker_is_spent(k, 0) &&
           !fsm_worker_is_full(k, http) && !wk->stopping && wk->welcomed &&
           (wk->lost_deliveries < SIM_DELIVERIES_LOST_MAX || !leases_trouble(n->replica, k));
}

/* Returns true if one of @workers, a set of bits, has a free slot and suits @j. */
static bool any_has_room(const struct sim_node *n, const struct jm_job *j, uint64_t workers) {
    const struct job_model *m = n->world->checker.model->jobs;
    const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica));

    while (k && (!has_room(n, k, j->spec.wants.http && k->http_slots > 0) ||
                 !(workers >> checker_worker_slot(k->id) & 1) ||
                 !jm_suits(m, job_model_worker(m, k->id), j)))
        k = k->next;
    return k != NULL;
}

static bool any_worker_has_room(const struct sim_node *n) {
    const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica));

    while (k && !has_room(n, k, /* http= */ false) && !has_room(n, k, /* http= */ true))
        k = k->next;
    return k != NULL;
}

/* Returns true if whatever keeps @a from starting also applies to @b. */
static bool are_alike(const struct jm_job *a, const struct jm_job *b) {
    const struct jm_wants *x = &a->spec.wants, *y = &b->spec.wants;

    return a->schedule_seq == b->schedule_seq && a->repeated_run == b->repeated_run &&
           a->queue_hash == b->queue_hash && a->spec.place.key_hash == b->spec.place.key_hash &&
           a->refusals + b->refusals == 0 && strcmp(x->host, y->host) == 0 &&
           strcmp(x->task, y->task) == 0 && strcmp(x->require, y->require) == 0 &&
           strcmp(x->user, y->user) == 0 && x->memory == y->memory && x->cpus == y->cpus &&
           x->tasks == y->tasks && x->container == y->container && x->http == y->http &&
           x->step == y->step && x->each == y->each;
}

/* Returns the oldest job that the model allows to start now, however many others are ahead of it.
 * A restored cluster holds back the jobs of its backup for a while, because they may still be
 * running on the workers of the old cluster. */
static const struct jm_job *first_runnable(struct world *w, const struct sim_node *n,
                                           uint64_t now) {
    const struct job_model *m = checker_model_at(w, replica_applied(n->replica));
    bool held = w->restored && now < n->leads_at + w->lost_after_ns;
    const struct jm_job *j, *blocked = NULL;
    int64_t now_ms = replica_wall(n->replica).ms;
    size_t passed = 0;
    bool closed = false;

    if (!m || m->work_paused || !any_worker_has_room(n))
        return NULL;
    for (j = m->waiting; j; j = j->next, passed++) {
        if ((held && j->seq <= w->restored_index) || (blocked && are_alike(blocked, j)))
            continue;
        blocked = j;
        if (!any_has_room(n, j, UINT64_MAX))
            continue;
        if (!jm_queue_closed(m, j, now_ms))
            break;
        closed = true;
    }
    if (closed)
        sim_count(w, SIM_STAT_QUEUES_CLOSED);
    if (passed > BACKLOG_JOBS)
        sim_count(w, SIM_STAT_BACKLOGS_PASSED);
    return j;
}

/* Returns the set of workers for whose first heartbeat the leader @n may still wait (ADR-0005). The
 * heartbeat that another node sends can be lost, and an ephemeral worker sends its own. Any other
 * worker that is connected to the leader itself must receive jobs at once. */
static uint64_t unheard_workers(const struct sim_node *n) {
    uint64_t workers = 0;

    for (const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica)); k; k = k->next)
        if (!k->tasks && !k->apart && !leases_alive(n->replica, k) &&
            (k->ephemeral || !sessions_find(n->replica, k->id)))
            workers |= 1ULL << checker_worker_slot(k->id);
    return workers;
}

/* J18: a runnable job starts within two seconds if a suitable worker has a free slot. The leader
 * must also consider that worker alive. Asking it wakes it, so that is not done in every turn. */
static void check_waiting(struct world *w, struct sim_node *n, uint64_t now) {
    const struct jm_job *j = first_runnable(w, n, now);
    struct believed b;

    if (!neglected(&n->waits, j ? j->seq : 0, now) || !j)
        return;
    n->waits.since = now;
    if (!believed_by(n, &b) || !any_has_room(n, j, b.alive & ~unheard_workers(n)))
        n->waits.seen = 0;
    else if (n->waits.seen++ > 0)
        sim_fail(w, "leader %u leaves job %llu waiting beside a free worker", n->slot + 1,
                 (unsigned long long) j->seq);
}

/* The shortest silence that has to cost @k something: itself, or then a job that may run again. */
static uint64_t borne_ns(const struct world *w, const struct fsm_worker *k) {
    int64_t least_ms = INT64_MAX / (int64_t) NS_PER_MS / 2;

    if (!k->lost)
        return w->lease_ns;
    for (const struct fsm_job *j = k->first_job; j; j = j->worker_next)
        if (j->lost_not_before_ms == 0)
            least_ms = MIN(least_ms, j->lost_after_ms);
    return (uint64_t) least_ms * NS_PER_MS;
}

/* J13: "a worker that is silent for a whole lease loses its attempts", each when it is due. */
static void check_leases(struct world *w, struct sim_node *n, uint64_t now) {
    for (const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica)); k; k = k->next) {
        unsigned slot = checker_worker_slot(k->id);
        uint64_t heard = MAX(n->leads_at, MAX(n->registered_at[slot], n->heard_at[slot]));
        bool over = !k->apart && now > heard + borne_ns(w, k) + LEASE_SLACK_NS;

        if (!k->tasks && neglected(&n->silent[slot], over ? heard : 0, now))
            sim_fail(w,
                     "leader %u: worker %s is silent for %llu ms and not lost, its lease is "
                     "%llu ms, it runs %u",
                     n->slot + 1, k->id, (unsigned long long) ((now - heard) / NS_PER_MS),
                     (unsigned long long) (w->lease_ns / NS_PER_MS), k->running);
    }
}

/* J13: the tasks of a polling worker whose exit the leader has seen move when its lease expires.
 * A new leader gives every worker a new lease, even one that is already lost. */
static void check_exits(struct world *w, struct sim_node *n, uint64_t now) {
    for (unsigned i = 0; i < SIM_POLLERS; i++) {
        const struct sim_exit *x = &n->exits[i];
        const struct fsm_worker *k = fsm_worker_find(replica_fsm(n->replica), x->worker_id);
        const bool is_due = k && k->running > 0 && x->life == n->life &&
                            now < x->at + w->lost_after_ns &&
                            ((k->lost && now >= n->leads_at + w->lease_ns) ||
                             leases_silent(n->replica, k, (int64_t) (w->lease_ns / NS_PER_MS)));

        if (open_for(&n->exited[i], is_due ? x->at : 0, now, LEASE_SLACK_NS))
            sim_fail(w, "leader %u: worker %s has exited, and keeps its tasks beyond its lease",
                     n->slot + 1, k->id);
    }
}

/* A voter that is not drained, has all of the log and was heard just now. */
static bool successor_near(const struct world *w, const struct sim_node *n, uint64_t now) {
    const struct raft *r = replica_raft(n->replica);
    const struct raft_config *c = raft_config_latest(r);

    for (size_t i = 0; i < c->count; i++) {
        const struct fsm_node *rec = fsm_node_find(replica_fsm(n->replica), c->members[i].id);
        struct raft_peer_status st;

        if (c->members[i].id != n->slot + 1 && c->members[i].flags & RAFT_MEMBER_VOTER && rec &&
            !rec->draining && w->links[n->slot][c->members[i].id - 1].told_up &&
            raft_peer_status(r, c->members[i].id, &st) == 0 && st.match == raft_last_index(r) &&
            now - st.last_contact.ns < NEAR_NS)
            return true;
    }
    return false;
}

static void check_hands_over(struct world *w, struct sim_node *n, uint64_t now) {
    const struct fsm_node *self = fsm_node_find(replica_fsm(n->replica), n->slot + 1);
    bool must = self && self->draining && successor_near(w, n, now);

    if (open_for(&n->hands_over, must ? raft_term(replica_raft(n->replica)) : 0, now, HAND_OVER_NS))
        sim_fail(w, "node %u leads on although it is drained", n->slot + 1);
}

void checker_duties(struct world *w, struct sim_node *n) {
    const struct raft *r = replica_raft(n->replica);
    uint64_t now = sim_clock_mono(n).ns;

    /* Duties count from when a leader has its state. After a start it knows no worker before. */
    if (!replica_leads(n->replica) || n->leads_term != raft_term(r)) {
        n->leads_term = replica_leads(n->replica) ? raft_term(r) : 0;
        n->leads_at = now;
        n->waits = n->hands_over = (struct sim_duty){0};
        memset(n->silent, 0, sizeof(n->silent));
        memset(n->exited, 0, sizeof(n->exited));
        return;
    }
    if (w->failed || raft_last_index(r) != replica_applied(n->replica))
        return;
    check_waiting(w, n, now);
    check_leases(w, n, now);
    check_exits(w, n, now);
    check_hands_over(w, n, now);
}

/* ---- signs of life --------------------------------------------------------------------------- */

void checker_heard(struct sim_node *n, unsigned worker) {
    n->heard_at[worker] = sim_clock_mono(n).ns;
}

/* Few messages have, and unpacking all of them would cost worlds much of their time. */
static bool has_beats(struct slice payload) {
    enum { FIELD_WORKER_BEATS = 5 };
    struct wire_reader fields = wire_reader_of(payload);
    struct wire_field f;

    while (wire_next(&fields, &f) == 0)
        if (f.number == FIELD_WORKER_BEATS)
            return true;
    return false;
}

void checker_heard_from(struct world *w, struct sim_node *n, struct slice payload) {
    const Chronos__Internal__V1__PeerMessage *m;

    if (n->leads_term == 0)
        return; /* it begins all leases anew when it leads */
    if (!has_beats(payload))
        return;
    arena_clear(&w->arena);
    m = chronos__internal__v1__peer_message__unpack(arena_pb(&w->arena), payload.len, payload.data);
    for (size_t i = 0; m && i < m->n_worker_beats; i++)
        if (strncmp(m->worker_beats[i]->worker_id, "app-", strlen("app-")) != 0)
            checker_heard(n, checker_worker_slot(m->worker_beats[i]->worker_id));
}

/* ---- the end --------------------------------------------------------------------------------- */

void checker_duties_final(struct world *w) {
    for (unsigned i = 0; i < w->nodes_count && !w->failed; i++) {
        const struct sim_node *n = &w->nodes[i];
        struct believed b;

        if (!n->up || !sim_world_counts(w, n))
            continue;
        if (!n->bulk_jobs.head && sim_kv_staged(n->kv))
            sim_fail(w, "node %u keeps a staged state that nobody will finish", i + 1);
        if (raft_role(replica_raft(n->replica)) != RAFT_LEADER || !believed_by(n, &b))
            continue;
        for (unsigned k = 0; k < w->workers_count; k++)
            if (w->workers[k].up && w->workers[k].welcomed && w->workers[k].session &&
                sim_world_counts(w, &w->nodes[w->workers[k].node]) && /* a removed one is deaf */
                !(b.alive >> checker_worker_slot(w->workers[k].id) & 1))
                sim_fail(w, "leader %u takes worker %s for dead, which beats", i + 1,
                         w->workers[k].id);
    }
}
