/* Manual pages from the command tables: what --help says, for man(1).
 * Thread: any; no state. */
#pragma once

#include "lib/args/args.h"

/* The page of @cmd with all of its subcommands, in the language of man(7).
 * @path     the words that call it, "chronos job"
 * @version  as "0.3.0"
 * @others   pages to name at its end, "chronos(1), chronos-queue(1)"; "" = none */
void args_man(const struct arg_command *cmd, const char *path, const char *version,
              const char *others, FILE *out);
