/* Moves crontab entries from cron to Chronos, or back, so that none runs twice or is skipped.
 *
 * Both schedulers start entries only at the beginning of a minute, and cron first reloads the files
 * that have changed. The schedules and the files are therefore changed together in the middle of
 * one minute. If a step fails, the earlier ones are reverted. Thread: the caller's. */
#pragma once

#include "crontab/import/crontab_import.h"

/* A handover that has not finished at this point of its minute is reverted. */
#define CRON_HANDOVER_END_MS 55000

struct cron_handover {
    bool to_cron;                   /* pause the schedules and enable the lines, not the reverse */
    struct schedule_list schedules; /* those to resume or pause */
};

/* Waits for the middle of a minute, and hands over the files of @m. Returns 0, or the exit code
 * after printing the error. */
int cron_handover(struct import *m, const struct cron_handover *h) _must_check_;
/* Waits for the part of a minute in which a handover can begin. Returns the start of that minute.
 */
int64_t cron_handover_await(void);
/* Checks that the cluster, whose clock showed @cluster_ms during a call that began at @before_ms,
 * agrees on when a minute starts. Returns 0, or the exit code after printing the error. */
int cron_handover_check_clock(const char *command, int64_t before_ms,
                              int64_t cluster_ms) _must_check_;
