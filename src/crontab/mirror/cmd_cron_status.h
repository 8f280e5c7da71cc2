/* `chronos cron status`, `hold` and `release`, and the parts that the other `chronos cron` commands
 * share. */
#pragma once

#include "crontab/mirror/mirror.h"

struct cron_values {
    const char *data_dir;
    uint32_t output; /* enum cli_output */
    bool dry_run, yes, if_enabled, start_stopped;
    bool has_data_dir; /* the user has named a worker, which may not be the service's */
};

extern const struct arg_command cmd_cron_status, cmd_cron_hold, cmd_cron_release;

/* Runs @command as root, with v->data_dir set. Returns the exit code. */
int cron_run(struct cron_values *v, int (*command)(struct mirror *x, const struct cron_values *v));
/* Starts a pass, which reads the files if @reads is true. Returns 0 or 1. */
int cron_begin(struct mirror *x, const char *dir, bool locks, bool reads, struct errtext *reterr);
/* Prints the changes that mirroring would make, and the problems. @output is an enum cli_output.
 * JSON also reports whether the command @changes anything. */
void cron_print_plan(struct mirror *x, uint32_t output, bool changes);
/* Returns true if the schedules differ from the crontabs. */
bool cron_differs(struct mirror *x);
/* Returns true if the worker with the data directory @dir is running its host's entries. */
bool cron_worker_is_running(const char *dir);
