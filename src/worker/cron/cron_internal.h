/* Declarations that are private to the files that implement worker_cron.h. */
#pragma once

#include "platform/os/clock.h"
#include "platform/os/clock_watch.h"
#include "platform/os/tzdir.h"
#include "worker/cron/cron_store.h"
#include "worker/worker_impl.h"

#define MINUTE_MS 60000
#define ARENA_BYTES_MAX (1UL << 30)

struct worker_cron {
    uv_timer_t timer;
    struct clock_watch clock_watch; /* its fd is -1 if the system has none */
    /* These times are on the loop's clock. */
    uint64_t timer_ms;    /* when the timer expires; 0 if it is not running */
    uint64_t look_ms;     /* from when any wake-up runs on_timer() */
    uint64_t minute_ms;   /* the start of the next minute */
    uint64_t unsteady_ms; /* until when the worker stays awake after a step of the clock */
    int64_t clock_gap_ms; /* the wall clock minus the loop's clock; 0 before the first reading */
    struct worker *w;
    struct cron_store store;
    struct tzdir tzdir;
    struct zones *zones;                     /* owned */
    struct host_cron *host;                  /* owned */
    Chronos__Internal__V1__HostTable *table; /* owned; NULL before the first one */
    uint64_t table_hash;                     /* 0 makes the next table count even if it is equal */
    bool is_outdated;                        /* the cluster lacks a schedule that the table names */
    bool owes_missed;                        /* see worker_cron_owes_missed() */
    struct mono held_alarm_at;               /* 0 unless the entries are held or drained */
    const char *held_problem;                /* NULL before that time */
    bool has_stranded;                       /* CRON_STRANDED_FILE existed at the last heartbeat */
    char start_problem[CRON_MIRROR_PACKET_BYTES];
};

/* ---- cron_effects.c -------------------- */

extern const struct host_cron_ops cron_effects;
/* Writes cron's line to the system log. Unlike syslog(3), this cannot block. */
void cron_effects_log_start(const Chronos__Internal__V1__HostEntry *entry);
/* Passes the stored records to c->host. Those that cannot be read are left for the next worker. */
void cron_effects_restore(struct worker_cron *c, const struct host_claim *stored);
