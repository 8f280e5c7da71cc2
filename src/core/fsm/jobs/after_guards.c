/* Finds the approval steps that a step needs in addition to its rule (ADR-0143).
 *
 * A step of a rerun needs its JobRecord.guards. A mixed step (step_graph_is_mixed) needs the
 * approvals among its upstream steps. It is recognized by the records of those steps, so the rule
 * also covers the runs that were open when the feature level rose. Thread: the loop. */
#include "core/fsm/jobs/after_internal.h"

#include "core/fsm/jobs/jobs_internal.h"

/* Adds the job @seq to @g if it is an approval step. Returns 1 if it is one, 0 if not, or a
 * negative error. */
static int add(struct fsm *f, struct apply *a, uint64_t seq, struct after_guards *g) {
    struct record_job rec;
    int r;

    if (seqmap_get(&f->jobs, seq))
        return u64map_get(&f->approvals, seq) != NULL;
    r = jobs_read_ended(f, a, seq, &rec);
    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    if (rec.approval.len == 0)
        return 0;
    if (g->outcome != AFTER_FAILED && after_outcome_of(&rec) != AFTER_COMPLETED) {
        g->outcome = after_outcome_of(&rec);
        g->seq = seq;
    }
    return 1;
}

static int read_mixed(struct fsm *f, struct apply *a, const struct after_dependent *x,
                      struct after_guards *ret) {
    struct after_guards g = {.outcome = AFTER_COMPLETED};
    size_t approvals = 0;

    for (size_t i = 0; i < x->direct; i++) {
        const int r = add(f, a, x->upstreams[i], &g);

        if (r < 0)
            return r;
        approvals += (size_t) r;
    }
    g.is_mixed = approvals > 0 && approvals < x->direct;
    if (g.is_mixed)
        *ret = g;
    return 0;
}

static int read_stored(struct fsm *f, struct apply *a, const struct fsm_job *j,
                       struct after_guards *ret) {
    struct overlay_entry *e;
    struct record_job rec;
    int r = jobs_load(f, a, j, &rec, &e);

    if (r < 0 || rec.guards.len == 0)
        return r;
    r = fsm_detach(f, &rec.guards);
    for (size_t i = 0; r >= 0 && i < rec.guards.len; i++)
        r = add(f, a, rec.run_first + rec.guards.data[i], ret);
    return MIN(r, 0);
}

int after_read_guards(struct fsm *f, struct apply *a, const struct fsm_job *j,
                      const struct after_dependent *x, struct after_guards *ret) {
    *ret = (struct after_guards){.outcome = AFTER_COMPLETED};
    if (!x->is_step || f->feature_level < FSM_OWN_RUN_LEVEL)
        return 0;
    return x->when == (int32_t) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS
               ? read_stored(f, a, j, ret)
               : read_mixed(f, a, x, ret);
}
