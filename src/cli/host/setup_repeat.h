/* Compares an idempotent `chronos setup` with the files of a machine that is already set up.
 *
 * Only the choices of the command are compared: the role, the cluster, and the settings that it
 * writes. The administrator's other settings and options are no difference. Thread: the caller's.
 */
#pragma once

#include "cli/host/setup_files.h"

/* Returns 0 if each of the @count @files is either missing or agrees with the existing one.
 * Otherwise, prints the differences and returns the exit code. files[0] must be chronos.yaml. */
int setup_repeat_check(const struct setup_values *v, const struct setup_file *files,
                       size_t count) _must_check_;
