/* Finds the ticks that neither the worker nor cron starts, because the worker was stopped or behind
 * when `chronos cron disable` gave the entries back. It needs no cluster. Thread: the caller's. */
#pragma once

#include "crontab/mirror/mirror.h"

struct cron_gap {
    /* The caller sets these two fields. */
    bool was_away;   /* the worker has not decided the current minute, although a tick is near */
    bool is_stopped; /* the worker is not running */

    bool is_uncertain;  /* some of the ticks may have run nevertheless */
    struct buf entries; /* one line for each entry that has such ticks */
    struct buf report;  /* the contents of cron/missed; empty if the worker has nothing to report */
};

/* Finds the ticks up to @minute_ms. This starts a new pass in @x. Call it before cron starts. */
void cron_gap_find(struct cron_gap *g, struct mirror *x, const char *dir, int64_t minute_ms);
/* Leaves the ticks in @dir for the next worker, which reports them and then ends the schedules.
 * Returns false if there are none, or after a warning. */
bool cron_gap_store(const struct cron_gap *g, const char *dir);
/* Prints the entries, if there are any. */
void cron_gap_warn(const struct cron_gap *g);
void cron_gap_done(struct cron_gap *g);
