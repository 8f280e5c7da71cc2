/* Job model: approval steps. See job_model_approvals.h. */
#include "sim/models/schedule_model.h"

#include <stdio.h>
#include <string.h>

#define BODY_IS(x) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##x
#define REASON_IS(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x

/* ---- opening and deciding -------------------------------------------------------------------- */

bool jm_approval_is_open(const struct jm_job *j) {
    return j->spec.approval_ms > 0 && j->ends_ms != 0;
}

static void request_decision(struct job_model *m, const struct jm_job *j) {
    const struct model_schedule *s = schedule_model_find(m->schedules, j->schedule_seq);
    /* If the workflow has left the step's queue, only the rule of that queue applies. */
    const bool is_owner = s && model_uses_queue(s, j->queue_hash);
    struct jm_audience a = {
        .rules = {jm_rule_for(m, is_owner ? s->notify : j->schedule_rule, j->queue_hash),
                  jm_rule_for(m, (struct jm_rule){0}, j->queue_hash)}};
    const unsigned events[] = {JM_EVENT(APPROVAL), JM_EVENT(APPROVAL)};

    if (j->spec.approvers != 0)
        a.rules[0] = (struct jm_rule){.to = j->spec.approvers};
    a.count = j->spec.approvers == 0 && a.rules[1].to != 0 ? 2 : 1;
    for (size_t i = 0; i < a.count; i++)
        a.rules[i].when = a.rules[i].when == 1 ? 0 : JM_EVENT(APPROVAL); /* 1 is "none" */
    jm_notify_audience(m, &a, events, j->seq);
    m->stats[SIM_STAT_APPROVALS_ANNOUNCED] += jm_notify_wanted(m, a.rules, FSM_NOTICE_APPROVAL);
}

void jm_approvals_open(struct job_model *m) {
    for (struct jm_job *j = m->live; j && m->stats[SIM_STAT_APPROVAL_RUNS] > 0; j = j->live_next) {
        if (j->spec.approval_ms == 0 || j->follows || j->ends_ms != 0)
            continue;
        j->started_ms = m->now_ms;
        j->ends_ms = m->now_ms + j->spec.approval_ms;
        model_promise_run(m->schedules, u64map_get(&m->schedules->jobs, j->seq), JM_STATE(RUNNING));
        request_decision(m, j);
        m->stats[SIM_STAT_APPROVALS_OPENED]++;
    }
}

bool jm_is_rejected_outcome(const struct jm_job *j) {
    return j->decision.reject && j->spec.skip_on_reject;
}

struct jm_person jm_caller(const struct job_model *m) {
    const Chronos__Internal__V1__Caller *c = m->command->caller;

    return c ? (struct jm_person){.name = jm_text_hash(c->name),
                                  .id = m->level >= JM_CONTROL_LEVEL ? c->person : 0}
             : (struct jm_person){0};
}

struct jm_person jm_starter(const struct job_model *m) {
    const Chronos__Internal__V1__LogCommand *c = m->command;

    return c->body_case == BODY_IS(SUBMIT_JOB) || c->body_case == BODY_IS(RUN_SCHEDULE) ||
                   c->body_case == BODY_IS(RERUN_WORKFLOW)
               ? jm_caller(m)
               : (struct jm_person){0};
}

bool jm_workflow_is_stopped(const struct job_model *m, const struct jm_job *j) {
    const struct model_schedule *s = schedule_model_find(m->schedules, j->schedule_seq);

    return !s || model_paused(m->schedules, s, m->now_ms);
}

/* Returns true if @p is known to be neither the starter nor the author of @run, or of a run that
 * it repeats. */
/* NOLINTNEXTLINE(misc-no-recursion): a run repeats only an older one */
static bool is_second_person(const struct job_model *m, const struct jm_run *run,
                             struct jm_person p) {
    const struct jm_person *x = &run->starter;

    if (p.id == 0 || run->author.id == p.id || run->author.name == p.name ||
        (run->is_manual ? x->id == 0 || x->id == p.id || x->name == p.name : x->name != 0))
        return false;
    return run->rerun_of == 0 || is_second_person(m, job_model_find(m, run->rerun_of)->run, p);
}

