/* Whether all nodes of a cluster know what a job asks for.
 *
 * A node of an older version leaves out the fields that it does not know and takes the job without
 * them: it would run as another user, or without its limits. So whoever sends such a job asks
 * first. Thread: the caller's. */
#pragma once

#include "common/client/client.h"

#include "chronos/v1/schedule.pb-c.h"

/* 0; or a gRPC code with *reterr: the cluster's level is too low, or nobody told it. @spec may be
 * NULL. */
int job_level_check(struct client *c, const Chronos__V1__JobSpec *spec,
                    struct client_error *reterr) _must_check_;
/* The same for a schedule and its job. */
int job_level_check_schedule(struct client *c, const Chronos__V1__ScheduleSpec *spec,
                             struct client_error *reterr) _must_check_;
