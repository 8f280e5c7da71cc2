/* Jobs that this node's index does not cover yet (core/fsm/index/find.h): those of an older
 * release, or that came with a snapshot. They are taken into it a hundred at a time, so that no
 * turn feels it; until then lists scan them. Thread: the loop. */
#include "core/controllers/duties.h"

#include "core/fsm/index/find.h"

#include <errno.h>

#define EACH_MS 10
#define DISK_FULL_MS 5000

struct indexing {
    struct mono at; /* of the next step */
};

static void turn(struct replica *r) {
    struct indexing *x = replica_duty_state(r, &indexing_duty);
    int rc;

    if (fsm_index_complete(replica_fsm(r)) || !mono_reached(replica_turn_at(r), x->at))
        return;
    rc = fsm_index_step(replica_fsm(r));
    x->at = mono_add_ms(replica_turn_at(r), EACH_MS);
    if (rc == -ENOSPC || rc == -EDQUOT)
        x->at = mono_add_ms(replica_turn_at(r), DISK_FULL_MS);
    else if (rc < 0)
        replica_fail(r, rc, "reading the state: job index: %s", err_name(rc));
}

static struct mono deadline(const struct replica *r) {
    const struct indexing *x = replica_duty_state(r, &indexing_duty);

    return fsm_index_complete(replica_fsm(r)) ? MONO_NEVER : x->at;
}

const struct replica_duty indexing_duty = {.state_bytes = sizeof(struct indexing),
                                           .kept_bytes = sizeof(struct indexing),
                                           .turn = turn,
                                           .deadline = deadline};
