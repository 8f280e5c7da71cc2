/* Explains why a pending job has not started. Each state_* function that returns bool checks one
 * cause. If the cause applies, the function adds it to the explanation and returns true. See
 * explain.h. */
#include "server/api/jobs/explain.h"
#include "server/api/access/access.h"
#include "server/api/access/redact.h"
#include "server/api/jobs/placement_warning.h"

#include "base/patterns.h"
#include "base/words.h"
#include "core/controllers/queues/queue_health.h"
#include "core/controllers/workers/leases.h"
#include "lib/secrets/masked.h"

#include <inttypes.h>
#include <string.h>

#define AHEAD_MAX 10000 /* limits the cost of counting the jobs ahead in the queue */

struct waiting {
    struct explanation *x;
    struct replica *replica;
    const struct fsm *fsm;
    const struct fsm_job *job;
    const Chronos__Internal__V1__JobRecord *rec;
};

static void add_jobs_ahead(const struct waiting *w) {
    size_t ahead = w->x->headline_only ? 0 : fsm_ready_queues_before(w->job, AHEAD_MAX + 1);

    if (ahead > AHEAD_MAX)
        explain_detail(w->x, "More than %d jobs are ahead of it", AHEAD_MAX);
    else if (ahead > 0)
        explain_detail(w->x, "%zu job%s ahead of it", ahead, ahead == 1 ? " is" : "s are");
}

/* ---- the job is not ready -------------------------------------------------------------------- */

static void state_dependencies(const struct waiting *w) {
    struct explanation *x = w->x;
    uint64_t seq;
    size_t open = fsm_after_open(w->fsm, w->job->seq, &seq);
    const char *first;

    if (open == 0)
        return;
    if (w->rec->step[0] != '\0') { /* explain_run_of() adds the root cause */
        explain_state(x, SITUATION(AWAITING_UPSTREAM), "is waiting for %s%s to finish",
                      explain_step(x, seq),
                      open > 1 ? explain_text(x, " and %zu more", open - 1) : "");
        return;
    }
    first = explain_redact(x, explain_id(x, seq));
    explain_state(x, SITUATION(AWAITING_UPSTREAM), "is waiting for upstream job %s%s to finish",
                  first, open > 1 ? explain_text(x, " and %zu more", open - 1) : "");
    if (strcmp(first, MASKED_VALUE) != 0)
        explain_suggest(x, "To check the upstream job", ACTION(EXPLAIN_JOB), first);
}

static void state_backoff(const struct waiting *w, const char *until) {
    const Chronos__Internal__V1__JobRecord *rec = w->rec;
    const Chronos__V1__EarlierAttempt *last = NULL;
    struct explanation *x = w->x;

    explain_state(x, SITUATION(AWAITING_RETRY), "has failed %s and will be retried at %s",
                  explain_count(x, rec->failures + rec->excused_failures, "time"), until);
    for (size_t i = 0; rec->earlier && i < rec->earlier->n_items; i++)
        if (rec->earlier->items[i]->end == CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_FAILED)
            last = rec->earlier->items[i];
    if (!last)
        return;
    explain_cause(x, "Attempt %u failed on worker %s: %s", last->attempt, last->worker_id,
                  explain_failure(x, last->failure_reason, last->exit_code, last->term_signal));
    if (last->message[0] != '\0')
        explain_detail(x, "Its error was: %.*s", (int) strcspn(last->message, "\n"), last->message);
    explain_add_action(x, diagnosis_action(&x->call->api->scratch, ACTION(SHOW_OUTPUT),
                                           "To see the output of that attempt", x->subject,
                                           last->attempt));
}

static void state_resubmitted(const struct waiting *w, const char *until) {
    const struct record_resubmission prior = record_job_resubmission(
        &(struct record_job){.spec = slice_of(w->rec->spec.data, w->rec->spec.len)});
    const char *error = explain_text(w->x, "%.*s", (int) prior.error.len,
                                     prior.error.len > 0 ? (const char *) prior.error.data : "");

    explain_state(w->x, SITUATION(AWAITING_RETRY), "retries work that has failed %s, at %s",
                  explain_count(w->x, prior.failures, "time"), until);
    if (prior.error.len > 0)
        explain_detail(w->x, "Its error was: %.*s", (int) strcspn(error, "\n"), error);
}

