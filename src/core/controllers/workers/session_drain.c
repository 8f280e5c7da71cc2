/* Notifies a worker when an operator drains it or its node. Thread: the loop. */
#include "core/controllers/workers/session_internal.h"

void session_drain_tell(struct worker_session *s) {
    struct replica *r = s->replica;
    const struct fsm_worker *w;
    Chronos__V1__NodeMessage m = CHRONOS__V1__NODE_MESSAGE__INIT;
    Chronos__V1__NodeDrain drain = CHRONOS__V1__NODE_DRAIN__INIT;
    int64_t left;

    if (s->state != SESSION_ACTIVE)
        return;
    w = fsm_worker_find(replica_fsm(r), s->worker_id);
    if (!w || (w->draining == s->told_drain &&
               (!w->draining || w->drain_until_ms == s->told_drain_until_ms)))
        return;
    s->told_drain = w->draining;
    s->told_drain_until_ms = w->drain_until_ms;
    left = w->drain_until_ms - replica_wall(r).ms;
    drain.on = w->draining;
    drain.timeout_ms = w->draining ? MAX(left, (int64_t) 0) : 0;
    m.body_case = CHRONOS__V1__NODE_MESSAGE__BODY_DRAIN;
    m.drain = &drain;
    worker_session_send(s, &m.base);
}
