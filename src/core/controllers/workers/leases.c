/* Tracks worker leases on the leader's monotonic clock.
 *
 * If a worker sends no heartbeat for a whole lease, the leader proposes LoseWorker. Only that entry
 * makes the worker lost; the passage of time alone does not. A lost worker keeps the attempts whose
 * lost-worker timeout is longer than the lease, and LoseWorker is proposed again each time one of
 * those timeouts expires. A worker that is known to have exited keeps none. A new leader does not
 * know the time of a worker's last heartbeat, so it restarts all timeouts. Thread: the loop. */
#include "core/controllers/workers/leases.h"

#include "core/controllers/workers/beats.h"
#include "core/controllers/workers/deliveries.h"
#include "core/controllers/workers/exits.h"
#include "core/controllers/workers/leases_internal.h"
#include "core/controllers/workers/worker_session.h"

#include "base/map.h"
#include "base/utf8.h"
#include "core/controllers/controllers.h"
#include "core/controllers/scheduler.h"
#include "core/fsm/command.h"
#include "core/fsm/cluster/numbers.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define WORKER_TROUBLE_BYTES_MAX 256
#define PROBLEM_BYTES_MAX 400
#define FEW_WORKERS 8
#define COPY_FOR_MS 30000 /* longer than the delay between the attempts of a rejected worker */
#define STALL_MS 500 /* a check that is this late shows that the leader itself was not running */
#define LOOK_AGAIN_MS (24 * 3600 * 1000LL) /* maximum time between checks of a lost worker */

struct leases {
    struct bytesmap by_worker; /* worker id -> struct lease */
    struct mono check_at;
    /* When jobs that were restored from a backup may be assigned again, or MONO_NEVER if they are
     * not being held. See before_over(). */
    struct mono before_over;
};

static struct leases *leases_of(const struct replica *r) {
    return controller_state(r, &leases_controller);
}

static uint64_t lease_ns(const struct replica *r) {
    return replica_settings(r)->worker_lease_ns;
}

struct lease *lease_find(struct replica *r, const char *worker_id) {
    return bytesmap_get(&leases_of(r)->by_worker, slice_of(worker_id, strlen(worker_id)));
}

static void lease_free(struct lease *l) {
    free(l->worker_id);
    free(l->trouble);
    free(l->crontab_problem);
    free(l->mail_problem);
    free(l->certificate_problem);
    free(l->forward_problem);
    free(l->copy);
    free(l);
}

static void leases_free(struct replica *r) {
    struct bytesmap_slot *s;
    size_t pos = 0;

    while ((s = bytesmap_next(&leases_of(r)->by_worker, &pos)))
        lease_free(s->value);
    bytesmap_done(&leases_of(r)->by_worker);
}

/* Starts or restarts the lease of @w at its full length. Returns NULL if out of memory. */
static struct lease *lease_start(struct replica *r, const struct fsm_worker *w) {
    struct lease *l = lease_find(r, w->id);
    struct leases *ls = leases_of(r);

    if (!l) {
        l = calloc(1, sizeof(*l));
        if (!l)
            return NULL;
        l->worker_id = strdup(w->id);
        if (!l->worker_id ||
            bytesmap_put(&ls->by_worker, slice_of(l->worker_id, strlen(l->worker_id)), l) < 0) {
            free(l->worker_id);
            free(l);
            return NULL;
        }
    }
    if (l->incarnation != w->incarnation) { /* the worker has restarted: reset its status */
        l->draining = false;
        free(l->trouble);
        l->trouble = NULL;
        free(TAKE_PTR(l->copy));
        l->repeats = 0;
        l->embedded_in = worker_embedded_node(w->id);
    }
    l->incarnation = w->incarnation;
    l->registered_index = w->registered_index;
    l->last_beat = replica_iteration_at(r);
    l->beaten = l->extended = false;
    l->losing = false;
    /* Unless a worker polls, its stop is not in the log, so a new leader may not know of it. The
     * crash of a polling worker is known only to the nodes that were running. */
    l->is_new = !replica_leads(r) && (w->poll_hash == 0 || exits_may_be_missing(r) ||
                                      exits_has(r, w->id, w->incarnation));
    ls->check_at = mono_min(ls->check_at, mono_add_ns(l->last_beat, lease_ns(r)));
    return l;
}

