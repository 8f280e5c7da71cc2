/* The state made durable, so that the log may be cut; and a state received, put in place.
 *
 * A local snapshot is no copy: the overlay is written back, the state store flushed on the bulk
 * thread, and then whole log segments that hold nothing newer are released on the disk thread,
 * between commits. It costs what changed. Nothing is released that the state store has not durably
 * taken, and nothing that a follower needs behind the snapshot it is being sent.
 *
 * An install replaces the state: raft has accepted a staged snapshot, the persist job switches the
 * store and the log (effects.c), and here, once nobody reads the old store any more, the state
 * machine is opened anew over the new one. Between the two nothing is applied, and readers of
 * replica_fsm() see the old state. Thread: the loop.
 *
 * An example: a follower whose log holds entries 1 to 50 receives the state of entry 900. Steps 1
 * to 4 are persist_install() in effects.c.
 *
 *   step                                       meta's synced index  state/current  log
 *   0. all blocks are staged and checked       50                   store 1 (50)   1 to 50
 *   1. write the meta file                     50 (never above 899) store 1 (50)   1 to 50
 *   2. switch state/current to the new store   50                   store 2 (900)  1 to 50
 *   3. begin the log anew behind entry 900     50                   store 2 (900)  empty, after 900
 *   4. write the meta file                     900                  store 2 (900)  empty, after 900
 *   5. open the state machine over store 2; from now on readers see entry 900, and 901 is applied
 *
 * A crash before step 2 leaves the old state and the old log, which fit: the next start deletes the
 * stage, and the leader sends again. A crash between 2 and 4 leaves the new state beside a log that
 * may be the old one. Store 2 carries a record "installed from a snapshot of entry 900" and meta
 * says less than 900: so the start knows that the log was about to go and repeats steps 3 and 4
 * (finish_install in replica.c). Without that record the same files would mean that log files were
 * lost, and the node would refuse to start. The order 3 before 2 would be wrong: a crash between
 * them would leave a log after 900 beside a state of 50, and entries 51 to 900 nowhere.
 *
 * The repair of a diverged node (divergence.c) usually receives the state of an entry that is in
 * its log. That log may hold acknowledged entries after the snapshot and must be kept, so the
 * repair consists of steps 2 and 5 only, and the new store does not carry the "installed" record.
 */
#include "core/node/replica_internal.h"

#include <errno.h>
#include <string.h>

#define AGAIN_MS 1000 /* at most so often for the log's size, and after a failure */

void snapshots_init(struct replica *r) {
    struct snapshots *s = &r->snapshots;

    s->replica = r;
    s->durable_index = fsm_applied_index(r->fsm);
    s->taken_at = r->now;
    s->compacted = wal_base_index(r->wal);
    r->persist.log = log_facts_of(r->wal);
}

/* ---- the own state --------------------------------------------------------------------------- */

/* What may go: the durable state has it, and no transfer needs the log behind it. Damage goes in
 * any case: nobody can be served from it. */
static void release_log(struct replica *r) {
    struct persist *p = &r->persist;
    uint64_t to = r->snapshots.durable_index;

    p->release_keep = r->o.log_bytes_kept;
    if (r->scrub.repair_index > 0)
        p->release_keep = 0;
    else
        to = MIN(to, transfers_hold(r));
    if (to <= p->log.base_index)
        return;
    p->release_to = to;
    p->release_wanted = true;
    r->wants_turn = true;
}

/* The log still has everything; the next flush tries again. */
static void flush_without_space(struct replica *r, int rc, uint64_t index) {
    if (r->snapshots.no_room != rc)
        log_warn(r->env.log, "no disk space to flush the state", "index=%llu error=\"%s\"",
                 (unsigned long long) index, err_name(rc));
    r->snapshots.no_room = rc;
}

/* Bulk thread. */
static void flush_run(struct disk_job *job) {
    struct snapshots *s = CONTAINER_OF(job, struct snapshots, job);
    struct kv *kv = s->replica->kv;

    s->result = controller_files_write(s->replica);
    if (s->result == 0)
        s->result = kv->ops->flush(kv);
}

static void flush_done(struct disk_job *job) {
    struct snapshots *s = CONTAINER_OF(job, struct snapshots, job);
    struct replica *r = s->replica;
    struct mono now = r->env.clock.mono(r->env.clock.ctx);

    s->flushing = false;
    r->disk_jobs--;
    r->wants_turn = true;
    if (s->result == -ENOSPC || s->result == -EDQUOT) {
        flush_without_space(r, s->result, s->flush_index);
        return;
    }
    if (s->result < 0) {
        replica_fail(r, s->result, "state store: flush: %s", err_name(s->result));
        return;
    }
    s->no_room = 0;
    if (s->flush_index <= s->durable_index)
        return; /* an install overtook it */
    log_info(
        r->env.log, "snapshot", "index=%llu entries=%llu took_ms=%llu log_base=%llu log_bytes=%llu",
        (unsigned long long) s->flush_index,
        (unsigned long long) (s->flush_index - s->durable_index),
        (unsigned long long) (mono_diff_ns(now, s->taken_at) / NS_PER_MS),
        (unsigned long long) r->persist.log.base_index, (unsigned long long) r->persist.log.bytes);
    s->durable_index = s->flush_index;
    s->taken++;
    release_log(r);
}

