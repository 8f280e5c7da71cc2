/* Explain's line about a job: what it waits for, where it runs, or how it has ended.
 * Thread: the loop's. */
#include "server/api/jobs/explain.h"

#include "server/api/jobs/convert.h"
#include "server/api/jobs/explain_queue.h"
#include "base/units.h"
#include "core/controllers/leases.h"
#include "lib/domain/job_id.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define AHEAD_MAX 10000 /* jobs counted in front of one; "more than" beyond */

struct fleet {
    size_t live, draining, full;
    size_t held_off;              /* they cannot start jobs: */
    const char *worker, *trouble; /* the first of them, and why */
    uint32_t slots, running;      /* of those that take work */
};

/* The workers that may have @j: not those that could not start it, while another one has not tried.
 */
static struct fleet fleet_of(struct replica *r, const struct fsm_job *j) {
    const struct fsm *f = replica_fsm(r);
    struct fleet fleet = {0};
    struct fsm_able able;
    bool choosy, wants = j && j->wants && fsm_somebody_can(f, j);

    fsm_able(f, &able);
    choosy = wants || (j && fsm_untried(&able, j));
    for (const struct fsm_worker *w = fsm_worker_first(f); w; w = w->next) {
        if (w->lost || w->registered_index < fsm_begun_index(f) ||
            (choosy && fsm_refused_by(j, w)) || (wants && !fsm_can(w, j)))
            continue;
        fleet.live++;
        if (w->draining) {
            fleet.draining++;
            continue;
        }
        if (leases_trouble(r, w)) {
            if (fleet.held_off++ == 0) {
                fleet.worker = w->id;
                fleet.trouble = leases_trouble(r, w);
            }
            continue;
        }
        fleet.slots += w->slots;
        fleet.running += w->running;
        fleet.full += w->running >= w->slots;
    }
    return fleet;
}

/* Why the last try failed. */
static void put_last_failure(struct explain_line *l, uint64_t seq,
                             const Chronos__Internal__V1__JobRecord *rec) {
    const Chronos__V1__EarlierAttempt *x = NULL;

    for (size_t i = 0; rec->earlier && i < rec->earlier->n_items; i++)
        if (rec->earlier->items[i]->end == CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_FAILED)
            x = rec->earlier->items[i];
    if (!x)
        return;
    if (x->failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE)
        line_put(l, "exit code %d", x->exit_code);
    else if (x->failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_SIGNAL)
        line_put(l, "signal %d", x->term_signal);
    else
        line_put(l, "its time limit");
    line_put(l, " on worker %s; its output: chronos job logs --attempt %u ", x->worker_id,
             x->attempt);
    line_put_job(l, seq);
}

/* Not ready: what has to happen first. */
static void put_held(struct explain_line *l, const struct fsm *f, const struct fsm_job *j,
                     const Chronos__Internal__V1__JobRecord *rec) {
    int64_t at_ms = rec->run_at_ms ? rec->run_at_ms : rec->wait_until_ms + fsm_clock_steps_ms(f);
    uint64_t first;
    size_t open = fsm_after_open(f, j->seq, &first);

    if (j->holds & FSM_HOLD_OVERLAP)
        line_put(l, "is waiting for the other open runs of its schedule to finish");
    if (open > 0) {
        line_put(l, "is waiting for job ");
        line_put_job(l, first);
        if (open > 1)
            line_put(l, " and %zu more", open - 1);
        line_put(l, ", which it follows, to end");
    }
    if (!(j->holds & FSM_HOLD_TIME))
        return;
    if (rec->failures == 0) {
        line_put(l, open > 0 ? "; nor does it start before "
                             : "is waiting for its time: it may start at ");
        line_put_time(l, at_ms);
        return;
    }
    line_put(l, "has failed %u time%s and is tried again at ", rec->failures,
             rec->failures == 1 ? "" : "s");
    line_put_time(l, at_ms);
    line_put(l, "; the last try ended with ");
    put_last_failure(l, j->seq, rec);
}

