/* Separates the tasks that were lost with a worker, because one of them may have killed it
 * (ADR-0089). A trial is the attempt of such a task.
 *
 * After one loss, a task waits for a worker that runs no other trial. After more, it runs alone: a
 * worker is reserved for it, and receives no other job until the trial has ended. Every wait is
 * bounded, so long jobs and jobs that wait for each other still make progress. Only the leader
 * applies these rules; the state machine accepts any placement. Thread: the loop. */
#include "core/scheduler/seats_internal.h"

/* A lost task waits at most this long for its separation, and is alone for at most this long. With
 * the default lease and time limit, a task that waits for other jobs has time left for them. */
#define WAIT_LEASES 4

static void wake_at(struct seats *s, int64_t at_ms) {
    if (at_ms > s->now_ms && (s->wake_ms == 0 || at_ms < s->wake_ms))
        s->wake_ms = at_ms;
}

/* Returns true if the latest trial on @t is running or is being assigned. */
static bool is_trying(const struct seats *s, const struct seat *t) {
    const struct fsm_job *j = t->trial_seq > 0 ? fsm_job_find(s->fsm, t->trial_seq) : NULL;

    return j && j->losses > 0 &&
           (j->worker == t->worker || (t->in_flight > 0 && j->place == FSM_PLACE_PROPOSED));
}

/* Returns true if @t is reserved for a job that still waits for this attempt. */
static bool is_reserved(const struct seats *s, const struct seat *t) {
    const struct fsm_job *j = t->reserved_seq > 0 ? fsm_job_find(s->fsm, t->reserved_seq) : NULL;

    return j && j->attempt == t->reserved_attempt && j->place == FSM_PLACE_LINE;
}

bool trials_close(struct seats *s, const struct seat *t) {
    if (s->now_ms >= t->closed_until_ms ||
        !(t->reserved_seq > 0 ? is_reserved(s, t) : is_trying(s, t)))
        return false;
    wake_at(s, t->closed_until_ms);
    return true;
}

enum trial_fit trials_fit(struct seats *s, const struct seat *t, uint32_t load,
                          const struct fsm_job *j) {
    const bool closed = trials_close(s, t);

    if (j->losses < FSM_LOSSES_ALONE) {
        const int64_t until_ms = j->ready_ms + WAIT_LEASES * s->live->lease_ms;

        wake_at(s, until_ms);
        return !closed && (s->now_ms >= until_ms || !is_trying(s, t)) ? TRIAL_STARTS : TRIAL_NO;
    }
    if (load == 0)
        return TRIAL_STARTS;
    if (closed)
        return t->reserved_seq == j->seq ? TRIAL_WAITS : TRIAL_NO;
    /* An expired reservation serves any such task, so two cannot keep taking it from each other. */
    return is_reserved(s, t) ? TRIAL_STARTS : TRIAL_RESERVES;
}

void trials_reserve(struct seats *s, struct seat *t, const struct fsm_job *j) {
    t->reserved_seq = j->seq;
    t->reserved_attempt = j->attempt;
    t->closed_until_ms = s->now_ms + WAIT_LEASES * s->live->lease_ms;
}

void trials_start(struct seats *s, struct seat *t, const struct fsm_job *j) {
    t->trial_seq = j->seq;
    t->reserved_seq = 0;
    t->closed_until_ms =
        j->losses < FSM_LOSSES_ALONE ? 0 : s->now_ms + WAIT_LEASES * s->live->lease_ms;
}

void trials_adopt(struct seats *s, struct seat *t) {
    for (const struct fsm_job *j = t->worker->first_job; j; j = j->worker_next)
        if (j->losses > 0 && t->closed_until_ms == 0)
            trials_start(s, t, j);
}
