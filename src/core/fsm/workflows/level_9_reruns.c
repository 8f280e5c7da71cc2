/* The rules by which a rerun reuses approvals up to feature level 9. They exist only for the replay
 * of such entries and for a held upgrade, and must not change. Thread: the loop. */
#include "core/fsm/workflows/rerun_internal.h"

#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/schedules/schedule_internal.h"
#include "core/fsm/workflows/approval.h"

#include <errno.h>

/* Returns true if a step of @old requires a second person, but the same step of @w does not. */
static bool drops_second_person(const struct workflow *old, const struct workflow *w) {
    for (size_t i = 0; i < old->graph.count; i++) {
        const size_t at = step_graph_find(&w->graph, old->graph.names[i]);

        if (old->steps[i].second_person && at < w->graph.count && !w->steps[at].second_person)
            return true;
    }
    return false;
}

/* Returns true if @w has every approval step of @old, and if each of its steps that was downstream
 * of one still depends on it in the same way. */
static bool keeps_approvals(const struct workflow *old, const struct workflow *w) {
    bool gates[STEP_GRAPH_MAX] = {0}; /* the step is an approval, or is downstream of one */

    for (size_t i = 0; i < old->graph.count; i++) {
        const size_t at = step_graph_find(&w->graph, old->graph.names[i]);
        const bool exists = at < w->graph.count;

        gates[i] = old->graph.is_approval[i];
        if (gates[i] && !(exists && w->graph.is_approval[at]))
            return false;
        for (size_t k = 0; k < i; k++) {
            size_t gate;

            if (!old->graph.after[i][k] || !gates[k])
                continue;
            gates[i] = true;
            gate = step_graph_find(&w->graph, old->graph.names[k]);
            if (exists && (gate == w->graph.count || !w->graph.after[at][gate] ||
                           w->steps[at].when != old->steps[i].when))
                return false;
        }
    }
    return true;
}

/* Marks the approval steps of @w to which the decision of the run @old does not apply. */
static void mark_new_approvals(const struct workflow *old, const struct workflow *w, bool *stale) {
    bool rewired[STEP_GRAPH_MAX] = {0}; /* the step or an upstream step has other dependencies */

    for (size_t n = 0; n < w->graph.count; n++) {
        const size_t i = w->order[n], was = step_graph_find(&old->graph, w->graph.names[i]);

        rewired[i] = was == old->graph.count || w->steps[i].when != old->steps[was].when ||
                     !rerun_same_upstream(&w->graph, i, &old->graph, was);
        for (size_t k = 0; k < w->graph.count; k++)
            rewired[i] = rewired[i] || (w->graph.after[i][k] && rewired[k]);
        if (w->graph.is_approval[i] && (rewired[i] || !old->graph.is_approval[was]))
            stale[i] = true;
    }
}

/* Marks the steps of @w that start only if its step @approval has completed. */
static void mark_conditional(const struct workflow *w, size_t approval, bool *ret) {
    for (size_t n = 0; n < w->graph.count; n++) {
        const size_t i = w->order[n];
        const bool needs_success =
            w->steps[i].when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS;

        ret[i] = i == approval;
        for (size_t k = 0; needs_success && k < w->graph.count; k++)
            ret[i] = ret[i] || (w->graph.after[i][k] && ret[k]);
    }
}

/* Returns true if a step that @w would run needs the step @approval in @now, but not in @w. */
static bool adds_condition(const struct workflow *now, size_t approval, const struct workflow *w) {
    bool is[STEP_GRAPH_MAX] = {0}, was[STEP_GRAPH_MAX] = {0};

    mark_conditional(now, approval, is);
    mark_conditional(w, step_graph_find(&w->graph, now->graph.names[approval]), was);
    for (size_t i = 0; i < now->graph.count; i++) {
        const size_t at = step_graph_find(&w->graph, now->graph.names[i]);

        if (is[i] && at < w->graph.count && w->steps[at].reused == 0 && !was[at])
            return true;
    }
    return false;
}

/* Returns true if the definition @spec puts a step that @w would run after an approval that @w
 * lacks, that needs no second person in @w, or that the step does not need in @w. */
static bool bypasses_new_approval(const struct fsm *f, struct slice spec,
                                  const struct workflow *w) {
    bool gated[STEP_GRAPH_MAX] = {0};
    struct workflow now;

    if (!workflow_read(f, spec, &now))
        return false;
    for (size_t n = 0; n < now.graph.count; n++) {
        const size_t i = now.order[n], at = step_graph_find(&w->graph, now.graph.names[i]);
        const bool exists = at < w->graph.count;

        gated[i] = now.graph.is_approval[i] &&
                   !(exists && w->graph.is_approval[at] &&
                     (w->steps[at].second_person || !now.steps[i].second_person));
        for (size_t k = 0; k < now.graph.count; k++)
            gated[i] = gated[i] || (now.graph.after[i][k] && gated[k]);
        if ((gated[i] && exists && w->steps[at].reused == 0) ||
            (now.graph.is_approval[i] && adds_condition(&now, i, w)))
            return true;
    }
    return false;
}

/* Stores in *ret why the approval in the completed job @seq does not cover a rerun of @revision
 * with @params by the caller, or NULL if it does. Returns 0 or a negative error. */
