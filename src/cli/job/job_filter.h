/* The filters that job list, cancel and retry share: options, and what they ask of a node. */
#pragma once

#include "base/arena.h"
#include "cli/common.h"

#include "chronos/v1/job_service.pb-c.h"

/* First in the values of a command that has the group. */
struct job_filter {
    struct cli_common common; /* whose options expect it to be first */
    struct arg_list labels;
    const char *schedule;
    const char *queue;
    const char *contains;
    const char *since;
    const char *until;
    struct arg_list states;
    const char *worker;
};
extern const struct arg_group job_filter_all_options;
extern const struct arg_group job_filter_options; /* without --state and --worker */

/* Returns true if at least one filter was given. */
bool job_filter_is_given(const struct job_filter *f);

/* Into the request, which borrows from @f and @arena. 0 or the exit code after printing why. */
int job_filter_fill(const struct job_filter *f, Chronos__V1__ListJobsRequest *req,
                    struct arena *arena) _must_check_;
/* Whether all nodes know what is asked. 0 or the exit code after printing why. */
int job_filter_check(struct client *c, const Chronos__V1__ListJobsRequest *req) _must_check_;
