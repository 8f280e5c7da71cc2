/* Determines which workers may run a job by their labels, and which jobs are unschedulable, because
 * no worker has their labels or because they depend on such a job. An unschedulable job may stay
 * pending; every other job must finish. Labels are evaluated by the job model, not by the state
 * machine. Single-threaded. */
#include "sim/checkers/checker_model.h"

#include <fnmatch.h>

static bool needs(const struct fsm_job *j, const char *word) {
    struct slice all = fsm_job_eligibility(j);

    return memmem(all.data, all.len, word, strlen(word));
}

static bool lacks(const struct fsm_worker *k, const struct fsm_job *j, const char *word) {
    return needs(j, word) && !(k->abilities && strstr(k->abilities, word));
}

bool checker_may_have(const struct fsm_worker *k, const struct fsm_job *j) {
    char text[FSM_REQUIRE_BYTES_MAX];
    const char *require = fsm_requires(j, text);

    if (lacks(k, j, "container") || lacks(k, j, "http") || lacks(k, j, "secrets") ||
        lacks(k, j, "workflows") || lacks(k, j, "for_each") || lacks(k, j, "params"))
        return false;
    return !k->tasks && (!k->queues || fnmatch(k->queues, j->lane->queue->name, 0) == 0) &&
           (!require || jm_labels_hold(require, k->labels, k->id));
}

/* Returns true if no worker has the labels that @j requires. A job without required labels can run
 * on any future worker, so it does not count even if all workers were forgotten. */
static bool nobody_may_have(const struct fsm *f, const struct fsm_job *j) {
    char text[FSM_REQUIRE_BYTES_MAX];

    if (fsm_job_task(j).len > 0)
        return slice_is(fsm_job_task(j), "unknown") ||
               (fsm_requires(j, text) && !jm_labels_hold(text, SIM_POLLER_LABELS, "app"));
    if (!fsm_is_picky(j) && !needs(j, "container") && !needs(j, "http") && !needs(j, "secrets") &&
        !needs(j, "workflows") && !needs(j, "for_each") && !needs(j, "params"))
        return false;
    for (const struct fsm_worker *k = fsm_worker_first(f); k; k = k->next)
        if (!k->apart && checker_may_have(k, j))
            return false;
    return true;
}

bool checker_in_vain(const struct world *w, const struct fsm *f, uint64_t seq) {
    const struct fsm_job *j = fsm_job_find(f, seq);
    uint64_t first;

    if (!j || j->state != CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING)
        return false;
    /* A pending timer must fire, but a schedule can always have a newer run with a timer. */
    if (j->due_pos > 0)
        return j->schedule_seq != 0 && seq >= w->healed_seq && j->holds == 0 &&
               nobody_may_have(f, j);
    if (j->holds == FSM_HOLD_OVERLAP) /* the open run that blocks it is examined as well */
        return true;
    if (j->holds == FSM_HOLD_KEY) /* the older holder of its key is examined as well */
        return fsm_unique_oldest(f, j) != seq;
    if (j->holds == FSM_HOLD_BATCH) { /* its unfinished members are examined as well */
        const struct job_model *m = w->checker.model->jobs;

        return w->checker.model->lost || seq >= m->next_seq ||
               jm_batch_count(m, job_model_find(m, seq)->batch).unfinished > 0;
    }
    if ((j->holds & ~FSM_HOLD_BATCH) == FSM_HOLD_AFTER) /* its upstream job is examined as well */
        return fsm_after_open(f, seq, &first) > 0 && fsm_job_find(f, first);
    return j->holds == 0 && nobody_may_have(f, j);
}

bool checker_all_in_vain(const struct world *w, const struct fsm *f) {
    uint64_t left = fsm_jobs_count(f, CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING);

    for (uint64_t seq = fsm_next_seq(f); left > 0 && seq > 0; seq--) {
        const struct fsm_job *j = fsm_job_find(f, seq);

        if (!j)
            continue;
        if (!checker_in_vain(w, f, seq))
            return false;
        left--;
    }
    return true;
}

bool checker_any_times_out(const struct fsm *f) {
    uint64_t left = fsm_jobs_count(f, CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING);

    for (uint64_t seq = fsm_next_seq(f); left > 0 && seq > 0; seq--) {
        const struct fsm_job *j = fsm_job_find(f, seq);

        if (!j || j->state != CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING)
            continue;
        if (j->due_pos > 0 && nobody_may_have(f, j))
            return true;
        left--;
    }
    return false;
}