/* Returns the time until which jobs that were restored from a backup must not be assigned, or
 * MONO_NEVER if there is no need to wait.
 *
 * A backup does not record the assignments that were made after it was taken. Workers keep running
 * those jobs until they connect to the restored cluster, which stops the jobs, or until the
 * lost-worker timeout expires. The old cluster had already stopped when this one was created, so
 * the timeout is counted from this cluster's creation time, which is derived from its first log
 * index. If the clock is wrong, the wait is still at most one full timeout. */
static struct mono before_over(const struct replica *r) {
    const struct numbers_known began = {.greatest = fsm_begun_index(replica_fsm(r))};
    uint64_t borne_ns = MAX(lease_ns(r), replica_settings(r)->worker_lost_after_ns);
    int64_t borne_ms = (int64_t) (borne_ns / NS_PER_MS);
    int64_t left_ms = numbers_seen_ms(&began) + borne_ms - (int64_t) replica_own_wall_ms(r);

    if (began.greatest == 0 || left_ms <= 0)
        return MONO_NEVER;
    return mono_add_ms(replica_iteration_at(r), (uint64_t) MIN(left_ms, borne_ms));
}

uint64_t leases_jobs_before(const struct replica *r) {
    return leases_of(r)->before_over.ns == MONO_NEVER.ns ? 0 : fsm_begun_index(replica_fsm(r));
}

int64_t leases_job_held_ms(const struct replica *r, uint64_t job_seq) {
    if (!replica_is_leader(r) || job_seq > leases_jobs_before(r))
        return 0;
    return (int64_t) (mono_diff_ns(leases_of(r)->before_over, replica_iteration_at(r)) /
                      NS_PER_MS) +
           1;
}

static int leases_init(struct replica *r) {
    struct leases *ls = leases_of(r);

    ls->check_at = ls->before_over = MONO_NEVER;
    return 0;
}

/* Rebuilds the leases after leadership changes or a snapshot is installed. Only the leader has
 * leases. */
static void leases_reset(struct replica *r) {
    struct leases *ls = leases_of(r);

    leases_free(r);
    ls->before_over = ls->check_at = MONO_NEVER;
    if (!replica_is_leader(r))
        return;
    ls->before_over = ls->check_at = before_over(r);
    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w; w = w->next) {
        struct lease *l;

        if (w->lost && w->running == 0)
            continue;
        l = lease_start(r, w);
        if (!l)
            replica_fail(r, -ENOMEM, "leases: out of memory");
        else if (replica_leads(r)) /* the level has just risen, and no worker was served before */
            l->is_new = true;
    }
}

/* Frees the leases of removed workers, once they outnumber the others. Every process of an
 * application has a new id, so they would otherwise accumulate. */
static void sweep_leases(struct replica *r, size_t workers) {
    struct bytesmap *all = &leases_of(r)->by_worker;
    struct lease *gone[64];
    struct bytesmap_slot *s;
    size_t pos = 0, count = 0;

    if (all->count <= 2 * workers + ARRAY_LEN(gone))
        return;
    while (count < ARRAY_LEN(gone) && (s = bytesmap_next(all, &pos)))
        if (!fsm_worker_find(replica_fsm(r), ((struct lease *) s->value)->worker_id))
            gone[count++] = s->value;
    for (size_t i = 0; i < count; i++)
        lease_free(bytesmap_del(all, slice_of_text(gone[i]->worker_id)));
}

