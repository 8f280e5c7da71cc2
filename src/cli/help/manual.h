/* `chronos manual DIR`: generates the man pages from the command tree, for packaging. Thread: the
 * caller's. */
#pragma once

#include "lib/args/args.h"

/* Writes chronos.1 and one page per top-level command, including its subcommands, to the existing
 * directory @dir. Prints any error and returns the exit code. */
int manual_write(const struct arg_command *root, const char *dir);
