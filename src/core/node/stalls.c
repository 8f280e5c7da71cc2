/* See stalls.h.
 *
 * A node is stalled if one write, or applying, has not advanced for STALL_MS. It is also stalled if
 * it has waited for slow writes that much longer than it has not, and they were far slower than
 * those of a majority without it. A stalled node raises an alarm. It is quarantined only while the
 * leader confirms that such a majority can commit, because its clients and workers have nowhere to
 * go otherwise. */
#include "core/node/replica_internal.h"

#include "base/units.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define STALL_MS 20000
/* One job can have this many syncs, so a disk that is known to be slow gets a little more time. */
#define JOB_SYNCS_MAX 8
#define STALL_MS_MAX 25000
#define RETURN_MS 10000 /* a stalled node must keep up for this long */
#define SLOW_MS 2000
#define SLOW_FACTOR 4
/* A majority that needs less than this for a write is committing. It is below STALL_MS, so that
 * disks that hang together never count on each other. */
#define COMMITTING_MS 10000
#define NO_MAJORITY_MS UINT32_MAX
#define REPORT_VALID_MS 10000 /* longer than an election with slow disks */
/* A review counts at most this much time, because the process may have been suspended. */
#define STEP_MS_MAX 2000
#define WRITING_MS 1000
#define WARN_MS 500
#define WARN_EVERY_MS 60000

/* ---- timers ---------------------------------------------------------------------------------- */

static void timer_advance(struct stall_timer *t, bool is_owed, uint64_t counter, uint64_t step_ms) {
    t->ms = is_owed && counter == t->seen ? t->ms + step_ms : 0;
    /* Nothing equals UINT64_MAX, so a new obligation is timed from its first review. */
    t->seen = is_owed ? counter : UINT64_MAX;
}

uint64_t stalls_wait_ms(const struct replica *r) {
    return MAX(r->stalls.write.ms, r->stalls.apply.ms);
}

static bool is_hung(const struct replica *r) {
    const uint64_t job_ms = MIN(JOB_SYNCS_MAX * r->stalls.write_ms, (uint64_t) STALL_MS_MAX);

    return stalls_wait_ms(r) >= MAX(job_ms, (uint64_t) STALL_MS);
}

bool stalls_are_idle(const struct replica *r) {
    return !r->stalls.is_stalled && r->stalls.write.seen == UINT64_MAX &&
           raft_last_index(r->raft) == fsm_applied_index(r->fsm);
}

/* Returns slow_ms, less the time from the last slow write to @at. */
static uint64_t slow_ms_at(const struct stalls *s, struct mono at) {
    return s->slow_ms - MIN(s->slow_ms, mono_diff_ns(at, s->slow_at) / NS_PER_MS);
}

/* Returns the same up to now, or up to the start of the pending write. */
static uint64_t slow_ms_now(const struct replica *r) {
    return slow_ms_at(&r->stalls, r->persist.busy ? r->persist.started_at : r->now);
}

/* Returns the duration of a write. Quick writes between repeated stalls do not lower it. */
static uint64_t typical_write_ms(const struct replica *r) {
    return MAX(r->stalls.write_ms, slow_ms_now(r) > 0 ? r->stalls.slow_write_ms : 0);
}

static void note_slow_job(struct replica *r, uint64_t took_ms, uint64_t write_ms) {
    struct stalls *s = &r->stalls;
    const uint64_t before_ms = slow_ms_at(s, r->persist.started_at);

    if (before_ms == 0 || write_ms >= SLOW_MS)
        s->slow_write_ms = write_ms;
    s->slow_ms = MIN(before_ms + took_ms, (uint64_t) STALL_MS);
    s->slow_at = r->now;
}

void stalls_note_write(struct replica *r, uint64_t syncs) {
    struct stalls *s = &r->stalls;
    const uint64_t took_ms = mono_diff_ns(r->now, r->persist.started_at) / NS_PER_MS;
    const uint64_t observed_ms = MIN(took_ms, s->write.ms + 2 * STEP_MS_MAX);

    s->write.ms = 0;
    if (observed_ms >= SLOW_MS)
        note_slow_job(r, observed_ms, syncs > 0 ? observed_ms / syncs : 0);
    if (syncs == 0)
        return;
    s->write_ms = observed_ms / syncs;
    if (s->write_ms < WARN_MS || !mono_reached(r->now, s->warn_at))
        return;
    s->warn_at = mono_add_ms(r->now, WARN_EVERY_MS);
    log_warn(r->env.log, "disk is slow", "write_ms=%" PRIu64, s->write_ms);
}

/* ---- the leader's view ----------------------------------------------------------------------- */

/* Returns how long the member @id currently needs for a write, or NO_MAJORITY_MS if it cannot be
 * relied on. */
