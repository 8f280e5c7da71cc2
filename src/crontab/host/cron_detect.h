/* Determines the rules of this host's cron daemon.
 *
 * The executable identifies the dialect. The options and variables come from the running daemon,
 * else from the record of an earlier detection, and else from the service's unit, which still
 * exists while it is masked. Thread: the only one. */
#pragma once

#include "crontab/syntax/cron_dialect.h"

struct cron_detection {
    struct cron_dialect dialect; /* CRON_ANY if the host has no trace of a daemon */
    const char *zone;            /* the daemon's time zone */
    bool zone_is_exact;
    bool is_identified;      /* the dialect was not merely inferred from leftover files */
    const char *description; /* of the daemon, for the plan */
    const char *service;     /* its settings that entries get, as in cron_dialect.service */
    const char *dropped;     /* its settings that entries do not get, each after a space */
    const char *objection;   /* why Chronos might behave unlike the daemon, or NULL */
    const char *record;      /* the text to keep for later detections */
};

/* @record is that of an earlier detection, or "". The result is allocated in @arena. */
struct cron_detection cron_detect(const char *record, struct arena *arena);
