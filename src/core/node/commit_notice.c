#include "core/node/commit_notice.h"

#include "core/node/replica_internal.h"

#define BODY(x) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##x

/* ---- on a follower --------------------------------------------------------------------------- */

bool commit_notice_has_clients(const struct replica *r, struct mono now) {
    return r->notice.calls > 0 || !mono_reached(now, r->notice.clients_until);
}

void replica_call_started(struct replica *r) {
    struct peer *leader = peer_find(r, raft_leader(r->raft));

    if (leader && !commit_notice_has_clients(r, replica_now(r))) {
        r->notice.awaited_until = mono_add_ms(replica_now(r), 2 * COMMIT_NOTICE_DELAY_MS);
        leader->send_facts = true; /* any message without the mark would do */
        r->wants_turn = true;
    }
    r->notice.calls++;
}

void replica_call_ended(struct replica *r) {
    ASSERT(r->notice.calls > 0);
    r->notice.calls--;
    r->notice.clients_until = mono_add_ms(replica_now(r), COMMIT_NOTICE_CLIENTS_MS);
}

bool replica_awaits_notice(const struct replica *r) {
    return fsm_applied_index(r->fsm) < raft_last_index(r->raft) && !replica_is_quarantined(r) &&
           !mono_reached(replica_now(r), r->notice.awaited_until);
}

/* ---- on the leader --------------------------------------------------------------------------- */

/* Returns true if only clients can be waiting for the command. The session of a worker is not a
 * client, but waits for the assignments and cancellations of its jobs. */
static bool concerns_only_clients(const struct replica *r, const struct fsm_output *out) {
    const char *last = "";

    if (out->workers_changed ||
        (out->kind != BODY(SUBMIT_JOB) && out->kind != BODY(ASSIGN_JOB) &&
         out->kind != BODY(UPDATE_JOB_STATUS) && out->kind != BODY(BATCH_UPDATE_JOB_STATUS)))
        return false;
    for (const struct fsm_event *e = out->events; e < out->events + out->events_count; e++) {
        const struct fsm_worker *w;

        if (e->to != CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING || strcmp(e->worker_id, last) == 0)
            continue;
        last = e->worker_id;
        w = fsm_worker_find(r->fsm, last);
        if (!w || w->poll_hash == 0)
            return false;
    }
    return true;
}

void commit_notice_applied(struct replica *r, const struct fsm_output *own) {
    if (!r->was_leader || r->peers_count == 0 || mono_reached(r->now, r->notice.due_at))
        return;
    /* The append of this entry has carried the earlier commits, so the delay starts again. */
    r->notice.due_at =
        own && concerns_only_clients(r, own) ? mono_add_ms(r->now, COMMIT_NOTICE_DELAY_MS) : r->now;
}

void commit_notice_iterate(struct replica *r) {
    const struct raft_event spread = {.type = RAFT_EV_SPREAD_COMMIT};
    bool is_due = mono_reached(r->now, r->notice.due_at);

    for (size_t i = 0; i < r->peers_count; i++)
        is_due |= r->peers[i].up && !r->peers[i].no_clients;
    if (!is_due || r->notice.due_at.ns == MONO_NEVER.ns)
        return;
    r->notice.due_at = MONO_NEVER;
    if (r->was_leader)
        (void) replica_step(r, &spread, NULL);
}