static uint64_t member_write_ms(struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);

    if (!membership_is_live(r, id) || member_is_quarantined(r, id))
        return NO_MAJORITY_MS;
    if (!p)
        return MAX(typical_write_ms(r), stalls_wait_ms(r));
    return MAX(MAX(p->stalls.write_ms, p->stalls.wait_ms), p->stalls.owed.ms);
}

/* On the leader, returns NodeFacts.others_write_ms for the member @id. */
static uint64_t others_write_ms(struct replica *r, uint64_t id) {
    const struct raft_config *c = raft_config_latest(r->raft);
    uint64_t spare_ms[RAFT_NODES_MAX]; /* inverted, because the quorum's value is a minimum */

    for (size_t i = 0; i < c->count; i++) {
        const uint64_t ms =
            c->members[i].id == id ? NO_MAJORITY_MS : member_write_ms(r, c->members[i].id);

        spare_ms[i] = NO_MAJORITY_MS - MIN(ms, (uint64_t) NO_MAJORITY_MS);
    }
    return MAX(NO_MAJORITY_MS - raft_config_quorum_value(c, spare_ms), (uint64_t) 1);
}

static void review_member(struct replica *r, struct peer *p, uint64_t step_ms) {
    const uint64_t snapshot_bytes = transfers_progress(r, p->id);
    const bool receives = snapshot_bytes != 0 && snapshot_bytes != p->stalls.snapshot_bytes;
    struct stall_timer *owed = &p->stalls.owed;
    const bool was_stalled = p->stalls.is_stalled;
    struct raft_peer_status st = {0};
    bool is_owed = raft_peer_status(r->raft, p->id, &st) == 0 && step_ms > 0;

    /* A member that has been silent for long has the alarm `dead`, and starts afresh. */
    is_owed = is_owed && st.contacted && st.match < raft_last_index(r->raft) && !receives &&
              snapshot_bytes != UINT64_MAX &&
              mono_diff_ns(r->now, st.last_contact) < COMMITTING_MS * NS_PER_MS;
    /* Raft forgets the match index whenever the connection breaks, which is no progress. */
    timer_advance(owed, is_owed, owed->seen == UINT64_MAX ? st.match : MAX(st.match, owed->seen),
                  step_ms);
    p->stalls.snapshot_bytes = snapshot_bytes;
    p->stalls.is_stalled = owed->ms >= STALL_MS && owed->seen < raft_commit(r->raft);
    if (p->stalls.is_stalled && !was_stalled)
        log_warn(r->env.log, "a member is not storing the log",
                 "node=%" PRIu64 " match=%" PRIu64 " commit=%" PRIu64, p->id, owed->seen,
                 raft_commit(r->raft));
}

static void review_cluster(struct replica *r, uint64_t step_ms) {
    const uint64_t applied = fsm_applied_index(r->fsm);
    const bool leads = raft_role(r->raft) == RAFT_LEADER;
    struct stalls *s = &r->stalls;
    const bool was_stalled = s->commit.ms >= STALL_MS;

    if (!leads || s->term != raft_term(r->raft))
        step_ms = 0; /* this restarts the timers */
    s->term = raft_term(r->raft);
    for (size_t i = 0; i < r->peers_count; i++)
        review_member(r, &r->peers[i], step_ms);
    timer_advance(&s->commit, step_ms > 0 && applied < raft_last_index(r->raft), applied, step_ms);
    if (s->commit.ms >= STALL_MS && !was_stalled)
        log_error(r->env.log, "the cluster is not committing", "applied=%" PRIu64 " last=%" PRIu64,
                  applied, raft_last_index(r->raft));
    if (!raft_leader_ready(r->raft))
        return;
    s->others_write_ms = others_write_ms(r, r->o.id);
    s->others_until = mono_add_ms(r->now, REPORT_VALID_MS);
}

bool replica_member_is_stalled(struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);

    return p && (p->stalls.is_stalled || p->stalls.is_quarantined) &&
           raft_role(r->raft) == RAFT_LEADER && others_write_ms(r, id) < COMMITTING_MS;
}

bool stalls_is_quarantined(const struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);

    return p ? p->stalls.is_quarantined : id == r->o.id && r->stalls.is_quarantined;
}

static bool peer_is_hung(const struct peer *p) {
    return p->stalls.is_quarantined && p->stalls.wait_ms >= COMMITTING_MS;
}

bool replica_peer_is_hung(const struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);

    return p && peer_is_hung(p);
}

