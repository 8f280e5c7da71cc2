/* See approval_warnings.h. */
#include "server/api/workflows/approval_warnings.h"

#include "base/patterns.h"
#include "core/fsm/access/logins.h"
#include "core/fsm/workflows/approval.h"
#include "lib/job/job_id.h"
#include "lib/job/job_payload.h"
#include "lib/schedule/step_graph.h"
#include "server/api/access/access.h"
#include "server/api/schedules/schedule_rpc.h"

#include <string.h>

#define RULE(x) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_##x
#define NAMES_SHOWN 5

/* ---- definitions ----------------------------------------------------------------------------- */

static bool is_approval(const Chronos__V1__Step *s) {
    return s->job && s->job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL;
}

/* Returns true if a step of @spec can start only after the step @name has completed. */
static bool guards_a_step(const Chronos__V1__ScheduleSpec *spec, const char *name) {
    for (size_t i = 0; i < spec->n_steps; i++) {
        const Chronos__V1__Step *s = spec->steps[i];

        for (size_t k = 0; k < s->n_after; k++)
            if (s->when != RULE(ALL_DONE) && s->when != RULE(ANY_FAILED) &&
                strcmp(s->after[k], name) == 0)
                return true;
    }
    return false;
}

char *approval_warnings_unused(struct api *a, const Chronos__V1__ScheduleSpec *spec) {
    const char *names = "";
    size_t count = 0;

    for (size_t i = 0; names && i < spec->n_steps; i++) {
        const char *name = spec->steps[i]->name;

        if (is_approval(spec->steps[i]) && !guards_a_step(spec, name) && count++ < NAMES_SHOWN)
            names = arena_printf(&a->scratch, "%s%s%s", names, count > 1 ? ", " : "", name);
    }
    if (count == 0 || !names)
        return NULL;
    return arena_printf(&a->scratch,
                        "the approval %s %s%s %s no step, because no step needs %s to succeed; add "
                        "%s to \"after\" of each step that must wait, with the rule all_success",
                        count > 1 ? "steps" : "step", names, count > NAMES_SHOWN ? " and more" : "",
                        count > 1 ? "guard" : "guards", count > 1 ? "them" : "it",
                        count > 1 ? "them" : "it");
}

static const char *queue_of(const Chronos__V1__Step *s) {
    return s->job && s->job->queue[0] != '\0' ? s->job->queue : SCHEMA_JOB_SPEC_QUEUE_DEFAULT;
}

/* Returns an approval step of @spec if only such steps keep it out of the scope of @t, or NULL. */
static const Chronos__V1__Step *hiding_step(const struct fsm_token *t,
                                            const Chronos__V1__ScheduleSpec *spec) {
    const Chronos__V1__Step *found = NULL;
    bool has_job = false;

    if (t->role == FSM_ROLE_WORKER || t->queues[0] == '\0' ||
        (t->schedules[0] != '\0' && !patterns_have(t->schedules, slice_of_text(spec->name))))
        return NULL;
    for (size_t i = 0; i < spec->n_steps; i++) {
        const bool covered = access_sees_queue(t, queue_of(spec->steps[i]));

        if (!covered && !is_approval(spec->steps[i]))
            return NULL;
        has_job = has_job || !is_approval(spec->steps[i]);
        if (!covered && !found)
            found = spec->steps[i];
    }
    return has_job ? found : NULL;
}

/* The text names no token, because only admins may list tokens. */
char *approval_warnings_hidden(struct api *a, const Chronos__V1__ScheduleSpec *spec) {
    const struct fsm *f = replica_fsm(a->replica);
    const struct fsm_login_rule *rules[FSM_LOGIN_RULES_MAX];
    const Chronos__V1__Step *step = NULL;
    size_t count = 0;

    for (size_t i = 0; i < spec->n_steps; i++)
        count += is_approval(spec->steps[i]);
    if (count == 0)
        return NULL;
    count = fsm_login_rules(f, rules);
    for (size_t i = 0; !step && i < count; i++)
        step = hiding_step(rules[i]->grant, spec);
    for (const struct fsm_token *t = fsm_token_first(f); !step && t; t = t->next)
        if (fsm_token_good(f, t, replica_wall(a->replica).ms))
            step = hiding_step(t, spec);
    if (!step)
        return NULL;
    return arena_printf(&a->scratch,
                        "the queue %s of the approval step %s hides this workflow and its failures "
                        "from a token or login rule that covers all its jobs; give the step one of "
                        "that team's queues, and add it to the scope of the approvers",
                        queue_of(step), step->name);
}

/* Marks the steps of the valid definition @spec that complete only if a second person approves, and
 * stores its graph in @g, which must be empty. Returns true if there are any. */
static bool mark_controlled(const Chronos__V1__ScheduleSpec *spec, struct step_graph *g,
                            bool ret[STEP_GRAPH_MAX]) {
    uint8_t order[STEP_GRAPH_MAX];
    bool any = false;
    size_t faulty;

    if (step_graph_read(spec->steps, spec->n_steps, g, &faulty, &(struct errtext){0}) != 0)
        return false;
    for (size_t n = 0, count = step_graph_sort(g, order); n < count; n++) {
        const size_t i = order[n];

        ret[i] = job_payload_needs_second_person(spec->steps[i]->job);
        for (size_t k = 0; spec->steps[i]->when == RULE(ALL_SUCCESS) && k < g->count; k++)
            ret[i] = ret[i] || (g->after[i][k] && ret[k]);
        any = any || ret[i];
    }
    return any;
}

