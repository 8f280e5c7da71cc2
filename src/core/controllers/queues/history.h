/* The recent work of each queue and task, for the last hour, day and week.
 *
 * The history is not replicated. Every node counts the transitions that it applies, by the
 * timestamps of their entries, so all nodes arrive at the same counts. history_sync.c saves them
 * in a file, and fills the gaps of a node that has skipped entries (ADR-0090).
 *
 * All times are cluster time minus the sum of all clock steps. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

/* The limit of the rows for queues, and that of the rows for tasks. At the limit, a new row
 * replaces one that has been idle for an hour. If there is none, its events are not recorded. */
#define HISTORY_ROWS_MAX 1000
#define HISTORY_PERIODS 3 /* indexed by ActivityPeriod - 1 */
#define HISTORY_INTERVALS (60 + 48 + 56)

enum history_counter {
    HISTORY_COMPLETED,
    HISTORY_FAILED,
    HISTORY_RETRIED,
    HISTORY_STARTED,
    HISTORY_WAIT_SUM_MS,
    HISTORY_WAIT_MAX_MS,
    HISTORY_COUNTERS
};

struct history_period {
    int64_t interval_ms;
    int64_t count;
    size_t first; /* the position of its ring in history_row.intervals */
};
extern const struct history_period history_periods[HISTORY_PERIODS];

/* The recent outcomes of a task, or of a queue's jobs that are not tasks (queue_health.c). */
struct task_health {
    int64_t completed, failed;      /* weights, in which older jobs count less */
    int64_t streak;                 /* jobs that have completed since the last failure */
    int64_t finished_ms, failed_ms; /* when a job last finished, and last failed */
    int64_t failing_ms;             /* since when the task is failing, or 0 */
    int64_t gap_ms;                 /* the time between the last two failures */
    /* The jobs whose first attempt has failed since a job last completed, and when the first did.
     */
    int64_t retrying, retrying_ms;
    /* The open failures since the task was last healthy, and when that was. */
    int64_t open, healthy_ms;
    int64_t closed;                /* the total by which `open` has been reduced */
    int64_t in_a_row, in_a_row_ms; /* consecutive failures, and when they began; not saved */
    int64_t outage_ms; /* the value of retrying_ms while retries raise the alarm; not saved */
};

/* This node's observations of a queue's ready jobs (queue_health.c). They are not saved. */
struct backlog_watch {
    uint64_t sample, peak;
    int64_t sample_ms;
    int64_t progress_ms; /* when the backlog last shrank or, if `latched`, last had its peak size */
    int64_t stalled_ms;  /* since when the queue is stalled, or 0 */
    int64_t watched_ms;  /* when the first sample was taken */
    int64_t limited_ms; /* when all ready jobs were last seen waiting for the rates of their keys */
    int64_t busy_ms;    /* when an attempt was last seen running */
    /* A burst starts with a sample that has risen, if the previous one had not. */
    uint64_t trough, low;     /* the fewest ready jobs before the last burst, and since then */
    int64_t burst_ms, gap_ms; /* when the last burst started, and how long after the previous one */
    int64_t growing_ms;       /* since when each trough has been higher than the previous one */
    unsigned rises;           /* the number of those troughs */
    bool rose;                /* the last sample was higher than the previous one */
    bool bursty;              /* it was latched because of its troughs */
    bool latched;             /* it was observed to stall, and has not recovered */
    bool decided;             /* the node has observed enough to know whether it is stalled */
    bool is_young;            /* no job has been ready for long enough to keep an alarm raised */
};

