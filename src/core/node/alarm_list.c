/* The list of a cluster's alarms. See replica_alarms() in controller.h.
 *
 * The list is not stored. Each call collects it from the parts of this node, its controllers and
 * the latest reports of the other members. Several nodes can report the same alarm of the cluster,
 * but it is listed under only one of them. Thread: the loop. */
#include "core/node/replica_internal.h"

#include "base/units.h"
#include "lib/cron/civil.h"

#include <stdio.h>
#include <stdlib.h>

/* A drained node is expected to be down for maintenance, but not for longer than this. */
#define MAINTENANCE_MS (30ULL * 60 * 1000)
/* A member's first response to a new leader waits for several syncs, which may be slow. */
#define FIRST_RESPONSE_MS 20000

/* The node under which each alarm of the cluster is listed, indexed by alarm_kind_named(). */
struct reporters {
    uint64_t node_ids[ALARM_KINDS];
};

/* Passes on the alarms that belong under the node @node_id, or under no node if that is 0. */
struct section {
    const struct alarm_sink *out;
    uint64_t node_id;
    const struct reporters *reporters; /* NULL if no other node's alarms are listed */
    bool is_down; /* the alarms are from the last report of an unreachable node */
};

static bool is_listed_elsewhere(const struct section *s, const struct alarm *x) {
    return s->reporters && alarm_is_of_cluster(x) &&
           s->reporters->node_ids[alarm_kind_named(x->name)] != s->node_id;
}

static void add_to_section(void *arg, const struct alarm *x) {
    const struct section *s = arg;
    struct alarm copy;

    if (alarm_has_node(x) != (s->node_id != 0) || (s->is_down && !alarm_is_lasting(x)) ||
        is_listed_elsewhere(s, x))
        return;
    copy = *x;
    copy.node_id = s->node_id;
    if (x->state == ALARM_RAISED && s->is_down)
        copy.state = ALARM_QUIET;
    alarm_emit(s->out, &copy);
}

void replica_own_alarms(struct replica *r, const struct alarm_sink *out) {
    struct section s = {.out = out, .node_id = r->o.id};
    const struct alarm_sink own = {.take = add_to_section, .arg = &s, .local_only = true};
    struct alarm upgrade;

    if (replica_upgrade_alarm(r, &upgrade))
        alarm_emit(&own, &upgrade);
    stalls_own_alarms(r, &own);
    alarm_emit(&own, &r->divergence.alarm);
    alarm_emit(&own, &r->disk_space.alarm);
    alarm_emit(&own, &r->disk_space.inodes_alarm);
    alarm_emit(&own, &r->scrub.alarm);
    alarm_emit(&own, &r->clock.alarm);
    controllers_alarms(r, &own);
}

/* Returns true, and sets @ret, if the clock of the member @id differs from the others. */
static bool is_clock_off(struct replica *r, uint64_t id, struct alarm *ret) {
    char amount[UNITS_ELAPSED_BYTES];
    int64_t off_ms = 0;

    if (!cluster_clock_is_off(r, id, &off_ms))
        return false;
    (void) units_print_elapsed((uint64_t) llabs(off_ms), amount);
    alarm_set(ret, ALARM_CLOCK_SUSPECT, "", "the node's clock is %s %s the other nodes' clocks%s",
              amount, off_ms > 0 ? "ahead of" : "behind",
              id == raft_leader(r->raft)
                  ? "; it remains the leader because no node with a correct clock can take over"
                  : "");
    return true;
}

/* Returns true, and sets @ret, if the member @id no longer responds to this leader. A member that
 * has never connected is an open membership change, not an alarm. */
