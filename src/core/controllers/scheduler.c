/* The leader's scheduler loop, which assigns jobs to workers. A "plan" is a batch of assignments
 * that is proposed as one log entry.
 *
 * The loop does not poll. A pass runs at the end of an event-loop iteration in which a new
 * assignment may have become possible: a job became ready, a slot became free, a worker registered,
 * this node became the leader, or a plan was applied.
 *
 * If no job is waiting, the leader assigns free slots to new jobs speculatively, before their
 * submit entries are applied. These assignments ("offers") are appended right after the submit
 * entries, so that one commit covers both. If jobs are waiting, it likewise fills the slots of
 * completed jobs as soon as their reports are appended. Thread: the loop. */
#include "core/controllers/scheduler.h"

#include "core/controllers/controllers.h"
#include "core/controllers/workers/leases.h"
#include "core/fsm/access/hosts.h"
#include "core/fsm/command.h"
#include "core/fsm/record.h"

#include <errno.h>
#include <stdlib.h>

#define PLANS_IN_FLIGHT_MAX 4
#define PLAN_ITEMS_MAX 500

struct scheduler *scheduler_of(const struct replica *r) {
    return controller_state(r, &scheduler_controller);
}

void scheduler_wake(struct replica *r) {
    scheduler_of(r)->dirty = replica_is_leader(r);
}

static int scheduler_init(struct replica *r) {
    scheduler_of(r)->wake_at = MONO_NEVER;
    return sched_new(&scheduler_of(r)->sched);
}

static void scheduler_free(struct replica *r) {
    (void) sched_free(scheduler_of(r)->sched);
}

static void scheduler_reset(struct replica *r) {
    sched_reset(scheduler_of(r)->sched);
    scheduler_of(r)->seen_index = scheduler_of(r)->unoffered_index = 0;
    scheduler_of(r)->wake_at = MONO_NEVER;
    scheduler_wake(r);
    replica_want_iteration(r);
}

/* Wakes the scheduler if the applied entry may make a new assignment possible, for example because
 * a job became ready, a slot became free, or a worker joined or left. A clock step also counts,
 * because it changes when a paused or rate-limited queue reopens. */
static void scheduler_applied(struct replica *r, const struct fsm_output *out) {
    bool woken = out->workers_changed || out->nodes_changed || out->work_pause_changed ||
                 out->jobs_released ||
                 out->kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_STEP_CLOCK;

    for (size_t i = 0; i < out->events_count && !woken; i++) {
        const struct fsm_event *e = &out->events[i];

        woken = e->to == CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING ||
                (e->from == CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING && e->to != e->from);
    }
    if (woken)
        scheduler_wake(r);
}

struct plan_arg {
    struct replica *replica;
    uint64_t plan;
};

static void plan_done(void *arg, const struct replica_proposed *res) {
    struct plan_arg *a = arg;
    struct replica *r = a->replica;

    if (res->status == REPLICA_OK)
        sched_plan_applied(scheduler_of(r)->sched, a->plan, res->output);
    /* The proposal was either applied or definitely lost. Any assignments that it made are now in
     * the state machine, so the scheduler can stop tracking them. */
    sched_plan_done(scheduler_of(r)->sched, a->plan);
    scheduler_of(r)->plans_in_flight--;
    scheduler_wake(r);
    replica_want_iteration(r);
    free(a);
}

/* Returns true if @w is alive, is not stopping and is able to start jobs. */
static bool worker_takes_work(void *ctx, const struct fsm_worker *w) {
    return leases_alive(ctx, w) && !leases_draining(ctx, w) && !leases_trouble(ctx, w) &&
           !fsm_worker_is_outdated(replica_fsm(ctx), w);
}

/* Stores this leader's lease duration and lost-worker timeout in an assignment. The attempt keeps
 * these values even if the settings change later (core/fsm/workers/lost_timeout.c). */
