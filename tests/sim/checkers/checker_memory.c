#include "sim/checkers/checker_memory.h"

#include "sim/checkers/reopen.h"
#include "sim/checkers/stale_controllers.h"

#include <errno.h>

/* A reopen copies the whole store, so the distance between two checks of a node grows with the
 * number of records. These values keep the checks below a tenth of the simulator's time. */
#define REOPEN_ENTRIES_MIN 24
#define REOPEN_ENTRIES_PER_RECORD 1
#define CONTROLLERS_EACH_NS (4 * NS_PER_S)

static void check_reopen(struct world *w, struct sim_node *n) {
    struct fsm *f = replica_fsm(n->replica);
    uint64_t applied = fsm_applied_index(f);
    uint64_t distance = REOPEN_ENTRIES_MIN + REOPEN_ENTRIES_PER_RECORD * fsm_records_count(f);
    struct errtext why;
    int r;

    if (applied < n->reopen_index)
        return;
    /* The nodes are checked at different indexes. The world's random numbers are not used, so the
     * check does not change what a seed does. */
    n->reopen_index = applied + 1 + (w->now_ns / NS_PER_US + n->slot) % (2 * distance);
    r = reopen_check(f, &why); /* a damaged store cannot be read; other checkers cover that */
    if (r == REOPEN_DIFFERENT)
        sim_fail(w, "node %u: after a reopen at index %llu: %s", n->slot + 1,
                 (unsigned long long) applied, why.s);
    else if (r < 0 && r != ERR_CORRUPT && r != ERR_CRASHED)
        sim_fail(w, "node %u: its store cannot be copied: %s", n->slot + 1, err_name(r));
}

void checker_memory(struct world *w, struct sim_node *n) {
    struct errtext why;

    if (w->failed || replica_failed(n->replica, NULL) != 0)
        return;
    check_reopen(w, n);
    if (w->now_ns < n->controllers_at_ns)
        return;
    n->controllers_at_ns = w->now_ns + CONTROLLERS_EACH_NS;
    if (stale_controllers_found(n->replica, &why))
        sim_fail(w, "node %u: %s", n->slot + 1, why.s);
}
