/* Computes from `backup.schedule` (in UTC) when a backup is due and when it is overdue.
 *
 * Only the time of the newest backup and the current time matter, so a clock jump makes at most one
 * backup due. Thread: any. Reads no clock. */
#pragma once

#include "lib/cron/cron.h"

struct backup_times {
    struct cron_times cron;
    struct tz *utc; /* owned */
};

/* Parses the cron expression @text, which must be recurring. Returns 0, -ENOMEM, or ERR_CONFIG with
 * the reason in *reterr. */
int backup_times_init(struct backup_times *t, const char *text,
                      struct errtext *reterr) _must_check_;
void backup_times_done(struct backup_times *t); /* accepts a zeroed struct */

/* Returns true if a backup is due. @last_s is the Unix time of the newest backup. If @last_s is
 * more than a minute after @now_s, it came from a clock that was ahead, and a backup is due. */
bool backup_times_due(const struct backup_times *t, int64_t last_s, int64_t now_s);
/* Returns the time at which a backup taken at @last_s becomes too old. That is two schedule
 * intervals after @last_s. Because a schedule may have long gaps, it is never before the second
 * scheduled time after @last_s. */
int64_t backup_times_overdue(const struct backup_times *t, int64_t last_s);
