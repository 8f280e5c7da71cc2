/* RerunWorkflow: starts a new run that repeats part of a finished run.
 *
 * A step is stale if it failed or was cancelled, is new, has a different for_each, is named in the
 * request, or has a stale upstream step. A completed step that is not stale is reused: the new run
 * refers to its job. Every other step gets a new job. That includes a step that was not needed, but
 * such a step does not make its downstream steps stale. A step with for_each that is stale only
 * because it did not complete reuses its completed items. The new job of any such step has the
 * origin of the old one, from which a task can derive idempotency keys. It also inherits the
 * checkpoint, unless its task, its input, its upstream steps or the parameters have changed.
 *
 * An approval is also stale if the current definition has changed the dependencies above it. That
 * definition must not take a step out from behind an approval of the old run. Conversely, the old
 * definition must not bypass an approval that a step has come to need since. An approval by a
 * second person is also stale if it does not cover the steps that would run after it.
 *
 * The old run is kept as long as the new one, because it has the reused jobs (retention.c). Thread:
 * the loop. */
#include "core/fsm/schedules/schedule_internal.h"
#include "core/fsm/workflows/approval.h"
#include "core/fsm/workflows/workflows_shared.h"

#include <errno.h>

/* The run to repeat. Its slices are in the arena. */
struct old_run {
    struct workflow workflow; /* `reused` is set for each completed step */
    bool failed[STEP_GRAPH_MAX];
    bool cancelled[STEP_GRAPH_MAX]; /* and neither skipped nor rejected */
    uint64_t seqs[STEP_GRAPH_MAX];
    struct slice params;
    int64_t tick_s;
    uint64_t trigger;
    bool params_changed; /* the rerun has other parameters */
};

static int read_step(struct fsm *f, struct apply *a, struct slice encoded, struct old_run *old) {
    struct workflow *w = &old->workflow;
    size_t i = w->graph.count;
    struct record_run_step step;
    struct record_batch batch;
    struct record_job rec;
    int r;

    if (record_decode(&record_shape_run_step, encoded, &step, NULL) < 0 ||
        !step_graph_add(&w->graph, step.name))
        return ERR_CORRUPT;
    for (size_t k = 0; k < step.after.len; k++) {
        if (step.after.data[k] >= i)
            return ERR_CORRUPT;
        w->graph.after[i][step.after.data[k]] = true;
    }
    r = jobs_read_ended(f, a, step.job_seq, &rec);
    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    w->order[i] = (uint8_t) i;
    w->steps[i] =
        (struct workflow_step){.job = rec.spec,
                               .when = step.when,
                               .run_if_cancelled = step.run_if_cancelled,
                               .is_approval = rec.approval.len > 0,
                               .second_person = fsm_approval_of(&rec).second_person,
                               .reused = rec.state == (int32_t) S_COMPLETED ? step.job_seq : 0};
    old->seqs[i] = step.job_seq;
    w->steps[i].origin = record_job_origin(step.job_seq, &rec);
    w->steps[i].resumes = rec.checkpoint_bytes > 0 ? step.job_seq : 0;
    batch = fsm_batch_of(&rec);
    w->steps[i].previous = batch.closed ? step.job_seq : batch.previous;
    for (size_t k = 0; k < i; k++)
        if (old->seqs[k] == batch.for_each)
            w->steps[i].for_each = (uint8_t) (k + 1);
    old->failed[i] = rec.state != (int32_t) S_COMPLETED && rec.skipped != STEP_SKIP(NOT_NEEDED);
    old->cancelled[i] =
        rec.state == (int32_t) S_CANCELLED && rec.skipped == 0 && !record_job_is_rejected(&rec);
    return rec.input_bytes > 0 ? large_input_read(f, step.job_seq, &f->arena, &w->steps[i].job)
                               : fsm_detach(f, &w->steps[i].job);
}

static int read_run(struct fsm *f, struct apply *a, const struct record_job *first,
                    struct old_run *ret) {
    struct slice steps = first->run_steps;
    struct wire_reader fields;
    struct wire_field field;
    int r = fsm_detach(f, &steps);

    *ret = (struct old_run){
        .params = first->params, .tick_s = first->tick_s, .trigger = first->trigger};
    ret->workflow.revision = first->schedule_revision;
    ret->workflow.own_values = first->own_values;
    ret->workflow.last_completed_s = first->last_completed_s;
    ret->workflow.covers = completed_ticks_coverage(f, first);
    if (r == 0)
        r = fsm_detach(f, &ret->params);
    fields = wire_reader_of(steps);
    while (r == 0 && (r = wire_next(&fields, &field)) == 0)
        r = read_step(f, a, field.bytes, ret);
    return MIN(r, 0);
}

