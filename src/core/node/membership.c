/* Changing who belongs to the cluster: what the leader allows, proposes and finishes.
 *
 * One change at a time. A new member is a learner first; when it has caught up, the leader puts it
 * among the voters through a joint configuration, and another entry ends that. All of it follows
 * from the configuration in the log, so a new leader goes on where the old one stopped. What is
 * judged here is refused in words before anything is proposed. Thread: the loop. */
#include "core/node/replica_internal.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CODE_NOT_FOUND 5
#define CODE_FAILED_PRECONDITION 9

typedef Chronos__Internal__V1__ChangeCall change_call;

void membership_refuse(struct change_verdict *v, uint32_t code, const char *fmt, ...) {
    va_list ap;

    ASSERT(code != 0);
    v->code = code;
    va_start(ap, fmt);
    (void) vsnprintf(v->message, sizeof(v->message), fmt, ap);
    va_end(ap);
}

static unsigned long long ull(uint64_t v) {
    return (unsigned long long) v;
}

/* ---- looking at a configuration ----------------------------------------------------------------
 */

size_t membership_voters(const struct raft_config *c) {
    size_t n = 0;

    for (size_t i = 0; i < c->count; i++)
        n += (c->members[i].flags & RAFT_MEMBER_VOTER) != 0;
    return n;
}

static const struct raft_member *promoted_of(const struct raft_config *c) {
    for (size_t i = 0; i < c->count; i++)
        if (c->members[i].flags & RAFT_MEMBER_PROMOTE)
            return &c->members[i];
    return NULL;
}

const char *membership_of(const struct raft_config *config, const struct raft_member *m) {
    if (m->flags & RAFT_MEMBER_PROMOTE || (config->joint && m->flags == RAFT_MEMBER_VOTER))
        return "catching_up"; /* a voter once the joint configuration is left */
    if (m->flags & RAFT_MEMBER_VOTER)
        return "voter";
    if (config->joint && m->flags == RAFT_MEMBER_VOTER_OLD)
        return "leaving";
    return "learner";
}

static bool answered_within(struct replica *r, uint64_t id, uint64_t ns) {
    struct raft_peer_status st;

    if (id == r->o.id)
        return true;
    return raft_peer_status(r->raft, id, &st) == 0 && st.contacted &&
           mono_diff_ns(r->now, st.last_contact) < ns;
}

bool membership_is_live(struct replica *r, uint64_t id) {
    return answered_within(r, id, r->o.peer_liveness_ns);
}

bool membership_is_responding(struct replica *r, uint64_t id) {
    return answered_within(r, id, MIN(r->o.raft.election_timeout_max_ns, r->o.peer_liveness_ns));
}

bool membership_is_unheard(struct replica *r, uint64_t id) {
    struct raft_peer_status st;

    return raft_peer_status(r->raft, id, &st) == 0 && !st.contacted;
}

/* Returns true if the node @id has reported a program that cannot apply the cluster's log. */
static bool is_too_old(const struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);

    return p && p->facts_known && MAX(p->feature_max, 1U) < fsm_feature_level(r->fsm);
}

void membership_open_change(struct replica *r, char *out, size_t out_bytes) {
    const struct raft_config *c = raft_config_latest(r->raft);
    const struct raft_member *m = c ? promoted_of(c) : NULL;
    struct raft_peer_status st = {0};

    out[0] = '\0';
    if (c && c->joint) {
        (void) snprintf(out, out_bytes, "the voters are being changed (joint configuration %llu)",
                        ull(raft_config_latest_index(r->raft)));
    } else if (m && is_too_old(r, m->id)) {
        (void) snprintf(out, out_bytes,
                        "node %llu at %s cannot become a voter, because its release does not "
                        "support feature level %u; upgrade or remove it",
                        ull(m->id), m->address, fsm_feature_level(r->fsm));
    } else if (m) {
        if (raft_peer_status(r->raft, m->id, &st) != 0)
            st.match = 0; /* this node does not lead: it does not know */
        (void) snprintf(out, out_bytes,
                        "node %llu at %s is catching up (%llu of %llu) to become a voter%s",
                        ull(m->id), m->address, ull(st.match), ull(raft_commit(r->raft)),
                        m->replaces ? " as a replacement" : "");
    } else if (c && raft_config_latest_index(r->raft) > raft_commit(r->raft)) {
        (void) snprintf(out, out_bytes, "configuration %llu is not committed yet",
                        ull(raft_config_latest_index(r->raft)));
    }
}

