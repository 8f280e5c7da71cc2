#include "cli/cluster/drain_jobs.h"

#include "cli/call/schedule_calls.h"
#include "cli/job/cli_job.h"
#include "cli/must.h"
#include "lib/cron/cron.h"
#include "lib/schedule/cron_entry.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PAGE_SIZE 1000
#define COMMAND_BYTES 200
#define APPLY_POLL_MS 50
#define APPLY_TRIES_MAX 40

struct drain_job {
    struct drain_job *next;
    char id[32];
    char command[COMMAND_BYTES];
    char worker[128];
    uint64_t token;  /* fencing token of the attempt on the drained worker */
    int64_t ends_ms; /* when the job's time limit expires; INT64_MAX if none */
    bool once;       /* max_attempts is 1, so it cannot be requeued */
    bool at_boot;    /* it is the run of an @reboot entry */
    bool ignored;    /* it is a daemon, which --ignore-daemons does not wait for */
    bool running;    /* it was running at the last drain_jobs_look() */
    bool late;       /* it was still running after the timeout */
    bool alone;      /* its attempt ended without being stopped; set by drain_jobs_settle */
    bool in_time;    /* it also finished the job, and before the timeout */
    char outcome[256];
};

void drain_jobs_done(struct drain_jobs *d) {
    while (d->first) {
        struct drain_job *next = d->first->next;

        free(d->first);
        d->first = next;
    }
}

static struct drain_job *find(const struct drain_jobs *d, const char *id) {
    struct drain_job *j = d->first;

    while (j && strcmp(j->id, id) != 0)
        j = j->next;
    return j;
}

/* ---- running jobs --------------------------------------------------------------------------- */

static bool is_entry(const Chronos__V1__Job *job) {
    for (size_t i = 0; i < job->spec->n_labels; i++)
        if (strcmp(job->spec->labels[i]->key, CRONTAB_ENTRY_LABEL) == 0)
            return true;
    return false;
}

/* Of the mirrored crontab entries, only those with @reboot have no limit for their start. */
static bool is_boot_run(const Chronos__V1__Job *job) {
    return job->spec->queue_timeout_ms == 0 && is_entry(job);
}

/* Sets j->ignored if @job is a run of a mirrored @reboot entry. This asks for the schedule, because
 * a user can change the limit that is_boot_run() tests. Returns 0 or the exit code. */
static int note_daemon(const struct drain_jobs *d, const Chronos__V1__Job *job,
                       struct drain_job *j) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    const Chronos__V1__ScheduleSpec *spec;
    struct client_error e;
    int r;

    if (!d->ignores_daemons || !job->schedule[0] || !is_entry(job))
        return 0;
    r = schedule_try_get(d->client, job->schedule, &res, &e);
    if (r != 0)
        return r == RPC_NOT_FOUND ? 0 : cli_fail("drain", &e);
    spec = res->schedule->spec;
    j->ignored = spec->n_cron > 0 && cron_is_reboot(spec->cron[0]);
    return 0;
}

static int note(struct drain_jobs *d, const Chronos__V1__Job *job) {
    struct drain_job *j = find(d, job->id);
    int r = 0;

    if (!j) {
        j = must_have(calloc(1, sizeof(*j)));
        j->next = d->first;
        d->first = j;
        r = note_daemon(d, job, j);
    }
    (void) snprintf(j->id, sizeof(j->id), "%s", job->id);
    (void) snprintf(j->worker, sizeof(j->worker), "%s", job->worker_id);
    (void) cli_job_command_text(job->spec, j->command, sizeof(j->command));
    j->token = job->fencing_token;
    j->at_boot = j->ignored || is_boot_run(job);
    j->once = job->spec->max_attempts == 1;
    j->ends_ms = job->spec->run_timeout_ms > 0 && job->started_at_ms > 0
                     ? job->started_at_ms + job->spec->run_timeout_ms
                     : INT64_MAX;
    j->running = true;
    d->has_tasks = d->has_tasks || cli_job_is_task(job->spec);
    return r;
}

