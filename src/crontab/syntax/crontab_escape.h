/* Converts crontab text that cron accepts but a job cannot store, such as Latin-1. Thread: any. */
#pragma once

#include "base/arena.h"

#include "chronos/v1/job.pb-c.h"

struct crontab_variable {
    const char *name, *value;
};

/* Returns true if @text is valid UTF-8 without control characters other than tab and newline. */
bool crontab_is_plain(const char *text);
/* Returns true if a job's environment cannot hold @v. */
bool crontab_needs_export(const struct crontab_variable *v);
/* If the command of @job or one of the variables cannot be stored, replaces the command with a
 * script that restores them. lib/job/cron_command.c unpacks the script, and lib/secrets/passwords.c
 * masks its values, so its form must not change. */
void crontab_escape(const struct crontab_variable *variables, size_t variables_count,
                    Chronos__V1__JobSpec *job, struct arena *arena);
