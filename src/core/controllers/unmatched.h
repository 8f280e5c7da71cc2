/* The queues that have jobs for which no worker is eligible. Thread: the loop. */
#pragma once

#include "core/node/replica.h"
#include "lib/diagnosis/alarm.h"

/* Passes an ALARM_QUEUE_NO_WORKER for each such queue to @out, on the leader. These alarms are not
 * in replica_alarms(), which has one ALARM_NO_WORKER for the whole cluster. */
void unmatched_queues(struct replica *r, const struct alarm_sink *out);