static bool was_snoozed(const Chronos__Internal__V1__JobRecord *rec) {
    size_t count = rec->earlier ? rec->earlier->n_items : 0;

    return count > 0 &&
           rec->earlier->items[count - 1]->end == CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_SNOOZED;
}

static void state_snoozed(const struct waiting *w, const char *until) {
    const char *message = w->rec->earlier->items[w->rec->earlier->n_items - 1]->message;

    explain_state(w->x, SITUATION(DELAYED), "was snoozed until %s", until);
    if (message[0] != '\0')
        explain_detail(w->x, "Its worker reported: %.*s", (int) strcspn(message, "\n"), message);
}

static void state_unique_key(const struct waiting *w) {
    const struct fsm_job *j = fsm_job_find(w->fsm, fsm_unique_oldest(w->fsm, w->job));
    const char *holder = explain_id(w->x, j->seq);
    Chronos__Internal__V1__JobRecord *rec;

    explain_state(w->x, SITUATION(AWAITING_UNIQUE_KEY),
                  "is waiting for job %s, which has the same unique key, to finish", holder);
    if (!w->x->headline_only &&
        redact_read_job(w->x->call, j->seq, &w->x->call->api->scratch, &rec) == 0)
        explain_detail(w->x, "Job %s %s", holder,
                       explain_is_running(j) ? "is running" : explain_delay(w->x, j, rec));
    explain_suggest(w->x, "To check that job", ACTION(EXPLAIN_JOB), holder);
}

/* States every hold, because all of them must end before the job can start. */
static bool state_holds(const struct waiting *w) {
    const Chronos__Internal__V1__JobRecord *rec = w->rec;
    const char *until = explain_time(
        w->x, rec->run_at_ms ? rec->run_at_ms : rec->wait_until_ms + fsm_clock_steps_ms(w->fsm));

    if (w->job->holds == 0)
        return false;
    if (w->job->holds & FSM_HOLD_OVERLAP)
        explain_state(w->x, SITUATION(AWAITING_OTHER_RUNS),
                      "is waiting for the other runs of its schedule to finish");
    if (w->job->holds & FSM_HOLD_KEY)
        state_unique_key(w);
    state_dependencies(w);
    if (w->job->holds == FSM_HOLD_BATCH)
        explain_batch_wait(w->x, w->job->seq);
    if (w->job->holds == FSM_HOLD_CHILD)
        explain_child_wait(w->x, w->job);
    if (w->job->holds == FSM_HOLD_APPROVAL)
        explain_approval(w->x, rec);
    if ((w->job->holds & FSM_HOLD_TIME) && was_snoozed(rec))
        state_snoozed(w, until);
    else if ((w->job->holds & FSM_HOLD_RETRY) && rec->attempt == 0)
        state_resubmitted(w, until);
    else if (w->job->holds & FSM_HOLD_RETRY)
        state_backoff(w, until);
    else if (w->job->holds & FSM_HOLD_TIME)
        explain_state(w->x, SITUATION(DELAYED), "is delayed until %s", until);
    if ((w->job->holds & ~FSM_HOLD_RETRY) == FSM_HOLD_TIME && !w->x->headline_only)
        explain_suggest(w->x, "To run it now", ACTION(RUN_JOB_NOW), explain_id(w->x, w->job->seq));
    return true;
}

/* ---- pauses and limits ----------------------------------------------------------------------- */

static bool state_work_pause(const struct waiting *w) {
    struct fsm_work_pause pause;

    fsm_work_pause(w->fsm, &pause);
    if (!pause.paused)
        return false;
    explain_state(w->x, SITUATION(WORK_PAUSED), "is waiting because all work is paused");
    explain_detail(w->x, "The pause started at %s", explain_time(w->x, pause.since_ms));
    if (pause.reason[0] != '\0')
        explain_detail(w->x, "Reason: %s", pause.reason);
    explain_suggest(w->x, "To resume all work", ACTION(RESUME_WORK), "");
    return true;
}

