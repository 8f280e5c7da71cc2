/* `chronos bench`. */
#pragma once

#include "lib/args/args.h"

extern const struct arg_command bench_command;

/* What it runs. Returns the exit code (base/exit_code.h). */
int bench_run(void *values, char **names, size_t names_count);
