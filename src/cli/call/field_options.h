/* The options that set the fields of a message, such as a job or the settings of a queue. They are
 * built from the tables in schedule_text.h.
 *
 * Values are kept as strings until the target message exists, because `update` must first fetch the
 * stored schedule. Thread: the caller's. */
#pragma once

#include "cli/call/common.h"
#include "cli/specfile/schedule_text.h"

#define FIELD_OPTIONS_MAX 64 /* maximum number of fields in either table */

/* The value given on the command line for one field. */
union field_given {
    const char *text; /* NULL = not given */
    struct arg_list list;
};

/* The parsed options. A command that uses the option groups below must have this struct as the
 * first member of its own option struct. */
struct field_options {
    struct cli_common common;
    /* Element i holds the value for row i of schedule_fields or schedule_job_fields. */
    union field_given schedule[FIELD_OPTIONS_MAX], job[FIELD_OPTIONS_MAX];
    const char *shell;
    const char *task, *input;
    bool no_timeout;
    uint64_t every_ms;
};

/* Other ways to write --cron and --tz. */
#define EVERY_OPTION(offset)                                                                       \
    {                                                                                              \
        "every", 0, ARG_DURATION, "TIME",                                                          \
            "run at this interval, such as 5m; same as --cron '@every TIME'", NULL, NULL, offset,  \
            1000, 0                                                                                \
    }
#define TIMEZONE_OPTION(offset) STRING_OPTION("timezone", 0, "ZONE", offset, "same as --tz")
#define EVERY_BYTES 80
/* Returns the cron expression for --every, which it writes to @out. */
const char *field_options_every(uint64_t every_ms, char out[EVERY_BYTES]);

/* The same for a command that has only one table. */
struct table_options {
    struct cli_common common;
    union field_given given[FIELD_OPTIONS_MAX];
};

/* Initializes the groups of a command whose values start with a struct table_options. */
#define TABLE_OPTIONS(title, table)                                                                \
    .groups = (const struct arg_group *const[]) {                                                  \
        &(const struct arg_group){title, field_options_of_table, &(table)}, NULL                   \
    }
bool field_options_of_table(const void *table, size_t i, struct arg_option *ret);
bool field_options_given(const struct schedule_field *f, const union field_given *given);
/* Applies the given options of @table to @m. Returns 0, or the exit code after printing the error.
 */
int field_options_set(const struct field_table *table, const struct table_options *o,
                      ProtobufCMessage *m, struct arena *arena) _must_check_;

extern const struct arg_group field_options_job;      /* for `job submit` */
extern const struct arg_group field_options_schedule; /* for a schedule */
extern const struct arg_group field_options_runs;     /* for the job of a schedule */
extern const char *const field_options_topics[][2];   /* the headings of these options */

/* Applies the given options to @job and, unless it is NULL, to @schedule. @argv is the command to
 * run, and must outlive both messages. A list option replaces the whole existing list. Returns 0,
 * or the exit code after printing the error. */
int field_options_apply(const struct field_options *o, Chronos__V1__ScheduleSpec *schedule,
                        Chronos__V1__JobSpec *job, char **argv, size_t argc,
                        struct arena *arena) _must_check_;
/* Returns the name of a given option that sets a field of a schedule's job, or NULL. */
const char *field_options_given_for_job(const struct field_options *o);
/* Initializes the struct schedule_field of the string map @field of the request @type, whose
 * entries have the message type @descriptor. */
#define FIELD_OPTIONS_MAP(type, field, descriptor)                                                 \
    {                                                                                              \
        .key = #field, .kind = SCHEDULE_MAP, .offset = offsetof(type, field),                      \
        .count_offset = offsetof(type, n_##field), .entry = &(descriptor)                          \
    }
/* Parses @text as "NAME=VALUE" and stores it in the MAP field @f of @m. @option names the option in
 * errors. Returns 0, or the exit code after printing the error. */
int field_options_pair(const char *option, const struct schedule_field *f, ProtobufCMessage *m,
                       const char *text, struct arena *arena) _must_check_;
/* Checks the --label options that select the objects to change. A key must not have two values,
 * because only the last one would apply. Returns 0, or the exit code after printing the error. */
int field_options_check_labels(const struct arg_list *labels) _must_check_;
/* Prints the fields of @m that are set, except those whose keys are among the words in @skip. Omits
 * default values unless @defaults is true. */
void field_options_print(const struct field_table *table, const ProtobufCMessage *m,
                         const char *skip, bool defaults);
/* Resets a field of the schedule or its job to the default. @name is the option name or the YAML
 * key. Returns false if there is no such field, or if it belongs to the job of a workflow. */
bool field_options_unset(Chronos__V1__ScheduleSpec *schedule, const char *name);