/* @probe_ms is the time of the next probe, or 0 while one is running. */
static void state_circuit(const struct waiting *w, int64_t probe_ms) {
    const struct fsm_lane *l = w->job->lane;
    struct explanation *x = w->x;
    const char *last = explain_redact(x, explain_id(x, l->circuit->by_age.tie));

    explain_state(x, SITUATION(CIRCUIT_OPEN),
                  "is waiting because the circuit%s%s in queue %s is open", l->key ? " for " : "",
                  l->key ? l->key : "", l->queue->name);
    explain_detail(x, "The circuit opened at %s, and %s failed in a row",
                   explain_time(x, l->circuit->opened_at_ms),
                   explain_count(x, l->circuit->failures, "attempt"));
    if (probe_ms > 0)
        explain_detail(x, "The next probe starts at %s", explain_time(x, probe_ms));
    else
        explain_detail(x, "A probe is running, and the circuit closes if it succeeds");
    explain_detail(x, "Resuming the queue closes it without a probe");
    if (strcmp(last, MASKED_VALUE) != 0)
        explain_suggest(x, "To see the last failure", ACTION(SHOW_JOB), last);
    explain_suggest(x, "To close the circuit", ACTION(RESUME_QUEUE), l->queue->name);
}

/* @until_ms is 0 if the key waits for capacity in the table of keys. */
static void state_key_rate(const struct waiting *w, int64_t until_ms) {
    const struct fsm_lane *l = w->job->lane;
    struct explanation *x = w->x;

    if (until_ms == 0) {
        explain_state(x, SITUATION(AT_LIMIT), "is waiting because too many limit keys are in use");
        explain_detail(x, "The cluster counts the starts of at most %d keys", FSM_RATE_KEYS_MAX);
        return;
    }
    explain_state(x, SITUATION(AT_LIMIT),
                  "is waiting because the limit key %s in queue %s is at its rate limit", l->key,
                  l->queue->name);
    explain_detail(x, "Each key starts at most %s per %s, and the next one can start at %s",
                   explain_count(x, l->queue->limits.key_rate_starts, "job"),
                   explain_duration(x, l->queue->limits.key_rate_period_ms),
                   explain_time(x, until_ms));
    explain_suggest(x, "To raise the limit", ACTION(RAISE_KEY_RATE_LIMIT), l->queue->name);
}

static void state_task_pause(struct explanation *x, const struct fsm_backlog *b) {
    Chronos__V1__SuggestedAction *resume =
        diagnosis_action(&x->call->api->scratch, ACTION(RESUME_TASK), "To resume the task",
                         explain_text(x, "%s --task %s", b->queue->name, b->task), 0);

    explain_state(x, SITUATION(TASK_PAUSED), "is waiting because task %s is paused in queue %s",
                  b->task, b->queue->name);
    if (b->paused_until_ms > 0)
        explain_detail(x, "The pause ends at %s", explain_time(x, b->paused_until_ms));
    if (b->pause_reason[0] != '\0')
        explain_detail(x, "Reason: %s", b->pause_reason);
    if (resume) {
        resume->target->id = b->task;
        resume->target->queue = b->queue->name;
    }
    explain_add_action(x, resume);
}

static bool state_queue_limit(const struct waiting *w) {
    const struct fsm_queue *q = w->job->lane->queue;
    struct explanation *x = w->x;
    int64_t until_ms;

    switch (fsm_queue_waits(w->fsm, w->job, replica_wall(w->replica).ms, &until_ms)) {
    case FSM_QUEUE_OPEN:
        return false;
    case FSM_QUEUE_PAUSED:
        explain_state(x, SITUATION(QUEUE_PAUSED), "is waiting because queue %s is paused", q->name);
        if (until_ms > 0)
            explain_detail(x, "The pause ends at %s", explain_time(x, until_ms));
        explain_suggest(x, "To resume the queue", ACTION(RESUME_QUEUE), q->name);
        return true;
    case FSM_QUEUE_TASK_PAUSED: /* explain_wait() states it, also in addition to other causes */
        return true;
    case FSM_QUEUE_CIRCUIT:
        state_circuit(w, until_ms);
        return true;
    case FSM_QUEUE_MAX_RUNNING:
        explain_state(x, SITUATION(AT_LIMIT),
                      "is waiting because queue %s is at its concurrency limit", q->name);
        explain_detail(x, "The queue is running %s, and the limit is %" PRIu32,
                       explain_count(x, q->running, "job"), q->limits.max_running);
        explain_suggest(x, "To raise the limit", ACTION(RAISE_QUEUE_LIMIT), q->name);
        break;
    case FSM_QUEUE_MAX_PER_KEY:
        explain_state(x, SITUATION(AT_LIMIT),
                      "is waiting because queue %s is at its per-key concurrency limit", q->name);
        explain_detail(x,
                       "The queue is running %s with the limit key %s, and the limit is %" PRIu32,
                       explain_count(x, w->job->lane->running, "job"), w->job->lane->key,
                       q->limits.max_running_per_key);
        explain_suggest(x, "To raise the limit", ACTION(RAISE_KEY_LIMIT), q->name);
        break;
    case FSM_QUEUE_KEY_RATE:
        state_key_rate(w, until_ms);
        break;
    case FSM_QUEUE_RATE:
        explain_state(x, SITUATION(AT_LIMIT), "is waiting because queue %s is at its rate limit",
                      q->name);
        explain_detail(x, "The queue starts at most %s per %s, and the next one can start at %s",
                       explain_count(x, q->limits.rate_starts, "job"),
                       explain_duration(x, (int64_t) q->limits.rate_period_ms),
                       explain_time(x, until_ms));
        explain_suggest(x, "To raise the limit", ACTION(RAISE_RATE_LIMIT), q->name);
        break;
    }
    add_jobs_ahead(w);
    return true;
}

