/* What the schedule commands share: calls, words, printing. Thread: the caller's. */
#pragma once

#include "cli/common.h"
#include "cli/specfile/schedule_yaml.h"

#include "chronos/v1/schedule_service.pb-c.h"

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
extern const struct arg_command cmd_schedule_apply;
extern const struct arg_command cmd_schedule_export;
extern const struct arg_command cmd_schedule_import;

/* Memory of one command: the largest file with what becomes of it. */
#define SCHEDULE_ARENA_BYTES ((size_t) 1024 * 1024 * 1024)

/* Calls whose repetition needs thought: one that took effect although its answer was lost is no
 * failure. As cli_try; *ret_reply may be NULL on success when the answer was lost. */
int schedule_try_get(struct client *c, const char *name, Chronos__V1__ScheduleResponse **ret,
                     struct client_error *reterr) _must_check_;
int schedule_try_create(struct client *c, Chronos__V1__ScheduleSpec *spec, bool paused,
                        const char *key, Chronos__V1__ScheduleResponse **ret,
                        struct client_error *reterr) _must_check_;
int schedule_try_update(struct client *c, Chronos__V1__ScheduleSpec *spec, uint64_t version,
                        Chronos__V1__ScheduleResponse **ret,
                        struct client_error *reterr) _must_check_;
int schedule_try_delete(struct client *c, const char *name, uint64_t version, bool cancel_open_runs,
                        struct client_error *reterr) _must_check_;
/* As cli_try. The caller owns *ret. */
int schedule_try_rename(struct client *c, const char *name, const char *new_name,
                        Chronos__V1__ScheduleResponse **ret,
                        struct client_error *reterr) _must_check_;

/* Pause it until it is resumed, or resume it. As cli_try. */
int schedule_try_pause(struct client *c, const char *name, bool paused,
                       struct client_error *reterr) _must_check_;
/* Whether it has a pause of its own. UNSAID: the pause of the whole cluster hides that. */
enum schedule_pause schedule_own_pause(const Chronos__V1__Schedule *s);

/* Which schedules a command is about. */
struct schedule_filter {
    const struct arg_list *labels; /* KEY=VALUE texts; NULL = all */
    const char *prefix;            /* of the name; NULL = all */
    const char *search;            /* text in the name, host or command; NULL = all */
    bool only_paused, only_alarmed, only_unwell;
    int64_t next_before_ms; /* 0 = no bound */
    bool stale;
};

/* Call @each with all schedules that pass, by name, until it returns other than 0.
 * 0; what @each returned; an exit code after printing why. */
int schedule_each(struct client *c, const struct schedule_filter *f,
                  int (*each)(void *arg, const Chronos__V1__Schedule *s), void *arg) _must_check_;

/* Returns the node's assessment. For a node older than 0.4.0, derives it from the other fields. */
Chronos__V1__HealthReason schedule_health(const Chronos__V1__Schedule *s);
/* Returns true if the last run failed, or if due runs do not happen. */
bool schedule_is_broken(const Chronos__V1__Schedule *s);
/* Returns true if the schedule is failing because due runs do not happen. */
bool schedule_is_stalled(const Chronos__V1__Schedule *s);
/* Returns true if an open run has missed only its longer_than deadline. */
bool schedule_run_is_only_long(const Chronos__V1__RunOutcome *r);
/* Describes the failures of a failing schedule: "3 runs failed in a row since ...". Returns @out.
 */
#define SCHEDULE_FAILURES_BYTES 256
const char *schedule_failures_text(const Chronos__V1__Schedule *s,
                                   char out[SCHEDULE_FAILURES_BYTES]);
#define SCHEDULE_RUN_TEXT_BYTES 160
/* "ok", "exit code 3", "exit code 3 on web2", "exit code 3 in step dump", "running". Returns @out.
 */
const char *schedule_run_text(const Chronos__V1__RunOutcome *r, char *out, size_t bytes);
const char *schedule_run_colour(const Chronos__V1__RunOutcome *r);
/* How long it took; "-" for NULL and what never began or goes on. */
const char *schedule_took_text(const Chronos__V1__RunOutcome *r, char out[32]);
/* Of an open one that has broken a promise: "the run of ..., job j12 has not ended in time".
 * Returns @out. */