static int look_at_worker(struct drain_jobs *d, const char *worker) {
    Chronos__V1__JobState running = CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING;
    Chronos__V1__ListJobsRequest req = CHRONOS__V1__LIST_JOBS_REQUEST__INIT;
    _cleanup_(cli_pages_done) struct cli_pages pages = {
        .client = d->client, .what = "drain", .request = &req.base};
    const Chronos__V1__ListJobsResponse *res;
    int r = 0;

    req.page_size = PAGE_SIZE;
    req.states = &running;
    req.n_states = 1;
    req.worker_id = (char *) (uintptr_t) worker;
    req.consistency = CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE;
    while (r == 0 && (res = cli_next_page(&pages)))
        for (size_t i = 0; r == 0 && i < res->n_jobs; i++)
            r = note(d, res->jobs[i]);
    return r != 0 ? r : pages.exit_code;
}

/* Sets d->is_polling for @worker. A polling worker is the only kind that belongs to no node. */
static int look_at_protocol(struct drain_jobs *d, const char *worker) {
    Chronos__V1__GetClusterStatusRequest ask = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
    const int r = cli_call(d->client, "drain", &ask.base, &s);

    for (size_t i = 0; r == 0 && i < s->n_workers; i++)
        if (strcmp(s->workers[i]->id, worker) == 0)
            d->is_polling = s->workers[i]->node_id == 0;
    return r;
}

/* Returns the only node whose drain can apply to @w, or 0. */
static uint64_t node_of(const Chronos__V1__WorkerStatus *w) {
    return w->remote ? 0 : w->home_node_id ? w->home_node_id : w->node_id;
}

/* Returns true if @s reflects the drain @req of a node. A new leader may not have applied it. */
static bool is_applied(const Chronos__V1__SetDrainRequest *req,
                       const Chronos__V1__GetClusterStatusResponse *s) {
    for (size_t i = 0; i < s->n_nodes; i++)
        if (s->nodes[i]->id == req->node_id)
            return s->nodes[i]->draining;
    return false;
}

bool drain_covers(const Chronos__V1__SetDrainRequest *req,
                  const Chronos__V1__GetClusterStatusResponse *s,
                  const Chronos__V1__WorkerStatus *w) {
    if (req->node_id == 0)
        return strcmp(w->id, req->worker_id) == 0;
    return node_of(w) == req->node_id &&
           !(is_applied(req, s) &&
             (strcmp(w->state, "live") == 0 || strcmp(w->state, "held_off") == 0));
}

/* Removes the jobs of @worker, which the drain has turned out to spare. */
static void forget_worker(struct drain_jobs *d, const char *worker) {
    for (struct drain_job **at = &d->first, *j; (j = *at);) {
        if (strcmp(j->worker, worker) != 0) {
            at = &j->next;
            continue;
        }
        *at = j->next;
        free(j);
    }
}

int drain_jobs_look(struct drain_jobs *d, const Chronos__V1__SetDrainRequest *req) {
    Chronos__V1__GetClusterStatusRequest ask = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
    struct client_error e;
    int r = 0;

    for (struct drain_job *j = d->first; j; j = j->next)
        j->running = false;
    if (req->node_id == 0) {
        r = look_at_worker(d, req->worker_id);
        return r == 0 && d->has_tasks && !d->is_polling ? look_at_protocol(d, req->worker_id) : r;
    }
    /* The status identifies the unaffected workers only after the drain is applied. The wait is
     * bounded, because another client can end the drain. */
    for (unsigned tries = 1;; tries++) {
        if (cli_try(d->client, &ask.base, &s, &e) != 0)
            return cli_fail("drain", &e);
        if (!d->has_started || is_applied(req, s) || tries == APPLY_TRIES_MAX)
            break;
        cli_reply_freep(&s);
        s = NULL;
        (void) usleep(APPLY_POLL_MS * 1000);
    }
    for (size_t i = 0; r == 0 && i < s->n_workers; i++) {
        if (d->has_started && !drain_covers(req, s, s->workers[i]))
            forget_worker(d, s->workers[i]->id);
        else if (node_of(s->workers[i]) == req->node_id && s->workers[i]->running > 0)
            r = look_at_worker(d, s->workers[i]->id);
    }
    return r;
}

