/* RegisterWorker.
 *
 * "A worker that reconnects presents what it runs; the answer per attempt is adopt or kill". The
 * attempts it still holds stay its own, whichever node it now talks to; every other attempt
 * assigned to it died with the process that held it and is lost at once, without waiting for the
 * lease (the same attempt is never started twice).
 *
 * So a registration that comes late, or twice, is dangerous: its list misses what was assigned
 * since, which would be given to another while it runs. Hence the order of one process's hellos is
 * in the entry; of two processes, neither replaces a registration that its node had not seen. And
 * the process that held the attempts must be dead: a later start in its data directory says so,
 * for a directory has one process at a time. Whoever comes from another directory waits until the
 * worker is lost: it may run on another host, under an id that was given twice. */
#include "core/fsm/access/hosts.h"
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_internal.h"
#include "base/words.h"

#include <errno.h>

static bool acceptable(const struct item_register *s, struct slice raw) {
    size_t most =
        workers_is_apart(s->worker_id) ? FSM_WORKER_NAME_BYTES_MAX : FSM_WORKER_ID_BYTES_MAX;

    return s->worker_id.len > 0 && s->worker_id.len <= most &&
           !memchr(s->worker_id.data, 0, s->worker_id.len) && s->slots > 0 &&
           s->slots <= FSM_WORKER_SLOTS_MAX && raw.len > 0;
}

/* The attempts that a registration names, from job to token. The tokens live in f->arena. */
struct named {
    struct u64map held, gone;
    size_t facts_bytes;
};

/* A job named twice keeps the larger token. */
static int name_attempt(struct fsm *f, struct apply *a, struct slice raw, struct u64map *m) {
    struct item_held h;
    uint64_t *token;
    size_t at = 0;
    int r;

    r = record_decode(&record_shape_held, raw, &h, &at);
    if (r < 0) {
        errtext_set(a->err, "RegisterWorker: an attempt is malformed at byte %zu", at);
        return r;
    }
    token = u64map_get(m, h.job_seq);
    if (token) {
        *token = MAX(*token, h.fencing_token);
        return 0;
    }
    token = arena_alloc(&f->arena, sizeof(*token));
    if (!token || u64map_put(m, h.job_seq, token) < 0)
        return -ENOMEM;
    *token = h.fencing_token;
    return 0;
}

static int read_named(struct fsm *f, struct apply *a, struct slice raw, struct named *n) {
    struct wire_reader reader = wire_reader_of(raw);
    struct wire_field field;
    int r = 0;

    while (r == 0 && wire_next(&reader, &field) == 0) {
        if (field.number == FIELD_REGISTER_WORKER_ITEM_VERSION ||
            field.number == FIELD_WORKER_RECORD_LABELS ||
            field.number == FIELD_REGISTER_WORKER_ITEM_ABILITIES ||
            field.number == FIELD_REGISTER_WORKER_ITEM_TASKS ||
            field.number == FIELD_REGISTER_WORKER_ITEM_QUEUES)
            n->facts_bytes += field.bytes.len + 16;
        if (field.number == FIELD_REGISTER_WORKER_ITEM_HELD)
            r = name_attempt(f, a, field.bytes, &n->held);
        else if (field.number == FIELD_REGISTER_WORKER_ITEM_GONE)
            r = name_attempt(f, a, field.bytes, &n->gone);
    }
    return r;
}

static bool names(const struct u64map *m, const struct fsm_job *j) {
    const uint64_t *token = u64map_get(m, j->seq);

    return token && *token == j->fencing_token;
}

/* Whether the process knows what was begun under this registration: it has its memory, or its
 * directory. */
static bool knows(const struct fsm_worker *w, const struct item_register *s) {
    return w->incarnation == s->incarnation || (w->directory != 0 && w->directory == s->directory);
}

/* What a process of another directory had may live on out of reach: a host that was set up anew
 * must not wait for it, nor may it start a second time. */
static bool lives_on(const struct fsm_job *j, const struct named *n) {
    return j->lost_after_ms != 0 && !names(&n->held, j);
}

static bool leaves_some(const struct fsm_worker *w, const struct item_register *s,
                        const struct named *n) {
    for (const struct fsm_job *j = w && !knows(w, s) ? w->first_job : NULL; j; j = j->worker_next)
        if (lives_on(j, n))
            return true;
    return false;
}

static int set_apart(struct fsm *f, struct apply *a, struct fsm_worker *w, const struct named *n) {
    struct fsm_worker *p = NULL;
    struct fsm_job *next;
    int r;

    r = workers_set_apart(f, a, w, &p);
    for (struct fsm_job *j = w->first_job; r == 0 && j; j = next) {
        next = j->worker_next;
        if (lives_on(j, n))
            r = jobs_move(f, a, j, p);
    }
    return r;
}