static void put_waiting(struct explain_line *l, struct replica *r, uint64_t seq,
                        const Chronos__Internal__V1__JobRecord *rec) {
    const struct fsm *f = replica_fsm(r);
    const struct fsm_job *j = fsm_job_find(f, seq);
    struct fleet fleet = fleet_of(r, j);
    char queue[EXPLAIN_QUEUE_BYTES_MAX];
    char labels[FSM_REQUIRE_BYTES_MAX], near[256];
    struct fsm_work_pause pause;
    size_t ahead;

    if (j && j->holds != 0) {
        put_held(l, f, j, rec);
        return;
    }
    fsm_work_pause(f, &pause);
    if (pause.paused) {
        line_put(l, "is waiting: all work is paused since ");
        line_put_time(l, pause.since_ms);
        if (pause.reason[0] != '\0') {
            line_put(l, " (");
            line_put_quoted(l, pause.reason);
            line_put(l, ")");
        }
        return;
    }
    if (j && explain_queue(f, j, replica_wall(r).ms, queue)) {
        line_put(l, "%s", queue);
        return;
    }
    if (j && fsm_nobody_fits(f, j, near, sizeof(near))) {
        line_put(l, "is waiting for a worker with ");
        line_put_quoted(l, fsm_requires(j, labels));
        line_put(l, ": ");
        line_put_quoted(l, near);
        return;
    }
    if (fleet.live == 0 && j && j->wants) {
        line_put(
            l, "is waiting for a worker whose host has what it asks for (%.*s): none is connected",
            (int) strcspn(j->wants, "\n"), j->wants);
        return;
    }
    if (fleet.live == 0) {
        line_put(l, "is waiting for a worker: none is connected");
        return;
    }
    if (fleet.live == fleet.draining) {
        line_put(l, "is waiting for a worker: all %zu are draining", fleet.live);
        return;
    }
    if (fleet.live == fleet.draining + fleet.held_off) {
        line_put(l, "is waiting for a worker: %zu cannot start jobs now; %s: %s", fleet.held_off,
                 fleet.worker, fleet.trouble);
        return;
    }
    if (leases_job_held_ms(r, seq) > 0) {
        line_put(
            l,
            "is waiting: a worker of the cluster before the restore may still run it, for at most "
            "%" PRId64 " s",
            leases_job_held_ms(r, seq) / 1000 + 1);
        return;
    }
    if (fleet.running < fleet.slots) {
        line_put(l, "is about to be assigned: %u of %u slots are free", fleet.slots - fleet.running,
                 fleet.slots);
        return;
    }
    ahead = j ? fsm_lines_before(f, j, AHEAD_MAX + 1) : 0;
    line_put(l, "is waiting for a worker: all %u slots of the %zu that take work are in use",
             fleet.slots, fleet.live - fleet.draining - fleet.held_off);
    if (ahead > AHEAD_MAX)
        line_put(l, ", more than %d jobs are in front of it", AHEAD_MAX);
    else if (ahead > 0)
        line_put(l, ", %zu job%s in front of it", ahead, ahead == 1 ? " is" : "s are");
}

void line_put_failure(struct explain_line *l, const Chronos__Internal__V1__JobRecord *rec) {
    switch (rec->failure_reason) {
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE:
        line_put(l, "its command ended with exit code %d", rec->exit_code);
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_SIGNAL:
        line_put(l, "its command was ended by signal %d", rec->term_signal);
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_TIMEOUT:
        line_put(l, "it ran longer than its time limit and was ended");
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START:
        line_put(l, "it could not be started");
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST:
        line_put(l, "its last allowed attempt lost its worker");
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_OUTPUT_LIMIT:
        line_put(l, "it wrote too much");
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_OUT_OF_MEMORY:
        line_put(l, "it was ended for want of memory");
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_QUEUE_TIMEOUT:
        line_put(l, "it waited too long for a worker");
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_TOTAL_TIMEOUT:
        line_put(l, "its time was over");
        break;
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_UNSPECIFIED:
    case _CHRONOS__V1__FAILURE_REASON_IS_INT_SIZE:
        line_put(l, "no reason is known");
        break;
    }
    if (rec->failure_message[0] != '\0') {
        line_put(l, " (");
        line_put_quoted(l, rec->failure_message);
        line_put(l, ")");
    }
}