static void leases_applied(struct replica *r, const struct fsm_output *out) {
    size_t workers = 0;

    if (!out->workers_changed || !replica_is_leader(r))
        return;
    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w; w = w->next) {
        struct lease *l = lease_find(r, w->id);

        workers++;
        if (w->lost && w->running == 0)
            continue;
        if (w->lost)
            /* Check at once, because the timeout of another of the worker's attempts may have
             * expired. */
            leases_of(r)->check_at = replica_iteration_at(r);
        if (l && l->registered_index == w->registered_index)
            continue; /* no new registration, so the lease continues */
        l = lease_start(r, w);
        if (!l) {
            replica_fail(r, -ENOMEM, "leases: out of memory");
            continue;
        }
        l->beaten = !w->lost; /* a registration counts as a heartbeat */
        /* An ephemeral worker leaves no record by which apply could reject a registration that was
         * delayed until after its exit. Only a heartbeat proves that the process still runs. */
        l->is_new |= w->ephemeral;
    }
    sweep_leases(r, workers);
}

/* Stores the worker's reason why it cannot start jobs. If memory is exhausted, the worker is
 * treated as healthy. That is safe, because it still rejects the jobs that it cannot start. */
static void take_trouble(struct replica *r, struct lease *l, const char *trouble, bool polls) {
    if (!l->trouble && !trouble[0])
        return;
    if (l->trouble && strcmp(l->trouble, trouble) == 0)
        return;
    if (trouble[0] && !l->trouble && !polls) /* a healthy worker also interrupts its polls */
        log_warn(replica_env(r)->log, "worker cannot start jobs; suspending assignments to it",
                 "worker=%s why=\"%s\"", l->worker_id, trouble);
    free(l->trouble);
    l->trouble = trouble[0] ? strndup(trouble, WORKER_TROUBLE_BYTES_MAX) : NULL;
    scheduler_wake(r);
}

bool leases_hold(struct replica *r, const char *worker_id, uint64_t incarnation) {
    const struct fsm_worker *w = fsm_worker_find(replica_fsm(r), worker_id);
    const struct lease *l = lease_find(r, worker_id);

    return replica_is_leader(r) && w && !w->lost && w->incarnation == incarnation && l &&
           l->incarnation == incarnation && !l->losing;
}

/* Replaces *io with a copy of @text, or with NULL if @text is empty or memory is exhausted. */
static void keep_text(char **io, const char *text) {
    free(*io);
    *io = text[0] ? strndup(text, utf8_cut(slice_of_text(text), PROBLEM_BYTES_MAX)) : NULL;
}

bool lease_has_copy(const struct replica *r, const struct lease *l) {
    return l->copy &&
           !mono_reached(replica_iteration_at(r), mono_add_ms(l->copy_last, COPY_FOR_MS));
}

void leases_beat(struct replica *r, const Chronos__Internal__V1__WorkerBeat *b) {
    const struct fsm_worker *w = fsm_worker_find(replica_fsm(r), b->worker_id);
    struct lease *l = lease_find(r, b->worker_id);

    if (!leases_hold(r, b->worker_id, b->incarnation))
        return;
    if (b->copy[0]) {
        l->copy_first = lease_has_copy(r, l) ? l->copy_first : replica_iteration_at(r);
        l->copy_last = replica_iteration_at(r);
        keep_text(&l->copy, b->copy);
        return;
    }
    deliveries_beat(r, l, b);
    if (b->repeats)
        return;
    if (!leases_alive(r, w))
        scheduler_wake(r); /* the worker returned before it was declared lost */
    l->last_beat = replica_iteration_at(r);
    l->beaten = true;
    l->extended = false;
    if (replica_sleeps(r) && leases_of(r)->by_worker.count <= FEW_WORKERS)
        leases_check(r); /* this postpones the next check, which would need its own wake-up */
    l->draining |= b->draining; /* only a new process clears this */
    take_trouble(r, l, b->trouble, w->poll_hash != 0);
    keep_text(&l->crontab_problem, b->crontab_problem);
    l->cron_held = b->cron_held;
    keep_text(&l->mail_problem, b->mail_problem);
    keep_text(&l->certificate_problem, b->certificate_problem);
    keep_text(&l->forward_problem, b->forward_problem);
    l->forward_waiting = b->forward_waiting;
    l->forward_lost = b->forward_lost;
}

