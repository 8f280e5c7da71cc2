/* Generates man pages from the command tables, with the same content as --help. Thread: any; no
 * state. */
#pragma once

#include "lib/args/args.h"

/* Writes the page for @cmd and all its subcommands in man(7) format.
 *
 * @path     the command's full name, such as "chronos job"
 * @version  for example "0.3.0"
 * @others   the SEE ALSO list, such as "chronos(1), chronos-queue(1)", or "" */
void args_man(const struct arg_command *cmd, const char *path, const char *version,
              const char *others, FILE *out);