/* Marks the steps that are named in @from. Returns 0 or -ENOMEM. */
static int mark_requested(struct fsm *f, const struct step_graph *g, struct slice from, bool *stale,
                          struct fsm_result *res) {
    while (from.len > 0) {
        struct slice name = text_take_word(&from);
        size_t i = step_graph_find(g, name);
        const char *why;

        if (i < g->count) {
            stale[i] = true;
            continue;
        }
        name = text_cut(name, SCHEMA_STEP_NAME_BYTES_MAX);
        why = arena_printf(&f->arena, "from: the workflow has no step named %.*s", (int) name.len,
                           (const char *) name.data);
        if (!why)
            return -ENOMEM;
        refuse(res, why);
        break;
    }
    return 0;
}

/* Returns the name of the step that returns the items of step @i, which is empty if it has none. */
static struct slice source_of(const struct workflow *w, size_t i) {
    return w->steps[i].for_each > 0 ? w->graph.names[w->steps[i].for_each - 1] : slice_of_text("");
}

/* Returns true if step @i of @g and step @was of @old have upstream steps with the same names. */
static bool same_upstream(const struct step_graph *g, size_t i, const struct step_graph *old,
                          size_t was) {
    size_t count = 0;

    for (size_t k = 0; k < old->count; k++)
        count += old->after[was][k];
    for (size_t k = 0; k < g->count; k++) {
        const size_t at = g->after[i][k] ? step_graph_find(old, g->names[k]) : 0;

        if (g->after[i][k] && (at == old->count || !old->after[was][at]))
            return false;
        count -= g->after[i][k];
    }
    return count == 0;
}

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

        gates[i] = old->steps[i].is_approval;
        if (gates[i] && !(exists && w->steps[at].is_approval))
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
                     !same_upstream(&w->graph, i, &old->graph, was);
        for (size_t k = 0; k < w->graph.count; k++)
            rewired[i] = rewired[i] || (w->graph.after[i][k] && rewired[k]);
        if (w->steps[i].is_approval && (rewired[i] || !old->steps[was].is_approval))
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

        gated[i] = now.steps[i].is_approval &&
                   !(exists && w->steps[at].is_approval &&
                     (w->steps[at].second_person || !now.steps[i].second_person));
        for (size_t k = 0; k < now.graph.count; k++)
            gated[i] = gated[i] || (now.graph.after[i][k] && gated[k]);
        if ((gated[i] && exists && w->steps[at].reused == 0) ||
            (now.steps[i].is_approval && adds_condition(&now, i, w)))
            return true;
    }
    return false;
}

/* Decides which steps of @w are reused. The @marked ones are stale. Returns true if any step is
 * stale. */
static bool choose_steps(const struct old_run *old, struct workflow *w, const bool *marked) {
    bool stale[STEP_GRAPH_MAX] = {0}, any = false;

    for (size_t n = 0; n < w->graph.count; n++) {
        size_t i = w->order[n], was = step_graph_find(&old->workflow.graph, w->graph.names[i]);

        stale[i] = marked[i] || was == old->workflow.graph.count ||
                   !slice_equal(source_of(&old->workflow, was), source_of(w, i));
        for (size_t k = 0; k < w->graph.count; k++)
            stale[i] = stale[i] || (w->graph.after[i][k] && stale[k]);
        w->steps[i].previous = stale[i] ? 0 : old->workflow.steps[was].previous;
        w->steps[i].origin = stale[i] ? 0 : old->workflow.steps[was].origin;
        w->steps[i].resumes =
            !stale[i] && !old->params_changed &&
                    same_upstream(&w->graph, i, &old->workflow.graph, was) &&
                    checkpoint_applies(old->workflow.steps[was].job, w->steps[i].job)
                ? old->workflow.steps[was].resumes
                : 0;
        stale[i] = stale[i] || old->failed[was];
        w->steps[i].reused = stale[i] ? 0 : old->workflow.steps[was].reused;
        any = any || stale[i];
    }
    return any;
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
            r = second_person_check_reuse(f, a, w->steps[i].reused, w->revision, old->params, &why);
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
        (void) choose_steps(old, w, stale);
    }
    return 0;
}

