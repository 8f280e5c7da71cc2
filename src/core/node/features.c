/* Feature levels: what may be proposed, because every member knows it.
 *
 * A command that one member does not know would stop that member. So each node tells the newest
 * level of its program, the leader raises the cluster's level once all have it, and no command of a
 * higher level is proposed before that entry is applied. Levels never go down. A member
 * with a hold keeps the leader from raising the level, which only FinalizeUpgrade then does.
 *
 * A new cluster accepts no work until its level has been raised, so it waits only briefly for
 * members that have never started (ADR-0080). Thread: the loop. */
#include "core/node/replica_internal.h"

#include "core/fsm/command.h"

#include <errno.h>
#include <stdlib.h>

#define BODY(name) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##name
#define FOUNDERS_WAIT_MS 2000
#define REPORT_AGE_MS_MAX 5000

uint32_t features_max(const struct replica *r) {
    return r->o.fsm.feature_level_max ? r->o.fsm.feature_level_max : FSM_FEATURE_LEVEL_MAX;
}

uint32_t features_hold_of(const struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);

    if (id == r->o.id)
        return fsm_feature_level(r->fsm) < features_max(r) ? r->o.hold_level : 0;
    return p && fsm_feature_level(r->fsm) < p->feature_max ? p->hold_level : 0;
}

/* Returns the highest level that the members' holds and latest reports allow. */
static uint32_t level_allowed(const struct replica *r) {
    uint32_t level = features_max(r);

    for (const struct fsm_node *n = fsm_node_first(r->fsm); n; n = n->next) {
        const struct peer *p = peer_find(r, n->id);

        if (!n->removed && features_hold_of(r, n->id) > 0)
            level = MIN(level, features_hold_of(r, n->id));
        /* The member's record shows neither a hold nor a downgrade that has just happened. */
        if (!n->removed && n->id != r->o.id && fsm_feature_level(r->fsm) > 1)
            level = MIN(level, p ? p->feature_max : 0);
    }
    return level;
}

uint64_t replica_level_obstacle(const struct replica *r) {
    for (const struct fsm_node *n = fsm_node_first(r->fsm); n; n = n->next) {
        const struct peer *p = peer_find(r, n->id);
        const bool is_current = p && p->feature_max == n->feature_max &&
                                !mono_reached(r->now, mono_add_ms(p->facts_at, REPORT_AGE_MS_MAX));

        if (!n->removed &&
            (n->feature_max < FSM_FEATURE_LEVEL_MAX || (n->id != r->o.id && !is_current)))
            return n->id;
    }
    return 0;
}

bool replica_level_is_pending(const struct replica *r) {
    uint32_t level = level_allowed(r);

    for (const struct fsm_node *n = fsm_node_first(r->fsm); n; n = n->next)
        if (!n->removed && n->feature_max > 0)
            level = MIN(level, n->feature_max);
    return level > fsm_feature_level(r->fsm);
}

bool replica_is_forming(const struct replica *r) {
    bool older = false, missing = false;

    if (fsm_feature_level(r->fsm) > 1 || features_max(r) < FSM_FOUNDING_LEVEL)
        return false;
    for (const struct fsm_node *n = fsm_node_first(r->fsm); n; n = n->next) {
        older = older || (!n->removed && n->feature_max > 0 && n->feature_max < FSM_FOUNDING_LEVEL);
        missing = missing || (!n->removed && n->feature_max == 0);
    }
    return replica_level_is_pending(r) && !(older && missing);
}

int features_check(struct replica *r, struct slice command, unsigned flags) {
    struct command_view view;
    uint32_t level = fsm_feature_level(r->fsm);

    if (level >= features_max(r))
        return 0; /* all that this program can make */
    if (!(flags & REPLICA_INTERNAL) && replica_is_forming(r))
        return ERR_VERSION;
    if (command_parse(command, &view, NULL) < 0)
        return ERR_PROTO;
    return command_level_of(view.kind) > level ? ERR_VERSION : 0;
}

static void level_done(void *arg, const struct replica_proposed *res) {
    struct replica *r = arg;

    r->membership.feature_in_flight = false;
    if (res->status == REPLICA_OK)
        log_info(r->env.log, "feature level raised", "level=%u", fsm_feature_level(r->fsm));
}

static void level_propose(struct replica *r, uint32_t level, bool is_first) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetFeatureLevel body = CHRONOS__INTERNAL__V1__SET_FEATURE_LEVEL__INIT;
    int rc;

    body.level = level;
    body.formed = r->formed;
    cmd.body_case = is_first ? BODY(SET_FIRST_LEVEL) : BODY(SET_FEATURE_LEVEL);
    cmd.set_feature_level = &body; /* both bodies share this member of the union */
    rc = replica_propose_own(r, &cmd, REPLICA_OWN_TERM, level_done, r);
    r->membership.feature_in_flight = rc == 0;
}

/* Returns true if a new cluster has waited long enough for the members that are missing. */
static bool may_found(struct replica *r) {
    if (!replica_is_forming(r))
        return false;
    if (r->membership.found_at.ns == 0)
        r->membership.found_at = mono_add_ms(r->now, FOUNDERS_WAIT_MS);
    return mono_reached(r->now, r->membership.found_at);
}

void features_run(struct replica *r) {
    const struct raft_config *c = raft_config_latest(r->raft);
    uint32_t level = level_allowed(r);
    size_t missing = 0;

    /* At the newest level there is nothing to look for. */
    if (r->membership.feature_in_flight || fsm_feature_level(r->fsm) >= level ||
        !replica_leads(r) || !c)
        return;
    for (size_t i = 0; i < c->count; i++) {
        const struct fsm_node *n = fsm_node_find(r->fsm, c->members[i].id);
        const struct peer *p = peer_find(r, c->members[i].id);

        missing += !n || n->feature_max == 0;
        if (n && n->feature_max > 0)
            level = MIN(level, n->feature_max);
        else if (p && p->facts_known && p->feature_max < FSM_FOUNDING_LEVEL)
            return; /* an older member is about to be recorded */
    }
    if (level > fsm_feature_level(r->fsm) && (missing == 0 || may_found(r)) &&
        (fsm_feature_level(r->fsm) == 1 || !r->o.prepare_rise ||
         r->o.prepare_rise(r->o.prepare_rise_ctx)))
        level_propose(r, level, /* is_first= */ missing > 0);
}