/* The overlay goes in on the loop, so that the flush covers an exact prefix of the log. */
static void flush_start(struct replica *r) {
    struct snapshots *s = &r->snapshots;
    int rc = fsm_write_back(r->fsm);

    s->now = false;
    s->taken_at = r->now;
    if (rc == -ENOSPC || rc == -EDQUOT) {
        flush_without_space(r, rc, fsm_applied_index(r->fsm));
        return;
    }
    if (rc < 0) {
        replica_fail(r, rc, "state store: %s", err_name(rc));
        return;
    }
    s->flush_index = fsm_written_index(r->fsm);
    s->flushing = true;
    controller_files_prepare(r);
    s->job = (struct disk_job){.run = flush_run, .done = flush_done};
    r->disk_jobs++;
    r->env.bulk_queue.submit(r->env.bulk_queue.ctx, &s->job);
}

/* When the next one is due; MONO_NEVER while there is nothing new to make durable. */
static struct mono flush_due(const struct replica *r) {
    const struct snapshots *s = &r->snapshots;
    uint64_t applied = fsm_applied_index(r->fsm);
    struct mono due = MONO_NEVER;

    if (s->flushing || snapshots_installing(s) || applied <= s->durable_index)
        return MONO_NEVER;
    if (s->now)
        return r->now;
    if (applied - s->durable_index >= r->o.snapshot_entries || r->scrub.repair_index > 0)
        due = mono_add_ns(s->taken_at, r->o.snapshot_interval_ns);
    if (r->persist.log.bytes > r->o.log_bytes_max || s->no_room != 0)
        due = mono_min(due, mono_add_ms(s->taken_at, AGAIN_MS));
    return due;
}

void replica_snapshot_now(struct replica *r) {
    struct snapshots *s = &r->snapshots;

    s->now = true;
    r->wants_turn = true;
    if (fsm_applied_index(r->fsm) == s->durable_index && !snapshots_installing(s)) {
        s->now = false;
        release_log(r); /* nothing new, but a transfer may have ended meanwhile */
    }
}

bool replica_snapshot_is_running(const struct replica *r) {
    return r->snapshots.flushing;
}

void snapshots_make_room(struct replica *r) {
    if (mono_reached(r->now, mono_add_ms(r->snapshots.taken_at, AGAIN_MS)))
        replica_snapshot_now(r);
}

void snapshots_released(struct replica *r) {
    const struct log_facts *log = &r->persist.log;
    struct raft_event ev = {.type = RAFT_EV_COMPACTED};

    scrub_released(r);
    if (r->persist.release_goes_on && !snapshots_installing(&r->snapshots))
        release_log(r);
    if (log->base_index <= r->snapshots.compacted || snapshots_installing(&r->snapshots))
        return;
    r->snapshots.compacted = log->base_index;
    ev.compacted.index = log->base_index;
    ev.compacted.term = log->base_term;
    (void) replica_step(r, &ev, NULL);
}

/* ---- a foreign state ------------------------------------------------------------------------- */

void snapshots_install_begin(struct replica *r, uint64_t index, uint64_t term) {
    struct install *in = &r->snapshots.install;

    ASSERT(in->state == INSTALL_IDLE);
    ASSERT(index > fsm_applied_index(r->fsm));
    in->state = INSTALL_WRITING;
    in->index = index;
    in->term = term;
    in->keeps_log = false;
    r->persist.release_wanted = false; /* of a log that is about to go */
}

void snapshots_install_durable(struct replica *r) {
    ASSERT(r->snapshots.install.state == INSTALL_WRITING);
    r->snapshots.install.state = INSTALL_DURABLE;
    r->snapshots.compacted = r->snapshots.install.index; /* raft knows since it accepted it */
}

void snapshots_repair_begin(struct replica *r, uint64_t index, uint64_t term,
                            const struct repair *repair) {
    struct install *in = &r->snapshots.install;

    ASSERT(in->state == INSTALL_IDLE);
    ASSERT(index >= fsm_applied_index(r->fsm) && index <= raft_commit(r->raft));
    in->state = INSTALL_STAGED;
    in->index = index;
    in->term = term;
    in->keeps_log = true;
    in->repair = *repair;
}

/* Bulk thread. Without installed_index, a restart cannot mistake the repair for an interrupted
 * install and discard the log. */
static void switch_run(struct disk_job *job) {
    struct snapshots *s = CONTAINER_OF(job, struct snapshots, install.job);
    const struct local_record rec = {.repair = s->install.repair};
    struct kv *kv = s->replica->kv;
    int rc = local_record_write(kv, kv->ops->stage_write, &rec);

    s->install.result = rc < 0 ? rc : kv->ops->stage_commit(kv);
}