void leases_add_unforwarded(struct replica *r, const struct fsm_worker *w, uint64_t *waiting,
                            uint64_t *lost) {
    const struct lease *l = w->lost ? NULL : lease_find(r, w->id);

    *waiting += l ? l->forward_waiting : 0;
    *lost += l ? l->forward_lost : 0;
}

/* Returns true if @w has an unexpired lease and has registered with this cluster. A worker that is
 * known only from a restored backup also has a lease, so that its jobs are not started a second
 * time, but it is not alive until it registers. */
bool leases_alive(struct replica *r, const struct fsm_worker *w) {
    const struct lease *l = lease_find(r, w->id);

    return l && !w->lost && l->incarnation == w->incarnation && !l->losing && !l->is_new &&
           w->registered_index >= fsm_begun_index(replica_fsm(r)) &&
           mono_reached(replica_iteration_at(r), l->yields_until) &&
           mono_diff_ns(replica_iteration_at(r), l->last_beat) < lease_ns(r);
}

bool leases_silent(struct replica *r, const struct fsm_worker *w, int64_t ms) {
    const struct lease *l = lease_find(r, w->id);

    return l && !w->lost &&
           mono_reached(replica_iteration_at(r), mono_add_ms(l->last_beat, (uint64_t) ms));
}

void leases_check(struct replica *r) {
    if (replica_is_leader(r))
        leases_of(r)->check_at = mono_min(leases_of(r)->check_at, replica_iteration_at(r));
}

void leases_drain(struct replica *r, const char *worker_id) {
    struct lease *l = lease_find(r, worker_id);

    ASSERT(l);
    l->draining = true;
}

void leases_suspend(struct replica *r, const char *worker_id) {
    struct lease *l = lease_find(r, worker_id);

    if (l)
        l->is_new = true;
}

void leases_confirm(struct replica *r, const char *worker_id) {
    struct lease *l = lease_find(r, worker_id);

    ASSERT(l);
    if (l->is_new)
        scheduler_wake(r);
    l->is_new = false;
}

bool leases_draining(struct replica *r, const struct fsm_worker *w) {
    const struct lease *l = lease_find(r, w->id);

    return l && l->incarnation == w->incarnation && l->draining;
}

const char *leases_trouble(struct replica *r, const struct fsm_worker *w) {
    const struct lease *l = replica_is_leader(r) ? lease_find(r, w->id) : NULL;

    if (!l || l->incarnation != w->incarnation)
        return NULL;
    return l->trouble ? l->trouble : deliveries_trouble(r, l);
}

bool leases_cron_held(struct replica *r, const struct fsm_worker *w) {
    const struct lease *l = replica_is_leader(r) ? lease_find(r, w->id) : NULL;

    return l && l->incarnation == w->incarnation && !w->lost && l->cron_held;
}

static int64_t age_ms(struct replica *r, const char *worker_id) {
    const struct lease *l = lease_find(r, worker_id);

    return l && l->beaten
               ? (int64_t) (mono_diff_ns(replica_iteration_at(r), l->last_beat) / NS_PER_MS)
               : -1;
}

struct lose_arg {
    struct replica *replica;
    uint64_t incarnation;
    char worker_id[]; /* a copy, because the lease may be freed before the proposal completes */
};

static void lose_done(void *arg, const struct replica_proposed *res) {
    struct lose_arg *a = arg;

    if (res->status != REPLICA_STOPPING) {
        struct lease *l = lease_find(a->replica, a->worker_id);

        if (l && l->incarnation == a->incarnation && l->losing) {
            l->losing = false; /* the next check proposes LoseWorker again if necessary */
            leases_of(a->replica)->check_at = replica_iteration_at(a->replica);
        }
    }
    free(a);
}

static int64_t silent_ms(const struct replica *r, const struct lease *l) {
    return (int64_t) (mono_diff_ns(replica_iteration_at(r), l->last_beat) / NS_PER_MS);
}