int jm_decide(struct job_model *m, const Chronos__Internal__V1__DecideApproval *x) {
    const Chronos__Internal__V1__Caller *caller = m->command->caller;
    const struct jm_decision d = {.index = m->index,
                                  .by = caller ? jm_text_hash(caller->name) : 0,
                                  .value = jm_text_hash(x->value),
                                  .person = caller ? caller->person : 0,
                                  .reject = x->reject};
    struct jm_job *j = u64map_get(&m->jobs, x->job_seq);
    struct model_schedule *s;

    if (!j || j->removed || j->spec.approval_ms == 0 || j->run->first != x->run ||
        strcmp(j->step->name, x->step) != 0)
        return FSM_NOT_FOUND;
    if (!caller)
        return FSM_REFUSED;
    if (j->decision.by == d.by && j->decision.value == d.value && j->decision.reject == d.reject) {
        m->stats[SIM_STAT_DECISIONS_REPEATED]++;
        return FSM_EXISTING;
    }
    if (!jm_approval_is_open(j) || j->ends_ms <= m->now_ms) {
        m->stats[j->follows ? SIM_STAT_DECISIONS_EARLY : SIM_STAT_DECISIONS_LATE]++;
        return FSM_REFUSED;
    }
    if (!x->reject && m->level >= JM_OWN_RUN_LEVEL && jm_workflow_is_stopped(m, j)) {
        m->stats[SIM_STAT_APPROVALS_WHILE_STOPPED]++;
        return FSM_REFUSED;
    }
    if (j->spec.second_person && !x->reject &&
        !is_second_person(m, j->run, (struct jm_person){d.by, d.person})) {
        m->stats[SIM_STAT_SELF_APPROVALS]++;
        return FSM_REFUSED;
    }
    j->decision = d;
    j->decision.while_stopped = m->level >= JM_OWN_RUN_LEVEL && jm_workflow_is_stopped(m, j);
    if ((s = schedule_model_find(m->schedules, j->schedule_seq)) && m->level >= JM_CONTROL_LEVEL)
        s->decided = j->run;
    if (x->reject) {
        j->failure_reason = REASON_IS(REJECTED);
    } else {
        (void) snprintf(j->result, sizeof(j->result),
                        "{\"approver\":\"%s\",\"reason\":\"%s\",\"value\":%s}", caller->name,
                        x->reason, x->value[0] ? x->value : "null");
        j->result_hash = jm_text_hash(j->result);
    }
    m->stats[x->reject ? SIM_STAT_APPROVALS_REJECTED : SIM_STAT_APPROVALS_GIVEN]++;
    m->stats[SIM_STAT_DECISIONS_ACROSS_TERMS] += j->updated_index < m->term_began;
    if (jm_is_rejected_outcome(j)) {
        j->cancel = true;
        m->stats[SIM_STAT_REJECTIONS_AS_OUTCOME]++;
    }
    jm_move(m, j,
            !x->reject  ? JM_STATE(COMPLETED)
            : j->cancel ? JM_STATE(CANCELLED)
                        : JM_STATE(FAILED),
            false);
    return FSM_OK;
}

void jm_approvals_count_run(struct job_model *m, const struct jm_run *run) {
    bool asks = false, has_second_person = false;

    for (const struct jm_step *x = run->steps; x < run->steps + run->count; x++) {
        asks = asks || (x->spec.approval_ms > 0 && x->seq >= run->first);
        m->stats[SIM_STAT_APPROVALS_REUSED] += x->spec.approval_ms > 0 && x->seq < run->first;
        has_second_person = has_second_person || x->spec.second_person;
    }
    m->stats[SIM_STAT_SECOND_PERSON_RUNS] += has_second_person;
    m->stats[SIM_STAT_APPROVAL_RUNS] += asks;
}

/* ---- reruns ---------------------------------------------------------------------------------- */

static const struct jm_step *named(const struct jm_step *steps, size_t count, const char *name) {
    for (size_t i = 0; i < count; i++)
        if (strcmp(steps[i].name, name) == 0)
            return &steps[i];
    return NULL;
}

