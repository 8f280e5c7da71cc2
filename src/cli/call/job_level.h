/* Checks that all nodes of a cluster support the fields of a request.
 *
 * An older node ignores unknown fields and accepts the job without them, so the job could run as
 * the wrong user or without its limits. The client therefore checks before it sends the job.
 * Thread: the caller's. */
#pragma once

#include "base/arena.h"
#include "common/client/client.h"

#include "chronos/v1/schedule.pb-c.h"

/* Checks that the cluster has the feature @level that @feature needs. Returns 0, or the exit code
 * after printing an error about @what. */
int job_level_require(struct client *c, const char *what, uint32_t level,
                      const char *feature) _must_check_;

/* Returns 0, or a gRPC code with *reterr filled if the cluster's feature level is too low or could
 * not be read. @spec may be NULL. */
int job_level_check(struct client *c, const Chronos__V1__JobSpec *spec,
                    struct client_error *reterr) _must_check_;
/* Like job_level_check, for a schedule and its job. */
int job_level_check_schedule(struct client *c, const Chronos__V1__ScheduleSpec *spec,
                             struct client_error *reterr) _must_check_;

/* Prepares the comparison of two definitions. If the cluster is held below the level of the current
 * defaults, it replaces both with copies in @arena that have the defaults of that cluster. Returns
 * 0 or the error of the call. */
int job_level_comparable(struct client *c, const Chronos__V1__ScheduleSpec **io_stored,
                         const Chronos__V1__ScheduleSpec **io_wanted, struct arena *arena,
                         struct client_error *reterr) _must_check_;