/* ---- workers --------------------------------------------------------------------------------- */

static void suggest_workers(struct explanation *x) {
    explain_suggest(x, "To list the workers", ACTION(LIST_WORKERS), "");
}

static void add_nearest_task(const struct waiting *w) {
    const struct slice task = fsm_job_task(w->job);
    const char *name = explain_text(w->x, "%.*s", (int) task.len, (const char *) task.data);
    const char *nearest =
        task.len > 0 && !w->x->headline_only ? placement_nearest_task(w->x->call, name) : NULL;

    if (nearest)
        explain_detail(w->x, "The name may be misspelled, because a worker has the task %s",
                       nearest);
}

/* Names a queue of a worker that has the job's task, if none of those workers takes its queue. */
static void add_served_queue(const struct waiting *w) {
    const struct slice task = fsm_job_task(w->job);
    const char *queues = NULL;

    if (task.len == 0 || access_is_scoped(access_token(w->x->call)))
        return;
    for (const struct fsm_worker *k = fsm_worker_first(w->fsm); k; k = k->next) {
        if (!k->tasks || !fsm_worker_is_connected(w->fsm, k) ||
            !words_have(k->tasks, ' ', (const char *) task.data, task.len))
            continue;
        if (!k->queues || patterns_within(w->job->lane->queue->name, k->queues))
            return;
        if (!queues && k->queues[strcspn(k->queues, " *(")] <= ' ')
            queues = k->queues; /* its first element is a plain name */
    }
    if (queues)
        explain_detail(w->x,
                       "The workers of its task take other queues; submit it with --queue %.*s",
                       (int) strcspn(queues, " "), queues);
}

static bool state_scaling(const struct waiting *w) {
    const struct fsm_queue *q = w->job->lane->queue;

    if (!queue_health_expects_worker(w->replica, w->job))
        return false;
    explain_state(w->x, SITUATION(AWAITING_SLOT), "is waiting for a worker to be started");
    explain_detail(w->x, "Queue %s has a demand of %" PRIu64 ", and expects workers within %s",
                   q->name, fsm_queue_demand(w->fsm, q, replica_wall(w->replica).ms),
                   explain_duration(w->x, q->limits.scale_up_within_ms));
    return true;
}

void explain_drain(struct explanation *x, Chronos__V1__Situation situation, const char *what,
                   const struct fsm_worker *w) {
    explain_state(x, situation, "%s because worker %s is drained", what, w->id);
    explain_detail(x, "To end the drain, run \"chronos %s\"",
                   w->own_draining ? explain_text(x, "worker undrain %s", w->id)
                                   : explain_text(x, "cluster undrain %" PRIu64,
                                                  w->home_node_id ? w->home_node_id : w->node_id));
}

