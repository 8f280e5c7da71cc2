/* Detects that this node's state differs from that of a majority of the voters, and repairs it.
 *
 * Every node sends its digest history to its peers once a second, and judges only itself.
 *
 *            a quorum has another digest              the copy is finished
 *   SERVING -----------------------------> QUARANTINED --------------------> waits for a snapshot
 *    |   ^                                                                            |
 *    |   +------------------- a snapshot of the majority is installed ----------------+
 *    |
 *    +-- a voter has another digest and no digest has a quorum: alarm, but keep serving
 *
 * A quarantined node applies nothing, so its state stays as it was. It rejects reads and proposals
 * and is ineligible to lead, but it still votes and stores entries: the log did not diverge. It
 * reports no digests, so that it cannot help to outvote another node. The snapshot travels like any
 * other (snapshot_send.c, snapshot_receive.c), except that the log is kept (snapshots.c).
 * Thread: the loop. */
#include "core/node/replica_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Reports are sent every second. Older ones may describe a state that no longer exists. */
#define REPORT_VALID_MS 3000
/* A dispute usually ends with the next report of a third node, so the alarm is delayed. */
#define DISPUTE_ALARM_MS 5000
/* Limits the load on the leader if a node diverges again after each repair. */
#define REPAIR_PAUSE_MS 10000
/* A repair can take less than a second, which monitoring that polls would miss. */
#define REPAIRED_ALARM_MS (10UL * 60 * 1000)
#define TRANSFER_PAUSE_MS 5000

bool replica_has_diverged(const struct replica *r) {
    return r->divergence.record.quarantine.index != 0;
}

bool divergence_is_quarantined(const struct replica *r, uint64_t id) {
    for (size_t i = 0; i < r->peers_count; i++)
        if (r->peers[i].id == id)
            return r->peers[i].divergence.quarantined;
    return id == r->o.id && replica_has_diverged(r);
}

/* ---- exchanging digests ---------------------------------------------------------------------- */

void divergence_sample(struct replica *r) {
    uint8_t digest[DIGEST_BYTES];

    fsm_digest(r->fsm, digest);
    digest_history_add(&r->divergence.history, fsm_applied_index(r->fsm), digest);
}

Chronos__Internal__V1__DivergenceFacts *divergence_report(struct replica *r,
                                                          struct divergence_report *out) {
    const struct divergence *d = &r->divergence;
    const struct digest_sample *samples[DIGEST_SAMPLES_MAX];
    Chronos__Internal__V1__DivergenceFacts *f = &out->facts;

    chronos__internal__v1__divergence_facts__init(f);
    f->quarantined = replica_has_diverged(r);
    f->repair_source = d->source;
    f->verified_index = d->verified_index;
    f->last_repair = repair_encode(&d->record.repair, &out->repair);
    f->samples = out->pointers;
    f->n_samples = digest_history_list(&d->history, samples);
    for (size_t i = 0; i < f->n_samples; i++) {
        Chronos__Internal__V1__DigestSample *s = &out->samples[i];

        chronos__internal__v1__digest_sample__init(s);
        s->index = samples[i]->index;
        s->digest.data = (uint8_t *) (uintptr_t) samples[i]->digest; /* packing only reads it */
        s->digest.len = DIGEST_BYTES;
        out->pointers[i] = s;
    }
    return f;
}

void divergence_heard(struct replica *r, struct peer *p,
                      const Chronos__Internal__V1__DivergenceFacts *facts) {
    struct peer_divergence *d = &p->divergence;

    *d = (struct peer_divergence){.reports = facts != NULL, .at = r->now};
    r->divergence.compare_due = true;
    if (!facts)
        return;
    d->quarantined = facts->quarantined;
    d->repair_source = facts->repair_source;
    d->verified_index = facts->verified_index;
    d->repair = repair_decode(facts->last_repair);
    for (size_t i = 0; i < facts->n_samples; i++) {
        const Chronos__Internal__V1__DigestSample *s = facts->samples[i];

        if (s->digest.len == DIGEST_BYTES)
            digest_history_add(&d->history, s->index, s->digest.data);
        else
            r->bad_messages++;
    }
    if (d->repair_source == r->o.id)
        transfers_repair_wanted(r, p->id, p->applied_index);
}

/* Returns the history of member @id, or NULL if the member currently takes no part. */
static const struct digest_history *history_of(struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);

    if (id == r->o.id)
        return &r->divergence.history;
    if (!p || !p->divergence.reports || p->divergence.quarantined ||
        mono_reached(r->now, mono_add_ms(p->divergence.at, REPORT_VALID_MS)))
        return NULL;
    return &p->divergence.history;
}