size_t drain_jobs_daemons(const struct drain_jobs *d, const char *worker) {
    size_t n = 0;

    for (const struct drain_job *j = d->first; j; j = j->next)
        n += j->running && j->ignored && strcmp(j->worker, worker) == 0;
    return n;
}

bool drain_jobs_are_running(const struct drain_jobs *d) {
    for (const struct drain_job *j = d->first; j; j = j->next)
        if (j->running && !j->ignored)
            return true;
    return false;
}

int drain_jobs_note_timeout(struct drain_jobs *d, const Chronos__V1__SetDrainRequest *req) {
    int r;

    if (d->has_expired || cli_now_ms() < d->until_ms)
        return 0;
    d->has_expired = true;
    r = drain_jobs_look(d, req);
    for (struct drain_job *j = d->first; j; j = j->next)
        j->late = j->running;
    return r;
}

/* ---- warnings ------------------------------------------------------------------------------- */

static void warn_of_tasks(struct drain_jobs *d, bool has_expired) {
    size_t n = 0;

    for (const struct drain_job *j = d->first; j; j = j->next)
        n += j->running;
    if (n > 0 && has_expired)
        fprintf(stderr, "The drain timeout has expired. Still waiting for %zu task%s.\n", n,
                n == 1 ? "" : "s");
    else if (n > 0)
        fprintf(stderr,
                "Waiting for %zu task%s. The drain does not stop tasks, even at its timeout, but a "
                "task\nwith stages can be requeued before its next stage, unless --max-attempts is "
                "1.\n",
                n, n == 1 ? "" : "s");
}

static void list_awaited(const struct drain_jobs *d) {
    for (const struct drain_job *j = d->first; j; j = j->next)
        if (j->running && !j->ignored)
            fprintf(stderr, "Waiting for %s on %s: %s\n", j->id, j->worker, j->command);
}

void drain_jobs_warn(struct drain_jobs *d, bool last) {
    static const struct table_column columns[] = {{"JOB", TABLE_LEFT, false},
                                                  {"WORKER", TABLE_LEFT, true},
                                                  {"IF STOPPED", TABLE_LEFT, false},
                                                  {"COMMAND", TABLE_LEFT, true}};
    char left[32];
    _cleanup_(table_done) struct table t = TABLE_OF(columns, /* spare= */ NULL);
    size_t n = 0;

    if (d->until_ms == DRAIN_JOBS_NEVER) {
        list_awaited(d);
        return;
    }
    if (d->is_polling) {
        warn_of_tasks(d, last);
        return;
    }
    for (const struct drain_job *j = d->first; j; j = j->next) {
        if (!j->running || j->ignored || j->ends_ms <= d->until_ms)
            continue;
        n++;
        table_add(&t, NULL, "%s", j->id);
        table_add(&t, NULL, "%s", j->worker);
        table_add(&t, NULL, "%s",
                  j->at_boot ? "starts again, or is left to cron"
                  : j->once  ? "fails: --max-attempts is 1"
                             : "requeued");
        table_add(&t, NULL, "%s", j->command);
    }
    if (n > 0) {
        fprintf(stderr,
                last ? "These jobs are still running and will be stopped in %s:\n"
                     : "These jobs may outlast the drain and would be stopped in %s:\n",
                text_elapsed(MAX(d->until_ms - cli_now_ms(), (int64_t) 0), left));
        table_print(&t, stderr);
        (void) fflush(stderr);
    }
}

/* ---- outcomes ------------------------------------------------------------------------------- */

/* Returns why the attempt of @j has left its polling worker without finishing the job. Sets
 * j->alone unless the attempt was lost, or its worker has stopped it. */
