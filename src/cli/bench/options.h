/* The command line of `chronos bench`. */
#pragma once

#include "lib/args/args.h"
#include "cli/bench/bench.h"

extern const char *const bench_kind_names[BENCH_KINDS];

/* Everything from @values, as args_parse has filled them by bench_command, and the names beside the
 * options. Their strings are borrowed and changed. 0, or the exit code with the reason in *reterr.
 */
int options_fill(const void *values, char **names, size_t names_count, struct bench_options *ret,
                 struct errtext *reterr) _must_check_;
