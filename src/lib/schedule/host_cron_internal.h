/* Declarations that are private to host_cron.c and host_backlog.c. */
#pragma once

#include "base/map.h"
#include "lib/cron/timetable.h"
#include "lib/schedule/host_cron.h"

#include "chronos/generated/schema_limits.h"

#define OUTCOME(x) CHRONOS__V1__CRON_OUTCOME__CRON_OUTCOME_##x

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
    bool is_due;         /* during one step: it has a tick */
    unsigned idle_wakes; /* since it has left the table */
    int64_t decided_s;   /* the last tick that the host has decided */
    int64_t assigned_s;  /* the last tick that an assignment has started */
    int64_t handled_s;   /* the ticks up to this one may have run, so they are never missed */
    bool was_paused;     /* its previous line had a pause */
    int64_t resumed_ms;  /* CronStart.cluster_resumed_ms of the line that followed the last pause */
    struct host_record *first, *last;
    struct host_entry *prev, *next;
};

struct host_cron {
    struct host_cron_options o;
    struct host_cron_rules table_rules; /* o.rules may point to them */
    struct u64map by_key;
    struct host_entry *first, *last; /* an older version precedes a newer one */

    struct host_claim claim;
    bool has_table;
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

/* Returns the entry @key, which is created if necessary, or NULL if out of memory. */
struct host_entry *host_entry_get(struct host_cron *h, uint64_t key) _must_check_;
/* Returns the last minute that has been decided for @e. */
int64_t host_entry_cursor(const struct host_cron *h, const struct host_entry *e);

/* Records the decision @run about one tick of @e. Without memory, the tick gets no record. */
void host_backlog_add(struct host_cron *h, struct host_entry *e, const Chronos__V1__CronRun *run);
void host_backlog_free(struct host_entry *e);
/* Removes the records of @e, which cannot be reported. */
void host_backlog_discard(struct host_cron *h, struct host_entry *e);
