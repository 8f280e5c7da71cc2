/* The fields of a job or schedule as options of a command, made of their tables (schedule_text.h):
 * what `job submit`, `schedule create` and `schedule update` have in common.
 *
 * What was given is kept as text until there is a message to put it into: `update` fetches the
 * stored one first. Thread: the caller's. */
#pragma once

#include "cli/common.h"
#include "cli/specfile/schedule_text.h"

#define FIELD_OPTIONS_MAX 64 /* fields of either table */

/* What was given for a field: TEXTS, NUMBERS and MAP have a list. */
union field_given {
    const char *text; /* NULL = not given */
    struct arg_list list;
};

/* First member of the values of each command that has these groups. */
struct field_options {
    struct cli_common common;
    union field_given schedule[FIELD_OPTIONS_MAX], job[FIELD_OPTIONS_MAX]; /* by their tables */
    const char *shell;
    bool no_timeout;
};

extern const struct arg_group field_options_job;      /* of `job submit` */
extern const struct arg_group field_options_schedule; /* of a schedule */
extern const struct arg_group field_options_runs;     /* of the job that a schedule runs */

/* Put what was given into @job, and into @schedule when it is not NULL; @argv is the command to run
 * and must outlive both. A list that is given replaces the one that is there.
 * 0, or the exit code after printing why. */
int field_options_apply(const struct field_options *o, Chronos__V1__ScheduleSpec *schedule,
                        Chronos__V1__JobSpec *job, char **argv, size_t argc,
                        struct arena *arena) _must_check_;
/* Put "NAME=VALUE", as option @option was given it, into the MAP @f of any message. 0, or the exit
 * code after printing why. */
int field_options_pair(const char *option, const struct schedule_field *f, ProtobufCMessage *m,
                       const char *text, struct arena *arena) _must_check_;
/* Print the field's values under @label, one a line, and nothing when there is none. */
void field_options_print(int columns, const char *label, const struct schedule_field *f,
                         const ProtobufCMessage *m);
/* Give a field of a schedule or its job its default back. @name is that of the option, or the key
 * in YAML. False: there is none. */
bool field_options_unset(Chronos__V1__ScheduleSpec *schedule, const char *name);
