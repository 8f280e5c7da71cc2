/* Decides which schedules one `schedule apply` owns (ADR-0097).
 *
 * A schedule belongs to the name of its source. A definition needs --take-over to change the
 * schedule of another owner, and a prune deletes only schedules of the files' own names. No
 * decision depends on a path or on a number of schedules. Thread: the caller's. */
#pragma once

#include "cli/apply/schedule_files.h"
#include "cli/apply/schedule_plan.h"

/* The command line, with its files. */
struct apply_request {
    struct schedule_files files;
    const struct arg_list *labels;
    bool check, take_over;
};

/* One try to apply the files. If another client interferes, the command starts a new round. */
struct apply_round {
    const struct apply_request *request;
    struct arena *arena;
    struct schedule_list wanted; /* a copy of the definitions, by name */
    struct schedule_plan_options plan;
};

/* Sets the callbacks of @round's plan. */
void by_source_start(struct apply_round *round);
