/* The alarms that were sent as notifications. Thread: the loop. */
#pragma once

#include "core/node/replica.h"
#include "lib/diagnosis/alarm.h"

/* Returns true if the cluster has notified the alarm @kind of the whole cluster, and not yet its
 * end. */
bool alarms_is_notified(struct replica *r, enum alarm_kind kind);
/* Returns the same for the name and the subject of @x. */
bool alarms_has_notified(struct replica *r, const struct alarm *x);
