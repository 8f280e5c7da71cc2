/* The entry of `chronos worker`: it runs until SIGTERM or SIGINT (a second one skips the drain).
 * Exit codes: 0 stopped as asked, 1 failed, 2 wrong usage. */
#pragma once

#include "lib/args/args.h"

extern const struct arg_command worker_command;