struct history_row {
    char queue[FSM_QUEUE_BYTES_MAX + 1];
    char task[FSM_TALLY_TASK_BYTES_MAX + 1]; /* "" in the row for all jobs of the queue */
    uint64_t hash;                           /* fsm_backlog_hash() */
    int64_t used_ms;                         /* the last event; the rings end with its interval */
    /* The next six are kept only for a queue. */
    int64_t started_ms;   /* the last start of an attempt */
    int64_t command_ms;   /* the last event of a job that is not a task */
    int64_t run_ms;       /* a moving average of the attempts' durations, or 0 if none has ended */
    int64_t resumed_ms;   /* when the queue was last seen paused */
    int64_t served_ms;    /* when it was last seen with a running job, or without demand */
    int64_t burst_gap_ms; /* while bursts keep the queue stalled, the time between them; else 0 */
    /* The positions of the newest intervals, which are valid until current_until_ms. */
    size_t current[HISTORY_PERIODS];
    int64_t current_until_ms;
    struct task_health health;
    struct backlog_watch watch;
    uint64_t intervals[HISTORY_INTERVALS][HISTORY_COUNTERS];
    /* For a queue, its highest backlog in each interval plus 1, or 0 without a sample. These rings
     * end with the interval of sampled_ms (backlog_history.c). */
    uint32_t backlog[HISTORY_INTERVALS];
    int64_t sampled_ms;
};

struct history {
    struct u64map rows;     /* hash -> struct history_row, owned */
    uint64_t counted_index; /* entries up to this one were counted before the process started */
    struct {
        size_t count;
        struct history_row *last; /* the row that was counted last, which saves a lookup; or NULL */
        int64_t full_until_ms;    /* no row can be replaced before this time */
    } kinds[2];                   /* of queues and of tasks */
};

/* ---- history.c ------------------------------------------------------------------------------- */

/* Returns the row of @task in @queue, and adds it if necessary. Returns NULL if there is no
 * capacity or no memory. Adding a row can free another. */
struct history_row *history_open(struct history *h, const char *queue, const char *task,
                                 int64_t now_ms);
/* Returns the next row, in no particular order, or NULL at the end. *@pos must initially be 0. */
struct history_row *history_next(const struct history *h, size_t *pos);
/* Stores all rows in @ret, ordered by queue and then by task, and returns their count. */
size_t history_sorted(const struct history *h, const struct history_row *ret[2 * HISTORY_ROWS_MAX]);
/* Marks @row as used at @now_ms. This moves the end of its rings, and delays its removal. */
void history_keep(struct history_row *row, int64_t now_ms);
/* Returns the position of the interval of @p that contains @at_ms. */
static inline size_t history_position(const struct history_period *p, int64_t at_ms) {
    return p->first + (size_t) (at_ms / p->interval_ms % p->count);
}
/* Returns the counters of the interval of @p that contains @at_ms, or NULL if @row lacks it. */
const uint64_t *history_interval(const struct history_row *row, const struct history_period *p,
                                 int64_t at_ms);
static inline bool history_is_empty(const uint64_t c[HISTORY_COUNTERS]) {
    return !(c[HISTORY_COMPLETED] | c[HISTORY_FAILED] | c[HISTORY_RETRIED] | c[HISTORY_STARTED]);
}
/* Counts @t. This is an fsm_observer whose argument is the history. */
void history_count(void *arg, const struct fsm_transition *t);
/* Frees the rows that have been idle for a week. */
void history_expire(struct history *h, int64_t now_ms);
void history_free_rows(struct history *h);

/* Appends the rows whose hash modulo @parts is @part. Returns 0, -ENOMEM or ERR_LIMIT. */
int history_encode(const struct history *h, unsigned part, unsigned parts,
                   struct buf *out) _must_check_;
/* Raises each counter to its value in the @encoded rows, so that an event that both sides have
 * counted still counts once. Returns 0, or ERR_PROTO after merging the rows before the error. */
int history_merge(struct history *h, struct slice encoded) _must_check_;

/* ---- history_sync.c -------------------------------------------------------------------------- */

struct history *history_of(const struct replica *r);
/* Returns the current time, on the scale of the history. */
int64_t history_now_ms(struct replica *r);
