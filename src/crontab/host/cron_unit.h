/* Reads the systemd service of the host's cron daemon, which still exists while it is masked. The
 * results are allocated in the arena. Thread: any. */
#pragma once

#include "base/arena.h"

/* All are masked, so that a cron package that is installed later does not start either. */
#define CRON_UNITS "cron.service", "crond.service", "cronie.service"

struct cron_unit {
    bool exists;              /* otherwise only drop-ins remain, if anything */
    const char *settings;     /* in the order in which systemd reads them, each as "\nKEY=VALUE" */
    const char *reproduced;   /* those that entries get (service_settings.h), each after a space */
    const char *dropped;      /* the keys of the others that can affect an entry, likewise */
    const char *restrictions; /* the keys of the restrictions that the worker lacks, likewise */
};

struct cron_unit cron_unit_read(struct arena *arena);
