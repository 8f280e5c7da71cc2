/* The manual pages of a whole tree of commands: `chronos manual DIR`, for whoever packages it.
 * Thread: the caller's. */
#pragma once

#include "lib/args/args.h"

/* Write chronos.1 and a page for each command of @root, with its subcommands, into the directory
 * @dir, which exists. Returns the exit code after printing what went wrong. */
int manual_write(const struct arg_command *root, const char *dir);
