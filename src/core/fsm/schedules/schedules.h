/* Schedules as the state machine knows them: what exists, what each tick came to, who waits.
 *
 * The state machine knows no cron: the leader proposes decided ticks (ProcessTicks), and here is
 * decided, from replicated open runs alone, what becomes of each: overlap, max_runs, pause,
 * pause_on_failure. A failover cannot change it. Records: proto/chronos/internal/v1/
 * schedule.proto. Part of core/fsm/fsm.h; include that. Thread: the loop. */
#pragma once

#include "base/arena.h"
#include "base/bytes.h"

#include "chronos/internal/v1/command.pb-c.h"

struct fsm;

#define FSM_SCHEDULES_MAX (1UL << 20)
#define FSM_SCHEDULE_NAME_BYTES_MAX 128
#define FSM_SCHEDULE_BYTES_MAX (1024 * 1024) /* spec and job together */
#define FSM_SCHEDULE_REASON_BYTES_MAX 256    /* of a pause and of an alarm; the excess is cut off */
#define FSM_SCHEDULE_OPEN_MAX 10000          /* open runs of one schedule; then CAP */
#define FSM_SCHEDULE_BUFFERED_MAX 1000       /* ticks that wait; then CAP */
#define FSM_REVISIONS_MAX 10         /* definitions of one schedule, including the current one */
#define FSM_SCHEDULE_HISTORY_MAX 100 /* TickRecords of one schedule */
/* The age limit of TickRecords below FSM_HISTORY_LEVEL. */
#define FSM_SCHEDULE_HISTORY_MS (30LL * 24 * 3600 * 1000)
#define FSM_SCHEDULE_AFTER_MAX 16       /* that one can follow */
#define FSM_SCHEDULE_GROUP_MAX 100      /* that can hang together by that */
#define FSM_SCHEDULE_OPEN_TICKS_MAX 100 /* that wait for some of those; then CAP */
#define FSM_TICKS_MAX 4096              /* DecidedTicks in one ProcessTicks, all items together */
#define FSM_RUN_TICKS_MAX 1000          /* ticks of one RunSchedule */
/* The specifications that the jobs of one ProcessTicks or RunSchedule copy, in bytes: memory of the
 * apply. The first job is always made. Past it ProcessTicks answers FSM_PARTIAL (the watermark is
 * where it stopped) and RunSchedule is refused whole. */
#define FSM_CREATED_BYTES_MAX (8UL * 1024 * 1024)

/* A schedule in memory: what the leader needs without reading its record. Borrowed, valid until the
 * next apply. Its name and definition: fsm_read_schedule. */
struct fsm_schedule {
    uint64_t seq; /* > 0; it is used again only if this schedule is restored */
    uint64_t generation;
    int64_t watermark_s;     /* every tick up to here has its outcome */
    int64_t paused_until_ms; /* with paused; 0 = until resumed */
    int64_t host_next_s;     /* as in ScheduleRecord */
    uint64_t runs_left; /* before max_runs; waiting ticks are taken off; UINT64_MAX = no bound */
    uint64_t names;     /* a Bloom filter; see schedule_names.h */
    uint32_t open_runs; /* jobs that have not ended */
    uint32_t buffered;  /* ticks that wait for an open run to end */
    uint32_t job_bytes; /* what each run copies */
    /* The slot limit on each worker. 0 selects the default (slot_limit.h). */
    uint32_t max_per_worker;
    uint32_t boot_worker; /* a hash of the worker id of an @reboot schedule; otherwise 0 */
    uint32_t host;        /* fsm_host_hash() of the worker that starts its ticks itself, or 0 */
    uint32_t secrets;     /* a Bloom filter of the secrets that its job uses */
    bool workflow;        /* it has steps */
    bool skips_days;      /* it names calendars */
    bool has_after;       /* its definition names upstream schedules */
    bool mixed;           /* it has a mixed step (step_graph_is_mixed)  */
    bool postponed;       /* it has ScheduleRecord.postponed_s */
    bool boot_deferred;   /* it has ScheduleRecord.deferred_boot_s */
    bool boot_retired;    /* it is a retired @reboot entry, which has no boot_worker */
    bool paused;          /* itself. May be over: fsm_schedule_paused */
    bool paused_in_group; /* it is paused, and so were others by the same command */
    bool alarmed;         /* SetScheduleAlarm with a text */
    bool broken;          /* it is failing: the last run failed, or it is stalled */
    bool stalled;         /* due runs do not succeed (schedule_stall.c) */
    bool expecting;       /* a run has been due since the last one finished */
    bool unreported;      /* it is failing, and no notification has been sent */
    bool promised;        /* open runs have deadlines */
    bool late;            /* an open run has missed a deadline */
    uint8_t health;       /* a chronos.v1.HealthReason; 0 if it has no problem */
    uint8_t counted;      /* its health at the last call of schedules_list() */
    struct fsm_schedule *next, *prev; /* all, by seq */
};