static void say_patience(const struct replica *r, Chronos__Internal__V1__AssignJobItem *item) {
    item->lease_ms = (int64_t) (replica_settings(r)->worker_lease_ns / NS_PER_MS);
    item->lost_after_ms =
        MAX((int64_t) (replica_settings(r)->worker_lost_after_ns / NS_PER_MS), item->lease_ms);
}

static int plan_propose(struct replica *r, Chronos__Internal__V1__AssignJobItem *items, size_t n,
                        uint64_t plan) {
    Chronos__Internal__V1__AssignJob body = CHRONOS__INTERNAL__V1__ASSIGN_JOB__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(ASSIGN_JOB, assign_job, &body);
    Chronos__Internal__V1__AssignJobItem *pointers[PLAN_ITEMS_MAX];
    struct plan_arg *a = malloc(sizeof(*a));
    int rc;

    if (!a)
        return -ENOMEM;
    *a = (struct plan_arg){.replica = r, .plan = plan};
    for (size_t i = 0; i < n; i++) {
        say_patience(r, &items[i]);
        pointers[i] = &items[i];
    }
    body.items = pointers;
    body.n_items = n;
    scheduler_of(r)->plans_in_flight++;
    rc = replica_propose_own(r, &cmd, REPLICA_OWN_TERM, plan_done, a);
    if (rc != 0) {
        scheduler_of(r)->plans_in_flight--;
        free(a);
    }
    return rc;
}

/* Schedules the next pass. An applied entry or plan_done() may trigger one earlier. */
static void look_later(struct replica *r, struct scheduler *s, int64_t now_ms) {
    int64_t wake_ms = sched_wake_ms(s->sched);
    bool full = s->plans_in_flight == PLANS_IN_FLIGHT_MAX;

    s->dirty = !full && sched_has_more(s->sched);
    if (s->dirty)
        replica_want_iteration(r);
    s->wake_at = MONO_NEVER;
    if (!full && wake_ms != INT64_MAX)
        s->wake_at = mono_add_ms(replica_iteration_at(r), (uint64_t) MAX(wake_ms - now_ms, 1));
}

static struct sched_liveness liveness_of(struct replica *r) {
    return (struct sched_liveness){
        .alive = worker_takes_work,
        .ctx = r,
        .jobs_above = leases_jobs_before(r),
        .now_ms = replica_wall(r).ms,
        .lease_ms = (int64_t) (replica_settings(r)->worker_lease_ns / NS_PER_MS)};
}

static void plan_waiting(struct replica *r, struct scheduler *s) {
    struct sched_liveness live = liveness_of(r);

    while (s->plans_in_flight < PLANS_IN_FLIGHT_MAX) {
        Chronos__Internal__V1__AssignJobItem items[PLAN_ITEMS_MAX];
        uint64_t plan = 0;
        size_t n = 0;
        int rc;

        rc = sched_plan(s->sched, replica_fsm(r), &live, items, PLAN_ITEMS_MAX, &n, &plan);
        if (rc == 0 && n > 0)
            rc = plan_propose(r, items, n, plan);
        if (rc < 0) {
            replica_fail(r, rc, "reading the state: pending jobs: %s", err_name(rc));
            return;
        }
        if (n < PLAN_ITEMS_MAX)
            break; /* no more jobs or no more slots */
    }
    look_later(r, s, live.now_ms);
}

/* The jobs that the entries of one event-loop iteration submit. */
struct submitted {
    size_t count;                       /* may exceed FSM_OFFERS_MAX */
    struct slice specs[FSM_OFFERS_MAX]; /* valid only if count does not */
};

static void add_submitted(const struct command_view *v, struct submitted *jobs) {
    struct command_items items = command_items_of(v);
    size_t n = jobs->count;
    struct item_submit item;
    struct slice raw;

    jobs->count += v->items_count;
    while (jobs->count <= FSM_OFFERS_MAX && n < jobs->count &&
           command_items_next(&items, &raw) == 0)
        if (record_decode(&record_shape_submit, raw, &item, NULL) == 0)
            jobs->specs[n++] = item.spec;
}

