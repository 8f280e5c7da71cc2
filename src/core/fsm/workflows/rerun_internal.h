/* The parts of workflow_rerun.c that level_9_reruns.c shares. Thread: the loop. */
#pragma once

#include "core/fsm/workflows/workflows_shared.h"

#define RERUN_NOTHING_STALE                                                                        \
    "no step has failed or was cancelled; to run a completed step again, name it in `from` "       \
    "(--from STEP)"
#define RERUN_NEW_APPROVAL                                                                         \
    "the workflow now requires an approval before a step that would run; rerun it with the "       \
    "current definition (--current), or trigger a new run"

/* The run to repeat. Its slices are in the arena. */
struct old_run {
    struct workflow workflow; /* `reused` is set for each completed step */
    bool failed[STEP_GRAPH_MAX];
    bool cancelled[STEP_GRAPH_MAX]; /* and neither skipped nor rejected */
    bool withheld[STEP_GRAPH_MAX];  /* from level 10 on: an approval that was not given */
    uint64_t seqs[STEP_GRAPH_MAX];
    struct slice params;
    int64_t tick_s;
    uint64_t trigger;
    bool params_changed; /* the rerun has other parameters */
};

/* Returns true if step @i of @g and step @was of @old have upstream steps with the same names. */
bool rerun_same_upstream(const struct step_graph *g, size_t i, const struct step_graph *old,
                         size_t was);
/* Decides which steps of @w are reused. The @marked ones are stale. Returns true if any step is
 * stale. */
bool rerun_choose_steps(const struct old_run *old, struct workflow *w, const bool *marked);

/* Completes the plan @w of the rerun @s by the rules of levels 9 and lower, or stores a refusal in
 * @res. The request has marked the @stale steps. Returns 0 or a negative error. */
int level_9_plan_rerun(struct fsm *f, struct apply *a, const struct item_rerun_workflow *s,
                       const struct old_run *old, struct workflow *w, bool *stale,
                       struct fsm_result *res) _must_check_;
