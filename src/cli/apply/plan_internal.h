/* The data that the stages of a plan share. See schedule_plan.h.
 *
 * Invariant: the steps start with one for each schedule of `wanted`, followed by one for each
 * schedule of `pruned`, in the order of those lists. */
#pragma once

#include "cli/apply/schedule_plan.h"
#include "cli/call/job_host.h"

enum action { ACTION_NONE, ACTION_CREATE, ACTION_UPDATE, ACTION_DELETE };

/* The action for one schedule. */
struct step {
    enum action action;
    const char *name;
    const char *old_name; /* if it is renamed; otherwise NULL */
    /* For messages, such as "crontab:7: NAME". A name that an import generates is in no file. */
    const char *label;
    Chronos__V1__ScheduleSpec *spec;     /* NULL for a deletion */
    const char *const *step_places;      /* of the steps of a workflow; otherwise NULL */
    char *new_source;                    /* to be recorded after the deletions; otherwise NULL */
    uint64_t version;                    /* of the stored schedule, or 0 if there is none */
    const char *differences;             /* "cron, job.command" */
    int64_t run_before_ms, run_after_ms; /* next runs; 0 = none */
    int64_t postponed_tick_ms;           /* of the stored schedule, if it is redefined */
    uint32_t depth;                      /* see schedule_order() */
    struct schedule_change *changes;
    enum schedule_pause pause; /* the new state, or SCHEDULE_PAUSE_UNSAID if it does not change */
    bool redefined;            /* more than its pause changes */
    bool hides_upstreams;      /* in a dry run: the token cannot see all its upstream schedules */
    bool failed;
};

struct plan {
    const struct schedule_plan_options *o;
    struct client *client;
    struct job_hosts hosts;
    struct arena *arena;
    const struct schedule_list *wanted; /* by name */
    struct schedule_list pruned;        /* the stored schedules to delete, by name */
    struct step *steps;                 /* in the arena */
    size_t count, capacity;
    bool is_rejected;     /* by the guard */
    bool has_conflict;    /* a change failed, because its schedule was changed or deleted */
    size_t partly_hidden; /* schedules with values that the token cannot compare */
    int worst;            /* the exit code of the first change that failed */
};

/* Functions that return an int return 0, or the exit code after printing the error. */

/* plan_steps.c */
/* Adds the step for the definition @i of `wanted`. */
int plan_add_definition(struct plan *p, size_t i) _must_check_;
/* Adds a step for each schedule that the prune deletes. */
int plan_add_deletions(struct plan *p) _must_check_;
size_t plan_count(const struct plan *p, enum action a);
/* Prints a node's error with the line of the workflow's step that it names, or else with the line
 * of the schedule. Returns the exit code. */
int plan_fail(struct plan *p, const struct step *s, const struct client_error *e) _must_check_;

/* plan_graph.c */
/* Checks the dependencies as they will be after the plan, and sets the depth of each step. */
int plan_order(struct plan *p) _must_check_;

/* plan_print.c */
void plan_print_table(const struct plan *p);
void plan_print_json(const struct plan *p);
void plan_print_warnings(const struct plan *p);

/* plan_execute.c */
/* Makes the changes. Sets `worst` if one fails, and *ret_raced of the options. */
void plan_execute(struct plan *p);
