/* Names of the alarms that code outside their own module has to recognize. The text of an alarm
 * starts with its name and a colon. Monitoring depends on the names, so they never change. */
#pragma once

#define ALARM_BACKUP_FAILED "backup_failed"
#define ALARM_BACKUP_OVERDUE "backup_overdue"
#define ALARM_DEAD "dead"
#define ALARM_DISK_FULL "disk_full"
#define ALARM_DIVERGED "diverged"
#define ALARM_HEARTBEAT "heartbeat"
#define ALARM_KEYS_FULL "keys_full"
#define ALARM_NOTIFY "notify"
#define ALARM_NOTIFY_LOST "notify_lost"
#define ALARM_NO_MAJORITY "diverged_no_majority"
#define ALARM_NO_WORKER "no_worker"
#define ALARM_REPAIRED "state_repaired"
#define ALARM_RETENTION "retention"
#define ALARM_SECRET_KEY "secret_key"
#define ALARM_WORKER "worker"
#define ALARM_WORKER_LOST "worker_lost"
