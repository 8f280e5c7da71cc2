/* Groups waiting jobs by what they need of a worker.
 *
 * Two jobs have the same requirement if they are in the same queue, ask for the same task, user,
 * limits, labels and host, and the same workers have failed to start them. The same workers can
 * then run both, so the planner matches workers once for each requirement and not once for each
 * job.
 *
 * If no free worker can take the next job, the planner parks the job's whole group (see queues.h).
 * A requirement with parked groups is either busy (a suitable worker exists, but has no free slot)
 * or unmatched (no connected worker is suitable). Unmatched requirements cost nothing until the
 * set of workers changes.
 *
 * Many requirements can wait for the same busy workers, such as all tasks of one application. Their
 * groups are parked together on a waitlist, ordered by the turns of their queues and then by their
 * next jobs, so that a freed slot unparks only one. The groups of fair queues have no such order,
 * and use no waitlist.
 *
 * If only the slot limit of its schedule keeps a job from starting (slot_limit.h), the other jobs
 * of its group may still start. The planner then moves the job to a limited group, which holds the
 * jobs of one schedule from one group. A limited group has a requirement of its own, and is parked
 * like any other. The job stays counted in its home group, and returns there when it leaves the
 * line. The same happens to a job without a requirement if no free worker admits it, because its
 * home group cannot be parked, and to a lost task that must wait for its separation (separation.c).
 *
 * None of this is replicated. Thread: the loop. */
#pragma once

#include "core/fsm/queues/queues.h"

#define FSM_WAITLISTS 64

struct fsm_requirement {
    struct order_node node;  /* in `tree`; at: when it was last examined, tie: a unique number */
    struct order_tree *tree; /* the busy or the unmatched requirements; NULL if nothing is parked */
    /* Parked groups: of ordinary queues by their oldest job, of fair queues by their last turn. */
    struct order_tree parked, parked_fair;
    struct u64map groups;        /* address of the lane -> struct fsm_group, owned */
    uint64_t ready;              /* jobs in the ready trees of those groups */
    struct fsm_backlog *backlog; /* of its jobs; NULL for a limited group's requirement */
    struct fsm_share *share;     /* see turns.h; NULL if it is unbound */
    bool is_http;                /* it counts in requirements.http */
    size_t key_bytes;
    uint8_t key[];
};

/* Returns bytes that two jobs share only if the same workers suit both. They are borrowed from @j's
 * requirement or queue. */
struct slice fsm_requirement_key(const struct fsm_job *j);
size_t fsm_requirements_count(const struct fsm *f);
/* Returns true if any HTTP job is unfinished. */
bool fsm_requirements_have_http(const struct fsm *f);
/* Returns a number, never 0, that changes whenever different workers may suit a requirement. */
uint64_t fsm_workers_generation(const struct fsm *f);

/* Parks the group of the ready job @j. @has_workers is true if a connected worker suits it. */
void fsm_requirement_park(struct fsm *f, const struct fsm_job *j, bool has_workers);
/* Returns up to @most groups of each parked tree to their lanes. */
void fsm_requirement_unpark(struct fsm *f, struct fsm_requirement *q, size_t most);
/* Parks the group of the ready job @j on the waitlist that the planner uses for its workers.
 * Returns 0 or -ENOMEM. */
int fsm_waitlist_park(struct fsm *f, size_t list, const struct fsm_job *j) _must_check_;
/* Returns the first waitlist from @list on that has jobs, or FSM_WAITLISTS. */
size_t fsm_waitlist_next(const struct fsm *f, size_t list);
/* Returns the entry of the queue whose turn it is on a waitlist, or NULL if the list is empty. */
const struct fsm_waiting *fsm_waitlist_first(const struct fsm *f, size_t list);
/* Returns the oldest job of @w, or NULL if it is empty. */
struct fsm_job *fsm_waiting_job(const struct fsm_waiting *w);
/* Returns the group of @j from its waitlist to its lane. */
void fsm_waitlist_unpark(struct fsm *f, const struct fsm_job *j);

/* Moves the ready job @j from its home group to the limited group of its schedule. Returns 0 or
 * -ENOMEM. */
int fsm_requirement_limit(struct fsm *f, struct fsm_job *j) _must_check_;
/* Reports that a schedule may have dropped below its slot limit on some worker. */
void fsm_requirements_limit_eased(struct fsm *f);

/* Tells that a worker has gained a free slot, so every busy requirement must be examined again. */
void fsm_requirements_slot_freed(struct fsm *f);
/* Returns a parked job whose requirement must be examined, or NULL if there is none. */
const struct fsm_job *fsm_requirements_next_to_examine(const struct fsm *f);
/* Records that no suitable worker is free for @q. @has_workers is as above. */
void fsm_requirement_examined(struct fsm *f, struct fsm_requirement *q, bool has_workers);

/* Returns the oldest parked job of the first unmatched requirement after *@cursor, and advances the
 * cursor. Returns NULL at the end. Start with a cursor of zero. */
struct fsm_requirement_cursor {
    int64_t at;
    uint64_t tie;
};
const struct fsm_job *fsm_unmatched_next(const struct fsm *f,
                                         struct fsm_requirement_cursor *cursor);
