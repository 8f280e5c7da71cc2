/* Queues: their limits, and the order in which their jobs start.
 *
 * A job that waits and is ready stands in a line: that of its queue and of the key it names
 * (JobSpec.limit_key), by the instant of its submit less its head start, then by number. A line
 * with a key that has all it may have running is closed, and so is a queue that may start nothing.
 * The best job is the first of the first line of the first queue: what is over a limit stands in
 * nobody's way, and however many jobs wait, finding, taking and adding one costs the logarithm of
 * their number at most.
 * Who starts first: the queue whose next job is the oldest. Within a queue the oldest job, or in a
 * fair one the key with the fewest running jobs, then the one that had its turn longest ago.
 *
 * Limits are decided when an assignment is applied, from what the records say. The lines are memory
 * only, and only the leader's planner (sched/) reads them: it takes out what it has proposed, and
 * what it cannot place now. So they may differ between nodes, and nothing that is replicated
 * follows from them. Thread: the loop. */
#pragma once

#include "base/bytes.h"
#include "base/map.h"
#include "base/order.h"

#define FSM_QUEUES_MAX 1000 /* with settings of their own */
#define FSM_QUEUE_BYTES_MAX 128
#define FSM_LIMIT_KEY_BYTES_MAX 128
#define FSM_UNIQUE_KEY_BYTES_MAX 128
#define FSM_HEAD_START_MS_MAX (3650LL * 24 * 3600 * 1000)
#define FSM_OFFERS_LEVEL 3
#define FSM_OFFERS_MAX 32 /* in one entry: each is compared with the jobs behind its own */
#define FSM_QUEUE_RATE_SLOTS 32
#define FSM_QUEUE_RATE_PERIOD_MS_MAX (24LL * 3600 * 1000)

struct fsm;
struct fsm_job;

/* What an operator has set; 0 = no limit. */
struct fsm_queue_limits {
    uint32_t max_running;
    uint32_t max_running_per_key;
    bool fair;
    uint64_t max_pending;
    uint32_t rate_starts; /* in any rate_period_ms */
    int64_t rate_period_ms;
    bool paused;
    int64_t paused_until_ms; /* 0: until it is resumed */
    /* Of jobs that have ended; see retention.h. */
    int64_t remove_after_ms; /* 0: as the cluster has it; -1: never */
    uint64_t keep_jobs_max;
    uint64_t keep_bytes_max;
    bool notifies; /* it has a NotifyRule, which is in its record */
};

/* Jobs that have ended since a limit for them was set (retention.c). */
struct fsm_queue_ended {
    uint64_t counted_index; /* those that ended after this entry; 0: none is counted */
    uint64_t jobs;
    uint64_t bytes;
};

/* Starts of the last period, in equal parts of it (queue_rate.c). */
struct fsm_queue_rate {
    int64_t slot; /* the newest part */
    uint32_t starts[FSM_QUEUE_RATE_SLOTS];
};

/* The jobs of a queue that name the same key. */
struct fsm_lane {
    struct order_node node;  /* in its queue's lanes while it is open */
    struct order_tree ready; /* fsm_job.line */
    struct fsm_queue *queue;
    char *key;         /* owned; NULL: of jobs that name none, which no limit for keys is for */
    uint64_t jobs;     /* that have not ended */
    uint32_t running;  /* attempts */
    uint32_t proposed; /* of the leader, not applied yet */
    uint64_t turn;     /* when it was last given something, in no unit */
    bool open;
};

struct fsm_queue {
    struct order_node node;  /* in the queues that may start something, while it is open */
    struct order_tree lanes; /* that may */
    struct bytesmap keys;    /* key -> struct fsm_lane, owned */
    struct fsm_lane plain;   /* jobs without a key */
    char *name;              /* owned */
    struct fsm_tally *tally; /* never NULL */
    struct fsm_queue *next;  /* with settings, by name */
    uint64_t jobs, pending;
    uint32_t running, proposed;
    struct fsm_queue_limits limits;
    struct fsm_queue_rate rate;
    struct fsm_queue_ended ended;
    int64_t closed_until_ms; /* the planner found it closed by time alone; 0: it is not */
    bool open;
    bool kept; /* it has a record */
};

/* Where a job is that has not ended. */
enum fsm_place {
    FSM_PLACE_NONE,     /* it runs, or something holds it */
    FSM_PLACE_LINE,     /* ready, in its line */
    FSM_PLACE_PROPOSED, /* taken out by the planner: its assignment is on its way, */
    FSM_PLACE_ASIDE,    /* no worker can have it now, */
    FSM_PLACE_EARLIER,  /* a worker of the cluster before a restore may run it still */
};

/* Where a job stands, or stood. */
struct fsm_line_place {
    int64_t at;
    uint64_t seq;
};

/* ---- for the leader's planner -------------------------------------------------------------- */

/* Queues that time alone had closed may have opened: look again. @now_ms: no later than what the
 * next entry is stamped with. */
void fsm_lines_begin(struct fsm *f, int64_t now_ms);
/* The job that is to start next; NULL: none may. */
struct fsm_job *fsm_lines_next(struct fsm *f, int64_t now_ms);
/* Take @j out of its line, to @to. */
void fsm_lines_take(struct fsm *f, struct fsm_job *j, enum fsm_place to);
/* Job @seq, if it still is where PROPOSED put it, goes back into its line. */
void fsm_lines_give_back(struct fsm *f, uint64_t seq);
/* Up to @most of those that are ASIDE or EARLIER go back, the oldest first. False: some are left.
 */
bool fsm_lines_return(struct fsm *f, enum fsm_place from, size_t most);
/* When the first queue opens by time alone; INT64_MAX: none does. After fsm_lines_next(). */
int64_t fsm_lines_wake_ms(const struct fsm *f);

/* ---- looking in ------------------------------------------------------------------------------ */

/* NULL: it has neither settings nor jobs that have not ended. */
const struct fsm_queue *fsm_queue_find(const struct fsm *f, const char *name);
/* Queues in the order of their names, from the first behind @after on. Returns how many there were
 * room for. Cost: as many as there are. */
size_t fsm_queues_list(const struct fsm *f, const char *after, const struct fsm_queue **ret,
                       size_t max);
/* Jobs that nothing holds, wherever the planner has put them. */
uint64_t fsm_ready_count(const struct fsm *f);
/* The ready job that is next, whatever the time says, and the one behind it in its line; NULL:
 * none.
 */
const struct fsm_job *fsm_ready_first(const struct fsm *f);
const struct fsm_job *fsm_ready_after(const struct fsm_job *j);
/* Of the jobs that no worker could have when the planner last looked, the first behind @before in
 * their order, or behind where that was; NULL: there is none. */
const struct fsm_job *fsm_aside_behind(const struct fsm *f, const struct fsm_line_place *before);
/* How many ready jobs are to start before @j, as things are; counting ends at @max. */
size_t fsm_lines_before(const struct fsm *f, const struct fsm_job *j, size_t max);

bool fsm_queue_paused(const struct fsm_queue *q, int64_t now_ms);

enum fsm_queue_wait {
    FSM_QUEUE_OPEN,
    FSM_QUEUE_PAUSED,
    FSM_QUEUE_MAX_RUNNING,
    FSM_QUEUE_MAX_PER_KEY,
    FSM_QUEUE_RATE,
};
/* What of its queue keeps @j from starting at @now_ms. *ret_until_ms: when that ends by time alone,
 * 0 when it does not. */
enum fsm_queue_wait fsm_queue_waits(const struct fsm *f, const struct fsm_job *j, int64_t now_ms,
                                    int64_t *ret_until_ms);
