/* Shell jobs of several lines (JobSpec.is_script).
 *
 * A worker runs every shell job with `/bin/sh -c`. The node therefore converts a script to a
 * command line when it assigns the job, which works for every worker and inside a container.
 * Pure. Thread: any. */
#pragma once

#include "base/defs.h"

/* Returns true if the shell job @text is a script. The text of a crontab entry never is. */
bool script_is_one(const char *text, bool like_cron);
/* Returns true if @text has several lines, apart from blank ones at its start and end. */
bool script_has_several_lines(const char *text);
/* Returns true if the first line of commands ends with CR LF. */
bool script_has_windows_line_ends(const char *text);
/* Returns true if the script @text selects its interpreter with "#!". */
bool script_has_interpreter(const char *text);
/* Writes the command line that runs the script @text to @out, followed by a NUL, and returns its
 * length. If @out is NULL, it only returns the length. */
size_t script_command_line(const char *text, char *out);
