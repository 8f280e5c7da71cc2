/* Fires job timers. The leader sleeps until the earliest timer expires, then proposes DueJobs.
 *
 * The entry's own timestamp determines which timers have expired when it is applied. A duplicate
 * entry, or one from a former leader, is therefore harmless. Thread: the loop. */
#include "core/controllers/controllers.h"

#include "core/controllers/workers/leases.h"
#include "core/fsm/command.h"

#define SILENT_WAIT_MS 1000

struct due {
    struct mono led_at; /* when this node last won or lost leadership */
    bool in_flight;
    struct mono at; /* when to check again */
};

static struct due *due_of(const struct replica *r) {
    return controller_state(r, &due_controller);
}

static void done(void *arg, const struct replica_proposed *res) {
    struct replica *r = arg;

    (void) res; /* if the proposal failed, the timers are still due */
    due_of(r)->in_flight = false;
    replica_want_iteration(r);
}

/* Returns true if the cluster is about to end a task whose worker fell silent before the task had
 * to stop. If that worker has crashed, the task must move instead of timing out. If it is cut off,
 * it does not know of a cancellation. The timer must therefore not fire before the lease has
 * expired. */
static bool awaits_lease(struct replica *r, struct wall now) {
    const struct fsm_job *jobs[FSM_DUE_MAX];
    const size_t n = fsm_due_jobs(replica_fsm(r), now.ms + 100, jobs); /* the entry is later */

    for (size_t i = 0; i < n; i++)
        if (jobs[i]->worker && jobs[i]->worker->tasks &&
            leases_silent(r, jobs[i]->worker, FSM_TASK_MARGIN_MS))
            return true;
    return false;
}

static int propose(struct replica *r, struct wall now) {
    Chronos__Internal__V1__DueJobs body = CHRONOS__INTERNAL__V1__DUE_JOBS__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(DUE_JOBS, due_jobs, &body);
    struct mono settled = mono_add_ns(due_of(r)->led_at, replica_settings(r)->worker_lease_ns);
    int rc;

    /* Workers could not report without a leader. Give them one lease to reach the new one. */
    if (!mono_reached(replica_iteration_at(r), settled))
        body.task_wait_ms =
            (int64_t) (mono_diff_ns(settled, replica_iteration_at(r)) / NS_PER_MS) + 1;
    else if (awaits_lease(r, now))
        body.task_wait_ms = SILENT_WAIT_MS;
    rc = replica_propose_own(r, &cmd, REPLICA_OWN_TERM, done, r);
    due_of(r)->in_flight = rc == 0;
    return rc;
}

static void iterate(struct replica *r) {
    int64_t due_ms = fsm_due_ms(replica_fsm(r));
    struct due *d = due_of(r);
    struct wall now;
    int rc;

    d->at = MONO_NEVER;
    /* While a log entry that steps the cluster time is not applied yet, the current time is
     * uncertain, so no timer fires. No deadline is needed here: this function runs again when that
     * entry is applied or a proposal completes. */
    if (due_ms == INT64_MAX || !replica_leads(r) || d->in_flight || replica_wall_steps(r))
        return;
    now = replica_wall_at(r, &d->at);
    if (due_ms > now.ms) {
        d->at = mono_add_ms(d->at, (uint64_t) (due_ms - now.ms));
        return;
    }
    d->at = MONO_NEVER;
    rc = propose(r, now);
    if (rc < 0)
        replica_fail(r, rc, "reading the state: due jobs: %s", err_name(rc));
}

static struct mono deadline(const struct replica *r) {
    return due_of(r)->at;
}

static int init(struct replica *r) {
    due_of(r)->at = MONO_NEVER;
    return 0;
}

static void led(struct replica *r) {
    due_of(r)->led_at = replica_iteration_at(r);
}

const struct controller due_controller = {.state_bytes = sizeof(struct due),
                                          .kept_bytes = offsetof(struct due, in_flight),
                                          .led = led,
                                          .init = init,
                                          .iterate = iterate,
                                          .deadline = deadline};