static void put_time_limit(struct explain_line *l, const Chronos__Internal__V1__JobRecord *rec) {
    Chronos__V1__JobSpec *spec = chronos__v1__job_spec__unpack(NULL, rec->spec.len, rec->spec.data);
    char text[UNITS_TEXT_BYTES_MAX];

    if (spec && spec->run_timeout_ms > 0)
        line_put(l, "; it is ended after %s",
                 units_print_duration((uint64_t) spec->run_timeout_ms, text));
    chronos__v1__job_spec__free_unpacked(spec, NULL);
}

/* Those that were given back count for nothing, so then there is no last one. */
static void put_attempt(struct explain_line *l, const Chronos__Internal__V1__JobRecord *rec) {
    line_put(l, ", attempt %u", rec->attempt);
    if (rec->released_attempts == 0 && rec->failures == 0)
        line_put(l, " of %u", rec->max_attempts);
}

/* Who could not start it, and what the last of them said. */
static void put_refusals(struct explain_line *l, const Chronos__Internal__V1__JobRecord *rec) {
    const Chronos__V1__EarlierAttempt *last = NULL;

    for (size_t i = 0; rec->earlier && i < rec->earlier->n_items; i++) {
        const Chronos__V1__EarlierAttempt *x = rec->earlier->items[i];

        if (x->end != CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_REFUSED)
            continue;
        line_put(l, "%s%s",
                 last ? ", " : "; it goes on to other workers because it cannot start on ",
                 x->worker_id);
        last = x;
    }
    if (last) {
        line_put(l, " (");
        line_put_quoted(l, last->message);
        line_put(l, ")");
    }
}

/* Nobody hears of its worker: what has to happen for this to end. */
static void put_silence(struct explain_line *l, struct replica *r, uint64_t seq) {
    const struct fsm *f = replica_fsm(r);
    const struct fsm_job *j = fsm_job_find(f, seq);
    int64_t since_ms = fsm_job_silent_since_ms(f, seq), now_ms = replica_wall(r).ms, left_ms;
    char text[UNITS_TEXT_BYTES_MAX];

    if (since_ms == 0)
        return;
    left_ms = fsm_job_patience_ms(f, j, MAX(now_ms - since_ms, (int64_t) 0), now_ms);
    line_put(l, "; its worker is out of reach since ");
    line_put_time(l, since_ms);
    line_put(l, ", where it may go on: its result counts when it comes");
    if (left_ms == INT64_MAX)
        line_put(l, "; it has no time limit after which it is given up");
    else
        line_put(l, "; it is given up in %s, then it %s",
                 units_print_duration((uint64_t) left_ms / 1000 * 1000, text),
                 fsm_job_lost_after_ms(j) < 0 ? "fails" : "begins elsewhere");
    line_put(l, "; if that host is off for good: chronos cluster declare-lost %s", j->worker->id);
}