/* Returns the number of schedules that depend on the schedule @seq, and their numbers in *ret. The
 * array is borrowed until the next apply. */
size_t fsm_schedule_dependents(const struct fsm *f, uint64_t seq, const uint64_t **ret);
/* Does the same for the schedules on which @seq depends. */
size_t fsm_schedule_upstreams(const struct fsm *f, uint64_t seq, const uint64_t **ret);

/* Returns the workflows with a mixed step, as a map from their numbers to struct fsm_schedule. */
const struct u64map *fsm_mixed_workflows(const struct fsm *f);

/* Whether all schedules are paused, and why. */
struct fsm_schedules_pause {
    bool paused;
    int64_t until_ms;   /* 0 = until resumed */
    int64_t resumed_ms; /* when it was last lifted; 0 = never */
    const char *reason; /* "" = none was given; borrowed until the next apply */
};

/* ---- what an apply yields -------------------- */

enum fsm_schedule_change {
    FSM_SCHEDULE_PUT,     /* created or replaced: read its record for the definition */
    FSM_SCHEDULE_REMOVED, /* gone: only the seq is left */
    FSM_SCHEDULE_STATE,   /* watermark, runs, pause or alarm */
};

struct fsm_schedule_event {
    uint64_t seq;
    enum fsm_schedule_change change;
    bool host_changed;  /* fsm_schedule.host */
    bool pause_changed; /* its own pause */
};

/* An outcome that was decided or completed by this apply. A tick that waits is given twice:
 * waiting, and with what became of it. */
struct fsm_tick {
    uint64_t schedule_seq;
    uint64_t generation;
    uint64_t ordinal; /* of its TickRecord; one record may hold several ticks not run */
    int64_t tick_s;
    int64_t last_tick_s; /* = tick_s for one */
    uint64_t count;
    Chronos__V1__TickReason reason;
    Chronos__V1__TickReason cause; /* as proposed: BUFFERED hides ON_TIME, TRIGGER ... */
    bool fired;                    /* or is to be, when waiting */
    bool waiting;
    bool by_host;     /* its host has decided it, at an earlier time */
    uint64_t job_seq; /* created; with waiting or OVERLAP the open run in the way; else 0 */
};

/* ---- looking in -------------------- */

uint64_t fsm_schedules_count(const struct fsm *f);
/* Those that are paused themselves. A pause that ends by itself counts until the next tick behind
 * its end. */
uint64_t fsm_schedules_paused(const struct fsm *f);
const struct fsm_schedule *fsm_schedule_by_seq(const struct fsm *f, uint64_t seq); /* or NULL */
const struct fsm_schedule *fsm_schedule_first(const struct fsm *f); /* by seq; then ->next */
/* FSM_READ_NOT_FOUND or 0 with *ret; negative: the store could not be read. */
int fsm_schedule_find(struct fsm *f, struct slice name,
                      const struct fsm_schedule **ret) _must_check_;
/* Whether a tick at @at_ms does not run: by the schedule's own pause, that of all schedules or that
 * of all work. Does not know of pauses that were lifted. */
