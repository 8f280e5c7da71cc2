/* Stops and starts the host's cron daemon. Thread: the caller's. */
#pragma once

#include "base/err.h"

#include <sys/types.h>

/* Returns the pid of the daemon, or 0 if it is not running. */
pid_t cron_daemon_pid(void);
/* Returns true if systemd manages the host, so that cron_daemon_stop() lasts beyond a reboot. */
bool cron_daemon_is_managed(void);
/* Returns true if systemd-cron turns the crontabs into timers. */
bool cron_daemon_is_systemds(void);
/* These return 0, or 1 with *reterr. Jobs that the daemon has started keep running. @dir is the
 * worker's data directory. */
int cron_daemon_stop(const char *dir, struct errtext *reterr) _must_check_;
int cron_daemon_start(struct errtext *reterr) _must_check_;
/* Keeps a daemon that starts later in this boot from running the @reboot entries again. */
void cron_daemon_mark_booted(void);