char *approval_warnings_weakened(struct api *a, const Chronos__V1__ScheduleSpec *old,
                                 const Chronos__V1__ScheduleSpec *spec) {
    bool was[STEP_GRAPH_MAX] = {0}, is[STEP_GRAPH_MAX] = {0}, keeps_some;
    struct step_graph before = {0}, now = {0};

    if (!old || !mark_controlled(old, &before, was))
        return NULL;
    keeps_some = mark_controlled(spec, &now, is);
    for (size_t i = 0; i < before.count; i++) {
        const size_t at = step_graph_find(&now, before.names[i]);
        const bool is_gate = job_payload_needs_second_person(old->steps[i]->job);

        if (is_gate &&
            (at < now.count ? !job_payload_needs_second_person(spec->steps[at]->job) : !keeps_some))
            return arena_printf(&a->scratch,
                                "this change removes second_person from step %s, so later runs do "
                                "not need that approval by a second person",
                                old->steps[i]->name);
    }
    for (size_t i = 0; i < now.count; i++) {
        const size_t at = step_graph_find(&before, now.names[i]);

        if (at < before.count && was[at] && !is[i])
            return arena_printf(
                &a->scratch,
                "this change lets step %s start without an approval by a second "
                "person; if that is not intended, restore its \"after\" and \"when\"",
                spec->steps[i]->name);
    }
    return NULL;
}

/* ---- undecided steps ------------------------------------------------------------------------- */

/* Inserts @run into the ascending list @runs of @count runs, and returns the new count. The list
 * keeps one run more than is shown. */
static size_t keep_oldest(uint64_t runs[NAMES_SHOWN + 2], size_t count, uint64_t run) {
    size_t i = 0;

    while (i < count && runs[i] < run)
        i++;
    if (i < count && runs[i] == run)
        return count;
    memmove(runs + i + 1, runs + i, (count - i) * sizeof(*runs));
    runs[i] = run;
    return MIN(count + 1, (size_t) NAMES_SHOWN + 1);
}

char *approval_warnings_undecided(struct api_call *call, const char *change, uint64_t schedule_seq,
                                  const char *queue) {
    _cleanup_(arena_done) struct arena own = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};
    struct fsm *f = replica_fsm(call->api->replica);
    struct arena *arena = &call->api->scratch;
    const struct u64map_slot *slot;
    uint64_t runs[NAMES_SHOWN + 2];
    const char *ids = "";
    size_t count = 0;

    for (size_t pos = 0; (slot = u64map_next(fsm_approvals(f), &pos));) {
        const struct fsm_job *j = slot->value;
        struct record_job job;

        /* Avoid reading the steps of other schedules, and those of runs too new to be listed. */
        if ((schedule_seq != 0 && j->schedule_seq != schedule_seq) ||
            (count > NAMES_SHOWN && j->seq >= runs[NAMES_SHOWN]))
            continue;
        arena_clear(&own);
        if (fsm_read_job_flat(f, j->seq, &own, &job) == 0 &&
            (!queue || slice_is(job.queue, queue)) && access_sees_job(access_token(call), &job))
            count = keep_oldest(runs, count, job.run_first);
    }
    for (size_t i = 0; ids && i < MIN(count, (size_t) NAMES_SHOWN); i++) {
        char id[JOB_ID_BYTES_MAX];

        job_id_format(runs[i], id);
        ids = arena_printf(arena, "%s%s%s", ids, i > 0 ? ", " : "", id);
    }
    if (count == 0 || !ids)
        return NULL;
    if (count == 1)
        return arena_printf(
            arena,
            "run %s can still be approved despite the %s, and its later steps can then "
            "run; to prevent that, use \"chronos workflow cancel %s\"",
            ids, change, ids);
    return arena_printf(
        arena,
        "runs %s%s can still be approved despite the %s, and their later steps can then "
        "run; to prevent that, use \"chronos workflow cancel RUN\" for each run",
        ids, count > NAMES_SHOWN ? " and more" : "", change);
}

char *approval_warnings_tightened(struct api_call *call, uint64_t seq,
                                  const Chronos__V1__ScheduleSpec *old,
                                  const Chronos__V1__ScheduleSpec *spec) {
    bool was[STEP_GRAPH_MAX] = {0}, is[STEP_GRAPH_MAX] = {0}, is_stricter = false;
    struct step_graph before = {0}, now = {0};
    const char *runs;

    if (!old || !mark_controlled(spec, &now, is))
        return NULL;
    (void) mark_controlled(old, &before, was);
    for (size_t i = 0; i < now.count; i++) {
        const size_t at = step_graph_find(&before, now.names[i]);

        is_stricter = is_stricter || (is[i] && at < before.count && !was[at]);
    }
    runs = is_stricter ? approval_warnings_undecided(call, "change", seq, /* queue= */ NULL) : NULL;
    return runs ? arena_printf(&call->api->scratch,
                               "the new requirement of a second person applies only to later "
                               "runs: %s",
                               runs)
                : NULL;
}
