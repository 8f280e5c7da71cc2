/* Reads and follows the runs of workflows. In these functions, @name is the id of a run or of one
 * of its jobs, or the name of a workflow, which selects its newest run. They return 0, or the exit
 * code after printing the error. Thread: the caller's. */
#pragma once

#include "cli/call/common.h"
#include "lib/job/job_id.h"

#include "chronos/v1/schedule_service.pb-c.h"

/* Reads a run. The caller owns *ret, which has a run with at most STEP_GRAPH_MAX steps. */
int workflow_fetch(struct client *c, const char *name, Chronos__V1__RunResponse **ret) _must_check_;

/* Finds the job of @step. If @step is NULL, it chooses the step whose output is the most useful,
 * and names it on standard error. */
int workflow_find_job(struct client *c, const char *name, const char *step,
                      char ret[JOB_ID_BYTES_MAX]) _must_check_;

/* Shows the run until it has finished. Returns EXIT_CODE_FAILED if it did not complete. */
int workflow_follow(struct client *c, const char *name, uint32_t output) _must_check_;

extern const struct arg_command cmd_workflow_list, cmd_workflow_approvals, cmd_workflow_review,
    cmd_workflow_approve, cmd_workflow_reject;
