/* The table of controllers ("duties"), which act on the replicated state: workers and their leases,
 * placement, schedules, backups and so on. Each is a set of hooks (core/node/duty.h) defined in its
 * own file. Thread: the loop. */
#pragma once

#include "core/node/duty.h"

/* The value for replica_options.duties. NULL-terminated. */
extern const struct replica_duty *const duties_all[];

extern const struct replica_duty figures_duty;
extern const struct replica_duty drain_duty;
extern const struct replica_duty rewinds_duty;
extern const struct replica_duty ticks_duty;
extern const struct replica_duty scheduler_duty;
extern const struct replica_duty due_duty;
extern const struct replica_duty exits_duty;
extern const struct replica_duty leases_duty;
extern const struct replica_duty beats_duty;
extern const struct replica_duty sessions_duty;
extern const struct replica_duty polls_duty;
extern const struct replica_duty progress_duty;
extern const struct replica_duty logs_duty;
extern const struct replica_duty retention_duty;
extern const struct replica_duty keys_full_duty;
extern const struct replica_duty backups_duty;
extern const struct replica_duty certificates_duty;
extern const struct replica_duty token_expiry_duty;
extern const struct replica_duty calendar_expiry_duty;
extern const struct replica_duty indexing_duty;
extern const struct replica_duty unmatched_duty;
extern const struct replica_duty history_duty;
extern const struct replica_duty queue_health_duty;
extern const struct replica_duty heartbeat_duty;
extern const struct replica_duty rollups_duty;
extern const struct replica_duty notices_duty;
extern const struct replica_duty notices_lost_duty;
extern const struct replica_duty mail_server_duty;
extern const struct replica_duty settings_duty;
extern const struct replica_duty reseal_duty;
extern const struct replica_duty alarms_duty;