/* It was set apart once, and has its id again. */
static int take_back(struct fsm *f, struct apply *a, struct fsm_worker *w,
                     const struct item_register *s) {
    const struct fsm_worker *p = w->apart ? NULL : fsm_worker_apart(f, w->id, s->directory);
    int r = 0;

    while (p && r == 0 && p->first_job)
        r = jobs_move(f, a, p->first_job, w);
    return r;
}

/* Delivers the unstarted attempt @j again. If the previous registration has already done that, the
 * assignment may never arrive, so the job is requeued for any worker. */
static int deliver_again(struct fsm *f, struct apply *a, struct fsm_job *j) {
    if (f->feature_level >= FSM_UNDELIVERED_LEVEL && j->fencing_token < j->worker->registered_index)
        return jobs_requeue(f, a, j, "its assignment did not reach the worker");
    return jobs_start_anew(f, a, j);
}

/* What is left was this process's own, or its directory's. When it tells which attempts are gone,
 * one that it does not name was never begun; unless the state is older than the attempt's end,
 * which the worker has forgotten by now. */
static int settle_attempts(struct fsm *f, struct apply *a, struct fsm_worker *w,
                           const struct item_register *s, const struct named *n) {
    const bool tells_gone = f->feature_level >= 2 && s->tells_gone && !s->others_gone;
    const bool starts_entries = workers_start_entries(s->abilities);
    const bool shared = w->running > 1;
    struct fsm_job *next;

    for (struct fsm_job *j = w->first_job; j; j = next) {
        int r;

        ASSERT(j->worker == w);
        next = j->worker_next;
        /* The worker's first WorkerCronReport lists the runs that it has started itself. */
        if (j->by_host ? starts_entries : names(&n->held, j))
            continue;
        if (tells_gone && !j->by_host && j->lost_after_ms != 0 && !names(&n->gone, j) &&
            j->fencing_token > f->begun_index)
            r = deliver_again(f, a, j);
        else if ((r = s->others_gone ? jobs_cancel_boot_run(f, a, j) : 0) == 0)
            r = jobs_lose(f, a, j, shared, NULL);
        if (r < 0)
            return r;
    }
    return 0;
}

/* At the limit the worker lost for longest makes room. False: all are live. */
static bool forget_one(struct fsm *f, struct apply *a, int *ret_error) {
    struct fsm_result pinned = {0};
    struct fsm_worker *oldest = NULL;
    struct overlay_entry *e;

    for (struct fsm_worker *w = f->workers_first; w; w = w->next)
        if (w->lost && w->running == 0 &&
            (!oldest || w->registered_index < oldest->registered_index))
            oldest = w;
    if (!oldest)
        return false;
    *ret_error = jobs_fail_pinned(f, a, oldest, "forgotten", &pinned);
    if (*ret_error == 0)
        *ret_error = workers_open_record(f, slice_of(oldest->id, strlen(oldest->id)), &e);
    if (*ret_error < 0)
        return true;
    store_delete(f, e);
    workers_remove(f, oldest);
    return true;
}

/* What became of the worker since the hello was said. */
enum hello_order { HELLO_NEW, HELLO_AGAIN, HELLO_LATE, HELLO_TAKEN };

/* The node that it was said to did not know yet that a process may tell of its past, and left out
 * what is gone: that would count as never begun, and run again. */
static bool is_cut_short(const struct fsm *f, const struct item_register *s) {
    return f->feature_level >= 3 && s->directory == 0 && s->applied_index != 0 &&
           s->applied_index < f->retention.keyed_index;
}

static enum hello_order hello_order(const struct fsm *f, const struct fsm_worker *w,
                                    const struct item_register *s) {
    /* A node that was behind the cluster's level left out what the process says of its past. */
    if (w->incarnation == s->incarnation && w->directory != 0 && s->directory == 0)
        return HELLO_LATE;
    if (w->incarnation == s->incarnation && s->hello != 0 && w->hello != 0) {
        if (s->hello > w->hello)
            return HELLO_NEW;
        return s->hello == w->hello ? HELLO_AGAIN : HELLO_LATE;
    }
    if (is_cut_short(f, s) || (s->applied_index != 0 && s->applied_index < w->registered_index))
        return HELLO_LATE;
    if (w->lost || w->incarnation == s->incarnation || w->directory == 0 || s->directory == 0)
        return HELLO_NEW;
    if (w->directory != s->directory)
        return HELLO_TAKEN;
    return s->start > w->start ? HELLO_NEW : HELLO_LATE;
}