/* ---- the next configuration --------------------------------------------------------------------
 */

/* What raft says about a step that was judged well before: a bug here or a limit not named there.
 */
static bool stepped(int rc, struct change_verdict *v, const struct errtext *why) {
    if (rc == 0)
        v->changed = true;
    else
        membership_refuse(v, CODE_FAILED_PRECONDITION, "%s", why->s);
    return rc == 0;
}

/* Joint, from the present voters to those without @without (0 = nobody) and with @with. */
static int enter_joint(struct raft_config *c, uint64_t without, uint64_t with, bool keep,
                       struct errtext *why) {
    uint64_t voters[RAFT_NODES_MAX];
    size_t n = 0;

    for (size_t i = 0; i < c->count; i++) {
        uint64_t id = c->members[i].id;

        if (id == with || (id != without && c->members[i].flags & RAFT_MEMBER_VOTER))
            voters[n++] = id;
    }
    return raft_config_enter_joint(c, voters, n, keep, c, why);
}

/* The learner becomes a voter; the one that it replaces leaves in the same change. */
static int promote_now(struct raft_config *c, uint64_t id, struct errtext *why) {
    const struct raft_member *m = raft_config_find(c, id);
    const struct raft_member *old = m->replaces ? raft_config_find(c, m->replaces) : NULL;
    uint64_t without = old && old->flags & RAFT_MEMBER_VOTER ? old->id : 0;
    int rc = 0;

    if (old && !without)
        rc = raft_config_remove_learner(c, old->id, c, why);
    return rc < 0 ? rc : enter_joint(c, without, id, false, why);
}

/* ---- judging -----------------------------------------------------------------------------------
 */

/* True when a change may begin. */
static bool judge_closed(struct replica *r, struct change_verdict *v) {
    char open[300];

    membership_open_change(r, open, sizeof(open));
    if (!open[0])
        return true;
    v->settling = !promoted_of(&v->config);
    membership_refuse(v, CODE_FAILED_PRECONDITION, "another membership change is in progress: %s",
                      open);
    return false;
}

/* @id is to vote no more: somebody must, and most of them must be there. A node that has just died
 * is still shown as alive for some seconds. Counting it would stop the cluster until it is back. */
static bool judge_rest(struct replica *r, uint64_t id, struct change_verdict *v) {
    const struct raft_config *c = &v->config;
    size_t voters = 0, live = 0, in_doubt = 0, eligible = 0;

    for (size_t i = 0; i < c->count; i++) {
        const struct raft_member *m = &c->members[i];

        if (!(m->flags & RAFT_MEMBER_VOTER) || m->id == id)
            continue;
        voters++;
        eligible += !member_is_quarantined(r, m->id);
        if (membership_is_responding(r, m->id))
            live++;
        else
            in_doubt += membership_is_unheard(r, m->id) || membership_is_live(r, m->id);
    }
    if (voters == 0) {
        membership_refuse(v, CODE_FAILED_PRECONDITION,
                          "node %llu is the last voter; add another one first", ull(id));
        return false;
    }
    if (eligible == 0) {
        membership_refuse(v, CODE_FAILED_PRECONDITION,
                          "without node %llu all voters would be quarantined and none could lead; "
                          "wait until they are repaired",
                          ull(id));
        return false;
    }
    if (2 * live <= voters) {
        v->settling = in_doubt > 0;
        membership_refuse(v, CODE_FAILED_PRECONDITION,
                          "without node %llu only %zu of %zu voters would be reachable, and the "
                          "cluster would lose its quorum",
                          ull(id), live, voters);
        return false;
    }
    return true;
}

static void judge_add(struct replica *r, const change_call *c, struct change_verdict *v) {
    const struct raft_member *m = raft_config_find(&v->config, c->id);
    struct errtext why = {0};

    if (m)
        newcomer_judge_again(r, c, m, v);
    else if (newcomer_may_come(r, c, c->id, v) && judge_closed(r, v))
        (void) stepped(raft_config_add_learner(&v->config, c->id, c->peer_address, !c->stay_learner,
                                               0, &v->config, &why),
                       v, &why);
}

