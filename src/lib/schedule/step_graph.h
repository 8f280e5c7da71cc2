/* The dependency graph of a workflow's steps. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/schedule.pb-c.h"

#define STEP_GRAPH_MAX SCHEMA_SCHEDULE_SPEC_STEPS_ITEMS_MAX

/* Steps are identified by their position. A zeroed struct is an empty graph. */
struct step_graph {
    size_t count;
    struct slice names[STEP_GRAPH_MAX];         /* borrowed */
    bool after[STEP_GRAPH_MAX][STEP_GRAPH_MAX]; /* after[i][k]: step i depends on step k */
    bool is_approval[STEP_GRAPH_MAX];
};

/* Returns the position of the step @name, or g->count if there is none. */
size_t step_graph_find(const struct step_graph *g, struct slice name);
/* Appends a step. Returns false if the graph is full or already has a step with this name. */
bool step_graph_add(struct step_graph *g, struct slice name) _must_check_;
/* Makes step @i depend on the step @name. Returns false if there is no such step. */
bool step_graph_link(struct step_graph *g, size_t i, struct slice name) _must_check_;
/* Stores the positions in @ret so that each step comes after its upstream steps, and otherwise as
 * early as its position allows. Returns their number, which is less than g->count if there is a
 * cycle. */
size_t step_graph_sort(const struct step_graph *g, uint8_t ret[STEP_GRAPH_MAX]);

/* Returns true if step @i, which has the DependencyRule @when, is mixed: it tolerates or awaits
 * failures, and depends on both an approval step and another kind of step. It is then ambiguous
 * whether the step may start after a rejection. */
bool step_graph_is_mixed(const struct step_graph *g, size_t i, int32_t when);

/* Checks that there are not too many @steps, that their names are unique, and that their
 * dependencies exist and form no cycle. Returns 0, or 1 with the position of a faulty step in
 * *ret_step. *reterr then starts with the field of that step, such as "after: ". */
int step_graph_check(Chronos__V1__Step *const *steps, size_t count, size_t *ret_step,
                     struct errtext *reterr) _must_check_;
/* Adds @steps to the empty graph @g. Returns like step_graph_check(), but accepts a cycle. */
int step_graph_read(Chronos__V1__Step *const *steps, size_t count, struct step_graph *g,
                    size_t *ret_step, struct errtext *reterr) _must_check_;
