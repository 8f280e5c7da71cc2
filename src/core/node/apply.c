/* Applying what is committed and durable here, in order, each entry once.
 * Thread: the loop. */
#include "core/node/replica_internal.h"

#include "base/codec.h"

/* Of entries. Less is applied in microseconds, and what it causes can share the turn's commit. */
#define LONG_BYTES 1024

static void apply_output(struct replica *r, uint64_t index, const struct fsm_output *out) {
    events_add(r, index, out);
    if (out->kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_STEP_CLOCK)
        cluster_clock_stepped(r, index, out->now_ms);
    if (out->nodes_changed)
        r->membership.facts_changed = true;
    /* After a crash, a node without a quorum checks access against the state on its disk. */
    if (out->access_changed) {
        replica_snapshot_now(r);
        r->events.added = true; /* listeners must check their streams */
    }
    controllers_applied(r, out);
}

static int apply_entry(struct replica *r, const struct raft_entry *e) {
    const struct fsm_output *out = NULL;
    struct slice command = {0};
    uint64_t origin = 0;
    struct errtext why;
    int rc;

    why.s[0] = '\0';
    if (e->type == RAFT_ENTRY_COMMAND) {
        struct slice data = bytes_slice(e->data);

        if (data.len < ENTRY_HEADER_BYTES || data.data[0] != ENTRY_HEADER_VERSION) {
            replica_fail(r, ERR_VERSION, "log entry %llu has an unknown header",
                         (unsigned long long) e->index);
            return ERR_VERSION;
        }
        origin = get_le64(data.data + 8);
        command = command_of_entry(data);
    }
    if (e->type == RAFT_ENTRY_CONFIG)
        rc = fsm_apply_config(r->fsm, e->index, e->term, bytes_slice(e->data), &out, &why);
    else
        rc = fsm_apply(r->fsm, e->index, e->term, command, &out, &why);
    if (rc < 0) {
        replica_fail(r, rc, "applying log entry %llu to the state: %s",
                     (unsigned long long) e->index, why.s[0] ? why.s : err_name(rc));
        return rc;
    }
    divergence_sample(r);
    if (e->term != r->applied_term) {
        r->applied_term = e->term;
        proposals_term_applied(r, e->term);
    }
    commit_notice_applied(r, origin >> ORIGIN_COUNTER_BITS == r->o.id ? out : NULL);
    if (e->type == RAFT_ENTRY_CONFIG) {
        apply_output(r, e->index, out);
        membership_applied(r);
    }
    if (e->type == RAFT_ENTRY_COMMAND) {
        apply_output(r, e->index, out);
        /* Last: the caller's answer may read the state and propose again. */
        proposals_applied(r, origin, e->index, out);
    }
    return 0;
}

bool apply_is_suspended(const struct replica *r) {
    return snapshots_installing(&r->snapshots) || replica_has_diverged(r);
}

bool apply_is_long(const struct replica *r) {
    uint64_t index = fsm_applied_index(r->fsm);
    size_t bytes = 0;

    if (r->failed || apply_is_suspended(r))
        return false;
    while (index < r->apply_target && bytes < LONG_BYTES) {
        const struct raft_entry *e = raft_entry_at(r->raft, ++index);

        ASSERT(e);
        bytes += bytes_slice(e->data).len;
    }
    return bytes >= LONG_BYTES;
}

void apply_committed(struct replica *r) {
    struct raft_event ev = {.type = RAFT_EV_APPLIED, .applied_index = fsm_applied_index(r->fsm)};

    r->apply_at = MONO_NEVER;
    if (apply_is_suspended(r))
        return;
    if (ev.applied_index >= r->apply_target) {
        if (!write_back_iterate(r, /* has_entry= */ false))
            r->apply_at = mono_add_ms(r->now, REPLICA_STORE_WAIT_MS);
        return;
    }
    for (; ev.applied_index < r->apply_target; ev.applied_index++) {
        const struct raft_entry *e = raft_entry_at(r->raft, ev.applied_index + 1);

        ASSERT(e);
        if (share_is_spent(r->env.shares) || !write_back_iterate(r, /* has_entry= */ true)) {
            r->apply_at = mono_add_ms(r->now, REPLICA_STORE_WAIT_MS);
            break;
        }
        if (apply_entry(r, e) < 0)
            return;
    }
    if (!r->failed && replica_step(r, &ev, NULL) == 0)
        replica_note_leadership(r); /* it depends on the feature level */
}
