/* See figures.h. */
#include "core/node/figures.h"

#include "core/node/replica_internal.h"

/* Starts timing the commit of the entries just appended, up to @last_index. If too many batches are
 * in flight, this one is not timed. */
void figures_appended(struct replica *r, uint64_t last_index) {
    struct figures *f = &r->figures;

    if (f->count == FIGURES_UNDER_WAY_MAX)
        return;
    f->under_way[(f->first + f->count++) % FIGURES_UNDER_WAY_MAX] =
        (struct figures_batch){.last_index = last_index, .at = r->now};
}

void figures_committed(struct replica *r, uint64_t index) {
    struct figures *f = &r->figures;

    while (f->count > 0 && f->under_way[f->first].last_index <= index) {
        buckets_add(&f->commit, &buckets_short,
                    mono_diff_ns(r->now, f->under_way[f->first].at) / NS_PER_US);
        f->first = (f->first + 1) % FIGURES_UNDER_WAY_MAX;
        f->count--;
    }
}

void figures_role(struct replica *r) {
    /* Count leaders too: a node that is alone or has fast peers can win an election before this
     * function sees it as a candidate. */
    bool stands = raft_role(r->raft) == RAFT_CANDIDATE || raft_role(r->raft) == RAFT_LEADER;

    if (stands && raft_term(r->raft) != r->figures.stood_in)
        r->figures.elections++;
    if (stands)
        r->figures.stood_in = raft_term(r->raft);
    if (raft_role(r->raft) != RAFT_LEADER)
        r->figures.count = 0; /* a new leader may overwrite the entries being timed */
}

/* Counts the members, and those that were in contact recently. A leader hears from each member
 * through heartbeats. */
static void count_nodes(const struct replica *r, struct replica_figures *ret) {
    const struct raft_config *c = raft_config_latest(r->raft);

    for (size_t i = 0; i < c->count; i++) {
        struct raft_peer_status st = {0};
        uint64_t id = c->members[i].id;

        ret->nodes++;
        ret->nodes_up +=
            id == r->o.id || (raft_peer_status(r->raft, id, &st) == 0 && st.contacted &&
                              mono_diff_ns(r->now, st.last_contact) < r->o.peer_liveness_ns);
    }
}

void replica_figures(const struct replica *r, struct replica_figures *ret) {
    *ret = (struct replica_figures){
        .commit = r->figures.commit,
        .sync = r->figures.sync,
        .elections = r->figures.elections,
        .turns_us = r->turn_max_us,
        .disk_free_bytes = r->disk_space.free_bytes,
        .disk_total_bytes = r->disk_space.total_bytes,
        .log_bytes = r->persist.log.bytes,
        .state_bytes = r->kv->ops->disk_bytes(r->kv),
        .verified_index = r->divergence.verified_index,
        .repairs = r->divergence.record.repair.count,
        .repaired_ms = r->divergence.record.repair.at_ms,
    };
    count_nodes(r, ret);
}