static int lose_propose(struct replica *r, const struct lease *l) {
    Chronos__Internal__V1__LoseWorker body = CHRONOS__INTERNAL__V1__LOSE_WORKER__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(LOSE_WORKER, lose_worker, &body);
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__LoseWorkerItem *items[] = {&item};
    struct lose_arg *a = malloc(sizeof(*a) + strlen(l->worker_id) + 1);
    int rc;

    if (!a)
        return -ENOMEM;
    *a = (struct lose_arg){.replica = r, .incarnation = l->incarnation};
    memcpy(a->worker_id, l->worker_id, strlen(l->worker_id) + 1);
    item.worker_id = l->worker_id;
    item.incarnation = l->incarnation;
    item.silent_ms = silent_ms(r, l);
    item.exited = exits_has(r, l->worker_id, l->incarnation);
    body.items = items;
    body.n_items = 1;
    rc = replica_propose_own(r, &cmd, REPLICA_OWN_TERM, lose_done, a);
    if (rc != 0)
        free(a);
    return rc;
}

static bool names_worker(struct slice command, const char *worker_id) {
    Chronos__Internal__V1__LogCommand *cmd;
    struct command_view view;
    bool found = false;

    if (command_parse(command, &view, NULL) < 0 ||
        view.kind != CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_REGISTER_WORKER)
        return false;
    cmd = chronos__internal__v1__log_command__unpack(NULL, command.len, command.data);
    for (size_t i = 0; cmd && i < cmd->register_worker->n_items; i++)
        found = found || strcmp(cmd->register_worker->items[i]->worker_id, worker_id) == 0;
    if (cmd)
        chronos__internal__v1__log_command__free_unpacked(cmd, NULL);
    return found;
}

/* Returns true if the log has a registration of the worker that is not applied yet. Such a
 * registration counts as a heartbeat, and LoseWorker must not be appended after it. LoseWorker
 * would revoke the jobs assigned between the two entries while the worker runs them under its new
 * lease. */
static bool said_hello(const struct replica *r, const char *worker_id) {
    for (uint64_t i = raft_last_index(replica_raft(r)); i >= replica_first_unapplied(r); i--) {
        struct slice command = replica_command_at(r, i);

        if (command.len > 0 && names_worker(command, worker_id))
            return true;
    }
    return false;
}

/* Returns when LoseWorker must next be proposed: when the lease expires or, if the worker is
 * already lost, when the timeout of its next attempt expires. */
static struct mono due_at(struct replica *r, const struct lease *l, const struct fsm_worker *w) {
    struct mono end = mono_add_ns(l->last_beat, lease_ns(r));
    int64_t left_ms;

    if (!w->lost || !mono_reached(replica_iteration_at(r), end) ||
        exits_has(r, w->id, w->incarnation))
        return end;
    left_ms = fsm_worker_next_loss_ms(replica_fsm(r), w, silent_ms(r, l), replica_wall(r).ms);
    return mono_add_ms(replica_iteration_at(r), (uint64_t) MIN(left_ms, LOOK_AGAIN_MS));
}

static bool lose(struct replica *r, struct lease *l, const struct fsm_worker *w) {
    log_warn(replica_env(r)->log,
             w->lost ? "worker is still unreachable; requeuing or failing its jobs"
                     : "worker missed heartbeats; suspending assignments to it",
             "worker=%s silent_ms=%lld", l->worker_id, (long long) silent_ms(r, l));
    l->losing = lose_propose(r, l) == 0;
    return l->losing;
}

