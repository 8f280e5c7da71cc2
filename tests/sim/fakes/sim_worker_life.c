/* The life cycle of a simulated worker: lease expiry, crashes, stops and restarts, and their effect
 * on its attempts. See sim_worker.h. */
#include "sim/sim_internal.h"

#include "core/fsm/command.h"
#include "sim/checkers/checker_model.h"
#include "sim/fakes/sim_cron.h"

#include <stdlib.h>

#define STREAMS_PERMILLE 120
#define ORDERLY_PERMILLE 120
#define UNLIKE_PERMILLE 150 /* worlds whose workers have different programs */
#define OLD_PERMILLE 200    /* worlds with workers of the previous release */
#define ELASTIC_PERMILLE 400
#define PLANNED_NS NS_PER_S
#define GOODBYE_WAIT_NS NS_PER_S
#define INTERRUPTED CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_INTERRUPTED
#define RELEASED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED

void sim_worker_draw(struct world *w) {
    struct rng rng = rng_seed(w->o.seed ^ 0x776f726bULL);

    w->stream_max = rng_chance(&rng, STREAMS_PERMILLE) ? (unsigned) rng_range(&rng, 1, 4) : 0;
    w->orderly = rng_chance(&rng, ORDERLY_PERMILLE);
    w->unlike = rng_chance(&rng, UNLIKE_PERMILLE);
    w->old_workers = rng_chance(&rng, OLD_PERMILLE);
    w->lost_after_ns = w->lease_ns;
    if (rng_chance(&rng, 800))
        w->lost_after_ns = rng_range(&rng, w->lease_ns, 2 * w->lease_ns);
    w->node_options.worker_lost_after_ns = w->lost_after_ns;
    w->elastic = rng_chance(&rng, ELASTIC_PERMILLE);
}

/* ---- loss of contact ------------------------------------------------------------------------- */

/* Returns the lease that applies to @a, with the attempt's own timeout (lib/job/lease.h). */
static struct lease lease_of(const struct sim_worker *wk, const struct sim_attempt *a) {
    struct lease l = {.lease_ms = wk->lease.lease_ms,
                      .renewed = wk->lease.renewed,
                      .held = wk->lease.held && a->lost_after_ms >= 0};

    if (a->lost_after_ms > 0)
        l.lease_ms = (uint64_t) a->lost_after_ms;
    return l;
}

/* Schedules a wakeup for the earliest lease deadline, unless one is already scheduled by then. */
void sim_worker_arm_lease(struct sim_worker *wk) {
    struct mono now = sim_clock_worker(wk), first = MONO_NEVER;
    uint64_t at;

    for (const struct sim_attempt *a = wk->attempts; a; a = a->next) {
        struct lease l = lease_of(wk, a);

        if (sim_attempt_lives(a))
            first = mono_min(first, lease_deadline(&l, now));
    }
    if (first.ns == MONO_NEVER.ns)
        return;
    at = wk->world->now_ns + sim_clock_worker_until(wk, first);
    if (wk->lease_wake_at > wk->world->now_ns && wk->lease_wake_at <= at)
        return;
    wk->lease_wake_at = at;
    sim_worker_wake_in(wk, at - wk->world->now_ns);
}

static void end_it(struct sim_worker *wk, struct sim_attempt *a) {
    sim_trace(wk->world, "worker %s: ends job %llu, nobody has answered for too long", wk->id,
              (unsigned long long) a->seq);
    if (!wk->tells_gone) {
        sim_worker_forget(wk, a);
        return;
    }
    a->ended = a->started = true;
    a->outcome = RELEASED;
    sim_worker_wake_in(wk, 0);
}

/* Shortly before its timeout, an attempt is asked to stop. Simulated attempts ignore this (like
 * trap '' TERM) and are then killed, even if contact resumes in between. An old worker disconnects
 * during that time, because a hello that omits a running attempt would make the node reassign
 * it. */
