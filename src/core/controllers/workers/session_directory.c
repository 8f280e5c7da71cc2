/* Records the id of a connected worker's data directory, if the worker registered before the
 * cluster's feature level supported that field. Until it is recorded, a second worker with the same
 * worker id would replace this one.
 *
 * To record it, the node proposes the worker's registration again. The proposal has the same hello
 * number as the original, so it changes nothing else. Thread: the loop. */
#include "core/controllers/workers/session_internal.h"

#include "core/fsm/command.h"

static void told(void *arg, const struct replica_proposed *res) {
    struct worker_session *s = arg;

    s->proposals_in_flight--;
    if (res->status != REPLICA_OK) { /* retry in the next event-loop iteration */
        s->directory_told = false;
        worker_session_make_due(s);
    }
    worker_session_unref(s);
}

static int tell(struct worker_session *s, const struct fsm_worker *w) {
    Chronos__Internal__V1__RegisterWorker body = CHRONOS__INTERNAL__V1__REGISTER_WORKER__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(REGISTER_WORKER, register_worker, &body);
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    Chronos__Internal__V1__RegisterWorkerItem *items[] = {&item};

    item.worker_id = s->worker_id;
    item.incarnation = s->incarnation;
    item.slots = w->slots;
    item.node_id = w->node_id;
    item.hello = s->hello;
    item.applied_index = fsm_applied_index(replica_fsm(s->replica));
    item.directory = s->directory;
    item.start = s->start;
    item.tells_gone = s->tells_gone;
    item.abilities = s->abilities;
    body.items = items;
    body.n_items = 1;
    return replica_propose_own(s->replica, &cmd, 0, told, s);
}

void session_directory_flush(struct worker_session *s) {
    const struct fsm_worker *w;

    if (s->directory_told || s->state != SESSION_ACTIVE || s->directory == 0 || s->hello == 0 ||
        fsm_feature_level(replica_fsm(s->replica)) < 2)
        return;
    w = fsm_worker_find(replica_fsm(s->replica), s->worker_id);
    if (!w || w->incarnation != s->incarnation || w->hello != s->hello)
        return; /* a newer registration replaced this one, so the session will end */
    s->directory_told = true;
    if (w->directory != 0)
        return;
    s->proposals_in_flight++;
    if (tell(s, w) != 0) {
        s->proposals_in_flight--;
        s->directory_told = false;
    }
}