static void leases_begin(struct replica *r) {
    struct leases *ls = leases_of(r);
    struct bytesmap_slot *s;
    struct mono next;
    size_t pos = 0;
    bool behind, stalled;

    if (!replica_leads(r) || !mono_reached(replica_iteration_at(r), ls->check_at))
        return;
    stalled = mono_reached(replica_iteration_at(r), mono_add_ms(ls->check_at, STALL_MS));
    if (mono_reached(replica_iteration_at(r), ls->before_over)) {
        ls->before_over = MONO_NEVER;
        scheduler_wake(r);
    }
    next = ls->before_over;
    /* Append the queued proposals to the log first, because they must precede LoseWorker. If some
     * do not fit, LoseWorker is postponed. */
    behind = !replica_offer_proposals(r);
    while ((s = bytesmap_next(&ls->by_worker, &pos))) {
        struct lease *l = s->value;
        const struct fsm_worker *w = fsm_worker_find(replica_fsm(r), l->worker_id);
        struct mono due;

        if (!w || (w->lost && w->running == 0) || w->incarnation != l->incarnation || l->losing)
            continue;
        /* A task's timeout can be as short as the lease, so a frozen leader must not blame its
         * worker. One extension is enough, and an overloaded leader still detects a crash. */
        if (stalled && w->tasks && !w->lost && !l->extended) {
            l->last_beat = replica_iteration_at(r);
            l->extended = true;
        }
        due = due_at(r, l, w);
        if (!mono_reached(replica_iteration_at(r), due))
            next = mono_min(next, due);
        else if (behind || said_hello(r, l->worker_id) || !lose(r, l, w))
            next = mono_min(next, mono_add_ms(replica_iteration_at(r), 100));
    }
    ls->check_at = next;
    /* Append LoseWorker to the log now, ahead of any later proposal. */
    (void) replica_offer_proposals(r);
}

static struct mono leases_deadline(const struct replica *r) {
    return replica_leads(r) ? leases_of(r)->check_at : MONO_NEVER;
}

/* ---- messages from other nodes --------------------------------------------------------------- */

/* Handles the heartbeats that node @from forwards for its connected workers. A node whose log
 * stands still cannot deliver assignments, so its workers get no acknowledgment, and move
 * elsewhere. */
static void leases_message(struct replica *r, uint64_t from,
                           const Chronos__Internal__V1__PeerMessage *m) {
    if (m->n_worker_beats == 0 || replica_member_is_stalled(r, from))
        return;
    for (size_t i = 0; i < m->n_worker_beats; i++) {
        const Chronos__Internal__V1__WorkerBeat *b = m->worker_beats[i];

        if (b->exited)
            continue; /* see exits.c */
        leases_beat(r, b);
        if (!b->copy[0] && !b->repeats)
            beats_take(r, from, b->worker_id, b->incarnation, b->sequence, b->draining);
    }
}

/* ---- status ---------------------------------------------------------------------------------- */

/* Returns true if @w is known only from a backup, or from before an offline upgrade. */
static bool is_awaited(const struct replica *r, const struct fsm_worker *w) {
    return w->registered_index < fsm_begun_index(replica_fsm(r)) || !replica_is_working(r);
}

const char *leases_state(struct replica *r, const struct fsm_worker *w) {
    if (w->lost)
        return w->running > 0 ? "unreachable" : "lost";
    if (is_awaited(r, w))
        return "awaited";
    if (w->draining || fsm_worker_is_spent(w, 0) || (replica_is_leader(r) && leases_draining(r, w)))
        return "draining";
    return leases_trouble(r, w) ? "held_off" : "live";
}

/* Splits @text, which may be NULL, at its spaces. Returns false if out of memory. */
static bool split_names(const char *text, struct arena *a, char ***ret, size_t *ret_count) {
    char *rest = text ? arena_strdup(a, text) : NULL;
    size_t words = 1;

    if (!text)
        return true;
    for (; *text; text++)
        words += *text == ' ';
    *ret = rest ? arena_alloc(a, words * sizeof(**ret)) : NULL;
    while (*ret && rest)
        (*ret)[(*ret_count)++] = strsep(&rest, " ");
    return *ret;
}

/* Sets the fields of @st that come from the worker's capabilities. Returns false if out of
 * memory. */
