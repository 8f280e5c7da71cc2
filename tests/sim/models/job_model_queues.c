/* Job model: queue limits and the order in which jobs start. See job_model.h.
 *
 * The model keeps no counters. For example, it counts running jobs by examining all jobs. */
#include "sim/models/job_model.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct jm_queue *find(const struct job_model *m, uint64_t name_hash) {
    struct jm_queue *q = m->queues;

    while (q && q->name_hash != name_hash)
        q = q->next;
    return q;
}

const struct jm_queue *jm_find_queue(const struct job_model *m, uint64_t name_hash) {
    return find(m, name_hash);
}

void jm_free_queues(struct job_model *m) {
    free(m->key_starts);
    while (m->queues) {
        struct jm_queue *q = m->queues;

        m->queues = q->next;
        free(q->began_ms);
        free(q);
    }
}

/* Returns the number of starts that count against the rate limit. A start counts for one period,
 * rounded up to the next slot, where a slot is 1/31 of the period. */
static uint32_t began(const struct job_model *m, const struct jm_queue *q, int64_t now_ms) {
    int64_t part_ms = (q->rate_ms + 30) / 31, part = (now_ms - m->steps_ms) / part_ms;
    uint32_t n = 0;

    for (size_t i = 0; i < q->began_count; i++)
        n += q->began_ms[i] / part_ms > part - 32;
    return n;
}

/* ---- longer pauses --------------------------------------------------------------------------- */

enum jm_longer_pause jm_meet_pause(struct job_model *m, int64_t end_ms, int64_t until_ms,
                                   bool keep_longer) {
    const int64_t old_ms = end_ms ? end_ms : INT64_MAX, new_ms = until_ms ? until_ms : INT64_MAX;
    const bool keeps = keep_longer && m->level >= JM_KEEP_PAUSE_LEVEL;

    if (old_ms <= m->now_ms || old_ms <= new_ms)
        return JM_PAUSE_NOT_LONGER;
    m->stats[keeps ? SIM_STAT_LONGER_PAUSES_KEPT : SIM_STAT_LONGER_PAUSES_SHORTENED]++;
    return keeps ? JM_PAUSE_KEPT : JM_PAUSE_SHORTENED;
}

/* ---- the pauses of tasks --------------------------------------------------------------------- */

/* Returns the slot of @task, which is "" for a free slot, or NULL. */
static struct jm_task_pause *find_pause(struct jm_queue *q, const char *task) {
    for (size_t i = 0; q && i < ARRAY_LEN(q->task_pauses); i++)
        if (strcmp(q->task_pauses[i].task, task) == 0)
            return &q->task_pauses[i];
    return NULL;
}

static void pause_task(struct job_model *m, struct jm_queue *q,
                       const Chronos__Internal__V1__SetQueue *x) {
    struct jm_task_pause *p = find_pause(q, x->task) ? find_pause(q, x->task) : find_pause(q, "");

    ASSERT(p);
    (void) snprintf(p->task, sizeof(p->task), "%s", x->paused ? x->task : "");
    p->until_ms = x->paused_until_ms;
    q->changed_index = m->index;
    for (const struct jm_job *j = m->waiting; j; j = j->next)
        m->stats[SIM_STAT_TASK_JOBS_PAUSED] +=
            j->queue_hash == q->name_hash && jm_task_paused(m, j);
}

bool jm_task_paused(const struct job_model *m, const struct jm_job *j) {
    return j->spec.wants.task[0] && find_pause(find(m, j->queue_hash), j->spec.wants.task);
}

void jm_expire_task_pauses(struct job_model *m) {
    for (struct jm_queue *q = m->queues; q; q = q->next) {
        for (size_t i = 0; i < ARRAY_LEN(q->task_pauses); i++) {
            struct jm_task_pause *p = &q->task_pauses[i];

            if (!p->task[0] || p->until_ms == 0 || p->until_ms > m->now_ms)
                continue;
            *p = (struct jm_task_pause){0};
            q->changed_index = m->index;
            m->stats[SIM_STAT_TASK_PAUSES_EXPIRED]++;
        }
    }
}

