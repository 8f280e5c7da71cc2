/* Applies an operator's drain to the sessions of workers (ADR-0022).
 *
 * The drain of a node affects only the workers of its host. The node marks every other worker as
 * remote when it registers, and asks it to move by ending its session. Thread: the loop. */
#include "core/controllers/workers/session_internal.h"

#include "base/address.h"
#include "base/words.h"
#include "core/fsm/record.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Sessions are ended for this long, because a worker may know this node by several addresses. One
 * that returns later cannot reach another node, and stays. */
#define MOVE_MS 2000
#define CONNECT_MS 4000 /* the longest time that a worker spends on an address that is silent */
#define NO_TIMEOUT_MS (3650LL * 24 * 3600 * 1000) /* see NodeDrain.timeout_ms */
#define RECORD_ARENA_BYTES (8 * 1024 * 1024)
/* The value of told_drain_until_ms while a drain without a timeout is stopping daemons. */
#define UNTIL_DAEMONS_STOP (-1)

void worker_session_set_host(struct worker_session *s, const char *name, bool is_local) {
    (void) snprintf(s->node_host, sizeof(s->node_host), "%s", name);
    s->is_local = is_local;
}

/* Returns true if another member runs on this host, whose workers then belong to neither node. */
static bool shares_host(const struct replica *r) {
    const struct raft_config *c = raft_config_latest(replica_raft(r));
    const struct raft_member *self = raft_config_find(c, replica_settings(r)->id);
    struct address own, other;

    if (!self || address_parse(self->address, &own, NULL) != 0)
        return false;
    for (const struct raft_member *m = c->members; m < c->members + c->count; m++)
        if (m != self && address_parse(m->address, &other, NULL) == 0 &&
            (address_is_loopback(m->address) || strcmp(own.host, other.host) == 0))
            return true;
    return false;
}

uint64_t worker_embedded_node(const char *worker_id) {
    const char *digits = worker_id + strlen("node");

    if (strncmp(worker_id, "node", strlen("node")) != 0 || digits[0] == '0' ||
        digits[strspn(digits, "0123456789")] != '\0')
        return 0;
    return strtoull(digits, NULL, 10);
}

/* Both the name and the address must match: cloned machines can have the same name, and a proxy on
 * this host makes every connection local. */
bool session_is_remote(const struct worker_session *s, const Chronos__V1__WorkerHello *h) {
    char host[sizeof(s->node_host)];

    if (!s->node_host[0] || worker_embedded_node(h->worker_id) == replica_settings(s->replica)->id)
        return false;
    return !words_value(h->abilities, "host:", host, sizeof(host)) ||
           strcmp(host, s->node_host) != 0 || !s->is_local || shares_host(s->replica);
}

void sessions_start_moving(struct replica *r) {
    sessions_of(r)->move_until = mono_add_ms(replica_iteration_at(r), MOVE_MS);
}

/* Returns true if this node is drained, another one is not, and the attempts of @w would survive
 * even if it could reach none of the others. */
static bool should_move(const struct replica *r, const struct fsm_worker *w) {
    const struct raft_config *c = raft_config_latest(replica_raft(r));
    const struct fsm_node *self = fsm_node_find(replica_fsm(r), w->node_id);
    const int64_t away_ms = (int64_t) (replica_settings(r)->worker_heartbeat_ns / NS_PER_MS) +
                            (int64_t) c->count * CONNECT_MS;
    bool has_target = false;

    if (mono_reached(replica_iteration_at(r), sessions_of(r)->move_until) || !w->tells_gone ||
        !self || !self->draining)
        return false;
    for (const struct fsm_job *j = w->first_job; j; j = j->worker_next)
        if (fsm_job_lost_after_ms(j) >= 0 && fsm_job_lost_after_ms(j) < away_ms)
            return false;
    for (const struct fsm_node *n = fsm_node_first(replica_fsm(r)); n; n = n->next)
        has_target = has_target || (!n->removed && !n->draining);
    return has_target;
}

/* Returns true if @w has jobs, and all of them are runs of mirrored @reboot entries. */
static bool has_only_daemons(struct replica *r, const struct fsm_worker *w) {
    for (const struct fsm_job *j = w->first_job; j; j = j->worker_next) {
        _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES};
        const struct fsm_schedule *s =
            j->schedule_seq ? fsm_schedule_by_seq(replica_fsm(r), j->schedule_seq) : NULL;
        struct record_job rec;

        if (!s || (s->boot_worker == 0 && !s->boot_retired) ||
            fsm_read_job_flat(replica_fsm(r), j->seq, &arena, &rec) != 0 ||
            !jobs_is_entry(rec.spec))
            return false;
    }
    return w->first_job;
}

/* Returns NodeDrain.timeout_ms for a drain that ends at @until_ms. */
static int64_t timeout_ms_of(struct replica *r, int64_t until_ms) {
    if (until_ms == UNTIL_DAEMONS_STOP)
        return (int64_t) (replica_settings(r)->drain_timeout_ns / NS_PER_MS);
    return MIN(MAX(until_ms - replica_wall(r).ms, (int64_t) 0), NO_TIMEOUT_MS);
}

void session_drain_tell(struct worker_session *s) {
    struct replica *r = s->replica;
    const struct fsm_worker *w =
        s->state == SESSION_ACTIVE ? fsm_worker_find(replica_fsm(r), s->worker_id) : NULL;
    Chronos__V1__NodeDrain drain = CHRONOS__V1__NODE_DRAIN__INIT;
    int64_t until_ms;

    if (!w)
        return;
    drain.on = w->draining;
    until_ms = w->drain_until_ms;
    /* Daemons never finish. They are stopped last, because the other jobs may need them. */
    if (until_ms == FSM_DRAIN_FOREVER && has_only_daemons(r, w))
        until_ms = UNTIL_DAEMONS_STOP;
    if (s->is_remote && !drain.on && should_move(r, w)) {
        worker_session_end(s, CODE_UNAVAILABLE, "this node is drained; connect to another node");
        return;
    }
    if (drain.on == s->told_drain && (!drain.on || until_ms == s->told_drain_until_ms))
        return;
    s->told_drain = drain.on;
    s->told_drain_until_ms = until_ms;
    drain.timeout_ms = drain.on ? timeout_ms_of(r, until_ms) : 0;
    worker_session_send(s, &NODE_MESSAGE(DRAIN, drain, &drain).base);
}