static bool state_no_match(const struct waiting *w) {
    char labels[FSM_REQUIRE_BYTES_MAX], near[256], needed[400];
    struct slice id = fsm_job_host(w->job);
    const struct fsm_worker *host =
        fsm_worker_find(w->fsm, explain_text(w->x, "%.*s", (int) id.len, (const char *) id.data));

    if (host && host->draining && !host->lost) {
        explain_drain(w->x, SITUATION(NO_WORKER), "is waiting", host);
        return true;
    }
    if (!fsm_nobody_fits(w->fsm, w->job, near, sizeof(near)))
        return false;
    if (state_scaling(w))
        return true;
    if (fsm_job_eligibility(w->job).len == 0 && fsm_requires(w->job, labels))
        explain_state(w->x, SITUATION(NO_WORKER), "is waiting for a worker with %s", labels);
    else
        explain_state(w->x, SITUATION(NO_WORKER), "is waiting for %s",
                      fsm_needed_worker(w->job, needed, sizeof(needed)));
    if (fsm_job_eligibility(w->job).len > 0 && fsm_requires(w->job, labels))
        explain_detail(w->x, "The worker must also have the labels %s", labels);
    explain_detail(w->x, "Currently, %s", near);
    add_nearest_task(w);
    add_served_queue(w);
    if (host && host->ephemeral)
        explain_detail(w->x, "Worker %s is ephemeral, and takes no pinned jobs", host->id);
    if (host && host->lost)
        explain_suggest(w->x, "If the worker's host is permanently down",
                        ACTION(DECLARE_WORKER_LOST), host->id);
    else
        suggest_workers(w->x);
    return true;
}

/* The connected workers that are eligible for a job. */
struct fleet {
    size_t connected, draining;
    size_t unhealthy;             /* workers that cannot start jobs */
    const char *worker, *trouble; /* the first of these, and its problem */
    uint32_t slots, running;      /* of the workers that accept jobs */
    size_t with_room;             /* those of them that have a free slot */
    size_t limited; /* those with a free slot on which the job's schedule is at its slot limit */
    size_t alone;   /* those with a free slot that are running a lost task alone */
};

/* Counts the eligible workers. A worker that failed to start the job is not eligible as long as
 * another worker has not tried it. */
static struct fleet fleet_of(const struct waiting *w) {
    const struct fsm_job *j = w->job;
    bool has_needs = fsm_job_has_requirements(j) && fsm_somebody_can(w->fsm, j), skip_refusers;
    struct fleet fleet = {0};
    struct fsm_able able;

    fsm_able(w->fsm, j, &able);
    skip_refusers = has_needs || fsm_untried(&able, j);
    for (const struct fsm_worker *k = fsm_worker_first(w->fsm); k; k = k->next) {
        if (k->lost || !fsm_admits(k, j) || k->registered_index < fsm_begun_index(w->fsm) ||
            (skip_refusers && fsm_refused_by(j, k)) || (has_needs && !fsm_can(k, j)))
            continue;
        fleet.connected++;
        if (k->draining || fsm_worker_is_spent(k, 0)) {
            fleet.draining++;
        } else if (!leases_trouble(w->replica, k)) {
            const bool http = fsm_uses_http_slot(k, j);

            fleet.slots += fsm_worker_slots(k, http);
            fleet.running += fsm_worker_slots_used(k, http);
            fleet.with_room += !fsm_worker_is_full(k, http);
            fleet.alone +=
                k->running == 1 && k->slots > 1 && k->first_job->losses == FSM_LOSSES_ALONE;
            fleet.limited += !fsm_worker_is_full(k, http) &&
                             fsm_slot_limit_reached(w->fsm, k, j->schedule_seq, http, 0);
        } else if (fleet.unhealthy++ == 0) {
            fleet.worker = k->id;
            fleet.trouble = leases_trouble(w->replica, k);
        }
    }
    return fleet;
}

static bool state_no_worker(const struct waiting *w, struct fleet fleet) {
    const char *needs = w->job->requirements;

    if (fleet.connected > fleet.draining + fleet.unhealthy)
        return false;
    if (fleet.unhealthy == 0 && state_scaling(w))
        return true;
    if (fleet.connected == 0 && fsm_job_has_requirements(w->job)) {
        explain_state(w->x, SITUATION(NO_WORKER),
                      "is waiting because no connected worker supports its requirements (%.*s)",
                      (int) strcspn(needs, "\n"), needs);
    } else if (fleet.connected == 0) {
        explain_state(w->x, SITUATION(NO_WORKER), "is waiting because no worker is connected");
    } else if (fleet.unhealthy == 0) {
        explain_state(w->x, SITUATION(NO_WORKER),
                      "is waiting because every eligible worker is draining");
        explain_detail(w->x, "Draining workers: %zu", fleet.draining);
    } else {
        explain_state(w->x, SITUATION(NO_WORKER), "is waiting because %s cannot start jobs",
                      explain_count(w->x, fleet.unhealthy, "worker"));
        explain_detail(w->x, "Worker %s reports: %s", fleet.worker, fleet.trouble);
    }
    suggest_workers(w->x);
    return true;
}