/* Lets the planner fill the slots that the reports in entry @index will free. */
static void expect_completions(struct replica *r, struct scheduler *s, uint64_t index,
                               const struct command_view *v) {
    struct command_items items = command_items_of(v);
    struct fsm *f = replica_fsm(r);
    struct item_update item;
    struct slice raw;

    while (command_items_next(&items, &raw) == 0 &&
           record_decode(&record_shape_update, raw, &item, NULL) == 0) {
        int rc = 0;

        if (item.outcome == CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED)
            rc = sched_expect_completion(s->sched, f, index, item.job_seq, item.fencing_token);
        if (rc < 0)
            replica_fail(r, rc, "assigning jobs speculatively: %s", err_name(rc));
        s->dirty = s->dirty || rc > 0;
    }
}

/* Reads the entries that were appended since the last call. */
static void read_appended(struct replica *r, struct scheduler *s, struct submitted *ret) {
    uint64_t last = raft_last_index(replica_raft(r));
    bool backlog = fsm_ready_count(replica_fsm(r)) > 0;

    for (uint64_t i = MAX(s->seen_index + 1, replica_first_unapplied(r)); i <= last; i++) {
        struct slice command = replica_command_at(r, i);
        struct command_view v;

        if (command.len == 0 || command_parse(command, &v, NULL) != 0)
            continue;
        if (v.kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB)
            add_submitted(&v, ret);
        else if (backlog &&
                 (v.kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_UPDATE_JOB_STATUS ||
                  v.kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_BATCH_UPDATE_JOB_STATUS))
            expect_completions(r, s, i, &v);
    }
    s->seen_index = last;
}

/* Proposes speculative assignments ("offers") for the jobs whose submit entries were appended since
 * the last call. An offer is valid only if no older job is waiting. If a job got no offer, later
 * offers would therefore be void, so none are made until a normal pass has planned that job. */
static void offer_to_new(struct replica *r, struct scheduler *s, const struct submitted *new) {
    Chronos__Internal__V1__AssignJobItem items[FSM_OFFERS_MAX];
    uint64_t applied = replica_applied(r), plan = 0;
    struct fsm *f = replica_fsm(r);
    size_t jobs = new->count, n = 0;
    int rc = 0;

    if (jobs > 0 && jobs <= FSM_OFFERS_MAX && s->unoffered_index <= applied &&
        s->plans_in_flight < PLANS_IN_FLIGHT_MAX &&
        fsm_ready_count(f) <= sched_in_flight(s->sched)) {
        struct sched_liveness live = liveness_of(r);

        rc = sched_offer(s->sched, f, &live, new->specs, items, jobs, &n, &plan);
    }
    if (rc == 0 && n > 0)
        rc = plan_propose(r, items, n, plan);
    if (rc < 0)
        replica_fail(r, rc, "assigning new jobs speculatively: %s", err_name(rc));
    if (n < jobs)
        s->unoffered_index = s->seen_index;
}

static void scheduler_iterate(struct replica *r) {
    struct scheduler *s = scheduler_of(r);
    struct submitted new = {0};

    if (!replica_leads(r))
        return;
    sched_applied(s->sched, replica_applied(r));
    read_appended(r, s, &new);
    if (s->dirty || replica_iteration_at(r).ns >= s->wake_at.ns)
        plan_waiting(r, s);
    offer_to_new(r, s, &new);
}

static struct mono scheduler_deadline(const struct replica *r) {
    return replica_leads(r) ? scheduler_of(r)->wake_at : MONO_NEVER;
}

const struct controller scheduler_controller = {.state_bytes = sizeof(struct scheduler),
                                                .kept_bytes = offsetof(struct scheduler, dirty),
                                                .init = scheduler_init,
                                                .free = scheduler_free,
                                                .iterate = scheduler_iterate,
                                                .deadline = scheduler_deadline,
                                                .applied = scheduler_applied,
                                                .led = scheduler_reset,
                                                .jumped = scheduler_reset};
