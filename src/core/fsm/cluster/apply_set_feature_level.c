/* SetFeatureLevel.
 *
 * From this entry on, commands of the level may be in the log. A member whose program does not know
 * it must not go on as if it did, so that one stops here, loudly, with nothing applied; and it is
 * decided again, on what all know, that no present member is such a one. */
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/queues/queues_shared.h"
#include "core/fsm/workers/workers_shared.h"
#include "core/fsm/workflows/workflows_shared.h"

#include <inttypes.h>

int apply_set_feature_level(struct fsm *f, struct apply *a, const void *item,
                            struct fsm_result *res) {
    const struct item_set_feature_level *s = item;
    const bool founds =
        f->output.kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_FIRST_LEVEL &&
        f->feature_level == 1 && s->level >= FSM_FOUNDING_LEVEL;
    int r;

    ASSERT(f->feature_level > 0);
    if (s->level <= f->feature_level) {
        refuse(res, "level: must be higher than the current level");
        return 0;
    }
    for (const struct fsm_node *n = f->nodes_first; n; n = n->next) {
        if (n->removed || n->feature_max >= s->level || (founds && n->feature_max == 0))
            continue;
        refuse(res, n->bound ? "level: a member runs a version that does not support it"
                             : "level: a member has not yet reported the levels that it supports");
        return 0;
    }
    if (s->level > f->options.feature_level_max) {
        errtext_set(a->err,
                    "entry %" PRIu64 " raises the feature level to %" PRIu32
                    ", but this program supports levels up to %" PRIu32,
                    a->index, s->level, f->options.feature_level_max);
        return ERR_VERSION;
    }
    r = level_6_workflows_record(f, s->level);
    if (r < 0)
        return r;
    if (f->feature_level < 2 && s->level >= 2) {
        f->retention.keyed_index = a->index;
        /* Whoever runs a cluster of an older release never heard that jobs go. */
        if (s->formed || (f->next_seq == 1 && f->last_schedule_seq == 0))
            retention_begin(f);
    }
    f->feature_level = s->level;
    requirements_workers_changed(f); /* the slots and their limits depend on the level */
    for (struct fsm_worker *w = f->workers_first; w; w = w->next) { /* see FSM_REMOTE_LEVEL */
        const bool was_draining = w->draining;

        workers_refresh_http_slots(f, w);
        workers_refresh_drain(f, w);
        f->output.workers_changed = f->output.workers_changed || w->draining != was_draining;
    }
    f->output.nodes_changed = true;
    return 0;
}
