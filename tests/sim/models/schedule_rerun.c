/* Schedule model: the command RerunWorkflow. See schedule_model.h. */
#include "sim/models/schedule_model.h"

#include <string.h>

static void count_rerun(struct schedule_model *m, const Chronos__Internal__V1__RerunWorkflow *x,
                        const struct jm_run *old, const struct jm_run *run) {
    uint64_t *stats = m->job_model->stats;

    stats[SIM_STAT_WORKFLOW_RERUNS]++;
    stats[SIM_STAT_WORKFLOW_RERUNS_CURRENT] += x->current_definition != 0;
    stats[SIM_STAT_WORKFLOW_RERUNS_FROM] += x->from[0] != '\0';
    stats[SIM_STAT_WORKFLOW_RERUNS_OF_RERUNS] += old->rerun_of != 0;
    stats[SIM_STAT_STEPS_REUSED] += run->count - run->jobs;
}

/* Returns false if the rerun is rejected. */
static bool plan_at_level_9(struct job_model *m, const Chronos__Internal__V1__RerunWorkflow *x,
                            const struct jm_run *old, uint64_t revision, const struct jm_graph *now,
                            struct jm_graph *g) {
    const bool keeps = jm_keeps_approvals(old, g);

    if (keeps && !jm_plan_with_second_person(m, old, x->from, revision, g))
        return false;
    if (keeps && (x->current_definition || !jm_bypasses_approval(g, now)))
        return true;
    m->stats[SIM_STAT_RERUNS_AROUND_APPROVAL]++;
    return false;
}

static int rerun(struct schedule_model *m, struct model_schedule *s, const struct jm_job *first,
                 const Chronos__Internal__V1__RerunWorkflow *x) {
    struct jm_run *old = first->run, *run;
    struct jm_graph g = s->graph;
    const uint64_t revision = x->current_definition ? model_run_revision(m, s) : old->revision;

    if (x->version != 0 && x->version != s->version)
        return FSM_VERSION_MISMATCH;
    if (s->graph.count == 0)
        return FSM_REFUSED;
    if (s->open_count > 0 && !x->ignore_overlap && s->overlap != OVERLAP_IS(ALLOW)) {
        m->job_model->stats[SIM_STAT_WORKFLOW_RERUNS_OVERLAP]++;
        return FSM_REFUSED;
    }
    if (!x->current_definition) {
        g.count = old->count;
        memcpy(g.steps, old->steps, old->count * sizeof(g.steps[0]));
    }
    if (m->job_model->level >= JM_OWN_RUN_LEVEL
            ? !jm_plan_own_approvals(m->job_model, old, x->from, &s->graph, &g)
            : !plan_at_level_9(m->job_model, x, old, revision, &s->graph, &g))
        return FSM_REFUSED;
    if (!jm_graph_has_secrets(m->job_model, &g))
        return FSM_REFUSED;
    model_touch(m, &s->pause);
    run = model_start_rerun(m, s, first, &g);
    if (run) {
        const struct model_job *repeated = u64map_get(&m->jobs, first->seq);

        for (uint64_t i = 0; i < run->jobs && !x->current_definition && !m->world->no_memory; i++)
            ((struct model_job *) u64map_get(&m->jobs, run->first + i))->revision =
                repeated->revision;
        if (revision != run->revision)
            run->author = (struct jm_person){0};
        run->revision = revision;
        count_rerun(m, x, old, run);
        for (uint64_t i = 0; i < old->jobs; i++)
            model_close_failure(m, job_model_find(m->job_model, old->first + i),
                                /* by_newer_job= */ true);
        old->rerun_as = run->first;
        old->marks_steps = m->job_model->level >= 5;
    }
    return FSM_OK;
}

struct jm_result model_rerun(struct schedule_model *m,
                             const Chronos__Internal__V1__RerunWorkflow *x) {
    const struct jm_job *first = job_model_find(m->job_model, x->run);
    struct model_schedule *s;
    int code;

    if (first && first->state < JM_STATE(COMPLETED))
        return (struct jm_result){.code = FSM_REFUSED, .seq = x->run};
    if (!first || first->removed || !first->run || first->run->first != x->run)
        return (struct jm_result){.code = FSM_NOT_FOUND, .seq = x->run};
    s = schedule_model_find(m, first->schedule_seq);
    m->params_hash = jm_params_hash(x->params);
    if (first->run->rerun_as != 0)
        code = FSM_EXISTING;
    else
        code = first->run->state != 0 && s ? rerun(m, s, first, x) : FSM_REFUSED;
    m->params_hash = 0;
    return (struct jm_result){.code = code,
                              .seq = first->run->rerun_as != 0 ? first->run->rerun_as : x->run,
                              .schedule_seq = first->schedule_seq};
}
