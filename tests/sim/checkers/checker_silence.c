/* Checks the handling of jobs on unreachable workers: a job that cannot be attempted again must not
 * be declared lost while it could still produce a result. The check uses the attempts that the
 * simulated workers actually hold. Single-threaded. */
#include "sim/checkers/checker_model.h"

#include "core/fsm/command.h"

#include <string.h>

#define SLACK_NS (2 * NS_PER_S) /* allows for clock differences and message delays */

/* Returns an upper bound on any job's time limit, including its kill grace and the margin. */
static uint64_t life_ns(const struct world *w) {
    return 2 * w->lease_ns + (uint64_t) FSM_LIMIT_MARGIN_MS * NS_PER_MS + 2 * NS_PER_S;
}

/* Returns true if the attempt's time limit may have expired. After a clock fault or step,
 * timestamps no longer measure elapsed time, so this is assumed. */
static bool is_over(const struct world *w, const struct job_ghost *g) {
    return w->now_ns + SLACK_NS >= g->assigned_at + life_ns(w) ||
           w->result->stats[SIM_STAT_CLOCK_FAULTS] + w->result->stats[SIM_STAT_CLOCK_STEPS] > 0;
}

static const struct sim_attempt *find(const struct world *w, uint64_t seq, uint64_t token,
                                      const struct sim_worker **ret) {
    for (unsigned i = 0; i < w->workers_count; i++)
        for (const struct sim_attempt *a = w->workers[i].attempts; a; a = a->next)
            if (a->seq == seq && a->token == token) {
                *ret = &w->workers[i];
                return a;
            }
    return NULL;
}

/* Returns true if the attempt was assigned to a worker that keeps a journal, at a feature level
 * that supports this, and no journal has been lost. */
static bool is_known(const struct world *w, uint64_t seq, uint64_t token) {
    const struct jm_job *j = job_model_find(w->checker.model->jobs, seq);

    return j && j->token == token && j->borne_ms > 0 && j->host_attempt != j->attempt &&
           !j->spec.wants.task[0] && !w->old_workers && w->journals_lost == 0;
}

/* The last attempt on an ephemeral worker fails like any other, because that worker is not expected
 * to return. */
static bool is_ephemeral(const struct world *w, const char *id) {
    for (unsigned i = 0; i < w->workers_count; i++)
        if (strcmp(w->workers[i].id, id) == 0)
            return w->workers[i].ephemeral;
    return false;
}

void checker_note_declaration(struct world *w, uint64_t key, struct slice command) {
    Chronos__Internal__V1__LoseWorker *lose;
    struct command_view view;
    struct errtext why;

    if (command_parse(command, &view, &why) < 0 ||
        view.kind != CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_LOSE_WORKER)
        return;
    lose = chronos__internal__v1__lose_worker__unpack(NULL, view.body.len, view.body.data);
    if (!lose) {
        w->no_memory = true;
        return;
    }
    if (lose->n_items == 1 && lose->items[0]->declared)
        (void) checker_remember(w, &w->checker.declarations, key, 1);
    chronos__internal__v1__lose_worker__free_unpacked(lose, NULL);
}

/* Returns true if entry @index is an operator's declare-lost. That ends all of the worker's
 * attempts, including any that the operator had not seen. */
static bool is_declaration(const struct world *w, uint64_t index) {
    const struct checker *c = &w->checker;

    return index < c->committed_cap &&
           u64map_get(&c->declarations, checker_entry_key(index, c->committed[index].term));
}

void checker_given_up(struct world *w, const struct job_ghost *g, const struct replica_event *e) {
    uint64_t seq = e->event.job_seq, token = e->event.fencing_token;
    const struct sim_worker *wk = NULL;
    const struct sim_attempt *a = find(w, seq, token, &wk);

    if (w->restored || is_declaration(w, e->index) || is_over(w, g))
        return;
    if (a && !a->gone && a->lost_after_ms < 0 &&
        a->outcome != CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED)
        sim_fail(w, "job %llu may not run again and is given up, although worker %s still has it",
                 (unsigned long long) seq, wk->id);
    if (!a && is_known(w, seq, token) && !is_ephemeral(w, e->worker_id) &&
        !u64map_get(&w->checker.started, seq << 36 ^ token))
        sim_fail(w, "job %llu may not run again and is given up, although it never ran",
                 (unsigned long long) seq);
}
