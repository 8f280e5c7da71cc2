/* Queues: their limits, and the order in which their jobs start.
 *
 * Ready jobs form a tree of four levels: queue, lane, group, job. A lane holds the jobs of a queue
 * that have the same limit key. A group holds the jobs of a lane that need the same of a worker
 * (see requirements.h). Jobs are ordered by submit time minus head start, then by number.
 *
 * A queue or lane that has reached a limit is closed, and a group that no free worker can take is
 * parked. Each of them then leaves the tree as a whole, so it delays no other job. The next job is
 * the first of the first group of the first lane of the first queue. Finding, adding and removing
 * a job take O(log n) time.
 *
 * The queue with the oldest next job comes first. Within a queue, the lane with the oldest job
 * comes first. In a fair queue it is the lane with the fewest running jobs, and among those the
 * one that was served longest ago.
 *
 * Limits are enforced from the records when an assignment is applied. The tree exists only in
 * memory, and the leader's planner rearranges it. It can therefore differ between nodes, and no
 * replicated decision may depend on it. Thread: the loop. */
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
struct fsm_requirement;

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

/* The unfinished jobs of a lane that have the same requirement. */
struct fsm_group {
    struct order_node node;  /* in `tree` */
    struct order_tree *tree; /* its lane's groups, or a parked tree; NULL if no job is ready */
    struct order_tree ready; /* fsm_job.line */
    struct fsm_lane *lane;
    struct fsm_requirement *requirement; /* NULL if any worker can run the jobs */
    uint64_t jobs;                       /* counted only if there is a requirement */
};

/* The unfinished jobs of a queue that have the same limit key. */
struct fsm_lane {
    struct order_node node;   /* in its queue's lanes while it is open */
    struct order_tree groups; /* that have ready jobs and are not parked */
    struct fsm_group any;     /* the jobs without a requirement */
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
    FSM_PLACE_LINE,     /* ready, in its group */
    FSM_PLACE_PROPOSED, /* the planner has proposed an assignment that is not applied yet */
    FSM_PLACE_EARLIER,  /* a worker of the cluster before a restore may still be running it */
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
/* Returns up to @most EARLIER jobs to their groups, oldest first. Returns false if any remain. */
bool fsm_lines_return_earlier(struct fsm *f, size_t most);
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
/* Counts the ready jobs that start before @j, up to @max. Jobs with another requirement are not
 * counted, because they may be waiting for other workers. */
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
