/* Starts the crontab entries of one host by its own clock, and keeps their outcomes until the
 * cluster has recorded them (ADR-0088).
 *
 * The rule: an entry starts once for each minute and each boot in which cron would have started
 * it, unless host_permit() forbids that. A tick is decided either by this module or by an
 * assignment that it has admitted, so the two cannot both start it.
 *
 * The host must work alone, so it cannot ask whether a tick has run. Instead it stores a claim,
 * which says which minutes and which @reboot entries it has decided, before it starts any of them.
 * A later worker continues after the claim. Its first table is a stored copy, so it waits a few
 * seconds for the cluster's current stops, but no longer.
 *
 * What is not guaranteed: a crash between the claim and the start loses that start, because a
 * doubled run is worse. Ticks are caught up only within cron's limit for a late wake-up. A host
 * that is cloned, or restored with its memory, has a valid claim and runs its entries again.
 *
 * The owner supplies the time, the table of entries and the node's responses, and performs the
 * effects in struct host_cron_ops. The module makes no system calls, so it can be simulated.
 * Thread: the owner's. */
#pragma once

#include "base/arena.h"
#include "base/time.h"
#include "lib/cron/zones.h"
#include "lib/schedule/cron_entry.h"
#include "lib/host_cron/host_permit.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/internal/v1/host_table.pb-c.h"
#include "chronos/v1/worker_service.pb-c.h"

#define HOST_CRON_RESULTS_MAX 100 /* of one entry; older runs are only counted */
#define HOST_CRON_REPORT_RUNS_MAX 100
#define HOST_CRON_REPORT_ENTRIES_MAX 200
/* Marks an entry whose own schedule is paused. The label exists only in the table. */
#define HOST_OWN_PAUSE_LABEL "crontab.paused"

/* How a cron daemon reacts if a minute does not follow the previous one. */
struct host_cron_rules {
    int64_t late_s;    /* up to this delay, all entries run for each minute that was passed over */
    int64_t step_s;    /* up to this step forward, entries with fixed times are caught up */
    int64_t back_s;    /* up to this step backward, they are not repeated */
    uint64_t pause_ms; /* between two minutes that are caught up */
};
extern const struct host_cron_rules host_cron_debian_rules;

/* The progress of a boot's @reboot entries. It only advances. */
enum host_boot_phase {
    HOST_BOOT_UNLISTED, /* no table has been read in this boot */
    HOST_BOOT_LISTED,   /* the entries are known, and none has started */
    HOST_BOOT_BEGUN,    /* some may have started */
};

/* See host_boot.c. */
enum host_boot_state { BOOT_OWED, BOOT_AWAITED, BOOT_STARTED, BOOT_ASSIGNED, BOOT_DROPPED };

/* An @reboot entry that existed at the boot. */
struct host_boot_item {
    uint64_t key;
    int64_t tick_s; /* of its last start */
    /* The attempt of that start. Jobs can share a token, and a restored cluster reuses ids. */
    char job_id[CRON_RUN_NAME_BYTES];
    uint64_t token; /* a run of the host has its tick */
    enum host_boot_state state;
    char schedule[SCHEMA_SCHEDULE_SPEC_NAME_BYTES_MAX + 1];
};

/* The starts that have been decided. Minutes are Unix seconds. */
struct host_claim {
    uint64_t boot_id;
    uint64_t start; /* counts the starts of the worker */
    enum host_boot_phase boot;
    int64_t woke_s;  /* the clock's minute at the last wake-up */
    int64_t fixed_s; /* the last minute of the entries with fixed times */
    int64_t wild_s;  /* the last minute of the entries whose minute or hour starts with "*" */
    int64_t high_s;  /* the latest minute from which the clock has gone back */
    int64_t repeats; /* how often it has gone back */
    bool is_idle;    /* later minutes are not stored, because a restart has no tick to catch up */
    struct host_boot_item *items; /* they need not survive the boot */
    size_t items_count;
};

/* No effect can prevent a start, so none returns an error. */
struct host_cron_ops {
    /* Stores @claim, and makes it durable if @sync is true. */
    void (*claim)(void *arg, const struct host_claim *claim, bool sync);
    /* Sets is_held, released_ms and is_drained, and cron_ran_ms for a handover. */
    void (*describe)(void *arg, struct host_facts *io);
    /* Starts @run. The owner must call host_cron_finish() for it, and may do so at once. */
    void (*start)(void *arg, const Chronos__Internal__V1__HostEntry *entry,
                  const Chronos__V1__CronRun *run);
    /* These add or replace, and remove, the stored record that has the id of @run. */
    void (*store)(void *arg, const Chronos__V1__CronRun *run);
    void (*forget)(void *arg, const Chronos__V1__CronRun *run);
};

struct host_cron_options {
    const struct host_cron_rules *rules; /* they apply unless the table has its own */
    const struct host_cron_ops *ops;
    void *arg;
    struct zones *zones;
    const struct host_claim *stored; /* NULL if there is none; borrowed only for the call */
    uint64_t boot_id, start;
    int64_t booted_s;   /* the time of the boot */
    bool boot_is_known; /* the cluster has already learned of this boot */
    bool cron_has_run;  /* a cron daemon may have run in this boot */
    bool is_restored;   /* the stored records are those of a copy */
};

struct host_cron;

/* ---- host_cron.c -------------------- */