static bool state_restore_hold(const struct waiting *w) {
    int64_t left_ms = leases_job_held_ms(w->replica, w->job->seq);

    if (left_ms <= 0)
        return false;
    explain_state(w->x, SITUATION(AWAITING_OLD_WORKER),
                  "is waiting because a worker from before the restore may still be running it");
    explain_detail(w->x, "The wait ends in at most %s",
                   explain_duration(w->x, (left_ms / 1000 + 1) * 1000));
    return true;
}

static bool state_slot_limit(const struct waiting *w, struct fleet fleet) {
    if (fleet.limited == 0 || fleet.limited < fleet.with_room)
        return false;
    explain_state(w->x, SITUATION(AT_LIMIT),
                  "is waiting because its schedule is at its limit of slots per worker");
    explain_detail(w->x, "The remaining slots are reserved for other jobs");
    explain_suggest(w->x, "To raise the limit", ACTION(RAISE_WORKER_LIMIT), w->rec->schedule);
    return true;
}

static bool state_separated(const struct waiting *w, struct fleet fleet) {
    if (fleet.with_room == 0 || (w->job->losses == 0 && fleet.alone < fleet.with_room))
        return false;
    explain_state(w->x, SITUATION(AWAITING_SLOT), "is waiting because %s",
                  w->job->losses == 0 ? "its workers are running lost tasks alone"
                  : w->job->losses < FSM_LOSSES_ALONE
                      ? "it was lost with its worker, and must not run with another lost task"
                      : "it was lost with its worker repeatedly, and must run alone");
    explain_detail(w->x, "This prevents a task that crashes its worker from failing other jobs");
    return true;
}

static void state_slots(const struct waiting *w, struct fleet fleet) {
    if (fleet.running < fleet.slots) {
        const bool leads = replica_leads(w->replica); /* only the leader has the heartbeats */

        explain_state(w->x, SITUATION(AWAITING_SLOT), "is about to be assigned to a worker%s",
                      leads ? "" : ", unless its workers are held off");
        explain_detail(w->x, "Free slots: %u of %u", fleet.slots - fleet.running, fleet.slots);
        if (!leads)
            suggest_workers(w->x);
        return;
    }
    explain_state(w->x, SITUATION(AWAITING_SLOT), "is waiting for a free worker slot");
    explain_detail(
        w->x, "All slots are in use (%s on %s)", explain_count(w->x, fleet.slots, "slot"),
        explain_count(w->x, fleet.connected - fleet.draining - fleet.unhealthy, "eligible worker"));
    add_jobs_ahead(w);
    explain_suggest(w->x, "To list the running jobs", ACTION(LIST_RUNNING_JOBS), "");
}

void explain_wait(struct explanation *x, const struct fsm_job *j,
                  const Chronos__Internal__V1__JobRecord *rec) {
    struct replica *r = x->call->api->replica;
    const struct waiting w = {.x = x, .replica = r, .fsm = replica_fsm(r), .job = j, .rec = rec};
    const bool is_held = state_holds(&w) || state_work_pause(&w) || state_queue_limit(&w);
    struct fleet fleet;

    if (fsm_backlog_of(j)->paused)
        state_task_pause(x, fsm_backlog_of(j));
    if (is_held || state_no_match(&w))
        return;
    fleet = fleet_of(&w);
    if (!state_no_worker(&w, fleet) && !state_restore_hold(&w) && !state_slot_limit(&w, fleet) &&
        !state_separated(&w, fleet))
        state_slots(&w, fleet);
}

bool explain_is_running(const struct fsm_job *j) {
    return j->state == CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING && !j->worker->lost;
}

const char *explain_delay(struct explanation *x, const struct fsm_job *j,
                          const Chronos__Internal__V1__JobRecord *rec) {
    struct explanation own = {.call = x->call,
                              .subject = "",
                              .response = CHRONOS__V1__EXPLAIN_RESPONSE__INIT,
                              .headline_only = true};

    if (j->state == CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING)
        return explain_text(x, "is assigned to worker %s, which is unreachable", j->worker->id);
    explain_wait(&own, j, rec);
    x->out_of_memory = x->out_of_memory || own.out_of_memory;
    return explain_predicate(&own);
}