static int check_reuse(struct fsm *f, struct apply *a, uint64_t seq, uint64_t revision,
                       struct slice params, const char **ret) {
    struct record_approval x;
    struct record_job rec;
    const int r = jobs_read_ended(f, a, seq, &rec);

    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    x = fsm_approval_of(&rec);
    if (!x.second_person || rec.schedule_revision != revision)
        *ret = "it was given for another definition";
    else if (!slice_equal(rec.params, params))
        *ret = "it was given for other parameters";
    else if (a->maker_id == 0)
        *ret = "authentication is off";
    else if (second_person_is_same(x.decided_by, x.decider_id, a->maker, a->maker_id))
        *ret = "you gave it yourself, but someone else can start the rerun";
    else
        *ret = NULL;
    return 0;
}

/* What a rerun does with the steps after an approval. */
struct later_steps {
    bool run;                  /* some get a new job */
    bool differ;               /* the old run lacks one of those, or has another job for it */
    bool cancelled;            /* one of those was cancelled in the old run */
    size_t reused;             /* the number of those that are reused or may reuse items */
    struct slice first_reused; /* the name of the first of them */
};

static struct later_steps later_steps_of(const struct old_run *run, const struct workflow *w,
                                         size_t approval) {
    const struct workflow *old = &run->workflow;
    bool after[STEP_GRAPH_MAX] = {0};
    struct later_steps x = {0};

    for (size_t n = 0; n < w->graph.count; n++) {
        const size_t i = w->order[n], was = step_graph_find(&old->graph, w->graph.names[i]);

        for (size_t k = 0; k < w->graph.count; k++)
            after[i] = after[i] || (w->graph.after[i][k] && (after[k] || k == approval));
        if (after[i] && (w->steps[i].reused != 0 || w->steps[i].previous != 0) && x.reused++ == 0)
            x.first_reused = w->graph.names[i];
        if (after[i] && w->steps[i].reused == 0) {
            x.run = true;
            x.cancelled = x.cancelled || (was < old->graph.count && run->cancelled[was]);
            x.differ = x.differ || was == old->graph.count ||
                       !slice_equal(old->steps[was].job, w->steps[i].job);
        }
    }
    return x;
}

/* Returns true if the workflow's latest decision was about a run that may supersede @old. Ticks are
 * separate work, unless they replace each other. */
static bool is_superseded(const struct record_schedule *s, const struct old_run *old) {
    return (old->trigger != 0 || s->overlap == (int32_t) OVERLAP(REPLACE_WAITING)) &&
           (s->decided_trigger != old->trigger || s->decided_tick_s != old->tick_s);
}

/* Makes each approval by a second person stale if it does not cover the rerun @w. The steps after
 * it then run again. If one of them has completed, the caller must request that, so a refusal is
 * stored in @res. Returns 0 or a negative error. */
static int ask_second_person(struct fsm *f, struct apply *a, const struct item_rerun_workflow *s,
                             const struct old_run *old, struct workflow *w, bool *stale,
                             struct fsm_result *res) {
    for (size_t n = 0; n < w->graph.count; n++) {
        const size_t i = w->order[n];
        const struct slice name = w->graph.names[i];
        const struct later_steps later = w->steps[i].second_person && w->steps[i].reused != 0
                                             ? later_steps_of(old, w, i)
                                             : (struct later_steps){0};
        const char *why = NULL;
        int r = 0;

        if (!later.run)
            continue;
        if (s->from.len > 0)
            why = "it allows a step to complete only once";
        else if (later.differ) /* a run can have steps that it took over from an older revision */
            why = "it was given for another definition";
        else if (is_superseded(&f->work->rec, old))
            why = "another run has been approved or rejected since";
        else if (later.cancelled && later.reused == 0)
            why = "the approved work was cancelled";
        else
            r = check_reuse(f, a, w->steps[i].reused, w->revision, old->params, &why);
        if (r < 0)
            return r;
        if (why && later.reused > 0) {
            why = arena_printf(
                &f->arena,
                "the approval in step %.*s does not cover this rerun, because %s; to "
                "ask again, pass --from %.*s, which also repeats the completed work of step %.*s%s",
                (int) name.len, (const char *) name.data, why, (int) name.len,
                (const char *) name.data, (int) later.first_reused.len,
                (const char *) later.first_reused.data, later.reused > 1 ? " and of others" : "");
            return why ? refuse(res, why) : -ENOMEM;
        }
        if (!why)
            continue;
        stale[i] = true;
        (void) rerun_choose_steps(old, w, stale);
    }
    return 0;
}

int level_9_plan_rerun(struct fsm *f, struct apply *a, const struct item_rerun_workflow *s,
                       const struct old_run *old, struct workflow *w, bool *stale,
                       struct fsm_result *res) {
    int r = 0;

    if (s->current_definition)
        mark_new_approvals(&old->workflow, w, stale);
    if (s->current_definition && drops_second_person(&old->workflow, w))
        refuse(res,
               "an approval step of the run requires a second person, but not in the current "
               "definition; rerun it with its own definition, or trigger a new run");
    else if (s->current_definition && !keeps_approvals(&old->workflow, w))
        refuse(res,
               "the current definition lacks an approval step of the run, or has changed the "
               "dependencies after it; rerun it with its own definition, or trigger a new run");
    else if (!rerun_choose_steps(old, w, stale))
        refuse(res, RERUN_NOTHING_STALE);
    else
        r = ask_second_person(f, a, s, old, w, stale, res);
    if (r < 0 || res->code != FSM_OK)
        return r;
    if (!s->current_definition && bypasses_new_approval(f, f->work->rec.spec, w))
        refuse(res, RERUN_NEW_APPROVAL);
    return 0;
}
