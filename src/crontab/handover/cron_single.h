/* The steps of `chronos cron enable` on a single server (cli/host/setup_single.h). Functions that
 * return an int return 0, or the exit code after printing the error. Thread: the caller's. */
#pragma once

#include "crontab/mirror/mirror.h"

/* Returns true if the host has the packaged services, and they have never been set up. */
bool cron_single_is_needed(const char *dir);
/* Describes the server and its mail. @is_new is true if it is still to be set up. */
void cron_single_describe(bool is_new, FILE *out);
/* Sets up, enables and starts the services. */
int cron_single_start(void) _must_check_;
/* Creates and tests a notifier for root if the host has sendmail and the cluster has no notifier.
 * @x must have fetched the schedules. A failure is only reported, because the entries still run. */
void cron_single_add_notifier(const struct mirror *x, FILE *out);
/* Returns true if that function would create the notifier. */
bool cron_single_needs_notifier(const struct mirror *x);