static const char *judge_task(struct drain_job *j, const Chronos__V1__Job *now) {
    Chronos__V1__AttemptEnd end = CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_UNSPECIFIED;

    for (size_t i = 0; i < now->n_earlier_attempts; i++)
        if (now->earlier_attempts[i]->fencing_token == j->token)
            end = now->earlier_attempts[i]->end;
    j->alone = false;
    if (end == CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_LOST)
        return "lost with its worker";
    if (end == CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_RELEASED)
        return "interrupted on its worker";
    j->alone = true;
    return end == CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_FAILED ? "its attempt failed"
                                                               : "requeued by its worker";
}

static void judge(const struct drain_jobs *d, struct drain_job *j, const Chronos__V1__Job *now) {
    const char *cause = "stopped by the drain";
    char result[128];
    bool same = now->fencing_token == j->token;
    bool is_requeued = !same || now->state == CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING;
    bool lost = now->failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST ||
                now->failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_INTERRUPTED;
    bool cancelled = j->at_boot && now->state == CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED &&
                     !now->cancel_requested && !now->skip_reason[0];

    j->alone = same && job_state_is_terminal(now->state) && !lost && !cancelled;
    j->in_time = j->alone && !j->late;
    if (d->is_polling && is_requeued)
        cause = judge_task(j, now);
    else if (d->is_polling)
        cause = "interrupted on its worker";
    (void) cli_job_result_text(now, result, sizeof(result));
    if (j->alone && !is_requeued)
        (void) snprintf(j->outcome, sizeof(j->outcome), "%s%s%s%s", job_state_label(now->state),
                        j->late ? " after the drain timeout" : "", result[0] ? ": " : "", result);
    else if (same && cancelled)
        (void) snprintf(j->outcome, sizeof(j->outcome), "cancelled: %s", now->failure_message);
    else if (!is_requeued && lost)
        (void) snprintf(j->outcome, sizeof(j->outcome), "%s; failed: %s", cause,
                        now->failure_message[0] ? now->failure_message : "--max-attempts is 1");
    else if (same && now->state == CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING)
        (void) snprintf(j->outcome, sizeof(j->outcome), "still running on %s", now->worker_id);
    else if (now->state == CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING)
        (void) snprintf(j->outcome, sizeof(j->outcome), "%s; waiting for a worker", cause);
    else
        (void) snprintf(j->outcome, sizeof(j->outcome), "%s; restarted on %s: %s", cause,
                        now->worker_id, job_state_label(now->state));
}

int drain_jobs_settle(struct drain_jobs *d, bool *ret_alone) {
    bool alone = true;

    for (struct drain_job *j = d->first; j; j = j->next) {
        _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *res = NULL;
        int r = cli_job_fetch(d->client, j->id, &res);

        if (r != 0)
            return r;
        judge(d, j, res->job);
        alone = alone && (j->alone || j->ignored);
    }
    *ret_alone = alone;
    return 0;
}

void drain_jobs_print(const struct drain_jobs *d) {
    size_t awaited = 0, in_time = 0;
    bool has_daemons = false;

    for (const struct drain_job *j = d->first; j; j = j->next) {
        awaited += !j->ignored;
        in_time += !j->ignored && j->in_time;
        has_daemons = has_daemons || (j->ignored && j->running);
        if (!j->in_time)
            printf("%s %s%s\n", j->id, j->ignored ? "(@reboot entry) " : "", j->outcome);
    }
    if (awaited > 0)
        printf("%zu of %zu jobs finished%s.\n", in_time, awaited,
               d->until_ms == DRAIN_JOBS_NEVER ? "" : " before the drain timeout");
    if (has_daemons)
        puts(
            "The drain or a shutdown stops the @reboot entries. They then start again "
            "after undrain.");
}

void drain_jobs_json(const struct drain_jobs *d, struct buf *jobs, struct buf *daemons) {
    for (const struct drain_job *j = d->first; j; j = j->next)
        cli_json_add(j->ignored ? daemons : jobs, AS_STRING("job_id", j->id),
                     AS_STRING("worker_id", j->worker), AS_BOOL("ended_by_itself", j->alone),
                     AS_STRING("outcome", j->outcome));
}
