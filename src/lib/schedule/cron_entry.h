/* The schedules of crontab entries: their labels, and the fields that a crontab determines. The
 * other fields are overrides, which survive an edit of the entry. Pure. Thread: any. */
#pragma once

#include "base/arena.h"

#include "chronos/v1/schedule.pb-c.h"

#define CRONTAB_LABEL_PREFIX "crontab."
#define CRONTAB_USER_LABEL "crontab.user"
#define CRONTAB_MAILTO_LABEL "crontab.mailto"
/* The origin of an entry. Schedules that releases before 0.3.0 imported lack these two. */
#define CRONTAB_HOST_LABEL "crontab.host"
#define CRONTAB_FILE_LABEL "crontab.file"
/* Marks a mirrored schedule. The value is "INSTALLATION-TIMES-JOB", three digests. */
#define CRONTAB_ENTRY_LABEL "crontab.entry"

/* Returns the value of the label @key, or "". */
const char *schedule_spec_label(const Chronos__V1__ScheduleSpec *spec, const char *key);

/* Returns true if cron reads the file @path. */
bool cron_entry_is_crons_file(const char *path);
/* Returns true if @spec came from a file of cron, and runs only on @worker. */
bool cron_entry_is_of(const Chronos__V1__ScheduleSpec *spec, const char *worker);
bool cron_entry_is_mirrored(const Chronos__V1__ScheduleSpec *spec);
/* Returns true if @spec is mirrored, and its host no longer runs the entry. */
bool cron_entry_is_retired(const Chronos__V1__ScheduleSpec *spec);

/* Gives a new schedule and its job the policies of cron. */
void cron_entry_set_policies(Chronos__V1__ScheduleSpec *spec, bool at_boot);
/* Copies the name and the fields that a crontab determines to @to, which then borrows from @from.
 * The job's mail_to is not copied. Returns 0 or -ENOMEM. */
int cron_entry_take(Chronos__V1__ScheduleSpec *to, const Chronos__V1__ScheduleSpec *from,
                    struct arena *arena) _must_check_;
/* Returns the path of a field that a mirrored crontab determines and that differs between two
 * validated definitions, or NULL. */
const char *cron_entry_difference(const Chronos__V1__ScheduleSpec *a,
                                  const Chronos__V1__ScheduleSpec *b);
