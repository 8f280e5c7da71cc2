/* Generates approval steps, and an actor that decides them. */
#include "sim/checkers/checker_model.h"
#include "sim/models/schedule_model.h"

#define RECENT_JOBS 60
#define MONTH_MS (30LL * 24 * 3600 * 1000)

/* One user has changed the name, and one name has two ids. The last caller is not authenticated. */
void sim_person_draw(struct world *w, Chronos__Internal__V1__Caller *caller) {
    static const struct {
        const char *name;
        uint64_t id;
    } people[] = {{"ann", 10}, {"anna", 10}, {"bob", 11}, {"bob", 12}, {"eve", 13}, {"cert", 0}};
    const size_t i =
        rng_chance(&w->rng, 40) ? ARRAY_LEN(people) - 1 : rng_below(&w->rng, ARRAY_LEN(people) - 1);

    caller->name = sim_text(people[i].name);
    caller->person = people[i].id;
}

Chronos__V1__JobSpec *sim_approval_draw(struct sim_node *n, char *queue) {
    struct world *w = n->world;
    static const char *const recipients[] = {"ops", "team", "none"};
    Chronos__V1__JobSpec *spec = sim_new(w, &chronos__v1__job_spec__descriptor);
    Chronos__V1__Approval *x = sim_new(w, &chronos__v1__approval__descriptor);

    spec->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL;
    spec->approval = x;
    spec->queue = queue;
    if (rng_chance(&w->rng, 700))
        x->timeout_ms =
            rng_chance(&w->rng, 800) ? (int64_t) rng_range(&w->rng, 1000, 2000) : MONTH_MS;
    if (rng_chance(&w->rng, 500))
        x->prompt = sim_text("Continue?");
    x->notify_to = sim_alloc(w, sizeof(char *));
    if (rng_chance(&w->rng, 400))
        x->notify_to[x->n_notify_to++] = sim_text(recipients[rng_below(&w->rng, 3)]);
    if (sim_level(n) < JM_CONTROL_LEVEL)
        return spec;
    x->second_person = rng_chance(&w->rng, 600);
    if (rng_chance(&w->rng, 400))
        x->on_reject = CHRONOS__V1__REJECT_POLICY__REJECT_POLICY_SKIP;
    return spec;
}

/* There are few callers and few values, so many late decisions are exact repeats. */
static void decide(struct sim_node *n, const struct jm_job *j) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__DecideApproval body = CHRONOS__INTERNAL__V1__DECIDE_APPROVAL__INIT;
    struct rng *rng = &n->world->rng;

    body.job_seq = j->seq;
    body.run = j->run->first + rng_chance(rng, 20);
    body.step = sim_text(j->step->name);
    /* Many attempts to approve fail if the step needs a second person or its workflow is paused,
     * which delays the end. */
    body.reject = rng_chance(rng, 200) ||
                  (n->world->healing && (j->spec.second_person ||
                                         jm_workflow_is_stopped(n->world->checker.model->jobs, j)));
    if (!body.reject && rng_chance(rng, 300))
        body.value = sim_text("[7]");
    if (rng_chance(rng, 300))
        body.reason = sim_text("checked");
    if (sim_level(n) >= JM_CONTROL_LEVEL)
        body.results_digest = sim_text("sha256:0");
    command.body_case = SIM_BODY(DECIDE_APPROVAL);
    command.decide_approval = &body;
    if (rng_chance(rng, 980))
        command.caller =
            sim_caller(n, body.reject ? "RejectStep" : "ApproveStep", rng_chance(rng, 300));
    sim_propose(n, &command, REPLICA_RETRY_SAFE);
}

static void decide_open(struct sim_node *n, uint32_t permille) {
    for (const struct jm_job *j = n->world->checker.model->jobs->live; j; j = j->live_next)
        if (jm_approval_is_open(j) && rng_chance(&n->world->rng, permille))
            decide(n, j);
}

void sim_approvals_decide(struct sim_node *n) {
    const struct job_model *m = n->world->checker.model->jobs;

    decide_open(n, 250);
    for (uint64_t seq = m->next_seq - MIN(m->next_seq, RECENT_JOBS); seq < m->next_seq; seq++) {
        const struct jm_job *j = job_model_find(m, seq);

        if (j && j->run && rng_chance(&n->world->rng, j->spec.approval_ms > 0 ? 60 : 1))
            decide(n, j);
    }
}

void sim_approvals_settle(struct sim_node *n) {
    decide_open(n, 1000);
}