static void no_member(struct replica *r, uint64_t id, struct change_verdict *v) {
    const struct fsm_node *n = fsm_node_find(r->fsm, id);

    membership_refuse(v, CODE_NOT_FOUND, "node %llu is not a member of this cluster%s", ull(id),
                      n && n->removed ? " any more" : "");
}

/* A change of a learner that catches up ends the open change; nothing else may be open. */
static bool judge_learner_closed(struct replica *r, const struct raft_member *m,
                                 struct change_verdict *v) {
    bool settled = !v->config.joint && raft_config_latest_index(r->raft) <= raft_commit(r->raft);

    return (settled && m->flags & RAFT_MEMBER_PROMOTE) || judge_closed(r, v);
}

static void judge_remove(struct replica *r, const change_call *c, struct change_verdict *v) {
    const struct fsm_node *n = fsm_node_find(r->fsm, c->id);
    const struct raft_member *m = raft_config_find(&v->config, c->id);
    struct errtext why = {0};

    if (!m) {
        if (!n || !n->removed)
            no_member(r, c->id, v);
        return; /* removed already: as asked */
    }
    if (m->flags == RAFT_MEMBER_VOTER_OLD)
        return; /* it is leaving */
    if (m->flags & RAFT_MEMBER_VOTER) {
        if (judge_closed(r, v) && judge_rest(r, c->id, v))
            (void) stepped(enter_joint(&v->config, c->id, 0, false, &why), v, &why);
    } else if (judge_learner_closed(r, m, v)) {
        (void) stepped(raft_config_remove_learner(&v->config, c->id, &v->config, &why), v, &why);
    }
}

static void judge_promote(struct replica *r, const change_call *c, struct change_verdict *v) {
    const struct raft_member *m = raft_config_find(&v->config, c->id);
    struct errtext why = {0};

    if (!m) {
        no_member(r, c->id, v);
        return;
    }
    if (m->flags & (RAFT_MEMBER_VOTER | RAFT_MEMBER_PROMOTE) || !judge_closed(r, v))
        return;
    if (membership_voters(&v->config) >= VOTERS_MAX) {
        membership_refuse(v, CODE_FAILED_PRECONDITION,
                          "the cluster has %zu voters, which is the maximum",
                          membership_voters(&v->config));
        return;
    }
    (void) stepped(raft_config_set_promote(&v->config, c->id, true, 0, &v->config, &why), v, &why);
}

static void judge_demote(struct replica *r, const change_call *c, struct change_verdict *v) {
    const struct raft_member *m = raft_config_find(&v->config, c->id);
    struct errtext why = {0};

    if (!m) {
        no_member(r, c->id, v);
        return;
    }
    if (m->flags == RAFT_MEMBER_LEARNER ||
        m->flags == (RAFT_MEMBER_LEARNER | RAFT_MEMBER_VOTER_OLD))
        return;
    if (m->flags & RAFT_MEMBER_PROMOTE) { /* it stays what it is */
        if (judge_learner_closed(r, m, v))
            (void) stepped(raft_config_set_promote(&v->config, c->id, false, 0, &v->config, &why),
                           v, &why);
    } else if (judge_closed(r, v) && judge_rest(r, c->id, v)) {
        (void) stepped(enter_joint(&v->config, c->id, 0, true, &why), v, &why);
    }
}

/* A learner is replaced by a learner, at once; a voter by who has caught up. */
static void replace_begin(const change_call *c, bool voter, struct change_verdict *v) {
    struct raft_config next = v->config;
    struct errtext why = {0};
    int rc = 0;

    if (!voter)
        rc = raft_config_remove_learner(&next, c->id, &next, &why);
    if (rc == 0)
        rc = raft_config_add_learner(&next, c->new_id, c->peer_address, voter, voter ? c->id : 0,
                                     &next, &why);
    if (stepped(rc, v, &why))
        v->config = next;
}