const char *schedule_late_text(const Chronos__V1__RunOutcome *r, char *out, size_t bytes);
/* Which promises were broken: ", began late, took long"; "" = none. @p may be NULL. */
const char *schedule_broken_text(const Chronos__V1__Promises *p, char out[64]);
/* Returns when a run of @s last completed, or 0 if no success is known. */
int64_t schedule_last_success_ms(const Chronos__V1__Schedule *s);
/* Returns that time as text, or "none". */
const char *schedule_last_success_text(const Chronos__V1__Schedule *s, char out[32]);
/* What `get` says of its runs. */
void schedule_print_runs(const Chronos__V1__Schedule *s);

/* "active", "paused", "alarm" or "finished"; never NULL. */
const char *schedule_state(const Chronos__V1__Schedule *s);
const char *schedule_state_colour(const Chronos__V1__Schedule *s);
/* The expressions, with "; " between them, cut to @bytes. Returns @out. */
const char *schedule_expressions(const Chronos__V1__ScheduleSpec *spec, char *out, size_t bytes);
/* Returns the command of the schedule, or a text such as "2 steps: dump, verify", cut to @bytes. */
const char *schedule_command_text(const Chronos__V1__ScheduleSpec *spec, char *out, size_t bytes);
/* "after backup, sync", cut to @bytes. Returns @out; as that below. */
#define SCHEDULE_AFTER_BYTES 512
const char *schedule_after_text(const Chronos__V1__ScheduleSpec *spec, char *out, size_t bytes);
/* The time of its next run, or what it follows. */
const char *schedule_next_text(const Chronos__V1__Schedule *s, char *out, size_t bytes);
/* Whether the tick's job was created or waits, in words. */
const char *schedule_outcome_text(const Chronos__V1__TickOutcome *t);

/* Print one schedule with all its fields, in the form asked for. Returns the exit code. */
int schedule_print(const Chronos__V1__Schedule *s, uint32_t output) _must_check_;
/* Print "key: old -> new" for each change, indented. */
void schedule_print_changes(const struct schedule_change *first);
/* Print the runs of the 24 hours that begin at @from_ms: of schedule @name, or when it is NULL of
 * all with @labels. Returns the exit code. */
int schedule_print_agenda(const struct cli_common *common, const char *name,
                          const struct arg_list *labels, int64_t from_ms) _must_check_;
/* The columns and rows of outcomes, newest first or as they come. */
#define SCHEDULE_TICK_COLUMNS 6
extern const struct table_column schedule_tick_columns[SCHEDULE_TICK_COLUMNS];
void schedule_tick_row(struct table *t, const Chronos__V1__TickOutcome *o);

/* A whole file, "-" = standard input, with a NUL behind it. Returns 0 with *ret owned by the
 * caller (free), or the exit code after printing why. */
int schedule_read_file(const char *path, size_t bytes_max, char **ret,
                       size_t *ret_len) _must_check_;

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
    bool (*may_prune)(void *arg, const Chronos__V1__ScheduleSpec *stored);
    /* Returns the stored name of the schedule @name if it is to be renamed, or else NULL. May be
     * NULL. */
    const char *(*old_name)(void *arg, const char *name);
    void *arg;
};

/* How many others in the list, which is by name, come before each, one after the other. 0; 1: there
 * is a circle, and *reterr has it in words. */
int schedule_order(const struct schedule_list *l, struct arena *arena, uint32_t **ret_depths,
                   struct errtext *reterr) _must_check_;
/* Returns 0, or 1 with *reterr if the dependencies in @l connect too many schedules. */
int schedule_check_groups(const struct schedule_list *l, struct arena *arena,
                          struct errtext *reterr) _must_check_;

/* Show what would change, and change it unless dry_run. Returns the exit code. */
int schedule_carry_out(const struct schedule_plan_options *o, const struct schedule_list *l,
                       struct arena *arena) _must_check_;
