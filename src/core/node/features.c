/* Feature levels, which decide what may be proposed (ADR-0021).
 *
 * A command that a member does not know would stop that member. Each node therefore reports the
 * newest level of its program, and the leader raises the cluster's level once all support it.
 * Levels never go down. A member with a hold keeps the leader from raising the level, which only
 * FinalizeUpgrade then does.
 *
 * Below FEATURE_LEVEL_MIN, a cluster does no work, and proposes only what the rise needs. No
 * other code therefore has to support those levels (ADR-0080). Every log starts at level 1, and a
 * new cluster waits only briefly for members that have never started. Thread: the loop. */
#include "core/node/replica_internal.h"

#include "core/fsm/command.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define BODY(name) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##name
#define FOUNDERS_WAIT_MS 2000
#define REPORT_AGE_MS_MAX 5000

uint32_t features_max(const struct replica *r) {
    return r->o.fsm.feature_level_max ? r->o.fsm.feature_level_max : FSM_FEATURE_LEVEL_MAX;
}

/* Tests simulate older programs, which work at their own newest level. */
static uint32_t features_min(const struct replica *r) {
    return MIN(features_max(r), (uint32_t) FEATURE_LEVEL_MIN);
}

bool replica_is_working(const struct replica *r) {
    return fsm_feature_level(r->fsm) >= features_min(r);
}

bool features_accept_release(const struct replica *r, const char *version) {
    return features_min(r) < FEATURE_LEVEL_MIN || strverscmp(version, RELEASE_MIN) >= 0;
}

uint32_t features_hold_of(const struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);
    const uint32_t level = fsm_feature_level(r->fsm);
    const uint32_t hold = id == r->o.id ? r->o.hold_level : p ? p->hold_level : 0;

    if (hold == 0 || level >= (id == r->o.id ? features_max(r) : p->feature_max))
        return 0;
    /* A hold that remains from an earlier upgrade must not keep a new cluster from working. */
    return replica_is_working(r) || (level == 1 && hold > 1) ? MAX(hold, features_min(r)) : hold;
}

static bool has_reported_recently(const struct replica *r, const struct peer *p) {
    return p && p->facts_known &&
           !mono_reached(r->now, mono_add_ms(p->facts_at, REPORT_AGE_MS_MAX));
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
        const bool is_current = has_reported_recently(r, p) && p->feature_max == n->feature_max;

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
    return level > fsm_feature_level(r->fsm) && level >= features_min(r);
}

bool features_are_forming(const struct replica *r) {
    return fsm_feature_level(r->fsm) == 1 && replica_level_is_pending(r);
}

/* Returns why the rise waits for the member @id, or NULL if it does not. */
static const char *delay_of(const struct replica *r, uint64_t id) {
    const struct fsm_node *n = fsm_node_find(r->fsm, id);
    const struct peer *p = peer_find(r, id);

    if (p && p->is_too_old)
        return "runs a release before " RELEASE_MIN;
    if (id == r->o.id || has_reported_recently(r, p))
        return NULL;
    /* A new cluster waits only for the members that are recorded with an older program. */
    if (fsm_feature_level(r->fsm) == 1 &&
        (!n || n->feature_max == 0 || n->feature_max >= features_min(r)))
        return NULL;
    return "is unreachable";
}

bool replica_upgrade_alarm(const struct replica *r, struct alarm *ret) {
    const struct raft_config *c = raft_config_latest(r->raft);
    char members[RAFT_NODES_MAX * 64] = "";
    uint64_t holder = 0;

    if (replica_is_working(r) || !c)
        return false;
    for (size_t i = 0; i < c->count; i++) {
        const uint64_t id = c->members[i].id;
        const uint32_t hold = features_hold_of(r, id);
        const size_t len = strlen(members);
        const char *delay = delay_of(r, id);

        if (delay)
            (void) snprintf(members + len, sizeof(members) - len, "%snode %" PRIu64 " %s",
                            len > 0 ? ", " : "", id, delay);
        if (holder == 0 && hold > 0 && hold < features_min(r))
            holder = id;
    }
    if (members[0])
        alarm_set(ret, ALARM_UPGRADE_WAITS, "",
                  "the cluster does no work until it has left feature level %" PRIu32
                  ", which needs every member, but %s",
                  fsm_feature_level(r->fsm), members);
    else if (holder != 0)
        alarm_set(ret, ALARM_UPGRADE_HELD, "",
                  "the cluster does no work until it has left feature level %" PRIu32
                  ", at which the setting cluster.hold_level of node %" PRIu64 " holds it",
                  fsm_feature_level(r->fsm), holder);
    return members[0] || holder != 0;
}

int features_check(const struct replica *r, struct slice command) {
    struct command_view view;
    const uint32_t level = fsm_feature_level(r->fsm);

    if (level == FSM_FEATURE_LEVEL_MAX)
        return 0;
    if (command_parse(command, &view, NULL) < 0)
        return ERR_PROTO;
    if (!replica_is_working(r) && view.kind != BODY(SET_NODE) &&
        view.kind != BODY(SET_FEATURE_LEVEL) && view.kind != BODY(SET_FIRST_LEVEL))
        return ERR_VERSION;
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
    if (!features_are_forming(r) || features_max(r) < FSM_FOUNDING_LEVEL)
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
        !leader_is_ready(r) || !c)
        return;
    for (size_t i = 0; i < c->count; i++) {
        const struct fsm_node *n = fsm_node_find(r->fsm, c->members[i].id);

        missing += !n || n->feature_max == 0;
        if (n && n->feature_max > 0)
            level = MIN(level, n->feature_max);
    }
    if (level > fsm_feature_level(r->fsm) && level >= features_min(r) &&
        (missing == 0 || may_found(r)) &&
        (fsm_feature_level(r->fsm) == 1 || !r->o.prepare_rise ||
         r->o.prepare_rise(r->o.prepare_rise_ctx)))
        level_propose(r, level, /* is_first= */ missing > 0);
}