/* Replaces what is known about the disk of @p. */
static void note_report(struct replica *r, struct peer *p, bool is_quarantined, uint64_t wait_ms) {
    const bool was_hung = peer_is_hung(p);

    p->stalls.is_quarantined = is_quarantined;
    p->stalls.wait_ms = wait_ms;
    r->stalls.changes += peer_is_hung(p) != was_hung;
}

bool replica_lags_behind(const struct replica *r) {
    return stalls_wait_ms(r) >= WRITING_MS && raft_role(r->raft) != RAFT_LEADER &&
           (r->stalls.is_quarantined || raft_commit(r->raft) > fsm_applied_index(r->fsm));
}

uint64_t replica_stall_changes(const struct replica *r) {
    return r->stalls.changes;
}

/* ---- this node ------------------------------------------------------------------------------- */

static void set_quarantined(struct replica *r, bool is_quarantined) {
    if (r->stalls.is_quarantined == is_quarantined)
        return;
    r->stalls.is_quarantined = is_quarantined;
    log_warn(r->env.log,
             is_quarantined ? "disk is stalled and the other nodes are committing; quarantining "
                              "this node"
                            : "this node serves requests again",
             "node=%" PRIu64, r->o.id);
    quarantine_changed(r, /* successor= */ 0);
}

/* Returns true if @own_ms is slow, and far slower than @others_ms. */
static bool lags(uint64_t own_ms, uint64_t others_ms) {
    return own_ms >= SLOW_MS && own_ms / SLOW_FACTOR >= others_ms;
}

static void review_self(struct replica *r, uint64_t step_ms) {
    struct stalls *s = &r->stalls;
    const uint64_t wait_ms = stalls_wait_ms(r);
    const uint64_t others_ms =
        mono_reached(r->now, s->others_until) ? NO_MAJORITY_MS : s->others_write_ms;
    const bool is_behind = is_hung(r) || (lags(typical_write_ms(r), others_ms) && wait_ms > 0 &&
                                          slow_ms_now(r) + wait_ms >= STALL_MS);

    s->others_best_ms = s->is_stalled ? MIN(s->others_best_ms, others_ms) : others_ms;
    if (is_behind) {
        if (!s->is_stalled)
            log_error(r->env.log, "disk is stalled", "wait_ms=%" PRIu64 " write_ms=%" PRIu64,
                      wait_ms, s->write_ms);
        s->is_stalled = true;
        s->current_ms = 0;
    } else if (s->is_stalled) {
        /* The loss of another node does not make this disk any faster. */
        const uint64_t usual_ms = others_ms == NO_MAJORITY_MS ? s->others_best_ms : others_ms;

        s->current_ms = lags(MAX(wait_ms, s->write_ms), usual_ms) ? 0 : s->current_ms + step_ms;
        s->is_stalled = s->current_ms < RETURN_MS;
        if (!s->is_stalled) {
            s->slow_ms = 0;
            log_warn(r->env.log, "disk has recovered", "write_ms=%" PRIu64, s->write_ms);
        }
    }
    if (s->is_stalled) /* in an idle cluster, only this write shows that the disk has recovered */
        r->persist.mark_at = mono_min(r->persist.mark_at, r->now);
    /* A node that is recovering enters no quarantine, because all nodes may be recovering. */
    set_quarantined(r,
                    s->is_stalled && (is_behind || s->is_quarantined) && others_ms < COMMITTING_MS);
}

void stalls_review(struct replica *r) {
    struct stalls *s = &r->stalls;
    const uint64_t step_ms =
        MIN(mono_diff_ns(r->now, s->reviewed_at) / NS_PER_MS, (uint64_t) STEP_MS_MAX);
    const uint64_t applied = fsm_applied_index(r->fsm);

    s->reviewed_at = r->now;
    timer_advance(&s->write, r->persist.busy, r->persist.started_at.ns, step_ms);
    timer_advance(&s->apply, applied < r->apply_target && !apply_is_suspended(r), applied, step_ms);
    for (struct peer *p = r->peers; p < r->peers + r->peers_count; p++)
        if (mono_diff_ns(r->now, p->facts_at) >= REPORT_VALID_MS * NS_PER_MS)
            note_report(r, p, /* is_quarantined= */ false, /* wait_ms= */ 0);
    review_cluster(r, step_ms);
    review_self(r, step_ms);
}

/* ---- reports --------------------------------------------------------------------------------- */

void stalls_tell(struct replica *r, const struct peer *p, Chronos__Internal__V1__NodeFacts *out) {
    out->write_ms = (uint32_t) MIN(typical_write_ms(r), (uint64_t) UINT32_MAX);
    out->wait_ms = (uint32_t) MIN(stalls_wait_ms(r), (uint64_t) UINT32_MAX);
    out->stall_quarantined = r->stalls.is_quarantined;
    if (raft_leader_ready(r->raft) || r->stalls.commit.ms > 0)
        out->others_write_ms = (uint32_t) others_write_ms(r, p->id);
}

