/* Checks that a node's job searches by state and worker return the same jobs as the job model.
 *
 * A search triggers a write-back, which changes the node's behavior. Searches therefore run only in
 * worlds with retention rules, and the queries use a separate random stream. Single-threaded. */
#include "sim/checkers/checker_model.h"

#include "core/fsm/index/find.h"

#include <string.h>

#define SEARCHES 4

struct search {
    struct world *w;
    struct sim_node *n;
    unsigned states;
    const struct jm_worker *worker; /* NULL matches any worker */
    bool ascending;
    uint64_t next; /* no matching job before this one was missed */
};

static bool wanted(const struct search *s, uint64_t seq) {
    const struct jm_job *j = job_model_find(s->w->checker.model->jobs, seq);

    return j && !j->removed && (s->states == 0 || s->states >> j->state & 1) &&
           (!s->worker || (j->worker && strcmp(j->worker->id, s->worker->id) == 0));
}

/* Advances to @seq (exclusive), or to the end if @seq is 0. Fails the run and returns false if a
 * matching job is skipped. */
static bool pass(struct search *s, uint64_t seq) {
    uint64_t last = s->w->checker.model->jobs->next_seq;

    for (; s->next != seq && s->next > 0 && s->next <= last; s->next += s->ascending ? 1 : -1UL)
        if (wanted(s, s->next)) {
            sim_fail(s->w, "node %u at %llu: a search for states %x on worker %s misses job %llu",
                     s->n->slot + 1, (unsigned long long) replica_applied(s->n->replica), s->states,
                     s->worker ? s->worker->id : "any", (unsigned long long) s->next);
            return false;
        }
    return true;
}

static int each(void *arg, uint64_t seq, const struct record_job *rec) {
    struct search *s = arg;

    (void) rec; /* compared with the model elsewhere */
    if (!pass(s, seq))
        return 1;
    /* Jobs that are not indexed yet are returned unfiltered, so extra results are allowed until the
     * index is complete. */
    if (!wanted(s, seq) && fsm_index_complete(replica_fsm(s->n->replica)))
        sim_fail(s->w, "node %u: a search for states %x on worker %s shows job %llu",
                 s->n->slot + 1, s->states, s->worker ? s->worker->id : "any",
                 (unsigned long long) seq);
    s->next = seq + (s->ascending ? 1 : -1UL);
    return s->w->failed;
}

static void search(struct world *w, struct sim_node *n, struct rng *rng) {
    const struct job_model *m = w->checker.model->jobs;
    struct search s = {.w = w,
                       .n = n,
                       .states = (unsigned) rng_below(rng, 32) << 1,
                       .worker = rng_chance(rng, 500) ? m->workers : NULL,
                       .ascending = rng_chance(rng, 500)};
    struct fsm_query q = {.states = s.states, .worker_id = s.worker ? s.worker->id : NULL};
    uint64_t at = s.next = s.ascending ? 1 : m->next_seq;
    int r;

    do
        r = fsm_find_jobs(replica_fsm(n->replica), &q, &at, s.ascending, &w->arena, each, &s);
    while (r == FSM_FIND_MORE);
    if (r < 0 && !atlas_answers_loss(n, r))
        sim_fail(w, "node %u: a search fails: %s", n->slot + 1, err_name(r));
    if (r == FSM_FIND_END)
        (void) pass(&s, 0);
}

void checker_lists(struct world *w, struct sim_node *n) {
    struct rng rng = rng_seed(w->o.seed ^ replica_applied(n->replica));

    if (!sim_has(w, SIM_RETENTION) || !atlas_state_intact(n))
        return;
    for (unsigned i = 0; i < SEARCHES && !w->failed; i++)
        search(w, n, &rng);
    sim_count(w, SIM_STAT_STATES_SEARCHED);
}
