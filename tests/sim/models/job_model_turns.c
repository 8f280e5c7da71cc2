/* The model of the order among queues (docs/guide/queues.md, "Priority"). J169.
 *
 * The log does not show what the leader knew when it planned an assignment, so the checks apply
 * only to jobs that it must have known and that nothing else can have held back. */
#include "sim/models/job_model.h"

#include <string.h>

/* A queue may start one job before a waiting job of another queue. One more is tolerated, because
 * a job that was cancelled before the assignment's entry may have won the turn. */
#define PASSES_MAX 2

/* Returns true if no other ready job of its queue precedes @p. */
static bool is_first(const struct job_model *m, const struct jm_job *p) {
    for (const struct jm_job *x = m->waiting; x; x = x->next)
        if (x->queue_hash == p->queue_hash && !jm_is_held(x) &&
            (x->line_ms != p->line_ms ? x->line_ms < p->line_ms : x->seq < p->seq))
            return false;
    return true;
}

static bool is_limited(const struct job_model *m, const struct jm_job *p, uint64_t known) {
    const struct jm_queue *q = jm_find_queue(m, p->queue_hash);

    return q && (q->changed_index > known || q->paused || q->fair || q->max_running > 0 ||
                 q->per_key > 0 || q->rate_starts > 0 || q->key_rate_starts > 0 ||
                 q->breaker_failures > 0 || jm_task_paused(m, p));
}

static bool wants_equal(const struct jm_wants *a, const struct jm_wants *b) {
    return strcmp(a->require, b->require) == 0 && strcmp(a->prefer, b->prefer) == 0 &&
           strcmp(a->host, b->host) == 0 && strcmp(a->user, b->user) == 0 &&
           strcmp(a->task, b->task) == 0 && strcmp(a->scope, b->scope) == 0 &&
           a->secrets == b->secrets && a->memory == b->memory && a->cpus == b->cpus &&
           a->tasks == b->tasks && a->http == b->http && a->step == b->step && a->item == b->item &&
           a->params == b->params && a->each == b->each && a->container == b->container &&
           a->contained == b->contained;
}

/* Returns true if the queue of @j has only one turn, and no head start can have moved it. */
static bool has_plain_turn(const struct job_model *m, const struct jm_job *j) {
    for (const struct jm_job *x = m->waiting; x; x = x->next) {
        if (!jm_is_held(x) && x->spec.place.head_start_ms > 0)
            return false;
        if (!jm_is_held(x) && x->queue_hash == j->queue_hash &&
            (x->refusals > 0 || !wants_equal(&x->spec.wants, &j->spec.wants)))
            return false;
    }
    return j->spec.place.head_start_ms == 0;
}

/* Returns an entry that the leader had applied when it planned the next assignment to @w. It has at
 * most one assignment in flight for each slot. */
static uint64_t known_by_slots(const struct job_model *m, const struct jm_worker *w) {
    const uint32_t slots = w->slots + jm_http_slots(m, w);

    return slots > 0 && slots <= ARRAY_LEN(w->assigned) &&
                   w->assigned[slots - 1] > MAX(w->described_index, w->registered_index)
               ? w->assigned[slots - 1]
               : 0;
}

void jm_turn_tried(struct job_model *m, const struct jm_job *j) {
    for (struct jm_job *p = m->waiting; p; p = p->next)
        if (p->queue_hash == j->queue_hash)
            p->passes = 0;
}

void jm_check_turn(struct job_model *m, const struct jm_job *j, struct jm_worker *w,
                   uint64_t known) {
    const bool is_plain = has_plain_turn(m, j);

    known = MAX(known, known_by_slots(m, w));
    memmove(w->assigned + 1, w->assigned, sizeof(w->assigned) - sizeof(w->assigned[0]));
    w->assigned[0] = m->index;
    for (struct jm_job *p = m->waiting; p; p = p->next) {
        const bool could_start = p->queue_hash != j->queue_hash && !jm_is_held(p) &&
                                 m->workers_changed_index <= known && !is_limited(m, p, known) &&
                                 jm_was_startable(m, p, j, w, known) && is_first(m, p);

        if (could_start && m->now_ms - m->steps_ms - p->spec.place.head_start_ms < j->line_ms)
            jm_wrong(m, "J169: job %llu starts before job %llu, in spite of their head starts",
                     (unsigned long long) j->seq, (unsigned long long) p->seq);
        if (!could_start || !is_plain || p->spec.place.head_start_ms != 0) {
            p->passes = 0;
            continue;
        }
        if (p->passes == 0 || p->passed_by != j->queue_hash ||
            p->passed_index <= MAX(m->term_began, m->workers_changed_index))
            p->passes = 0;
        p->passed_by = j->queue_hash;
        p->passed_index = m->index;
        m->stats[SIM_STAT_TURNS_AWAITED]++;
        if (++p->passes > PASSES_MAX)
            jm_wrong(m, "J169: job %llu takes a further turn for its queue, while job %llu waits",
                     (unsigned long long) j->seq, (unsigned long long) p->seq);
    }
}
