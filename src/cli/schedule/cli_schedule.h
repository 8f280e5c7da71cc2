/* The schedule commands, and the plans of `apply` and `import`. Thread: the caller's. */
#pragma once

#include "cli/call/schedule_calls.h"
#include "cli/view/schedule_view.h"

extern const struct arg_command cmd_schedule_create;
extern const struct arg_command cmd_schedule_update;
extern const struct arg_command cmd_schedule_rename;
extern const struct arg_command cmd_schedule_get;
extern const struct arg_command cmd_schedule_list;
extern const struct arg_command cmd_schedule_delete;
extern const struct arg_command cmd_schedule_pause;
extern const struct arg_command cmd_schedule_resume;
extern const struct arg_command cmd_schedule_trigger;
extern const struct arg_command cmd_schedule_backfill;
extern const struct arg_command cmd_schedule_preview;
extern const struct arg_command cmd_schedule_describe;
extern const struct arg_command cmd_schedule_history;
extern const struct arg_command cmd_schedule_missed;
extern const struct arg_command cmd_schedule_revisions;
extern const struct arg_command cmd_schedule_diff;
extern const struct arg_command cmd_schedule_rollback;
extern const struct arg_command cmd_schedule_apply;

/* Print "key: old -> new" for each change, indented. */
void schedule_print_changes(const struct schedule_change *first);
/* Warns if the new definition @spec drops the run of @postponed_tick_ms, which is 0 if the stored
 * schedule has no postponed run. */
void schedule_warn_of_dropped_run(const Chronos__V1__ScheduleSpec *spec, int64_t postponed_tick_ms);
/* Appends a JSON object for each change to the list @out. */
void schedule_changes_as_json(const struct schedule_change *first, struct buf *out);
/* Reads the definition that the revision @number of the schedule @name had into @arena. Returns 0,
 * or the exit code after printing the error. */
int schedule_read_revision(const struct cli_common *common, const char *name, const char *number,
                           struct arena *arena, Chronos__V1__ScheduleSpec **ret) _must_check_;
/* Print the runs of the 24 hours that begin at @from_ms: of schedule @name, or when it is NULL of
 * all with @labels. Returns the exit code. */
int schedule_print_agenda(const struct cli_common *common, const char *name,
                          const struct arg_list *labels, int64_t from_ms) _must_check_;

/* What a definition in a file may do to the stored schedule of the same name, from most to least.
 */
enum schedule_claim {
    SCHEDULE_CLAIM_OWN,       /* change it, and record the file as its source */
    SCHEDULE_CLAIM_TAKE_OVER, /* the same, but the plan shows that it had another owner */
    SCHEDULE_CLAIM_MOVED,     /* change it; only a prune records the new source */
    SCHEDULE_CLAIM_EDIT,      /* change it with a warning; it keeps its owner */
    SCHEDULE_CLAIM_MATCH,     /* only equal it */
    SCHEDULE_CLAIM_NONE,
};

/* What apply and import do with the definitions they have read. */
struct schedule_plan_options {
    const struct cli_common *common;
    bool dry_run;
    bool check_only;               /* tell what is refused; show and change nothing */
    bool only_print;               /* show the plan, which the caller applies later */
    bool quiet;                    /* do not print the plan as a table */
    bool prune;                    /* delete what is not among them */
    const struct arg_list *labels; /* prune only schedules with these; NULL = all */
    bool paused;                   /* those that are created begin so */
    /* Which of those @prune may delete; NULL = all. */
    bool (*may_prune)(void *arg, const Chronos__V1__Schedule *stored);
    /* These may be NULL. The first returns 0, or the exit code after printing the error.
     * @knows_sources is true if the cluster records ScheduleSpec.source. */
    int (*before_plan)(void *arg, struct client *client, bool knows_sources);
    int (*after_plan)(void *arg); /* Returns the same as before_plan. */
    void (*before_changes)(void *arg, struct client *client);
    /* Prints the lines of the plan for schedules that are left behind, or appends them to @json. */
    void (*show_left)(void *arg, struct buf *json);
    /* If not NULL, receives whether another client has changed the schedules at the same time. */
    bool *ret_raced;
    bool repeats; /* the caller starts again after a race, so the JSON is not printed then */
    /* Returns the stored name of the schedule @name if it is to be renamed, or else NULL. May be
     * NULL. */
    const char *(*old_name)(void *arg, const char *name);
    /* Returns what the file @source may do to @stored. If NULL, the claim is SCHEDULE_CLAIM_OWN. */
    enum schedule_claim (*claim)(void *arg, const Chronos__V1__Schedule *stored,
                                 const char *source);
    void *arg;
    size_t *ret_changes; /* if not NULL, receives the number of schedules that the plan changes */
};

/* How many others in the list, which is by name, come before each, one after the other. 0; 1: there
 * is a circle, and *reterr has it in words. */
int schedule_order(const struct schedule_list *l, struct arena *arena, uint32_t **ret_depths,
                   struct errtext *reterr) _must_check_;
/* Returns 0, or 1 with *reterr if the dependencies in @l connect too many schedules. */
int schedule_check_groups(const struct schedule_list *l, struct arena *arena,
                          struct errtext *reterr) _must_check_;

/* Like schedule_each(), but may omit the schedules that are not in @l, unless @l is NULL. */
int schedule_each_of(struct client *client, const struct schedule_list *l,
                     int (*each)(void *arg, const Chronos__V1__Schedule *s),
                     void *arg) _must_check_;
/* Show what would change, and change it unless dry_run. Returns the exit code. */
int schedule_carry_out(const struct schedule_plan_options *o, const struct schedule_list *l,
                       struct arena *arena) _must_check_;