uint32_t jm_steps_behind(const struct jm_step *steps, size_t count, size_t approval) {
    uint32_t approvals = 0, behind = 1U << approval;

    for (size_t i = 0; i < count; i++) {
        const uint32_t after = steps[i].after;

        if (steps[i].when == 0 ? after & behind : after & behind & approvals && after & ~approvals)
            behind |= 1U << i;
        approvals |= (uint32_t) (steps[i].spec.approval_ms > 0) << i;
    }
    return steps[approval].spec.approval_ms > 0 ? behind & ~(1U << approval) : 0;
}

/* Returns true if a step that @g would run is behind an approval in @steps, but not behind an
 * equally strict one with that name in @g. */
static bool escapes(const struct jm_graph *g, const struct jm_step *steps, size_t count) {
    for (size_t k = 0; k < count; k++) {
        const struct jm_step *gate = named(g->steps, g->count, steps[k].name);
        const uint32_t was = jm_steps_behind(steps, count, k);
        const uint32_t is = gate && gate->spec.second_person >= steps[k].spec.second_person
                                ? jm_steps_behind(g->steps, g->count, (size_t) (gate - g->steps))
                                : 0;

        for (size_t i = 0; i < count; i++) {
            const struct jm_step *x = named(g->steps, g->count, steps[i].name);

            if (was >> i & 1 && x && x->seq == 0 && !(is >> (x - g->steps) & 1))
                return true;
        }
    }
    return false;
}

/* Clears the job of each approval in @g on which a step without a job depends. @definition has the
 * same steps. Returns the number of those approvals. */
static size_t ask_again(struct jm_graph *g, const struct jm_graph *definition) {
    size_t count = 0;

    for (size_t k = g->count; k-- > 0;) {
        const uint32_t behind = jm_steps_behind(definition->steps, g->count, k);

        for (size_t i = k; definition->steps[k].spec.approval_ms > 0 && i < g->count; i++) {
            const struct jm_step *x = &g->steps[i];
            const bool reads = x->after >> k & 1 &&
                               x->when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_DONE;

            if (x->seq == 0 && g->steps[k].seq != 0 && (behind >> i & 1 || reads)) {
                g->steps[k] = definition->steps[k];
                g->steps[k].seq = g->steps[k].resumes = g->steps[k].previous = 0;
                count++;
            }
        }
    }
    return count;
}

bool jm_plan_own_approvals(struct job_model *m, const struct jm_run *old, const char *from,
                           const struct jm_graph *now, struct jm_graph *g) {
    struct jm_graph definition = *g;
    bool bypasses = false;
    size_t asked;

    if (!jm_rerun_plan(m, old, from, g))
        return false;
    asked = ask_again(g, &definition);
    for (size_t i = 0; i < g->count; i++) {
        const struct jm_step *x = &g->steps[i];

        definition.steps[i].seq = x->seq;
        g->steps[i].guards = 0;
        for (size_t k = 0; x->when == 0 && k < i; k++)
            if (jm_steps_behind(definition.steps, g->count, k) >> i & 1)
                g->steps[i].guards |= 1U << k;
    }
    for (const struct jm_step *was = old->steps; was < old->steps + old->count; was++) {
        const struct jm_step *x = named(definition.steps, g->count, was->name);

        bypasses = bypasses || (jm_is_withheld(m, old, was) && !(x && x->spec.approval_ms > 0));
    }
    bypasses = bypasses || escapes(&definition, old->steps, old->count) ||
               escapes(&definition, now->steps, now->count);
    m->stats[SIM_STAT_RERUNS_AROUND_APPROVAL] += bypasses;
    m->stats[SIM_STAT_APPROVALS_ASKED_AGAIN] += bypasses ? 0 : asked;
    return !bypasses;
}

bool jm_counts_as_failed(const struct job_model *m, const struct jm_run *run,
                         const struct jm_step *x) {
    const struct jm_job *j = job_model_find(m, x->seq);

    for (size_t k = 0; m->level >= JM_OWN_RUN_LEVEL && k < run->count; k++)
        if (j->state != JM_STATE(COMPLETED) &&
            jm_step_is_bad(job_model_find(m, run->steps[k].seq)) &&
            jm_steps_behind(run->steps, run->count, k) >> (x - run->steps) & 1)
            return true;
    return jm_step_is_bad(j);
}

