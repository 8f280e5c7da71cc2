/* Keeps the rules of a mirrored host, and reports their effect on entries that an earlier release
 * has mirrored. It uses these files in the worker's data directory:
 *
 *     cron/daemon    the record of crontab/host/cron_detect.h
 *     cron/changes   the report, or nothing once it is acknowledged; absent in release 0.5.0
 *     cron/compared  empty; absent if release 0.6.0 has written the report
 *
 * If the disk is full, a later pass writes them. Thread: the caller's. */
#pragma once

#include "crontab/mirror/mirror.h"

extern const struct arg_command cmd_cron_acknowledge;

/* Sets x->m.daemon, and adds any unacknowledged report to x->problems. */
void host_rules_detect(struct mirror *x);
/* Calls cron_daemon_start() for the daemon that is recorded in the worker's directory @dir. */
int host_rules_start_daemon(const char *dir, struct errtext *reterr) _must_check_;
/* Writes the report, unless that has been done. @x must have paired its entries with the schedules,
 * and must not have changed them yet. */
void host_rules_report(struct mirror *x);
/* Adds @text to that report, which is an alarm until `cron acknowledge`. */
void host_rules_add_change(struct mirror *x, const char *text);
