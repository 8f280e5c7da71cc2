/* Job model: approval steps (docs/guide/workflows.md). Part of job_model.h. */
#pragma once

#include "chronos/internal/v1/command.pb-c.h"

#include <stdbool.h>

#define JM_APPROVAL_LEVEL 8

struct job_model;
struct jm_graph;
struct jm_job;
struct jm_run;

/* The accepted decision on a step. All fields are 0 if there is none. */
struct jm_decision {
    uint64_t index;
    uint64_t by, value; /* hashes */
    bool reject;
};

bool jm_approval_is_open(const struct jm_job *j);
/* Opens the steps whose rule the current entry has met. */
void jm_approvals_open(struct job_model *m);
/* Returns an enum fsm_code. */
int jm_decide(struct job_model *m, const Chronos__Internal__V1__DecideApproval *x);
void jm_approvals_count_run(struct job_model *m, const struct jm_run *run);
/* Returns true if the current definition @g may rerun @old. */
bool jm_keeps_approvals(const struct jm_run *old, const struct jm_graph *g);
/* Returns true if step @i of @g is an approval to which the decision in @old does not apply. */
bool jm_asks_anew(const struct jm_run *old, const struct jm_graph *g, size_t i);
/* Returns true if the planned @rerun repeats a step that the definition @now puts after a new
 * approval. */
bool jm_bypasses_approval(const struct jm_graph *rerun, const struct jm_graph *now);