/* Stores the steps of the new run in @ret, or a refusal in @res. */
static int plan(struct fsm *f, struct apply *a, const struct item_rerun_workflow *s,
                const struct old_run *old, struct workflow *ret, struct fsm_result *res) {
    const struct schedule_work *w = f->work;
    bool stale[STEP_GRAPH_MAX] = {0};
    int r;

    if (!s->current_definition)
        *ret = old->workflow;
    else if (!workflow_read(f, w->rec.spec, ret))
        return ERR_CORRUPT;
    if (s->current_definition)
        ret->revision = fsm_revision(f, w->rec.earlier_revisions);
    ret->rerun_of = s->run;
    ret->own_values = old->workflow.own_values;
    ret->last_completed_s = old->workflow.last_completed_s;
    ret->covers = old->workflow.covers;
    r = mark_requested(f, &ret->graph, s->from, stale, res);
    if (r < 0 || res->code != FSM_OK)
        return r;
    if (s->current_definition)
        mark_new_approvals(&old->workflow, ret, stale);
    if (s->current_definition && drops_second_person(&old->workflow, ret))
        refuse(res,
               "an approval step of the run requires a second person, but not in the current "
               "definition; rerun it with its own definition, or trigger a new run");
    else if (s->current_definition && !keeps_approvals(&old->workflow, ret))
        refuse(res,
               "the current definition lacks an approval step of the run, or has changed the "
               "dependencies after it; rerun it with its own definition, or trigger a new run");
    else if (!choose_steps(old, ret, stale))
        refuse(res,
               "no step has failed or was cancelled; to run a completed step again, name it "
               "in `from` (--from STEP)");
    else
        r = ask_second_person(f, a, s, old, ret, stale, res);
    if (r < 0 || res->code != FSM_OK)
        return r;
    if (!s->current_definition && bypasses_new_approval(f, w->rec.spec, ret))
        refuse(res,
               "the workflow now requires an approval before a step that would run; rerun it with "
               "the current definition (--current), or trigger a new run");
    else if (w->open_count > 0 && !s->ignore_overlap && w->rec.overlap != (int32_t) OVERLAP(ALLOW))
        refuse(res,
               "another run of the workflow is in progress; try again when it has finished, "
               "or set ignore_overlap to run both at once");
    else if (w->open_count + workflow_new_jobs(ret) > FSM_SCHEDULE_OPEN_MAX)
        refuse(res, "the workflow has too many unfinished jobs; wait until some have finished");
    return res->code == FSM_OK ? workflow_check_secrets(f, ret, res) : 0;
}

static int start(struct fsm *f, struct apply *a, const struct old_run *old,
                 const struct workflow *steps, struct fsm_result *res) {
    struct schedule_work *w = f->work;
    int r;

    res->job_seq = f->next_seq;
    res->first_ordinal = w->rec.next_ordinal;
    res->ordinals = 1;
    w->rerun = true;
    w->rerun_steps = steps;
    w->params = old->params;
    r = schedule_decide(f, a, old->tick_s, old->trigger, REASON(RERUN), /* ignore_overlap= */ true);
    w->rerun = false;
    w->rerun_steps = NULL;
    w->params = (struct slice){0};
    if (r == 0)
        r = schedule_store(f, a, FSM_SCHEDULE_STATE);
    if (r == 0)
        r = steps_link_rerun(f, a, steps->rerun_of, res->job_seq);
    for (uint64_t seq = res->job_seq, end = f->next_seq; r == 0 && seq < end; seq++)
        r = jobs_skip_if_not_needed(f, a, seq);
    return r;
}

static int rerun(struct fsm *f, struct apply *a, const struct item_rerun_workflow *s,
                 const struct record_job *first, struct fsm_schedule *view,
                 struct fsm_result *res) {
    const struct record_schedule *rec = &f->work->rec;
    struct workflow steps;
    struct old_run old;
    int r = read_run(f, a, first, &old);

    if (r == 0)
        r = schedule_load(f, a, view);
    if (r < 0)
        return r;
    if (s->params.len > 0 && f->feature_level >= FSM_TEAMS_LEVEL) {
        old.params_changed = !slice_equal(old.params, s->params);
        old.params = s->params;
    }
    res->version = rec->version;
    if (s->version != 0 && s->version != rec->version)
        res->code = FSM_VERSION_MISMATCH;
    else if (!rec->workflow)
        refuse(res, "the run's schedule no longer has steps");
    else
        r = plan(f, a, s, &old, &steps, res);
    if (r == 0 && res->code == FSM_OK)
        return start(f, a, &old, &steps, res);
    f->work->view = NULL;
    return r;
}

int apply_rerun_workflow(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    static const char unfinished[] = "the run has not finished; wait for it, or cancel it first";
    const struct item_rerun_workflow *s = item;
    struct fsm_schedule *view;
    struct record_job first;
    int r;

    res->job_seq = s->run;
    if (seqmap_get(&f->jobs, s->run))
        return refuse(res, unfinished);
    r = jobs_read_ended(f, a, s->run, &first);
    if (r != 0 || first.run_first != s->run) {
        res->code = FSM_NOT_FOUND;
        return MIN(r, 0);
    }
    res->schedule_seq = first.schedule_seq;
    view = u64map_get(&f->schedules, first.schedule_seq);
    if (first.rerun_as > 0) {
        res->code = FSM_EXISTING;
        res->job_seq = first.rerun_as;
    } else if (steps_are_open(f, s->run, first.run_jobs)) {
        refuse(res, unfinished);
    } else if (!view) {
        refuse(res, "the run's workflow has been deleted");
    }
    return res->code == FSM_OK ? rerun(f, a, s, &first, view, res) : 0;
}