static bool describe_host(const struct fsm_worker *w, struct arena *a,
                          Chronos__V1__WorkerStatus *st) {
    char *rest = arena_strdup(a, w->abilities ? w->abilities : "");
    size_t words = 1;

    for (const char *p = rest; p && *p; p++)
        words += *p == ' ';
    st->users = arena_alloc(a, words * sizeof(*st->users));
    if (!rest || !st->users)
        return false;
    while (rest) {
        char *word = strsep(&rest, " ");

        if (strncmp(word, "user:", strlen("user:")) == 0)
            st->users[st->n_users++] = word + strlen("user:");
        else if (strncmp(word, "host:", strlen("host:")) == 0)
            st->host = word + strlen("host:");
        else if (strcmp(word, "pam") == 0)
            st->has_pam = true;
        else if (strcmp(word, "mail") == 0)
            st->has_mail = true;
        else if (strncmp(word, "edition:", strlen("edition:")) == 0)
            st->edition = (uint8_t) strtoul(word + strlen("edition:"), NULL, 10);
    }
    return true;
}

bool leases_is_alive(struct replica *r, const struct fsm_worker *w) {
    return !w->lost && !is_awaited(r, w) &&
           (!replica_is_leader(r) || (leases_hold(r, w->id, w->incarnation) &&
                                      !leases_silent(r, w, (int64_t) (lease_ns(r) / NS_PER_MS))));
}

static bool leases_status(struct replica *r, struct arena *a,
                          Chronos__V1__GetClusterStatusResponse *s) {
    Chronos__V1__WorkerCounts counts = CHRONOS__V1__WORKER_COUNTS__INIT;

    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w; w = w->next) {
        const char *state = leases_state(r, w);

        counts.total++;
        counts.alive += leases_is_alive(r, w);
        counts.connected += strcmp(state, "live") == 0 || strcmp(state, "draining") == 0;
    }
    s->worker_counts = arena_memdup(a, &counts, sizeof(counts));
    return s->worker_counts;
}

static bool leases_describe_worker(struct replica *r, struct arena *a, const struct fsm_worker *w,
                                   Chronos__V1__WorkerStatus *st) {
    Chronos__Internal__V1__WorkerRecord *rec = NULL;
    const char *trouble = leases_trouble(r, w);

    st->id = arena_strdup(a, w->id);
    st->node_id = w->node_id;
    st->home_node_id = w->home_node_id;
    st->remote = w->node_id != 0 && fsm_worker_home_node_id(replica_fsm(r), w) == 0;
    st->slots = w->slots;
    st->running = w->running;
    st->http_slots = w->http_slots;
    st->http_running = fsm_worker_slots_used(w, /* http= */ true);
    st->last_heartbeat_ms = age_ms(r, w->id);
    st->is_alive = leases_is_alive(r, w);
    st->state = (char *) (uintptr_t) leases_state(r, w);
    st->trouble = (char *) (uintptr_t) (trouble ? trouble : "");
    st->silent_since_ms = w->silent_since_ms;
    st->stopped = w->stopped;
    st->ephemeral = w->ephemeral;
    if (!describe_host(w, a, st) || !split_names(w->tasks, a, &st->tasks, &st->n_tasks) ||
        !split_names(w->queues, a, &st->queues, &st->n_queues))
        return false;
    if (fsm_read_worker(replica_fsm(r), w->id, a, &rec) == 0) {
        st->version = rec->version;
        /* Copy the labels one by one. The two map entry types have the same fields, but
         * protobuf-c generates a separate C type for each. */
        st->n_labels = 0;
        st->labels = arena_alloc(a, (rec->n_labels + 1) * sizeof(*st->labels));
        for (size_t i = 0; st->labels && i < rec->n_labels; i++) {
            Chronos__V1__WorkerStatus__LabelsEntry *e = arena_alloc(a, sizeof(*e));

            if (!e)
                return false;
            chronos__v1__worker_status__labels_entry__init(e);
            e->key = rec->labels[i]->key;
            e->value = rec->labels[i]->value;
            st->labels[st->n_labels++] = e;
        }
    }
    return true;
}

const struct controller leases_controller = {.state_bytes = sizeof(struct leases),
                                             .init = leases_init,
                                             .free = leases_free,
                                             .begin = leases_begin,
                                             .deadline = leases_deadline,
                                             .applied = leases_applied,
                                             .led = leases_reset,
                                             .jumped = leases_reset,
                                             .message = leases_message,
                                             .status = leases_status,
                                             .describe_worker = leases_describe_worker};
