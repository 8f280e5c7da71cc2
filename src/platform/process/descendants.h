/* Signals for everything that descends from this process.
 *
 * Whoever is a subreaper (spawn_init_reaper) has all that its children ever started below it: a
 * process whose parent dies becomes a child of the subreaper, whatever session, group or
 * environment it chose. Thread: any; no state. */
#pragma once

#include "base/err.h"

#include <sys/types.h>

/* Send @sig to each descendant but those of the process group @except (0: none is excepted); what
 * is forked meanwhile may be missed. Returns how many were found, or -errno. */
int descendants_signal(int sig, pid_t except) _must_check_;
/* Whether this process has no child, ended ones that were not waited for included: then nothing
 * descends from it. */
bool descendants_none(void);
