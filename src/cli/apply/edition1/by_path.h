/* Ownership in edition 1, which infers deployments from paths, pipes and majorities (ADR-0097).
 *
 * FROZEN: the code in this folder gets no new case, unless it loses work without a message. Only
 * cmd_schedule_apply.c may use it, and only through this header. Thread: the caller's. */
#pragma once

#include "cli/apply/apply_round.h"

struct claims;
struct prune;

/* Locates the files of @request, and gives a source to the definitions that have none. *ret is in
 * @arena. Returns 0, or the exit code after printing the error. */
int by_path_prepare(const struct apply_request *request, struct arena *arena,
                    const struct claims **ret) _must_check_;
/* Sets the callbacks of @round's plan, and returns their state. @pipe_id must be random. */
const struct prune *by_path_start(const struct claims *c, uint64_t pipe_id,
                                  struct apply_round *round);
/* Prints the schedules that the round has kept. Returns the number of those that count as drift. */
size_t by_path_report(const struct prune *p);
