/* Rewrites the idioms with which a crontab entry skips its own command: a guard such as
 * `test -x FILE && ...`, and `flock -n` with a held lock.
 *
 * The exit code of the shell cannot distinguish these from a failure. The line is therefore
 * extended, so that the shell writes the reason to $CHRONOS_RESULT at the point where it has
 * nothing left to run. It keeps its exit code, except that a false test at the start of the line
 * exits with 0, as in release 0.5.0, unless it names a path on a missing file system. A guard whose
 * outcome could be an error is not reported. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/bytes.h"

enum launch_skip { LAUNCH_SKIP_NONE, LAUNCH_SKIP_INTENDED, LAUNCH_SKIP_NO_MOUNT /* a failure */ };

/* Changes @argv if it is "SHELL -c LINE" and the line has such an idiom. @was_packed is true if
 * the line was part of a script (lib/job/cron_command.h). Returns 0 or -ENOMEM. */
int launch_guards_mark(char **argv, char *const *envp, bool was_packed,
                       struct arena *arena) _must_check_;
/* If @result is that of a skipped command, stores the reason in @out and returns its kind. */
enum launch_skip launch_guards_reason(struct slice result, char *out, size_t bytes);