static void switch_done(struct disk_job *job) {
    struct snapshots *s = CONTAINER_OF(job, struct snapshots, install.job);
    struct replica *r = s->replica;

    r->disk_jobs--;
    r->wants_turn = true;
    if (s->install.result < 0)
        replica_fail(r, s->install.result, "state store: switching to the received state: %s",
                     err_name(s->install.result));
    else
        s->install.state = INSTALL_DURABLE;
}

static void switch_start(struct replica *r) {
    struct install *in = &r->snapshots.install;

    in->state = INSTALL_WRITING;
    in->job = (struct disk_job){.run = switch_run, .done = switch_done};
    r->disk_jobs++;
    r->env.bulk_queue.submit(r->env.bulk_queue.ctx, &in->job);
}

/* Tells raft what it missed during a repair that kept the log. */
static void resume_log(struct replica *r) {
    struct raft_event ev = {.type = RAFT_EV_APPLIED, .applied_index = r->snapshots.install.index};

    (void) replica_step(r, &ev, NULL);
    snapshots_released(r);
}

/* What arrived must be what was sent: the digest covers every record. */
static int check_installed(struct replica *r) {
    const struct install *in = &r->snapshots.install;
    uint8_t digest[16];

    fsm_digest(r->fsm, digest);
    if (fsm_applied_index(r->fsm) == in->index && fsm_applied_term(r->fsm) == in->term &&
        memcmp(digest, in->digest, sizeof(digest)) == 0)
        return 0;
    replica_fail(
        r, ERR_CORRUPT,
        "the installed snapshot of entry %llu differs from the one that was sent (applied index "
        "%llu, term %llu, digest mismatch); replace this node with "
        "`chronos cluster replace OLD_ID NEW_ID PEER_ADDRESS`",
        (unsigned long long) in->index, (unsigned long long) fsm_applied_index(r->fsm),
        (unsigned long long) fsm_applied_term(r->fsm));
    return ERR_CORRUPT;
}

static int reopen_state(struct replica *r) {
    struct errtext why = {0};
    struct fsm *fsm = NULL;
    int rc;

    views_invalidate(r);
    rc = r->kv->ops->stage_adopt(r->kv);
    if (rc == 0)
        rc = fsm_open(r->kv, &r->o.fsm, &fsm, &why);
    if (rc < 0) { /* the old one stays, so that a host that is about to stop finds a state */
        replica_fail(r, rc, "opening the received state: %s", why.s[0] ? why.s : err_name(rc));
        return rc;
    }
    (void) fsm_free(r->fsm);
    r->fsm = fsm;
    return check_installed(r);
}

/* Once nothing reads the old store. Everything that knows the state by heart begins again. */
static void adopt(struct replica *r) {
    struct snapshots *s = &r->snapshots;

    if (reopen_state(r) < 0)
        return;
    s->install.state = INSTALL_IDLE;
    s->durable_index = s->skipped_to = s->install.index;
    s->taken_at = r->now;
    s->installed++;
    r->applied_term = fsm_applied_term(r->fsm);
    r->apply_target = MAX(r->apply_target, s->install.index);
    log_info(r->env.log, "snapshot installed", "index=%llu term=%llu",
             (unsigned long long) s->install.index, (unsigned long long) s->install.term);
    if (s->install.keeps_log)
        resume_log(r);
    divergence_installed(r);
    events_reset(r);
    cluster_clock_forget(r);
    controllers_jumped(r);
    membership_applied(r);
    proposals_skipped(r, s->install.index, s->install.term);
    r->wants_turn = true;
}

void snapshots_turn(struct replica *r) {
    struct snapshots *s = &r->snapshots;

    /* The durable state must never be ahead of the durable log. */
    if (s->install.state == INSTALL_STAGED && r->apply_target >= s->install.index)
        switch_start(r);
    if (s->install.state == INSTALL_DURABLE && !s->flushing && !r->scrub.verifying &&
        !views_reading(r))
        adopt(r);
    if (r->failed || !mono_reached(r->now, flush_due(r)))
        return;
    if (replica_can_scan(r))
        flush_start(r);
    else
        s->retry_at = mono_add_ms(r->now, REPLICA_STORE_WAIT_MS);
}

struct mono snapshots_deadline(const struct replica *r) {
    return (struct mono){MAX(flush_due(r).ns, r->snapshots.retry_at.ns)};
}

/* ---- an orderly stop ------------------------------------------------------------------------- */

int replica_settle(struct replica *r, struct errtext *reterr) {
    int rc;

    ASSERT(replica_idle(r));
    if (r->failed) {
        if (reterr)
            *reterr = r->failure;
        return r->failed;
    }
    /* The old state machine of an install that is not adopted yet has nothing to add. */
    rc = snapshots_installing(&r->snapshots) ? 0 : fsm_write_back(r->fsm);
    if (rc == 0) {
        controller_files_prepare(r);
        rc = controller_files_write(r);
    }
    if (rc == 0)
        rc = r->kv->ops->flush(r->kv);
    if (rc < 0) {
        errtext_set(reterr, "state store: %s", err_name(rc));
        return rc;
    }
    return persist_settle(r, reterr);
}