/* Returns NULL if out of memory. Nothing starts before the first table is set. */
struct host_cron *host_cron_new(const struct host_cron_options *o, struct wall now) _must_check_;
struct host_cron *host_cron_free(struct host_cron *h);
/* Stores the claim even if the host is idle. Call this before exiting, so that the next worker also
 * catches up the entries that are added in between. */
void host_cron_save(struct host_cron *h, bool sync);
/* Replaces the entries. @table is borrowed until the next call. Returns 0, or -ENOMEM after
 * omitting some entries. */
int host_cron_set_table(struct host_cron *h, const Chronos__Internal__V1__HostTable *table,
                        struct wall now) _must_check_;
/* Notes that the table has the cluster's current state. */
void host_cron_confirm(struct host_cron *h);
/* Decides the ticks and the @reboot entries that are due. Call this at the start of each minute,
 * after a step of the clock or a new table, and once a second while host_cron_is_behind(). */
void host_cron_advance(struct host_cron *h, struct wall now, struct mono mono);
/* Returns true if the last call has left something undecided. */
bool host_cron_is_behind(const struct host_cron *h);
/* Returns the minute up to which the entries with fixed times do not start, because the clock has
 * gone back by more than a late wake-up. Returns 0 if that affects no entry. */
int64_t host_cron_suspended_until_s(const struct host_cron *h);
/* Returns false if a call at @now is certain to start nothing. */
bool host_cron_may_start(const struct host_cron *h, struct wall now);

/* ---- host_start.c -------------------- */

enum host_cron_verdict {
    HOST_CRON_START,    /* start the attempt, and call host_cron_assigned() */
    HOST_CRON_IGNORE,   /* the host runs that tick, and its report takes over the job */
    HOST_CRON_WITHDRAW, /* the tick is decided or forbidden; cancel the job */
    HOST_CRON_WAIT,     /* return the job to the cluster, which must assign it again later */
};
/* Notes that the entry with this value of the label crontab.entry has the schedule @name. Call it
 * before host_cron_arbitrate(), because a new or renamed schedule can fire before the table has its
 * name. Returns true if that was the case. */
bool host_cron_identify(struct host_cron *h, const char *name, const char *label);
/* Decides what to do with @a. A manual run always starts. *ret_why is HOST_PERMITTED unless the
 * rule is the reason. */
enum host_cron_verdict host_cron_arbitrate(struct host_cron *h, const Chronos__V1__Assignment *a,
                                           struct wall now, enum host_permit *ret_why);
/* Prevents a second start of the tick or the boot that @a starts. */
void host_cron_assigned(struct host_cron *h, const Chronos__V1__Assignment *a);

/* ---- host_boot.c -------------------- */

bool host_boot_is_waiting(const struct host_boot_item *b);
/* Returns the name of an @reboot entry that needs attention, or NULL. A stop other than its own
 * pause defers it, or *ret_why is HOST_PERMITTED and the cluster's assignment is overdue. */
const char *host_cron_deferred(const struct host_cron *h, struct wall now,
                               enum host_permit *ret_why);
/* Returns the name of an @reboot entry that the worker has stopped and not started again, or NULL.
 */
const char *host_cron_stopped_boot(const struct host_cron *h);
bool host_cron_is_boot_run(const struct host_cron *h, const char *job_id, uint64_t token);
/* Notes that an attempt has ended. If it was such a run, a manual run can take its place. */
void host_cron_end_boot_run(struct host_cron *h, const char *job_id, uint64_t token);
/* Notes that an attempt was killed, and that the cluster will not repeat it. Returns true if it was
 * such a run. Only a manual run then starts its entry in this boot. */
bool host_cron_drop_boot_run(struct host_cron *h, const char *job_id, uint64_t token);
/* Makes @io the report of an @reboot run that has ended without a result of its own. */
void host_boot_cancel(Chronos__V1__AttemptReport *io);
/* Notes that the worker has stopped an attempt, whose report is @io. If it belongs to an @reboot
 * entry, this makes @io a cancellation, and the entry starts again when that is permitted. */
void host_cron_interrupt(struct host_cron *h, const char *job_id, uint64_t token, bool host_stops,
                         Chronos__V1__AttemptReport *io);

/* ---- host_backlog.c -------------------- */

/* Adds a copy of a record that an earlier process has stored. Add them in the order of their ids,
 * before the first table. An unfinished run is lost unless @is_running. Returns 0 or -ENOMEM. */
int host_cron_restore(struct host_cron *h, const Chronos__V1__CronRun *run,
                      bool is_running) _must_check_;
/* Records the end of the run @id of @entry. Only the first call counts. */
void host_cron_finish(struct host_cron *h, uint64_t entry, int64_t id,
                      const Chronos__V1__AttemptReport *result);
/* Notes a new session with a cluster that accepts reports, or else the lack of one. */
void host_cron_connect(struct host_cron *h, bool accepts_reports);
/* Fills in the next report, which borrows from @h and @arena. Returns false if none is due. */
bool host_cron_report(struct host_cron *h, struct mono now, struct arena *arena,
                      Chronos__V1__WorkerCronReport *ret);
void host_cron_acknowledge(struct host_cron *h, const Chronos__V1__NodeCronAck *ack,
                           struct mono now);
/* Returns true if a report is due or is waiting for its acknowledgement. */
bool host_cron_is_reporting(const struct host_cron *h);