void sim_worker_check_lease(struct sim_worker *wk) {
    struct mono now = sim_clock_worker(wk);
    bool over = lease_check(&wk->lease, now) == LEASE_KILL, lost = false;
    struct sim_attempt *next;

    wk->stopped = false;
    for (struct sim_attempt *a = wk->attempts; a; a = next) {
        struct lease l = lease_of(wk, a);
        enum lease_verdict verdict = lease_check(&l, now);

        next = a->next;
        if (!sim_attempt_lives(a))
            continue;
        a->outlasted = a->outlasted || (over && verdict == LEASE_FINE);
        if (verdict != LEASE_FINE && !a->lease_lost) {
            sim_count(wk->world, SIM_STAT_LEASES_OVER);
            a->lease_lost = true;
            a->ends_at = wk->world->now_ns + sim_clock_worker_until(wk, lease_deadline(&l, now));
            sim_worker_wake_in(wk, a->ends_at - wk->world->now_ns);
        }
        lost = lost || a->lease_lost;
        if (verdict == LEASE_KILL ||
            (a->lease_lost && wk->tells_gone && wk->world->now_ns >= a->ends_at))
            end_it(wk, a);
    }
    if (lost && !wk->tells_gone && wk->session)
        sim_worker_leave(wk);
    sim_worker_arm_lease(wk);
}

bool sim_worker_holds_back(const struct sim_worker *wk) {
    for (const struct sim_attempt *a = wk->attempts; a && !wk->tells_gone; a = a->next)
        if (a->lease_lost && sim_attempt_lives(a))
            return true;
    return false;
}

void sim_worker_cut(struct sim_worker *wk) {
    struct world *w = wk->world;
    uint64_t ns = rng_chance(&w->rng, 500)
                      ? rng_range(&w->rng, w->lease_ns / 2, 2 * w->lease_ns)
                      : rng_range(&w->rng, w->lost_after_ns, 3 * w->lost_after_ns);

    if (!wk->up)
        return;
    sim_trace(w, "worker %s: cut off for %llu ms", wk->id, (unsigned long long) (ns / NS_PER_MS));
    sim_count(w, SIM_STAT_WORKERS_CUT);
    wk->cut_until = w->now_ns + ns;
    if (wk->session)
        sim_worker_leave(wk);
    sim_worker_wake_in(wk, ns);
}

/* ---- starting and restarting ----------------------------------------------------------------- */

static bool draw_program(const struct sim_worker *wk) {
    return wk->ephemeral || !wk->world->old_workers || rng_chance(&wk->world->rng, 500);
}

/* Starts a new worker process. */
static void start(struct sim_worker *wk) {
    struct world *w = wk->world;

    wk->up = true;
    wk->silent_until = 0;
    wk->stopped = false;
    wk->stopping = wk->said_goodbye = false;
    wk->known_at = wk->nothing_after = 0;
    wk->next_node = wk->slot;
    wk->starts++;
    wk->connect_at = 0;
    wk->incarnation = rng_next(&w->rng) | 1;
    wk->jobs_taken = 0;
    wk->max_jobs =
        wk->ephemeral && rng_chance(&w->rng, 500) ? (uint32_t) rng_range(&w->rng, 1, 7) : 0;
    sim_worker_wake_in(wk, rng_range(&w->rng, 0, 100 * NS_PER_MS));
    sim_worker_wake_in(wk, w->beat_ns);
}

void sim_worker_begin(struct sim_worker *wk) {
    wk->directory = wk->slot + 1;
    wk->tells_gone = draw_program(wk);
    lease_init(&wk->lease);
    start(wk);
}

/* Replaces the worker's process with a new one. The journal keeps the started attempts and most
 * results. The previous release neither writes a journal nor modifies an existing one. If @lives_on
 * is true, running attempts survive, and their timeouts still count from the last contact. */
