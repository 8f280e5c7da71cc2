/* See divergence.h. */
#include "sim/faults/divergence.h"

#include "core/fsm/cluster/cluster_internal.h"
#include "core/fsm/fsm_state.h"

#include <errno.h>

#define FIRST_PLANTED_ID 60000

int divergence_plant(struct fsm *f, unsigned variant) {
    struct fsm_node *n = nodes_new(f, FIRST_PLANTED_ID + variant);

    if (!n)
        return -ENOMEM;
    n->removed = true;
    f->written_behind = true; /* forces the next write-back even if no entry is applied first */
    return nodes_put(f, n);
}

bool divergence_is_planted(const struct fsm *f) {
    for (const struct fsm_node *n = fsm_node_first(f); n; n = n->next)
        if (n->id >= FIRST_PLANTED_ID)
            return true;
    return false;
}
