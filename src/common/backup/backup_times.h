/* When a backup is due, and when its absence is an alarm: `backup.schedule`, in UTC.
 *
 * Only the time of the newest backup and the present one count: a clock that is set makes one
 * backup due, never all that were between. Thread: any; it reads no clock. */
#pragma once

#include "lib/cron/cron.h"

struct backup_times {
    struct cron_times cron;
    struct tz *utc; /* owned */
};

/* 0; ERR_CONFIG with what is wrong, also of an expression that comes once or never; -ENOMEM. */
int backup_times_init(struct backup_times *t, const char *text,
                      struct errtext *reterr) _must_check_;
void backup_times_done(struct backup_times *t); /* a zeroed struct is allowed */

/* @last_s: of the newest backup, seconds since 1970 UTC. One that is later than @now_s by more than
 * a minute was stamped by a clock that was ahead: it does not count. */
bool backup_times_due(const struct backup_times *t, int64_t last_s, int64_t now_s);
/* From when on a newest backup of @last_s is too old: twice the interval after it, and not before
 * two instants have passed (nights without a backup are in the schedule). */
int64_t backup_times_overdue(const struct backup_times *t, int64_t last_s);
