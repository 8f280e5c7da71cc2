/* Unpacks the stored form of a crontab entry's command.
 *
 * A job has no field for standard input, and its environment cannot hold every variable. The
 * crontab reader therefore packs both into a script, which a worker of any release can run:
 *
 *   exec <<'CRON_INPUT' ...                          the input, before the command
 *   export NAME='VALUE'; ... eval 'COMMAND'          the variables (crontab_escape.h)
 *
 * That script must not become the argument of a process, where every user could read it. Only the
 * exact forms that the reader writes are unpacked, and the parts have the same effect as the
 * script, so the result does not depend on who wrote the job. Pure. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/err.h"

#include "chronos/v1/job.pb-c.h"

/* The script's last line if another shell runs the command. Its arguments are shell and command. */
#define CRON_COMMAND_OTHER_SHELL "exec \"$0\" -c \"$1\""

struct cron_command {
    char *shell, *text; /* it runs as `shell -c text` */
    char *input;        /* it ends with a newline; NULL if there is none */
    char *variables;    /* NAME and VALUE of each, as consecutive strings */
    size_t variables_count;
    bool is_escaped; /* the job has the second form, so the strings can have any bytes */
};

/* Returns 0, 1 if @job does not run a line of a shell, or -ENOMEM. *ret borrows from @job and
 * @arena. The second form is recognized only in a job with like_cron. */
int cron_command_unpack(const Chronos__V1__JobSpec *job, struct arena *arena,
                        struct cron_command *ret) _must_check_;
/* Returns true if a job's environment cannot have a variable called @name. */
bool cron_command_is_reserved(const char *name);