static void judge(struct replica *r, const struct digest_history *subject,
                  struct digest_verdict *ret) {
    const struct raft_config *config = raft_config_latest(r->raft);
    const struct digest_history *members[RAFT_NODES_MAX];

    for (size_t i = 0; i < config->count; i++)
        members[i] = history_of(r, config->members[i].id);
    digest_history_judge(subject, config, members, ret);
}

/* Sends the facts in the next iteration instead of within the next second. */
static void announce(struct replica *r) {
    for (size_t i = 0; i < r->peers_count; i++)
        r->peers[i].send_facts = true;
    r->wants_turn = true;
}

/* ---- quarantine ------------------------------------------------------------------------------ */

static void set_quarantine_alarm(struct divergence *d) {
    alarm_set(&d->alarm, ALARM_DIVERGED, "",
              "this node's state differs from the majority's at log index "
              "%" PRIu64
              "; it serves no requests until it has reinstalled the state "
              "from the leader",
              d->record.quarantine.index);
}

int divergence_load(struct replica *r) {
    struct divergence *d = &r->divergence;
    int rc;

    ASSERT(!d->copy.view);
    *d = (struct divergence){.repaired_at = d->repaired_at};
    rc = local_record_read(r->kv, &d->record);
    if (rc < 0)
        return rc;
    if (!replica_has_diverged(r)) {
        divergence_sample(r);
        return 0;
    }
    set_quarantine_alarm(d);
    log_error(r->env.log, "state diverged from the majority; the node is still quarantined",
              "index=%" PRIu64, d->record.quarantine.index);
    return 0;
}

/* Returns a reachable voter of the recorded majority, or 0. */
static uint64_t majority_voter(struct replica *r) {
    const struct quarantine *q = &r->divergence.record.quarantine;

    for (size_t i = 0; i < q->majority_count; i++) {
        const struct raft_member *m = raft_config_find(raft_config_latest(r->raft), q->majority[i]);

        if (m && m->flags & RAFT_MEMBER_VOTER && history_of(r, m->id))
            return m->id;
    }
    return 0;
}

static void enter_quarantine(struct replica *r, const struct digest_verdict *v) {
    struct divergence *d = &r->divergence;
    struct quarantine *q = &d->record.quarantine;

    log_error(r->env.log, "state diverged from the majority; quarantining this node",
              "index=%" PRIu64 " applied=%" PRIu64 " agreeing_nodes=%zu", v->index,
              fsm_applied_index(r->fsm), v->majority_count);
    *q = (struct quarantine){.index = v->index, .majority_count = v->majority_count};
    memcpy(q->majority, v->majority, sizeof(q->majority));
    d->history = (struct digest_history){0};
    d->disputed_index = 0;
    set_quarantine_alarm(d);
    receive_cancel(r);
    quarantine_changed(r, majority_voter(r));
    announce(r);
}

/* ---- comparing ------------------------------------------------------------------------------- */

static void track_dispute(struct replica *r, const struct digest_verdict *v) {
    struct divergence *d = &r->divergence;

    if (v->disputed_index == 0 || v->index >= d->disputed_index)
        d->disputed_index = 0;
    if (d->disputed_index == 0) {
        d->disputed_index = v->disputed_index;
        d->disputed_at = r->now;
    }
}

static void update_alarm(struct replica *r, const struct digest_verdict *v) {
    struct divergence *d = &r->divergence;
    const struct repair *repair = &d->record.repair;
    bool was_raised = d->alarm.kind == ALARM_NO_MAJORITY;
    char other[24];

    alarm_clear(&d->alarm);
    if (d->disputed_index != 0 &&
        mono_reached(r->now, mono_add_ms(d->disputed_at, DISPUTE_ALARM_MS))) {
        (void) snprintf(other, sizeof(other), "%" PRIu64, v->disputed_by);
        alarm_set(&d->alarm, ALARM_NO_MAJORITY, other,
                  "this node's state differs from that of node %s at log index %" PRIu64
                  ", and no state has a majority of the voters",
                  other, d->disputed_index);
        if (!was_raised)
            log_error(r->env.log, "states diverged and none has a majority",
                      "peer=%" PRIu64 " index=%" PRIu64, v->disputed_by, d->disputed_index);
    } else if (d->repaired_at.ns != 0 &&
               !mono_reached(r->now, mono_add_ms(d->repaired_at, REPAIRED_ALARM_MS))) {
        (void) snprintf(other, sizeof(other), "%" PRIu64, repair->source_id);
        alarm_set(&d->alarm, ALARM_REPAIRED, other,
                  "this node's state had diverged at log index %" PRIu64
                  " and was reinstalled from node %s; %s",
                  repair->index, other,
                  repair->copy_saved ? "the old state is in " DIVERGED_COPY_NAME
                                       " in its data directory"
                                     : "the disk was too full to save the old state");
    }
}

