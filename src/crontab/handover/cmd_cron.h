/* The steps of `chronos cron enable` and `disable` that `chronos host` uses. Thread: the caller's.
 */
#pragma once

#include "crontab/mirror/cmd_cron_status.h"

/* These are commands for cron_run(), and return the exit code. */
int cron_enable(struct mirror *x, const struct cron_values *v);
int cron_disable(struct mirror *x, const struct cron_values *v);
/* Waits while the worker of @dir decides earlier minutes, which belong to the period before a
 * handover. */
void cron_await_catch_up(const char *dir);