void stalls_heard(struct replica *r, struct peer *p,
                  const Chronos__Internal__V1__NodeFacts *facts) {
    note_report(r, p, facts->stall_quarantined, facts->wait_ms);
    p->stalls.write_ms = facts->write_ms;
    if (facts->others_write_ms == 0)
        return;
    r->stalls.others_write_ms = facts->others_write_ms;
    r->stalls.others_until = mono_add_ms(r->now, REPORT_VALID_MS);
}

bool stalls_peer_is_writing(const struct replica *r, const struct peer *p) {
    return (p->stalls.wait_ms >= WRITING_MS || p->stalls.is_quarantined) &&
           mono_diff_ns(r->now, p->facts_at) < r->o.peer_liveness_ns;
}

/* ---- alarms ---------------------------------------------------------------------------------- */

static const char *print_seconds(uint64_t ms, char out[UNITS_TEXT_BYTES_MAX]) {
    return units_print_duration(ms / 1000 * 1000, out);
}

static void set_disk_alarm(const struct replica *r, struct alarm *ret) {
    const struct stalls *s = &r->stalls;
    const char *effect =
        s->is_quarantined ? "; the node is quarantined, and the other nodes do its work" : "";
    char time[UNITS_TEXT_BYTES_MAX];

    if (is_hung(r))
        alarm_set(ret, ALARM_DISK_STALLED, "", "its disk has not completed a write for %s%s",
                  print_seconds(stalls_wait_ms(r), time), effect);
    else if (s->current_ms == 0)
        alarm_set(ret, ALARM_DISK_STALLED, "", "its disk has needed %s for a recent write%s",
                  print_seconds(MAX(typical_write_ms(r), stalls_wait_ms(r)), time), effect);
    else
        alarm_set(ret, ALARM_DISK_STALLED, "", "its disk was stalled, and is recovering%s", effect);
}

static bool reports_stalled_disk(const struct peer *p) {
    for (size_t i = 0; i < p->alarms_count; i++)
        if (alarm_is(&p->alarms[i], ALARM_DISK_STALLED))
            return true;
    return false;
}

/* Returns why the voter @id holds up the log, or NULL if it does not. */
static const char *obstacle_of(struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);
    struct raft_peer_status st = {0};

    if (p ? peer_is_alive(r, id) && reports_stalled_disk(p) : r->stalls.is_stalled)
        return "has a stalled disk";
    if (p && !peer_is_alive(r, id))
        return "is unreachable";
    if (p && raft_peer_status(r->raft, id, &st) != 0)
        return NULL;
    return (p ? st.match : raft_durable_index(r->raft)) <= raft_commit(r->raft) ? "owes a write"
                                                                                : NULL;
}

static void set_commit_alarm(struct replica *r, struct alarm *ret) {
    const struct raft_config *c = raft_config_latest(r->raft);
    char causes[sizeof(ret->cause)] = "", time[UNITS_TEXT_BYTES_MAX];

    for (size_t i = 0; i < c->count; i++) {
        const char *why = obstacle_of(r, c->members[i].id);
        const size_t used = strlen(causes);

        if (why && raft_member_votes(&c->members[i]))
            (void) snprintf(causes + used, sizeof(causes) - used, "node %" PRIu64 " %s, ",
                            c->members[i].id, why);
    }
    alarm_set(ret, ALARM_COMMIT_STALLED, "", "%s%sno job has started or finished for %s", causes,
              causes[0] ? "so " : "", print_seconds(r->stalls.commit.ms, time));
}

void stalls_own_alarms(struct replica *r, const struct alarm_sink *out) {
    struct alarm x;

    if (r->stalls.commit.ms >= STALL_MS && raft_role(r->raft) == RAFT_LEADER &&
        r->stalls.commit.seen == fsm_applied_index(r->fsm)) {
        set_commit_alarm(r, &x);
        alarm_emit(out, &x);
    }
    if (r->stalls.is_stalled) {
        set_disk_alarm(r, &x);
        alarm_emit(out, &x);
    }
}

bool stalls_member_alarm(struct replica *r, const struct peer *p, struct alarm *ret) {
    char time[UNITS_TEXT_BYTES_MAX];

    if (!p->stalls.is_stalled || raft_role(r->raft) != RAFT_LEADER ||
        stalls_peer_is_writing(r, p) || reports_stalled_disk(p))
        return false;
    alarm_set(ret, ALARM_REPLICATION_STALLED, "",
              "it responds to the leader, but has stored no log entry for %s",
              print_seconds(p->stalls.owed.ms, time));
    return true;
}
