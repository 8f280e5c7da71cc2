/* Separates the tasks that were lost with a worker, because one of them may have killed it
 * (ADR-0089). The attempt of such a task is "separated".
 *
 * After one loss, a task waits for a worker that runs no other separated attempt. After more, it
 * runs alone: a worker is reserved for it, and receives no other job until the separated attempt
 * has ended. Every wait is bounded, so long jobs and jobs that wait for each other still make
 * progress. Only the leader applies these rules; the state machine accepts any placement. Thread:
 * the loop. */
#include "core/scheduler/worker_loads_internal.h"

/* A lost task waits at most this long for its separation, and is alone for at most this long. With
 * the default lease and time limit, a task that waits for other jobs has time left for them. */
#define WAIT_LEASES 4

static void wake_at(struct worker_loads *s, int64_t at_ms) {
    if (at_ms > s->now_ms && (s->wake_ms == 0 || at_ms < s->wake_ms))
        s->wake_ms = at_ms;
}

/* Returns true if the latest separated attempt on @t is running or is being assigned. */
static bool runs_separated(const struct worker_loads *s, const struct worker_load *t) {
    const struct fsm_job *j = t->separated_seq > 0 ? fsm_job_find(s->fsm, t->separated_seq) : NULL;

    return j && j->losses > 0 &&
           (j->worker == t->worker || (t->in_flight > 0 && j->place == FSM_PLACE_PROPOSED));
}

/* Returns true if @t is reserved for a job that still waits for this attempt. */
static bool is_reserved(const struct worker_loads *s, const struct worker_load *t) {
    const struct fsm_job *j = t->reserved_seq > 0 ? fsm_job_find(s->fsm, t->reserved_seq) : NULL;

    return j && j->attempt == t->reserved_attempt && j->place == FSM_PLACE_LINE;
}

bool separation_close(struct worker_loads *s, const struct worker_load *t) {
    if (s->now_ms >= t->closed_until_ms ||
        !(t->reserved_seq > 0 ? is_reserved(s, t) : runs_separated(s, t)))
        return false;
    wake_at(s, t->closed_until_ms);
    return true;
}

enum separation_fit separation_fit(struct worker_loads *s, const struct worker_load *t,
                                   uint32_t load, const struct fsm_job *j) {
    const bool closed = separation_close(s, t);

    if (j->losses < FSM_LOSSES_ALONE) {
        const int64_t until_ms = j->ready_ms + WAIT_LEASES * s->live->lease_ms;

        wake_at(s, until_ms);
        return !closed && (s->now_ms >= until_ms || !runs_separated(s, t)) ? SEPARATION_STARTS
                                                                           : SEPARATION_NO;
    }
    if (load == 0)
        return SEPARATION_STARTS;
    if (closed)
        return t->reserved_seq == j->seq ? SEPARATION_WAITS : SEPARATION_NO;
    /* An expired reservation serves any such task, so two cannot keep taking it from each other. */
    return is_reserved(s, t) ? SEPARATION_STARTS : SEPARATION_RESERVES;
}

void separation_reserve(struct worker_loads *s, struct worker_load *t, const struct fsm_job *j) {
    t->reserved_seq = j->seq;
    t->reserved_attempt = j->attempt;
    t->closed_until_ms = s->now_ms + WAIT_LEASES * s->live->lease_ms;
}

void separation_start(struct worker_loads *s, struct worker_load *t, const struct fsm_job *j) {
    t->separated_seq = j->seq;
    t->reserved_seq = 0;
    t->closed_until_ms =
        j->losses < FSM_LOSSES_ALONE ? 0 : s->now_ms + WAIT_LEASES * s->live->lease_ms;
}

void separation_adopt(struct worker_loads *s, struct worker_load *t) {
    for (const struct fsm_job *j = t->worker->first_job; j; j = j->worker_next)
        if (j->losses > 0 && t->closed_until_ms == 0)
            separation_start(s, t, j);
}