static void start_again(struct sim_worker *wk, bool lives_on) {
    struct world *w = wk->world;
    bool knew = wk->tells_gone;
    struct sim_attempt *next;

    if (wk->session)
        sim_worker_leave(wk);
    wk->tells_gone = lives_on || draw_program(wk);
    if (!lives_on) { /* the host has booted */
        lease_init(&wk->lease);
        wk->boot_id++;
        wk->booted_ns = w->now_ns;
        sim_cron_boot(wk);
    }
    for (struct sim_attempt *a = wk->attempts; a; a = next) {
        next = a->next;
        if (!knew && !a->gone)
            sim_worker_forget(wk, a);
        else if (!lives_on && (!a->ended || !wk->tells_gone || rng_chance(&w->rng, 300)))
            a->gone = true;
    }
    if (!lives_on && wk->tells_gone && rng_chance(&w->rng, 200)) {
        w->journals_lost++;
        wk->others_gone = true;
    }
    start(wk);
}

/* Restarts the worker on a new data directory, with no record of its earlier attempts. */
static void set_up_anew(struct sim_worker *wk) {
    sim_trace(wk->world, "worker %s: its host is set up anew", wk->id);
    sim_count(wk->world, SIM_STAT_HOSTS_ANEW);
    wk->world->journals_lost++;
    sim_worker_free(wk);
    wk->directory += SIM_WORKERS_MAX;
    wk->starts = 0;
    wk->others_gone = false;
    wk->tells_gone = draw_program(wk);
    lease_init(&wk->lease);
    start(wk);
}

void sim_worker_removed(struct sim_worker *wk) {
    const struct job_model *m = wk->world->checker.model->jobs;

    sim_trace(wk->world, "worker %s: has left the cluster", wk->id);
    for (const struct sim_attempt *a = wk->attempts; a; a = a->next) {
        const struct jm_job *j = job_model_find(m, a->seq);

        if (j && j->state == JM_STATE(RUNNING) && j->token == a->token)
            sim_fail(wk->world, "worker %s is told to exit while it runs job %llu", wk->id,
                     (unsigned long long) a->seq);
    }
    sim_worker_free(wk);
    wk->stopping = false;
    if (wk->world->healing)
        return;
    wk->directory += SIM_WORKERS_MAX;
    wk->starts = 0;
    lease_init(&wk->lease);
    start(wk);
}

void sim_worker_kill(struct sim_worker *wk) {
    uint64_t dice = rng_below(&wk->world->rng, 100);

    if (wk->tells_gone && dice < 10) {
        set_up_anew(wk);
        return;
    }
    sim_trace(wk->world, "worker %s: killed", wk->id);
    start_again(wk, wk->tells_gone && dice < 40);
}

void sim_worker_crash(struct sim_worker *wk) {
    sim_trace(wk->world, "worker %s: its host crashes", wk->id);
    wk->world->journals_lost++;
    wk->others_gone = true;
    start_again(wk, /* lives_on= */ false);
}

void sim_worker_destroy(struct sim_worker *wk) {
    if (wk->up && wk->tells_gone)
        set_up_anew(wk);
    sim_worker_cut(wk);
}

void sim_worker_free(struct sim_worker *wk) {
    if (wk->session)
        sim_worker_leave(wk);
    while (wk->attempts)
        sim_worker_forget(wk, wk->attempts);
    sim_cron_free(wk);
    wk->up = false;
}

/* ---- graceful stop --------------------------------------------------------------------------- */

void sim_worker_stop_known(struct sim_worker *wk, uint64_t beat) {
    struct world *w = wk->world;

    if (!wk->stopping || wk->stop_beat == 0 || beat < wk->stop_beat || wk->known_at != 0)
        return;
    wk->known_at = w->now_ns;
    sim_worker_wake_in(wk, PLANNED_NS);
}

/* Sets nothing_after, once every assignment planned before the leader learned of the stop must be
 * in the log. */
void sim_worker_stop_settles(struct sim_worker *wk) {
    const struct world *w = wk->world;

    if (wk->known_at == 0 || wk->nothing_after != 0 || w->now_ns < wk->known_at + PLANNED_NS)
        return;
    for (unsigned i = 0; i < w->nodes_count; i++)
        if (w->nodes[i].up)
            wk->nothing_after =
                MAX(wk->nothing_after, raft_last_index(replica_raft(w->nodes[i].replica)));
}