/* A drain is about to end it. */
static void put_drain(struct explain_line *l, struct replica *r, uint64_t seq,
                      const Chronos__Internal__V1__JobRecord *rec) {
    const struct fsm_job *j = fsm_job_find(replica_fsm(r), seq);
    const struct fsm_worker *w = j ? j->worker : NULL;
    char text[UNITS_TEXT_BYTES_MAX];
    int64_t left_ms;

    if (w && !w->draining && !w->lost && leases_draining(r, w))
        line_put(l, "; its worker is stopping: when its time for that is over, this %s",
                 rec->max_attempts == 1 ? "is ended and fails" : "begins elsewhere");
    if (!w || !w->draining || w->lost)
        return;
    left_ms = MAX(w->drain_until_ms - replica_wall(r).ms, (int64_t) 0);
    line_put(l, "; its worker is draining: if it still runs in %s, it %s",
             units_print_duration((uint64_t) left_ms / 1000 * 1000, text),
             rec->max_attempts == 1 ? "is ended and fails" : "begins elsewhere");
}

static void put_running(struct explain_line *l, struct replica *r, uint64_t seq,
                        const Chronos__Internal__V1__JobRecord *rec) {
    line_put(l, "is running on worker %s since ", rec->worker_id);
    line_put_time(l, rec->started_at_ms);
    put_attempt(l, rec);
    put_time_limit(l, rec);
    if (rec->end_by_ms < 0)
        line_put(l, "; it has been asked to stop: its total_timeout is over");
    else if (rec->cancel_requested)
        line_put(l, "; it has been asked to stop%s", rec->kill ? " at once" : "");
    put_drain(l, r, seq, rec);
    put_silence(l, r, seq);
}

static void put_job_state(struct explain_line *l, struct replica *r, uint64_t seq,
                          const Chronos__Internal__V1__JobRecord *rec) {
    switch (rec->state) {
    case CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING:
        put_waiting(l, r, seq, rec);
        line_put(l, "; submitted ");
        line_put_time(l, rec->created_at_ms);
        if (rec->attempt > 0)
            line_put(l, ", %u attempt%s so far, the last on worker %s", rec->attempt,
                     rec->attempt > 1 ? "s" : "", rec->worker_id);
        put_refusals(l, rec);
        return;
    case CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING:
        put_running(l, r, seq, rec);
        return;
    case CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED:
        line_put(l, "completed at ");
        break;
    case CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED:
        line_put(l, "failed: ");
        line_put_failure(l, rec);
        line_put(l, "; it ended at ");
        break;
    case CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED:
        line_put(l, "was cancelled");
        if (rec->failure_message[0] != '\0') {
            line_put(l, ": ");
            line_put_quoted(l, rec->failure_message);
            line_put(l, ";");
        }
        line_put(l, " at ");
        break;
    case CHRONOS__V1__JOB_STATE__JOB_STATE_UNSPECIFIED:
    case _CHRONOS__V1__JOB_STATE_IS_INT_SIZE:
        line_put(l, "is in a state that this version does not know");
        return;
    }
    line_put_time(l, rec->finished_at_ms);
    if (rec->attempt > 0) {
        put_attempt(l, rec);
        line_put(l, " on worker %s", rec->worker_id);
    }
}

void explain_job(struct api_call *call, uint64_t seq) {
    struct api *a = call->api;
    struct fsm *f = replica_fsm(a->replica);
    Chronos__Internal__V1__JobRecord *rec;
    struct explain_line l;
    int r = fsm_read_job(f, seq, &a->scratch, &rec);

    if (r != 0) {
        convert_fail_read(call, seq, r);
        return;
    }
    line_init(&l);
    line_put_job(&l, seq);
    line_put(&l, " ");
    put_job_state(&l, a->replica, seq, rec);
    if (rec->after)
        line_hide_jobs(&l, call);
    if (rec->schedule[0] != '\0') {
        line_put(&l, "; a run of schedule %s for ", rec->schedule);
        line_put_time(&l, rec->tick_s * 1000);
    }
    if (rec->retry_of != 0) {
        line_put(&l, "; it runs ");
        line_put_job(&l, rec->retry_of);
        line_put(&l, " again");
    }
    if (rec->retried_as != 0) {
        line_put(&l, "; run again as ");
        line_put_job(&l, rec->retried_as);
    }
    line_reply(&l, call);
}