static void judge_replace(struct replica *r, const change_call *c, struct change_verdict *v) {
    const struct raft_member *old = raft_config_find(&v->config, c->id);
    const struct raft_member *m = raft_config_find(&v->config, c->new_id);
    const struct fsm_node *gone = fsm_node_find(r->fsm, c->id);
    bool leaving = old && old->flags == RAFT_MEMBER_VOTER_OLD;

    if (m && (m->replaces == c->id || leaving || (!old && gone && gone->removed)))
        newcomer_judge_again(r, c, m, v);
    else if (!old)
        no_member(r, c->id, v);
    else if (m)
        membership_refuse(v, CODE_FAILED_PRECONDITION, "new_id: node %llu is already a member",
                          ull(m->id));
    else if (newcomer_may_come(r, c, c->new_id, v) && judge_closed(r, v))
        replace_begin(c, (old->flags & RAFT_MEMBER_VOTER) != 0, v);
}

void membership_judge(struct replica *r, const change_call *c, struct change_verdict *ret) {
    *ret = (struct change_verdict){.index = raft_config_latest_index(r->raft)};
    ret->config = *raft_config_latest(r->raft);
    if (!newcomer_request_ok(c, ret))
        return;
    switch ((enum replica_change_kind) c->kind) {
    case REPLICA_CHANGE_ADD:
        judge_add(r, c, ret);
        break;
    case REPLICA_CHANGE_REMOVE:
        judge_remove(r, c, ret);
        break;
    case REPLICA_CHANGE_PROMOTE:
        judge_promote(r, c, ret);
        break;
    case REPLICA_CHANGE_DEMOTE:
        judge_demote(r, c, ret);
        break;
    case REPLICA_CHANGE_REPLACE:
        judge_replace(r, c, ret);
        break;
    }
    ASSERT(ret->code == 0 || !ret->changed);
}

/* ---- who leads next ----------------------------------------------------------------------------
 */

static bool node_drains(struct replica *r, uint64_t id) {
    const struct fsm_node *n = fsm_node_find(r->fsm, id);

    return n && n->draining;
}

uint64_t membership_successor(struct replica *r, bool right_clock) {
    const struct raft_config *c = raft_config_latest(r->raft);
    uint64_t best = 0, best_match = 0;

    for (size_t i = 0; i < c->count; i++) {
        const struct raft_member *m = &c->members[i];
        struct raft_peer_status st;
        int64_t off_ms;

        if (m->id == r->o.id || !(m->flags & RAFT_MEMBER_VOTER) || node_drains(r, m->id) ||
            member_is_quarantined(r, m->id) || !membership_is_live(r, m->id) ||
            raft_peer_status(r->raft, m->id, &st) != 0 ||
            (right_clock && cluster_clock_is_off(r, m->id, &off_ms)))
            continue;
        if (best == 0 || st.match > best_match) {
            best = m->id;
            best_match = st.match;
        }
    }
    return best;
}

uint64_t membership_transfer_target(struct replica *r, uint64_t to) {
    for (size_t i = 0; to == 0 && i < r->peers_count; i++)
        if (member_is_quarantined(r, r->peers[i].id))
            return membership_successor(r, false);
    return to;
}

/* ---- going on ----------------------------------------------------------------------------------
 */

static void log_config(struct replica *r, const struct raft_config *c, uint64_t index) {
    size_t voters = membership_voters(c);

    log_info(r->env.log, "membership", "node=%llu index=%llu members=%zu voters=%zu joint=%s",
             ull(r->o.id), ull(index), c->count, voters, c->joint ? "true" : "false");
    if (!c->joint && voters % 2 == 0)
        log_warn(r->env.log,
                 "an even number of voters tolerates no more failures than one fewer would",
                 "voters=%zu", voters);
}

/* The entry's data. NULL: -ENOMEM. */
static struct bytes *encode(struct replica *r, const struct raft_config *config,
                            Chronos__Internal__V1__Caller *caller) {
    Chronos__Internal__V1__RaftConfig more = CHRONOS__INTERNAL__V1__RAFT_CONFIG__INIT;
    struct bytes *plain = raft_config_encode(config), *b;

    if (!plain || !caller || fsm_feature_level(r->fsm) < FSM_AUDIT_LEVEL)
        return plain;
    more.caller = caller; /* encoded messages that stand behind each other are one */
    b = bytes_new(plain->len + chronos__internal__v1__raft_config__get_packed_size(&more));
    if (b) {
        memcpy(b->data, plain->data, plain->len);
        (void) chronos__internal__v1__raft_config__pack(&more, b->data + plain->len);
    }
    bytes_unref(plain);
    return b;
}

