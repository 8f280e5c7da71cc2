/* The input of the rules that decide which schedules one `schedule apply` owns. The rules are
 * either those of by_source.h or those of edition 1. Thread: the caller's. */
#pragma once

#include "cli/apply/schedule_files.h"
#include "cli/apply/schedule_plan.h"

/* The command line, with its files. */
struct apply_request {
    struct schedule_files files;
    const struct arg_list *labels;
    bool prune, check, all, take_over;
};

/* One try to apply the files. If another client interferes, the command starts a new round. */
struct apply_round {
    const struct apply_request *request;
    struct arena *arena;
    struct schedule_list wanted;       /* a copy of the definitions, by name */
    struct schedule_plan_options plan; /* The rules set its callbacks. */
};

/* Returns true if @stored has all the @labels of --label. */
bool apply_selects(const struct arg_list *labels, const Chronos__V1__Schedule *stored);