static bool is_dead(struct replica *r, uint64_t id, struct alarm *ret) {
    const struct fsm_node *rec = fsm_node_find(r->fsm, id);
    const struct peer *p = peer_find(r, id);
    char took[UNITS_TEXT_BYTES_MAX], since[CIVIL_TEXT_BYTES], node[24];
    struct raft_peer_status st;
    uint64_t age_ms;

    if (peer_is_alive(r, id) || !rec || !rec->bound || raft_peer_status(r->raft, id, &st) != 0)
        return false;
    age_ms = mono_diff_ns(r->now, st.contacted || !p ? st.last_contact : p->heard_at) / NS_PER_MS;
    /* A member that cannot receive may keep sending, although it never responds to this leader. */
    if (mono_reached(r->now, mono_add_ms(st.last_contact, FIRST_RESPONSE_MS)))
        age_ms = MAX(age_ms, mono_diff_ns(r->now, st.last_contact) / NS_PER_MS);
    if (age_ms * NS_PER_MS < r->o.peer_liveness_ns)
        return false;
    (void) civil_print_utc((r->env.clock.wall(r->env.clock.ctx).ms - (int64_t) age_ms) / 1000,
                           since);
    (void) snprintf(node, sizeof(node), "%llu", (unsigned long long) id);
    alarm_set(ret, ALARM_DEAD, node, "unreachable since %s (%s)", since,
              units_print_duration(age_ms / 1000 * 1000, took));
    if (rec->draining && age_ms + r->o.alarm_delay_ns / NS_PER_MS < MAINTENANCE_MS)
        ret->state = ALARM_QUIET;
    return true;
}

/* Omits the alarm "upgrade", because a member that has not applied the rise yet still reports it.
 */
static void add_report(const struct peer *p, struct section *s) {
    for (size_t i = 0; p && i < p->alarms_count; i++)
        if (p->alarms[i].kind != ALARM_NONE && !alarm_is(&p->alarms[i], ALARM_UPGRADE_WAITS))
            add_to_section(s, &p->alarms[i]);
}

static void note_reporter(void *arg, const struct alarm *x) {
    uint64_t *id = &((struct reporters *) arg)->node_ids[alarm_kind_named(x->name)];

    if (*id == 0 && x->state != ALARM_UNKNOWN)
        *id = x->node_id;
}

/* Chooses this node if it raises the alarm, and otherwise prefers a member that is up. */
static struct reporters choose_reporters(struct replica *r) {
    const struct raft_config *config = raft_config_latest(r->raft);
    struct reporters chosen = {0};
    const struct alarm_sink sink = {.take = note_reporter, .arg = &chosen};

    replica_own_alarms(r, &sink);
    for (int down = 0; down <= 1; down++)
        for (size_t i = 0; i < config->count; i++) {
            const uint64_t id = config->members[i].id;
            struct section s = {.out = &sink, .node_id = id, .is_down = !peer_is_alive(r, id)};

            if (s.is_down == down)
                add_report(peer_find(r, id), &s);
        }
    return chosen;
}

static void list_member(struct replica *r, uint64_t id, const struct reporters *reporters,
                        const struct alarm_sink *out) {
    const struct peer *p = peer_find(r, id);
    struct section s = {
        .out = out, .node_id = id, .reporters = reporters, .is_down = !peer_is_alive(r, id)};
    struct alarm x;

    if (id == r->o.id)
        replica_own_alarms(r, out);
    else if (s.is_down || !p || !p->facts_known)
        out->take(out->arg, &(struct alarm){.state = ALARM_UNKNOWN, .node_id = id});
    add_report(p, &s);
    if (is_clock_off(r, id, &x))
        add_to_section(&s, &x);
    if (p && stalls_member_alarm(r, p, &x)) {
        x.node_id = id;
        alarm_emit(out, &x);
    }
    /* Otherwise, the alarm "upgrade" names the member, and no node can replace it. */
    if (replica_is_working(r) && is_dead(r, id, &x)) {
        x.node_id = id;
        alarm_emit(out, &x);
    }
}

void replica_withdraw_alarm(struct replica *r, uint64_t node_id, enum alarm_kind kind) {
    for (struct peer *p = r->peers; p < r->peers + r->peers_count; p++)
        for (size_t i = 0; i < p->alarms_count && (node_id == 0 || p->id == node_id); i++)
            if (alarm_is(&p->alarms[i], kind))
                alarm_clear(&p->alarms[i]);
}

void replica_alarms(struct replica *r, const struct alarm_sink *out) {
    const struct raft_config *config = raft_config_latest(r->raft);
    const struct reporters reporters = choose_reporters(r);
    struct section others = {.out = out};

    for (size_t i = 0; i < config->count; i++)
        list_member(r, config->members[i].id, &reporters, out);
    if (!raft_config_find(config, r->o.id)) /* it is joining or leaving */
        replica_own_alarms(r, out);
    if (replica_is_working(r)) /* otherwise, queues and workers stand still for one known reason */
        controllers_alarms(r, &(struct alarm_sink){.take = add_to_section, .arg = &others});
}