bool jm_is_withheld(const struct job_model *m, const struct jm_run *run, const struct jm_step *x) {
    return m->level >= JM_OWN_RUN_LEVEL && x->spec.approval_ms > 0 &&
           jm_counts_as_failed(m, run, x);
}

/* ---- reruns up to level 9 -------------------------------------------------------------------- */

/* Returns true if @x is an approval of @run, or is downstream of one. */
static bool is_gated(const struct jm_run *run, const struct jm_step *x) {
    const uint32_t before = jm_steps_before(run, x);

    for (size_t i = 0; i < run->count; i++)
        if (run->steps[i].spec.approval_ms > 0 && (before >> i & 1 || &run->steps[i] == x))
            return true;
    return false;
}

/* Returns true if the step @x of @g directly follows a step with @name. */
static bool follows(const struct jm_graph *g, const struct jm_step *x, const char *name) {
    const struct jm_step *upstream = named(g->steps, g->count, name);

    return upstream && x->after >> (upstream - g->steps) & 1;
}

bool jm_keeps_approvals(const struct jm_run *old, const struct jm_graph *g) {
    for (const struct jm_step *was = old->steps; was < old->steps + old->count; was++) {
        const struct jm_step *now = named(g->steps, g->count, was->name);

        if (was->spec.approval_ms > 0 && !(now && now->spec.approval_ms > 0))
            return false;
        if (was->spec.second_person && !now->spec.second_person)
            return false;
        for (size_t k = 0; now && k < old->count; k++)
            if (was->after >> k & 1 && is_gated(old, &old->steps[k]) &&
                (!follows(g, now, old->steps[k].name) || now->when != was->when))
                return false;
    }
    return true;
}

/* NOLINTNEXTLINE(misc-no-recursion): the graph has no cycle */
static bool is_rewired(const struct jm_run *old, const struct jm_graph *g, size_t i,
                       uint32_t *visited) {
    const struct jm_step *now = &g->steps[i], *was = named(old->steps, old->count, now->name);

    *visited |= 1U << i;
    if (!was || was->when != now->when ||
        __builtin_popcount(was->after) != __builtin_popcount(now->after))
        return true;
    for (size_t k = 0; k < old->count; k++)
        if (was->after >> k & 1 && !follows(g, now, old->steps[k].name))
            return true;
    for (size_t k = 0; k < i; k++)
        if ((now->after & ~*visited) >> k & 1 && is_rewired(old, g, k, visited))
            return true;
    return false;
}

bool jm_asks_anew(const struct jm_run *old, const struct jm_graph *g, size_t i) {
    uint32_t visited = 0;

    return g->steps[i].spec.approval_ms > 0 &&
           (is_rewired(old, g, i, &visited) ||
            named(old->steps, old->count, g->steps[i].name)->spec.approval_ms == 0);
}

/* NOLINTNEXTLINE(misc-no-recursion): the graph has no cycle */
static bool follows_new_approval(const struct jm_graph *old, const struct jm_graph *now, size_t i,
                                 uint32_t *visited) {
    const struct jm_step *was = named(old->steps, old->count, now->steps[i].name);

    *visited |= 1U << i;
    if (now->steps[i].spec.approval_ms > 0 && !(was && was->spec.approval_ms > 0))
        return true;
    if (now->steps[i].spec.second_person && !was->spec.second_person)
        return true;
    for (size_t k = 0; k < i; k++)
        if ((now->steps[i].after & ~*visited) >> k & 1 &&
            follows_new_approval(old, now, k, visited))
            return true;
    return false;
}

/* Returns one bit for each step of @g that cannot start unless the step @name has completed. */
static uint32_t steps_needing(const struct jm_graph *g, const char *name) {
    uint32_t steps = 0;

    for (size_t i = 0; i < g->count; i++)
        if (strcmp(g->steps[i].name, name) == 0 ||
            (g->steps[i].after & steps &&
             g->steps[i].when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS))
            steps |= 1U << i;
    return steps;
}

