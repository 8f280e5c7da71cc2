/* The plan of `schedule apply` and `schedule import`: compares definitions with the stored
 * schedules, prints the differences, and applies them. Nothing changes unless the whole plan is
 * valid. The caller decides who owns a schedule. Thread: the caller's. */
#pragma once

#include "cli/apply/prune_guard.h"
#include "cli/call/schedule_calls.h"

/* What a definition in a file may do to the stored schedule of the same name, from most to least.
 */
enum schedule_claim {
    SCHEDULE_CLAIM_OWN,       /* change it, and record the file as its source */
    SCHEDULE_CLAIM_TAKE_OVER, /* the same, but the plan shows that it had another owner */
    SCHEDULE_CLAIM_EDIT,      /* change it with a warning; it keeps its owner */
    SCHEDULE_CLAIM_NONE,
};

struct schedule_plan_options {
    const struct cli_common *common;
    bool dry_run;
    bool check_only;               /* only report errors; do not print or apply the plan */
    bool only_print;               /* print the plan, which the caller applies later */
    bool quiet;                    /* do not print the plan as a table */
    bool prune;                    /* delete the schedules that have no definition */
    const struct arg_list *labels; /* prune only schedules with these labels; NULL = all */
    bool paused;                   /* create new schedules paused */
    struct prune_guard *guard;     /* may reject the plan for its deletions; NULL = none */
    /* If not NULL, receives whether another client has changed the schedules at the same time. */
    bool *ret_raced;
    bool repeats;        /* the caller starts again after a race, so the JSON is not printed then */
    size_t *ret_changes; /* if not NULL, receives the number of schedules that the plan changes */

    /* Each callback may be NULL, and receives `arg`. */
    void *arg;
    /* Returns 0, or the exit code after printing the error. */
    int (*before_plan)(void *arg, struct client *client);
    /* Returns the stored name of the schedule @name if it is to be renamed, or else NULL. */
    const char *(*old_name)(void *arg, const char *name);
    /* Returns what the file @source may do to @stored. If NULL, the claim is SCHEDULE_CLAIM_OWN. */
    enum schedule_claim (*claim)(void *arg, const Chronos__V1__Schedule *stored,
                                 const char *source);
    /* Returns true if the prune deletes @stored, which has no definition. */
    bool (*may_prune)(void *arg, const Chronos__V1__Schedule *stored);
    /* Appends the schedules that are left behind to the list @json. */
    void (*list_left)(void *arg, struct buf *json);
    /* Prints warnings after a valid plan, also in a dry run. */
    void (*warn)(void *arg);
};

/* Like schedule_each(), but may omit the schedules that are not in @l, unless @l is NULL. */
int schedule_each_of(struct client *client, const struct schedule_list *l,
                     int (*each)(void *arg, const Chronos__V1__Schedule *s),
                     void *arg) _must_check_;
/* Prints the plan for the definitions @l, and applies it unless this is a dry run. Modifies the
 * definitions. Returns the exit code. */
int schedule_carry_out(const struct schedule_plan_options *o, const struct schedule_list *l,
                       struct arena *arena) _must_check_;
