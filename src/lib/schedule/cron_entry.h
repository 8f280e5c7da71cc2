/* The schedules of crontab entries: their labels, and the fields that a crontab determines. The
 * other fields are overrides, which survive an edit of the entry. Pure. Thread: any. */
#pragma once

#include "base/arena.h"

#include "chronos/v1/schedule.pb-c.h"

#define CRONTAB_LABEL_PREFIX "crontab."
#define CRONTAB_USER_LABEL "crontab.user"
#define CRONTAB_MAILTO_LABEL "crontab.mailto"
/* Marks a schedule whose day_match comes from its entry, and is not an override. */
#define CRONTAB_DAYS_LABEL "crontab.day_match"
/* The origin of an entry. Schedules that releases before 0.3.0 imported lack these two. */
#define CRONTAB_HOST_LABEL "crontab.host"
#define CRONTAB_FILE_LABEL "crontab.file"
/* Marks a mirrored schedule. The value is "INSTALLATION-TIMES-JOB", three digests. */
#define CRONTAB_ENTRY_LABEL "crontab.entry"
/* The reason of a pause that only leaves an entry to cron. The mirror ends no other pause. */
#define IMPORT_PAUSE_REASON "the entry is left to cron"

/* Returns the value of the label @key, or "". */
const char *schedule_spec_label(const Chronos__V1__ScheduleSpec *spec, const char *key);

/* Returns true if cron reads the file @path. */
bool cron_entry_is_crons_file(const char *path);
/* Returns true if @spec came from a file of cron, and runs only on @worker. */
bool cron_entry_is_of(const Chronos__V1__ScheduleSpec *spec, const char *worker);
bool cron_entry_is_mirrored(const Chronos__V1__ScheduleSpec *spec);
/* Returns true if @spec was migrated or imported from a crontab, and is not mirrored. */
bool cron_entry_is_migrated(const Chronos__V1__ScheduleSpec *spec);
/* Returns true if @spec has CRONTAB_DAYS_LABEL. */
bool cron_entry_sets_day_match(const Chronos__V1__ScheduleSpec *spec);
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

/* Returns the name of a setting of @spec that needs the cluster's permission for each run, or NULL
 * if the entry's host can start it alone. */
const char *cron_entry_needs_cluster(const Chronos__V1__ScheduleSpec *spec);
/* Returns true if no setting of @job lets the cluster choose the code that the entry's line runs.
 * Only such a job is exempt from worker.users. */
bool cron_entry_job_is_plain(const Chronos__V1__JobSpec *job);
/* Returns the digest of the times in the label crontab.entry of @spec. */
uint32_t cron_entry_times(const Chronos__V1__ScheduleSpec *spec);

/* A run that a host starts has no job yet. On that host, it is attempt 1 of a job whose id consists
 * of CronRun.entry and CronRun.id, and its fencing token is its tick. */
#define CRON_RUN_PREFIX "cron_"
#define CRON_RUN_NAME_BYTES 36
char *cron_run_format(uint64_t entry, int64_t id, char out[CRON_RUN_NAME_BYTES]);
/* These return false if @name is not such an id. */
bool cron_run_parse(const char *name, uint64_t *ret_entry, int64_t *ret_id);
bool cron_run_is_name(const char *name);

/* Returns a warning if the host of @s has not confirmed a pause or its end, and otherwise NULL. */
const char *cron_entry_unconfirmed(const Chronos__V1__Schedule *s);