/* Returns true if step @i of @now needs an approval that the step @x of @old does not need. */
static bool needs_more_approvals(const struct jm_graph *old, const struct jm_step *x,
                                 const struct jm_graph *now, size_t i) {
    for (const struct jm_step *k = now->steps; k < now->steps + i; k++)
        if (k->spec.approval_ms > 0 && steps_needing(now, k->name) >> i & 1 &&
            !(steps_needing(old, k->name) >> (x - old->steps) & 1))
            return true;
    return false;
}

bool jm_bypasses_approval(const struct jm_graph *rerun, const struct jm_graph *now) {
    for (size_t i = 0; i < now->count; i++) {
        const struct jm_step *x = named(rerun->steps, rerun->count, now->steps[i].name);
        uint32_t visited = 0;

        if (x && x->seq == 0 &&
            (follows_new_approval(rerun, now, i, &visited) ||
             needs_more_approvals(rerun, x, now, i)))
            return true;
    }
    return false;
}

/* Returns true if the approval in @j is valid for a rerun with @revision by the current caller. */
static bool may_reuse(const struct job_model *m, const struct jm_run *old, const struct jm_job *j,
                      uint64_t revision) {
    const uint64_t params_hash =
        m->schedules->params_hash ? m->schedules->params_hash : old->params_hash;
    const struct jm_person p = jm_starter(m);

    return j->spec.second_person && j->run->revision == revision &&
           j->run->params_hash == params_hash && p.id != 0 && p.id != j->decision.person &&
           p.name != j->decision.by;
}

/* Returns true if the latest decision of the workflow is about a run that may supersede @old. */
static bool is_superseded(const struct job_model *m, const struct jm_run *old) {
    const struct model_job *x = u64map_get(&m->schedules->jobs, old->first);
    const struct model_schedule *s = schedule_model_find(m->schedules, x->schedule_seq);
    const struct model_job *y =
        s->decided ? u64map_get(&m->schedules->jobs, s->decided->first) : NULL;

    if (x->trigger == 0 && s->overlap != OVERLAP_IS(REPLACE_WAITING))
        return false;
    return !y || y->trigger != x->trigger || y->tick_s != x->tick_s;
}

static bool was_cancelled(const struct job_model *m, const struct jm_step *x) {
    const struct jm_job *j = x ? job_model_find(m, x->seq) : NULL;

    return j && j->state == JM_STATE(CANCELLED) && j->skipped == 0 && !j->decision.reject;
}

bool jm_plan_with_second_person(struct job_model *m, const struct jm_run *old, const char *from,
                                uint64_t revision, struct jm_graph *g) {
    struct jm_graph definition = *g;

    if (!jm_rerun_plan(m, old, from, g))
        return false;
    for (size_t i = 0; i < g->count; i++) {
        bool runs = false, reuses = false, cancelled = false, is_other_work = from[0] != '\0';
        uint32_t later = 1U << i;

        if (!definition.steps[i].spec.second_person || g->steps[i].seq == 0)
            continue;
        for (size_t k = i + 1; k < g->count; k++) {
            const struct jm_step *x = &g->steps[k], *was = named(old->steps, old->count, x->name);

            if (!(x->after & later))
                continue;
            later |= 1U << k;
            reuses = reuses || x->seq != 0 || x->previous != 0;
            cancelled = cancelled || was_cancelled(m, was);
            runs = runs || x->seq == 0;
            is_other_work =
                is_other_work || (x->seq == 0 && (!was || was->job_hash != x->job_hash));
        }
        if (!runs)
            continue;
        if (!is_other_work && !is_superseded(m, old) && (reuses || !cancelled) &&
            may_reuse(m, old, job_model_find(m, g->steps[i].seq), revision)) {
            m->stats[SIM_STAT_SECOND_PERSON_REUSED]++;
            continue;
        }
        m->stats[SIM_STAT_SECOND_PERSON_ASKED_AGAIN]++;
        if (reuses)
            return false;
        definition.steps[i].asks_again = true;
        *g = definition;
        (void) jm_rerun_plan(m, old, from, g);
    }
    return true;
}