/* The directory of this process; one of an entry that was made before the level allowed it is none.
 */
static int take_directory(const struct fsm *f, struct fsm_worker *w,
                          const struct item_register *s) {
    if (f->feature_level < 2 || (s->directory == 0 && w->incarnation == s->incarnation))
        return 0;
    w->directory = s->directory;
    w->start = s->start;
    w->tells_gone = s->tells_gone;
    return workers_set_abilities(f, w, s->abilities);
}

static bool is_ephemeral(const struct fsm *f, const struct item_register *s) {
    return s->ephemeral && f->feature_level >= FSM_ELASTIC_LEVEL;
}

/* The process has counted the attempts that it received. It will also receive those that are still
 * assigned to it, but that it does not hold. */
static void take_job_limit(struct fsm_worker *w, const struct item_register *s,
                           const struct named *n) {
    w->max_jobs = w->ephemeral ? s->max_jobs : 0;
    w->jobs_taken = MIN(s->jobs_taken, w->max_jobs);
    for (const struct fsm_job *j = w->first_job; j && w->jobs_taken < w->max_jobs;
         j = j->worker_next)
        w->jobs_taken += !names(&n->held, j);
}

/* The same answer, and what came in between stays. But the directory may be told later. */
static int register_again(struct fsm *f, struct apply *a, struct fsm_worker *w,
                          const struct item_register *s, struct fsm_result *res) {
    res->code = FSM_OK;
    if (w->directory != 0 || s->directory == 0)
        return 0;
    if (take_directory(f, w, s) < 0)
        return -ENOMEM;
    workers_refresh_drain(f, w);
    f->output.workers_changed = true; /* it now has abilities */
    return workers_put_again(f, a, w);
}

/* Returns the id of the member that is known to run on the host of @w, or 0. After a restore, the
 * same id can belong to another host. */
static uint64_t known_home(const struct fsm *f, const struct fsm_worker *w) {
    const struct fsm_node *n = workers_home_node(f, w);

    if (f->feature_level < FSM_STOPS_LEVEL || !n || n->removed ||
        w->registered_index < f->begun_index)
        return 0;
    return w->abilities && words_have(w->abilities, ' ', FSM_LOCAL_WORD, strlen(FSM_LOCAL_WORD))
               ? n->id
               : w->home_node_id;
}

/* Sets the node of @w. If @w has moved from the node @home_id to another host's, it remembers that.
 */
static void take_node(const struct fsm *f, struct fsm_worker *w, uint64_t node_id,
                      uint64_t home_id) {
    w->node_id = node_id;
    w->home_node_id = 0;
    if (home_id != node_id && !workers_home_node(f, w))
        w->home_node_id = home_id;
}

static int register_item(struct fsm *f, struct apply *a, const struct item_register *s,
                         struct slice raw, const struct named *n, struct fsm_result *res) {
    struct fsm_worker *w = workers_find(f, s->worker_id);
    enum hello_order order = w                                ? hello_order(f, w, s)
                             : workers_is_apart(s->worker_id) ? HELLO_LATE
                                                              : HELLO_NEW;
    bool apart = leaves_some(w, s, n);
    const bool is_reinstalled = w && w->directory != s->directory;
    const uint64_t home_id = w && !is_reinstalled ? known_home(f, w) : 0;
    int r = 0;

    if (order == HELLO_AGAIN)
        return register_again(f, a, w, s, res);
    if (order != HELLO_NEW) {
        res->code = order == HELLO_TAKEN ? FSM_REFUSED : FSM_STALE;
        return 0;
    }
    if ((!w || apart) && f->workers.count >= FSM_WORKERS_MAX && !forget_one(f, a, &r)) {
        res->code = FSM_REFUSED;
        return 0;
    }
    if (r < 0)
        return r;
    if (!w)
        w = workers_new(f, s->worker_id);
    if (!w)
        return -ENOMEM;
    if (apart)
        r = set_apart(f, a, w, n);
    if (r == 0)
        r = take_back(f, a, w, s);
    /* A polling worker keeps its attempts, except for those of a restored backup: it may have
     * reported them to the old cluster, and will not do so again. */
    if (r == 0 && (w->poll_hash == 0 || w->registered_index < f->begun_index))
        r = settle_attempts(f, a, w, s, n);
    /* A polling worker also registers whenever its slots change, which must extend no time limit.
     */
    if (r == 0 && w->tasks && f->feature_level >= FSM_COMPAT_LEVEL)
        r = due_restart_tasks(f, a, w, w->lost || w->poll_hash == 0 ? 1 : s->late_token);
    if (r == 0 && f->feature_level >= FSM_TASKS_LEVEL)
        r = workers_set_work(w, s->tasks, s->queues, s->poll_hash);
    if (r == 0 && f->feature_level >= FSM_TASK_OPTIONS_LEVEL) {
        w->concurrency = s->concurrency;
        r = task_options_set(w, s->task_options);
    }
    if (r == 0)
        r = take_directory(f, w, s);
    if (r < 0)
        return r;
    w->incarnation = s->incarnation;
    take_node(f, w, s->node_id, home_id);
    w->slots = s->slots; /* may be fewer than are running: then it gets nothing until they end */
    w->lost = w->stopped = false;
    w->silent_since_ms = 0;
    w->registered_index = a->index;
    w->hello = s->hello;
    w->ephemeral = is_ephemeral(f, s);
    take_job_limit(w, s, n);
    res->code = FSM_OK;
    r = workers_set_labels(w, raw);
    if (r == 0)
        r = workers_put(f, a, w, raw);
    /* Its own draining outlives its process; its node may be another one now. */
    if (r == 0)
        r = workers_review_drain(f, a, w);
    if (r == 0 && (is_reinstalled || !fsm_worker_starts_entries(f, w)))
        r = schedules_host_downgraded(f, a, w);
    return r < 0 || w->tasks || w->ephemeral ? r : schedules_worker_registered(f, a, s);
}

