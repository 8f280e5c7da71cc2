/* What a node does with the replicated state: workers and their leases, placement, schedules,
 * backups. Each duty is a row of functions (core/node/duty.h) in a file of its own; this is their
 * table. Thread: the loop's. */
#pragma once

#include "core/node/duty.h"

/* For replica_options.duties. Ends with NULL. */
extern const struct replica_duty *const duties_all[];

extern const struct replica_duty figures_duty;
extern const struct replica_duty drain_duty;
extern const struct replica_duty rewinds_duty;
extern const struct replica_duty ticks_duty;
extern const struct replica_duty scheduler_duty;
extern const struct replica_duty due_duty;
extern const struct replica_duty leases_duty;
extern const struct replica_duty beats_duty;
extern const struct replica_duty sessions_duty;
extern const struct replica_duty logs_duty;
extern const struct replica_duty retention_duty;
extern const struct replica_duty backups_duty;
extern const struct replica_duty certificates_duty;
extern const struct replica_duty indexing_duty;
extern const struct replica_duty unmatched_duty;
extern const struct replica_duty heartbeat_duty;
extern const struct replica_duty notices_duty;
