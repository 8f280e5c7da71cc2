/* Dates of a schedule that are given without a time: the beginning of that day in the schedule's
 * own zone, which is known only when all of it has been read. Thread: any. */
#pragma once

#include "base/err.h"

#include "chronos/v1/schedule.pb-c.h"

/* What `start` and `end` of @s were given as; NULL = not given. What has a time stays as it is.
 * 0; 1 = this machine does not know the zone, *reterr says what to write. */
int schedule_days_settle(Chronos__V1__ScheduleSpec *s, const char *start, const char *end,
                         struct errtext *reterr) _must_check_;