int membership_propose(struct replica *r, const struct raft_config *config,
                       Chronos__Internal__V1__Caller *caller, uint64_t *ret_index,
                       uint64_t *ret_term) {
    struct raft_event ev = {.type = RAFT_EV_PROPOSE};
    struct raft_entry entry = {.type = RAFT_ENTRY_CONFIG};
    const struct raft_effects *eff = NULL;
    enum raft_propose_result result = RAFT_PROPOSE_NOT_LEADER;

    entry.data = encode(r, config, caller);
    if (!entry.data) {
        replica_fail(r, -ENOMEM, "membership: out of memory");
        return RAFT_PROPOSE_NOT_LEADER;
    }
    ev.propose.entries = &entry;
    ev.propose.count = 1;
    if (replica_step(r, &ev, &eff) == 0) {
        result = eff->propose_result;
        *ret_index = eff->propose_first_index;
        *ret_term = eff->propose_term;
    }
    bytes_unref(entry.data);
    if (result != RAFT_PROPOSE_ACCEPTED)
        return (int) result;
    log_config(r, config, *ret_index);
    return 0;
}

/* Dissertation 4.2.1: the learner has got, within one round, all that was in the log when the round
 * began, and lacks little of what came meanwhile. */
static bool caught_up(struct replica *r, uint64_t id) {
    struct membership *m = &r->membership;
    const struct peer *p = peer_find(r, id);
    struct raft_peer_status st;

    if (raft_peer_status(r->raft, id, &st) != 0 || !membership_is_live(r, id) ||
        member_is_quarantined(r, id))
        return false;
    /* An older program acknowledges the entry that raises the level before it fails to apply it. */
    if (!p || !p->facts_known || is_too_old(r, id))
        return false;
    if (m->round_of != id) {
        m->round_of = id;
        m->round_target = raft_last_index(r->raft);
    }
    if (st.match < m->round_target)
        return false;
    if (st.match + CAUGHT_UP_ENTRIES >= raft_commit(r->raft))
        return true;
    m->round_target = raft_last_index(r->raft);
    return false;
}

/* What the configuration in force asks the leader to do next. */
static void go_on(struct replica *r) {
    const struct raft_config *now = raft_config_latest(r->raft);
    const struct raft_member *learner = promoted_of(now);
    struct raft_config next;
    uint64_t index = 0, term = 0;
    struct errtext why = {0};
    int rc;

    if (raft_config_latest_index(r->raft) > raft_commit(r->raft))
        return; /* one step at a time */
    if (!learner)
        r->membership.round_of = 0;
    if (!now->joint && !(learner && caught_up(r, learner->id)))
        return;
    next = *now;
    if (now->joint)
        rc = raft_config_leave_joint(now, &next, &why);
    else
        rc = promote_now(&next, learner->id, &why);
    if (rc == 0) /* refused (raft is full): the next turn tries again */
        (void) membership_propose(r, &next, /* caller= */ NULL, &index, &term);
    else
        log_error(r->env.log, "cannot continue the membership change", "reason=\"%s\"", why.s);
}

void membership_applied(struct replica *r) {
    r->membership.facts_changed = true;
    r->wants_turn = true;
}

/* From the log or with a snapshot: what is applied is committed, so this is for good. */
static void check_self(struct replica *r) {
    const struct fsm_node *self = fsm_node_find(r->fsm, r->o.id);
    uint64_t index = 0;

    if (!self || !self->removed)
        return;
    (void) fsm_config(r->fsm, &index);
    replica_fail(r, ERR_FOREIGN, "node %llu was removed from the cluster at index %llu",
                 ull(r->o.id), ull(index));
}

void membership_turn(struct replica *r) {
    peers_sync(r);
    check_self(r);
    if (r->failed)
        return;
    if (leader_is_ready(r))
        go_on(r);
    identity_run(r);
    features_run(r);
    change_ops_run(r);
}

struct mono membership_deadline(const struct replica *r) {
    return mono_min(change_ops_deadline(r), peers_deadline(r));
}