int64_t jm_task_pauses_due_ms(const struct job_model *m) {
    int64_t due_ms = INT64_MAX;

    for (const struct jm_queue *q = m->queues; q; q = q->next)
        for (size_t i = 0; i < ARRAY_LEN(q->task_pauses); i++)
            if (q->task_pauses[i].task[0] && q->task_pauses[i].until_ms != 0)
                due_ms = MIN(due_ms, q->task_pauses[i].until_ms);
    return due_ms;
}

/* ---- settings -------------------------------------------------------------------------------- */

static bool names(const Chronos__Internal__V1__SetQueue *x, unsigned field) {
    return x->fields >> field & 1;
}

struct jm_result jm_set_queue(struct job_model *m, const Chronos__Internal__V1__SetQueue *x) {
    uint64_t name = job_model_hash(x->name, strlen(x->name));
    struct jm_queue *q = find(m, name);
    struct jm_result r = {.code = FSM_OK};

    if (!q) {
        q = calloc(1, sizeof(*q));
        if (!q) {
            m->no_memory = true;
            return (struct jm_result){0};
        }
        q->name_hash = name;
        q->next = m->queues;
        m->queues = q;
    }
    if (x->task[0] && m->level >= 7) {
        const struct jm_task_pause *p = find_pause(q, x->task);

        if (p && x->paused)
            r.longer_pause = jm_meet_pause(m, p->until_ms, x->paused_until_ms, x->keep_longer);
        if (r.longer_pause != JM_PAUSE_KEPT)
            pause_task(m, q, x);
        return r;
    }
    if (names(x, 3))
        q->max_running = x->max_running;
    if (names(x, 4))
        q->per_key = x->max_running_per_key;
    if (names(x, 5))
        q->fair = x->fair;
    if (names(x, 6))
        q->max_pending = x->max_pending;
    if (names(x, 7) && (q->rate_starts != x->rate_starts || q->rate_ms != x->rate_period_ms)) {
        /* Starts that counted against the old rate count against the new one, as if they happened
         * now. */
        q->began_count = q->rate_starts > 0 ? began(m, q, m->now_ms) : 0;
        for (size_t i = 0; i < q->began_count; i++)
            q->began_ms[i] = m->now_ms - m->steps_ms;
        q->rate_starts = x->rate_starts;
        q->rate_ms = x->rate_period_ms;
    }
    if (names(x, 25) && m->level >= 6) {
        q->key_rate_starts = x->key_rate_starts;
        q->key_rate_ms = x->key_rate_period_ms;
    }
    if (names(x, 28) && m->level >= 6)
        m->scale_up_ms_max = MAX(m->scale_up_ms_max, x->scale_up_within_ms);
    if (names(x, 9) && x->paused && q->paused)
        r.longer_pause = jm_meet_pause(m, q->paused_until_ms, x->paused_until_ms, x->keep_longer);
    if (names(x, 9) && r.longer_pause != JM_PAUSE_KEPT) {
        q->paused = x->paused;
        q->paused_until_ms = x->paused_until_ms;
    }
    if (names(x, 20) && m->level >= 4) {
        q->breaker_failures = x->breaker_failures;
        q->breaker_cooldown_ms = x->breaker_cooldown_ms;
    }
    if (q->breaker_failures == 0 || (names(x, 9) && !x->paused))
        memset(q->circuits, 0, sizeof(q->circuits));
    if (names(x, 14))
        q->stay_ms = x->remove_after_ms;
    if (names(x, 15))
        q->keep_max = x->keep_jobs_max;
    if (names(x, 16))
        q->bytes_max = x->keep_bytes_max;
    if (q->keep_max == 0 && q->bytes_max == 0)
        q->counted_index = 0;
    else if (q->counted_index == 0)
        q->counted_index = m->index;
    if (names(x, 30))
        q->notify = jm_rule_read(x->notify);
    q->changed_index = m->index;
    m->stats[SIM_STAT_QUEUES_SET]++;
    return r;
}

/* ---- limits ---------------------------------------------------------------------------------- */

/* Returns the number of running attempts in the queue of @j, or only those with its limit key if
 * @same_key is true. */
static uint32_t running(const struct job_model *m, const struct jm_job *j, bool same_key) {
    uint32_t n = 0;

    for (const struct jm_job *other = m->live; other; other = other->live_next)
        n += other->state == JM_STATE(RUNNING) && other->queue_hash == j->queue_hash &&
             (!same_key || other->spec.place.key_hash == j->spec.place.key_hash);
    return n;
}