static void compare(struct replica *r) {
    struct divergence *d = &r->divergence;
    struct digest_verdict v;

    d->compare_due = false;
    judge(r, &d->history, &v);
    if (v.index != 0 && !v.agrees) {
        enter_quarantine(r, &v);
        return;
    }
    d->verified_index = MAX(d->verified_index, v.index);
    track_dispute(r, &v);
    update_alarm(r, &v);
}

/* ---- repair ---------------------------------------------------------------------------------- */

/* Returns true if node @id has the majority's state. If too few voters are running to confirm that
 * now, the majority that quarantined this node decides. */
static bool is_in_majority(struct replica *r, uint64_t id) {
    const struct quarantine *q = &r->divergence.record.quarantine;
    const struct digest_history *history = history_of(r, id);
    struct digest_verdict v;

    if (!history)
        return false;
    judge(r, history, &v);
    if (v.index >= q->index)
        return v.agrees;
    for (size_t i = 0; i < q->majority_count; i++)
        if (q->majority[i] == id)
            return true;
    return false;
}

static void transfer_done(void *arg, uint32_t code, const char *message, uint64_t index,
                          bool changed) {
    struct replica *r = arg;

    (void) index;
    (void) changed;
    if (code != 0)
        log_warn(r->env.log, "leadership transfer for a repair failed", "reason=\"%s\"", message);
}

/* Only a leader sends snapshots. If this one cannot repair the node, another node has to lead. */
static void request_other_leader(struct replica *r, uint64_t leader) {
    struct divergence *d = &r->divergence;
    struct mono next = mono_add_ms(r->now, TRANSFER_PAUSE_MS);
    uint64_t to = majority_voter(r);

    if (d->transfer_at.ns == 0)
        d->transfer_at = next;
    if (!mono_reached(r->now, d->transfer_at) || to == 0 || to == leader)
        return;
    d->transfer_at = next;
    log_warn(r->env.log, "the leader cannot repair this node; requesting a leadership transfer",
             "leader=%" PRIu64 " to=%" PRIu64, leader, to);
    if (replica_request_transfer(r, to, next, transfer_done, r) < 0)
        log_warn(r->env.log, "leadership transfer for a repair failed", "reason=\"out of memory\"");
}

static void choose_source(struct replica *r) {
    struct divergence *d = &r->divergence;
    uint64_t leader = raft_leader(r->raft), source = 0;

    if (d->repaired_at.ns != 0 &&
        !mono_reached(r->now, mono_add_ms(d->repaired_at, REPAIR_PAUSE_MS)))
        return;
    if (leader != 0 && !divergence_is_quarantined(r, leader) &&
        (leader == d->source || is_in_majority(r, leader)))
        source = leader;
    if (source == 0 && leader != 0 && leader != r->o.id)
        request_other_leader(r, leader);
    else
        d->transfer_at = (struct mono){0};
    if (source == d->source)
        return;
    d->source = source;
    if (source != 0)
        log_info(r->env.log, "requesting the state for a repair", "from=%" PRIu64, source);
    announce(r);
}

bool divergence_accepts_from(const struct replica *r, uint64_t leader) {
    return !replica_has_diverged(r) || leader == r->divergence.source;
}

struct repair divergence_repair_from(struct replica *r, uint64_t leader) {
    const struct local_record *rec = &r->divergence.record;

    if (!replica_has_diverged(r))
        return rec->repair;
    return (struct repair){.count = rec->repair.count + 1,
                           .index = rec->quarantine.index,
                           .source_id = leader,
                           .at_ms = cluster_clock_now(r).ms,
                           .copy_saved = rec->quarantine.copy_saved};
}

void divergence_installed(struct replica *r) {
    struct divergence *d = &r->divergence;
    bool was_quarantined = replica_has_diverged(r);
    int rc = divergence_load(r);

    if (rc < 0) {
        replica_fail(r, rc, "opening the received state: %s", err_name(rc));
        return;
    }
    d->compare_due = true;
    if (!was_quarantined)
        return;
    ASSERT(!replica_has_diverged(r));
    d->repaired_at = r->now;
    log_warn(r->env.log, "diverged state repaired",
             "from=%" PRIu64 " index=%" PRIu64 " repairs=%" PRIu64, d->record.repair.source_id,
             fsm_applied_index(r->fsm), d->record.repair.count);
    quarantine_changed(r, /* successor= */ 0);
    announce(r);
}

void divergence_iterate(struct replica *r) {
    struct divergence *d = &r->divergence;

    if (r->failed || snapshots_installing(&r->snapshots))
        return;
    if (d->compare_due && !replica_has_diverged(r))
        compare(r);
    if (!replica_has_diverged(r))
        return;
    if (d->record.quarantine.copy_finished)
        choose_source(r);
    else
        diverged_copy_iterate(r);
}