/* A restored state has attempts of this worker, and somebody else comes under its name: the process
 * that had them may still run them, for it had another data directory. It comes by itself, or its
 * lease ends; both are entries. Until then they must not start a second time. */
static bool may_still_run(const struct fsm *f, const struct item_register *s) {
    const struct fsm_worker *w = workers_find(f, s->worker_id);

    return w && !w->lost && w->registered_index < f->begun_index &&
           w->incarnation != s->incarnation && w->running > 0;
}

/* One that has nothing running is as good as lost: nobody has to wait for it. Its record follows
 * when the registration is accepted, so one that will be rejected must not change the worker. */
static void let_go(const struct fsm *f, const struct item_register *s) {
    struct fsm_worker *w = workers_find(f, s->worker_id);

    if (f->feature_level >= FSM_REOPEN_LEVEL && is_cut_short(f, s))
        return;
    if (w && w->registered_index < f->begun_index && w->incarnation != s->incarnation &&
        w->running == 0 && (s->applied_index == 0 || s->applied_index >= w->registered_index))
        w->lost = true;
}

/* Returns why the registration @s cannot use its id, or NULL. An application worker and a command
 * worker must never inherit each other's attempts, and a polling worker's id is its own. */
static const char *kind_conflict(const struct fsm *f, const struct item_register *s) {
    const struct fsm_worker *w = workers_find(f, s->worker_id);

    if (f->feature_level < FSM_TASKS_LEVEL)
        return s->tasks.len + s->queues.len > 0 ? "tasks and queues require feature level 4" : NULL;
    if (f->feature_level < FSM_TEAMS_LEVEL && s->queues.len > 0 &&
        memchr(s->queues.data, '*', s->queues.len))
        return "queue patterns require feature level 5";
    if (w &&
        ((w->tasks != NULL) != (s->tasks.len > 0) || (w->poll_hash != 0) != (s->poll_hash != 0)))
        return "another kind of worker has this id; choose a different id";
    if (w && w->ephemeral != is_ephemeral(f, s))
        return "an ephemeral and a permanent worker cannot share an id; choose a different id, or "
               "run \"chronos worker forget\" for the other worker";
    if (w && w->poll_hash != 0 && w->incarnation != s->incarnation)
        return "another process has this id; start again without a cursor";
    return NULL;
}

int apply_register_worker(struct fsm *f, struct apply *a, const void *item,
                          struct fsm_result *res) {
    const struct item_register *s = item;
    struct named n = {0};
    int r;

    ASSERT(s);
    ASSERT(res);
    u64map_init(&n.held);
    u64map_init(&n.gone);
    r = read_named(f, a, a->encoded_item, &n);
    if (r == 0) {
        if (!acceptable(s, a->encoded_item) || n.facts_bytes > FSM_WORKER_FACTS_BYTES_MAX)
            res->code = FSM_REFUSED;
        else if (kind_conflict(f, s))
            refuse(res, kind_conflict(f, s));
        /* The second test detects a node that has checked an outdated scope of the host. */
        else if (may_still_run(f, s) || s->applied_index < fsm_host_index(f, s->worker_id))
            res->code = FSM_STALE;
        else {
            let_go(f, s);
            r = register_item(f, a, s, a->encoded_item, &n, res);
        }
    }
    u64map_done(&n.held);
    u64map_done(&n.gone);
    return r;
}