bool jm_queue_closed(const struct job_model *m, const struct jm_job *j, int64_t now_ms) {
    const struct jm_queue *q = find(m, j->queue_hash);

    if (!q)
        return false;
    return (q->paused && (q->paused_until_ms == 0 || now_ms < q->paused_until_ms)) ||
           (q->max_running > 0 && running(m, j, false) >= q->max_running) ||
           (q->per_key > 0 && j->spec.place.key_hash != 0 && running(m, j, true) >= q->per_key) ||
           (q->rate_starts > 0 && began(m, q, now_ms) >= q->rate_starts) || jm_task_paused(m, j) ||
           jm_circuit_holds(m, j, now_ms) || jm_key_rate_holds(m, j, now_ms);
}

static bool is_pinned(const struct jm_job *j) {
    return j->spec.wants.host[0] || j->spec.wants.each;
}

/* Returns true if the limits of its key would let the ready job @j start together with the ready
 * jobs before it. An open circuit needs a worker for one probe, also during its cooldown. */
static bool key_admits(const struct job_model *m, const struct jm_queue *q,
                       const struct jm_job *j) {
    const bool has_limit = q->per_key > 0 && j->spec.place.key_hash != 0;
    uint32_t earlier = 0;

    if (!has_limit && !jm_circuit_open(m, j))
        return true;
    for (const struct jm_job *p = m->waiting; p != j; p = p->next)
        earlier += p->queue_hash == j->queue_hash && !is_pinned(p) && !jm_task_paused(m, p) &&
                   p->spec.place.key_hash == j->spec.place.key_hash;
    return (!has_limit || running(m, j, true) + earlier < q->per_key) &&
           (!jm_circuit_open(m, j) || (earlier == 0 && !jm_circuit_probing(m, j)));
}

uint64_t jm_demand(const struct job_model *m, uint64_t queue_hash) {
    static const struct jm_queue unlimited = {0};
    const struct jm_queue *q = find(m, queue_hash) ? find(m, queue_hash) : &unlimited;
    const uint64_t busy = running(m, &(struct jm_job){.queue_hash = queue_hash}, false);
    uint64_t more = 0, unpinned = 0;

    for (const struct jm_job *j = m->live; j; j = j->live_next)
        unpinned += j->state == JM_STATE(RUNNING) && j->queue_hash == queue_hash && !is_pinned(j);
    if (m->work_paused ||
        (q->paused && (q->paused_until_ms == 0 || m->now_ms < q->paused_until_ms)))
        return unpinned;
    for (const struct jm_job *j = m->waiting; j; j = j->next)
        more += j->queue_hash == queue_hash && !is_pinned(j) && !jm_task_paused(m, j) &&
                (q->max_running == 0 || busy + more < q->max_running) &&
                (q->rate_starts == 0 || began(m, q, m->now_ms) + more < q->rate_starts) &&
                key_admits(m, q, j);
    return unpinned + more;
}

void jm_queue_began(struct job_model *m, const struct jm_job *j) {
    struct jm_queue *q = find(m, j->queue_hash);

    if (!q || q->rate_starts == 0)
        return;
    if (q->began_count == q->began_cap) {
        size_t cap = MAX(q->began_cap * 2, (size_t) 64);
        int64_t *grown = realloc(q->began_ms, cap * sizeof(*grown));

        if (!grown) {
            m->no_memory = true;
            return;
        }
        q->began_ms = grown;
        q->began_cap = cap;
    }
    q->began_ms[q->began_count++] = m->now_ms - m->steps_ms;
}

/* ---- ordering -------------------------------------------------------------------------------- */

bool jm_goes_before(const struct job_model *m, const struct jm_job *p, const struct jm_job *j,
                    uint64_t known) {
    const struct jm_queue *q = find(m, j->queue_hash);

    if (q && q->changed_index > known) /* the leader may have planned with the old settings */
        return false;
    if (p->queue_hash != j->queue_hash || jm_task_paused(m, p) ||
        (p->line_ms != j->line_ms ? p->line_ms > j->line_ms : p->seq >= j->seq))
        return false;
    /* A job with another key may be at a per-key limit, have an open circuit, or come later in
     * the round-robin order. */
    return !q ||
           (!q->fair && q->per_key == 0 && q->key_rate_starts == 0 && q->breaker_failures == 0) ||
           p->spec.place.key_hash == j->spec.place.key_hash;
}
