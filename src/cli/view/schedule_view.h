/* Formats schedules, their ticks and their runs. Thread: the caller's. */
#pragma once

#include "cli/call/common.h"

#include "chronos/v1/schedule_service.pb-c.h"

/* Returns the node's assessment. */
Chronos__V1__HealthReason schedule_health(const Chronos__V1__Schedule *s);
/* Returns true if the last run failed, or if due runs do not happen. */
bool schedule_is_broken(const Chronos__V1__Schedule *s);
/* Returns true if the schedule is failing because due runs do not happen. */
bool schedule_is_stalled(const Chronos__V1__Schedule *s);
/* Returns true if runs have failed, but the last one has not. */
bool schedule_has_older_failure(const Chronos__V1__Schedule *s);
/* Returns true if an open run has missed only its longer_than deadline. */
bool schedule_run_is_only_long(const Chronos__V1__RunOutcome *r);
/* Returns @out, which receives a text such as "3 runs failed in a row since ...: exit code 3". */
#define SCHEDULE_FAILURES_BYTES 640
const char *schedule_failures_text(const Chronos__V1__Schedule *s,
                                   char out[SCHEDULE_FAILURES_BYTES]);
#define SCHEDULE_RUN_TEXT_BYTES 512
/* "ok", "exit code 3", "exit code 3 on web2", "HTTP 502 in step dump", "running". Returns @out. */
const char *schedule_run_text(const Chronos__V1__RunOutcome *r, char *out, size_t bytes);
/* Returns the last line of output, or "" if there is none or @r is NULL. */
const char *schedule_run_output(const Chronos__V1__RunOutcome *r);
/* How long it took; "-" for NULL and what never began or goes on. */
const char *schedule_took_text(const Chronos__V1__RunOutcome *r, char out[32]);
/* Returns true if the worker of @r was lost. The cluster then knows only when it assigned the job
 * and when it gave up, and not whether or how long the job ran. */
bool schedule_run_is_unreported(const Chronos__V1__RunOutcome *r);
/* Of an open one that has broken a promise: "the run of ..., job j12 has not ended in time".
 * Returns @out. */
const char *schedule_late_text(const Chronos__V1__RunOutcome *r, char *out, size_t bytes);
/* Which promises were broken: ", began late, took long"; "" = none. @p may be NULL. */
const char *schedule_broken_text(const Chronos__V1__Promises *p, char out[64]);
/* Returns that time as text, or "none". */
const char *schedule_last_success_text(const Chronos__V1__Schedule *s, char out[32]);
/* Print the fields of `get` that describe the problems of @s, and its runs. */
void schedule_print_problems(const Chronos__V1__Schedule *s);
void schedule_print_runs(const Chronos__V1__Schedule *s);

/* Returns "active", "paused", "alarm" or "finished", regardless of the health of the runs. */
const char *schedule_mode(const Chronos__V1__Schedule *s);
/* Returns the state to show, and its colour. It is the mode, or for an active schedule the label of
 * its problem, or "waiting". scheduleState() of the dashboard follows the same rules. */
const char *schedule_state(const Chronos__V1__Schedule *s, const char **ret_colour);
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
/* The columns and rows of outcomes, newest first or as they come. */
#define SCHEDULE_TICK_COLUMNS 6
extern const struct table_column schedule_tick_columns[SCHEDULE_TICK_COLUMNS];
/* Adds a row for @o. If @has_runs is true, @o is from a response that includes all stored runs. */
void schedule_tick_row(struct table *t, const Chronos__V1__TickOutcome *o, bool has_runs);
