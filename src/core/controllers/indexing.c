/* Adds older jobs to this node's job index (core/fsm/index/find.h).
 *
 * Jobs that were stored by an older release or received in a snapshot are not indexed at first.
 * They are added about 100 at a time, so that the event loop does not stall. Until a job is
 * indexed, list queries find it by scanning the job records. Thread: the loop. */
#include "core/controllers/controllers.h"

#include "core/fsm/index/find.h"

#include <errno.h>

#define EACH_MS 10
#define DISK_FULL_MS 5000

struct indexing {
    struct mono at; /* time of the next step */
    bool is_logged; /* the start of the current rebuild is in the log */
};

static void iterate(struct replica *r) {
    struct indexing *x = controller_state(r, &indexing_controller);
    int rc;

    if (fsm_index_complete(replica_fsm(r)) || !mono_reached(replica_iteration_at(r), x->at))
        return;
    share_enter(replica_env(r)->shares, SHARE_MAINTENANCE);
    rc = fsm_store_is_busy(replica_fsm(r)) ? 0 : fsm_index_step(replica_fsm(r));
    if (x->is_logged == fsm_index_complete(replica_fsm(r)))
        log_info(replica_env(r)->log,
                 x->is_logged ? "rebuilt the job index" : "rebuilding the job index", "index=%llu",
                 (unsigned long long) replica_applied(r));
    share_enter(replica_env(r)->shares, SHARE_REPLICA);
    x->is_logged = !fsm_index_complete(replica_fsm(r));
    x->at = mono_add_ms(replica_iteration_at(r), EACH_MS);
    if (rc == -ENOSPC || rc == -EDQUOT)
        x->at = mono_add_ms(replica_iteration_at(r), DISK_FULL_MS);
    else if (rc < 0)
        replica_fail(r, rc, "reading the state: job index: %s", err_name(rc));
}

static struct mono deadline(const struct replica *r) {
    const struct indexing *x = controller_state(r, &indexing_controller);

    return fsm_index_complete(replica_fsm(r)) ? MONO_NEVER : x->at;
}

const struct controller indexing_controller = {.state_bytes = sizeof(struct indexing),
                                               .kept_bytes = sizeof(struct indexing),
                                               .iterate = iterate,
                                               .deadline = deadline};