bool fsm_schedule_paused(const struct fsm *f, const struct fsm_schedule *s, int64_t at_ms);
void fsm_schedules_pause(const struct fsm *f, struct fsm_schedules_pause *ret);
/* Returns a nonzero hash of the worker id @id, or 0 if it is empty. */
uint32_t fsm_host_hash(struct slice id);
/* Returns the next schedule that its host starts, or NULL. *@pos must initially be 0. */
const struct fsm_schedule *fsm_schedule_next_by_host(const struct fsm *f, size_t *pos);
/* Returns the value of CronStart.cluster_resumed_ms. */
int64_t fsm_cluster_resumed_ms(const struct fsm *f, int64_t now_ms);
/* Returns the value of CronStart.paused_until_ms for a schedule in @queue. @s may be NULL. */
int64_t fsm_schedule_paused_until_ms(const struct fsm *f, const struct fsm_schedule *s,
                                     const char *queue, int64_t now_ms);

/* Returns true if the queues of all jobs of @rec match @patterns, or if @patterns is empty. */
bool fsm_schedule_is_in_queues(const Chronos__Internal__V1__ScheduleRecord *rec,
                               const char *patterns);

/* Its record, unpacked into @arena. 0, FSM_READ_NOT_FOUND, ERR_CORRUPT, -ENOMEM, kv. */
int fsm_read_schedule(struct fsm *f, uint64_t seq, struct arena *arena,
                      Chronos__Internal__V1__ScheduleRecord **ret) _must_check_;
/* Reads one line of a schedule's history; those kept are record.first_ordinal <= n < next_ordinal.
 * Ticks that may have run before a restore have the reason UNRECORDED, at every feature level. */
int fsm_read_tick(struct fsm *f, uint64_t seq, uint64_t ordinal, struct arena *arena,
                  Chronos__Internal__V1__TickRecord **ret) _must_check_;
/* These return the number of the current revision, which is 0 below FSM_REVISIONS_LEVEL, and that
 * of the oldest one that is kept, given ScheduleRecord.earlier_revisions. */
uint64_t fsm_revision(const struct fsm *f, uint64_t earlier_revisions);
uint64_t fsm_oldest_revision(uint64_t earlier_revisions);
/* Like fsm_read_schedule(), for a definition that has been replaced. */
int fsm_read_revision(struct fsm *f, uint64_t seq, uint64_t revision, struct arena *arena,
                      Chronos__Internal__V1__ScheduleRecord **ret) _must_check_;
/* Reads the record of an idempotency key that has not expired. @scope is the name of the schedule
 * if the caller's token is scoped, and empty otherwise. */
int fsm_read_key(struct fsm *f, struct slice key, struct slice scope, struct arena *arena,
                 Chronos__Internal__V1__IdempotencyRecord **ret) _must_check_;
/* Visit schedules in the order of their names (bytes), from @from_name (inclusive; empty = the
 * first), until @each returns non-zero (then returned when negative, 0 when positive). The arena is
 * cleared before each record. Does a write-back first. */
int fsm_scan_schedules(struct fsm *f, struct slice from_name, struct arena *arena,
                       int (*each)(void *arg, const struct fsm_schedule *s,
                                   const Chronos__Internal__V1__ScheduleRecord *rec),
                       void *arg) _must_check_;
/* Does the same for the unhealthy schedules. If they are many, it also visits a few healthy ones,
 * so that @each can interrupt a long scan. */
int fsm_scan_unwell(struct fsm *f, struct slice from_name, struct arena *arena,
                    int (*each)(void *arg, const struct fsm_schedule *s,
                                const Chronos__Internal__V1__ScheduleRecord *rec),
                    void *arg) _must_check_;
/* Like fsm_scan_schedules(), but skips most of the schedules for which @wanted returns false,
 * without reading their records. It visits a few of them, so that @each can stop the scan. */
int fsm_scan_wanted(struct fsm *f, struct slice from_name, struct arena *arena,
                    bool (*wanted)(void *arg, uint64_t seq),
                    int (*each)(void *arg, const struct fsm_schedule *s,
                                const Chronos__Internal__V1__ScheduleRecord *rec),
                    void *arg) _must_check_;
/* Visits all in the order of seq, from @from_seq (inclusive): twice as fast, for loading all. */
int fsm_load_schedules(struct fsm *f, uint64_t from_seq, struct arena *arena,
                       int (*each)(void *arg, const struct fsm_schedule *s,
                                   const Chronos__Internal__V1__ScheduleRecord *rec),
                       void *arg) _must_check_;
