/* Declarations that are private to the files that implement host_cron.h. */
#pragma once

#include "base/map.h"
#include "lib/cron/timetable.h"
#include "lib/host_cron/host_cron.h"

#define OUTCOME(x) CHRONOS__V1__CRON_OUTCOME__CRON_OUTCOME_##x
#define MINUTE_S 60
#define MINUTE_MS 60000
#define ON_TIME_MS 2000 /* cron itself reads the crontabs a second after the tick */
/* A clock that was further ahead than this has not run through the time in between. */
#define REPEAT_S_MAX (7 * 86400L)

/* How far the table can be trusted. The cluster's response ends a wait, and so does a timeout.
 *
 *     NONE --- first table ---> STORED ---> USABLE --- new session ---> STALE ---> USABLE */
enum host_table_state {
    TABLE_NONE,
    TABLE_STORED, /* its stops may have changed while no worker ran, so nothing starts */
    TABLE_USABLE,
    TABLE_STALE, /* they may have changed while the host was cut off, so assignments wait */
};

/* A run that is unfinished or unreported, or a range of ticks that is unreported. */
struct host_record {
    Chronos__V1__CronRun run; /* `result` is owned */
    struct host_entry *entry;
    bool is_due;    /* the cluster lacks its current state */
    bool in_flight; /* it is in the report that awaits its acknowledgement */
    struct host_record *prev, *next;
};

/* One version of a crontab entry. It outlasts its line while it has records. */
struct host_entry {
    uint64_t key;
    char schedule[SCHEMA_SCHEDULE_SPEC_NAME_BYTES_MAX + 1]; /* "" if unknown */
    const Chronos__Internal__V1__HostEntry *line;           /* NULL if it is not in the table */
    struct timetable *times;                                /* owned; NULL unless it may start */
    bool at_boot;
    bool wants_host; /* no setting needs the cluster */
    bool has_taken;  /* the cluster may believe that the host starts it */
    bool state_is_due;
    bool is_due;             /* during one step: it has a tick */
    unsigned idle_wakes;     /* since it has left the table */
    unsigned nameless_wakes; /* those in which it had records, but no schedule to report them to */
    unsigned awaited_wakes;  /* those in a row in which only its @reboot assignment was missing */
    int64_t decided_s;       /* the last tick that the host has decided */
    int64_t assigned_s;      /* the last tick that an assignment has started */
    int64_t handled_s;       /* the ticks up to this one may have run, so they are never missed */
    int64_t stop_end_ms;     /* of the pause or drain in its last line: 0 if none, or INT64_MAX */
    bool was_paused;         /* the last such stop was a pause */
    int64_t cluster_resumed_ms; /* host_permit_resumed_ms() of its last line */
    int64_t resumed_ms;         /* as in struct host_facts */
    int64_t returned_ms;        /* when its line came back after a minute had begun without it */
    int64_t left_ms;            /* without a line: when the first table without it arrived, or 0 */
    int64_t left_after_s;       /* the minute of the last wake-up before that */
    struct host_record *first, *last;
    struct host_entry *prev, *next;
};

struct host_cron {
    struct host_cron_options o;
    struct host_cron_rules table_rules; /* o.rules may point to them */
    struct u64map by_key;
    struct host_entry *first, *last; /* an older version precedes a newer one */

    enum host_table_state table_state;
    struct mono usable_at; /* when the wait for the cluster ends; 0 until it has begun */
    int64_t cron_ran_ms;   /* as in the table; -1 while a daemon runs */

    struct host_claim claim; /* its items are owned */
    size_t items_capacity;
    int64_t started_ms;    /* when the worker started */
    int64_t watched_ms;    /* since then, the worker has woken up on time */
    int64_t inherited_s;   /* the last minute that an earlier worker has claimed, or 0 */
    int64_t seen_s;        /* the clock's minute at the last call */
    struct mono wake_at;   /* when cron's sleep would end */
    struct mono resume_at; /* when the next minute may be caught up */
    int64_t last_id;

    size_t tail_bytes; /* of all results */
    bool accepts_reports;
    bool has_news;    /* a record or a state may be due */
    bool kept_is_due; /* this session has not listed the kept runs yet */
    bool awaits_ack;  /* the remaining fields describe that report */
    struct mono retry_at;
    bool listed_kept;
    size_t runs_count, entries_count;
    struct host_record *runs[HOST_CRON_REPORT_RUNS_MAX];
    struct {
        struct host_entry *entry;
        bool by_host;
    } entries[HOST_CRON_REPORT_ENTRIES_MAX];
};

static inline bool host_record_is_run(const struct host_record *r) {
    return r->run.outcome == OUTCOME(STARTED) || r->run.outcome == OUTCOME(BOOTED);
}

/* ---- host_cron.c -------------------- */

void host_cron_set_table_state(struct host_cron *h, enum host_table_state to);
/* Returns the entry @key, which is created if necessary, or NULL if out of memory. */
struct host_entry *host_entry_get(struct host_cron *h, uint64_t key) _must_check_;
/* Returns the last minute that has been decided for @e. */
int64_t host_entry_cursor(const struct host_cron *h, const struct host_entry *e);
bool host_entry_starts_here(const struct host_entry *e);
/* Gives @e the schedule @name. If the schedule was renamed, the older versions of @e follow. */
void host_entry_set_schedule(struct host_cron *h, struct host_entry *e, const char *name);

/* ---- host_start.c -------------------- */

/* Applies host_permit() to @e, which has a line or is NULL. @tick_s is 0 for a boot or a retry. */
enum host_permit host_entry_permit(const struct host_cron *h, const struct host_entry *e,
                                   int64_t tick_s, struct wall now);
/* Decides a tick that the stored claim includes. Returns true if it has started a run. */
bool host_start_tick(struct host_cron *h, struct host_entry *e, int64_t tick_s, struct wall now);
/* Starts the @reboot entries that are owed and permitted. */
void host_start_boots(struct host_cron *h, struct wall now);

/* ---- host_boot.c -------------------- */

/* Returns the item of @e unless it has none, or that was dropped. */
struct host_boot_item *host_boot_find(const struct host_cron *h, const struct host_entry *e);
/* Both return 0 or -ENOMEM. The second applies a new table to the list. */
int host_boot_add(struct host_cron *h, struct host_boot_item item) _must_check_;
int host_boot_review(struct host_cron *h) _must_check_;
/* Gives up the start of @e, if it is still waiting. */
void host_boot_drop(struct host_cron *h, const struct host_entry *e);
/* Returns true if @e may start, and only the cluster's assignment for this boot is missing. */
bool host_boot_is_awaited(const struct host_cron *h, const struct host_entry *e, struct wall now);
/* Stores that an attempt is about to start. */
void host_boot_begin(struct host_cron *h, struct host_boot_item *b, enum host_boot_state to,
                     int64_t tick_s, const char *job_id, uint64_t token);
/* Returns true if an assignment for @tick_s would not be a second start in this boot. */
bool host_boot_admits(const struct host_boot_item *b, int64_t tick_s, bool is_retry);

/* ---- host_backlog.c -------------------- */

/* Records the decision @run about one tick of @e. Without memory, the tick gets no record. */
void host_backlog_add(struct host_cron *h, struct host_entry *e, const Chronos__V1__CronRun *run);
void host_backlog_free(struct host_entry *e);
/* Removes the records of @e, which cannot be reported. */
void host_backlog_discard(struct host_cron *h, struct host_entry *e);
