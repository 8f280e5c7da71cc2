/* Queries and controls the host's systemd units. The queries only look at files, so that a process
 * can repeat them often. Thread: the caller's. */
#pragma once

#include "base/err.h"

#define HOST_UNITS_DIR "/etc/systemd/system"
#define HOST_UNITS_PATH "PATH=/usr/sbin:/usr/bin:/sbin:/bin"

/* Returns true if systemd manages the host. */
bool host_units_exist(void);
/* Returns true if @unit is enabled and not masked. */
bool host_units_starts_at_boot(const char *unit);
/* Returns a service of the package that runs now but would not start after a reboot, or NULL. */
const char *host_units_not_enabled(void);
/* Runs a program with up to two arguments and without output. Returns true if it succeeds. */
bool host_units_run(const char *program, const char *first, const char *second);
/* Starts a program without output. If @waits, returns true if it succeeds. Otherwise it gets its
 * own session, and the result is true if it starts. */
bool host_units_spawn(const char *const *argv, const char *const *env, bool waits);
/* Runs "systemctl @verb" for the services of the package: for all, or else for those that
 * host_units_not_enabled() would return. Returns 0, or 1 with *reterr. */
int host_units_apply(const char *verb, bool to_all, struct errtext *reterr) _must_check_;