/* Half of the time the running attempts are released; otherwise they are allowed to finish. */
void sim_worker_stop(struct sim_worker *wk) {
    struct world *w = wk->world;
    bool gives_back = rng_chance(&w->rng, 500);

    if (!wk->up || wk->stopping)
        return;
    sim_trace(w, "worker %s: stops", wk->id);
    sim_count(w, SIM_STAT_WORKERS_STOPPED);
    wk->stopping = true;
    wk->stop_at = w->now_ns + rng_range(&w->rng, NS_PER_MS, 5 * NS_PER_S);
    wk->next_beat = w->now_ns;
    for (struct sim_attempt *a = wk->attempts; a && gives_back; a = a->next) {
        if (!sim_attempt_lives(a) || a->lease_lost)
            continue;
        a->ended = a->started = true;
        a->outcome = RELEASED;
        a->reason = wk->tells_gone ? INTERRUPTED : 0;
    }
    sim_worker_wake_in(wk, 0);
    sim_worker_wake_in(wk, wk->stop_at - w->now_ns);
}

/* Returns true if the stopping worker has finished waiting for its attempts or for its node. */
static bool may_exit(const struct sim_worker *wk) {
    const struct world *w = wk->world;

    if (wk->said_goodbye)
        return !wk->session || wk->session_ended || w->now_ns >= wk->stop_at;
    return w->now_ns >= wk->stop_at + (wk->attempts ? 2 * w->lease_ns : 0);
}

bool sim_worker_stop_ends(struct sim_worker *wk) {
    if (!wk->stopping || !may_exit(wk))
        return false;
    if (sim_has(wk->world, SIM_REBOOTS) && wk->tells_gone && !wk->said_goodbye && !wk->attempts &&
        wk->welcomed && !wk->session_ended) {
        sim_worker_send_goodbye(wk);
        wk->stop_at = wk->world->now_ns + GOODBYE_WAIT_NS;
        sim_worker_wake_in(wk, GOODBYE_WAIT_NS);
        return false;
    }
    sim_trace(wk->world, "worker %s: has stopped", wk->id);
    start_again(wk, false);
    return true;
}

/* ---- the operator ---------------------------------------------------------------------------- */

/* Returns true if no worker has the attempt of @j or its result. */
static bool is_nowhere(const struct world *w, const struct fsm_job *j) {
    for (unsigned i = 0; i < w->workers_count; i++)
        for (const struct sim_attempt *a = w->workers[i].attempts; a; a = a->next)
            if (a->seq == j->seq && a->token == j->fencing_token && !a->gone)
                return false;
    return true;
}

static void declared(void *arg, const struct replica_proposed *res) {
    struct world *w = arg;

    if (res->status == REPLICA_OK && res->output->results[0].changed)
        sim_count(w, SIM_STAT_DECLARED_LOST);
}

static void declare(struct world *w, struct sim_node *n, const struct fsm_worker *k) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__LoseWorker body = CHRONOS__INTERNAL__V1__LOSE_WORKER__INIT;
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__LoseWorkerItem *items[] = {&item};
    struct bytes *command = NULL;

    sim_trace(w, "operator: declares %s lost", k->id);
    item.worker_id = k->id;
    item.incarnation = k->incarnation;
    item.declared = true;
    body.items = items;
    body.n_items = 1;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_LOSE_WORKER;
    cmd.lose_worker = &body;
    if (command_encode(&cmd, &command) < 0)
        w->no_memory = true;
    else if (replica_propose(n->replica, command, 0, MONO_NEVER, declared, w) == 0)
        sim_node_turn(n);
}

void sim_worker_declare(struct world *w, struct sim_node *n) {
    const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica));

    for (; k; k = k->next) {
        const struct fsm_job *j = k->lost ? k->first_job : NULL;

        while (j && is_nowhere(w, j))
            j = j->worker_next;
        if (k->lost && k->running > 0 && !j) {
            declare(w, n, k);
            return;
        }
    }
}
