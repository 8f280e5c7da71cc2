/* Ownership with --source-only, the default of edition 2 (ADR-0097).
 *
 * A schedule belongs to the name of its source. A definition needs --take-over to change the
 * schedule of another owner, and a prune deletes only schedules of the files' own names. No
 * decision depends on a path or on a number of schedules. Thread: the caller's. */
#pragma once

#include "cli/apply/apply_round.h"

/* Checks that every file has a name, and that the options cannot widen the prune. Returns 0, or the
 * exit code after printing the error. */
int by_source_check(const struct apply_request *request) _must_check_;
/* Sets the callbacks of @round's plan. The request must have passed by_source_check(). */
void by_source_start(struct apply_round *round);
