/* The planner's view of the workers: the load of each, and the best free worker for a job.
 *
 * The cost of a choice does not depend on the workers that cannot run the job. For each kind of
 * job, the suitable workers (a "pool") are found once and kept until the workers change. Kinds with
 * the same suitable workers share a pool, unless they use different slots there. A round, which is
 * the making of one plan, sorts only the pools that it uses. Thread: the loop. */
#pragma once

#include "base/map.h"
#include "core/scheduler/sched.h"

/* What the planner remembers about a worker. An entry with assignments in flight or finishing jobs
 * is never freed. */
struct worker_load {
    char *id;                        /* owned */
    const struct fsm_worker *worker; /* during a round, if the worker is connected */
    uint32_t position;               /* among the connected workers, sorted by id */
    uint32_t in_flight;              /* assignments that are proposed and not yet applied */
    struct fsm_slot_use scheduled;   /* those jobs, counted by schedule */
    uint32_t finishing; /* running jobs whose reports are in the log, but not applied yet */
    uint32_t http_in_flight, http_finishing; /* the parts of both counts that are in HTTP slots */
    uint64_t recent;                         /* recent assignments, as of window recent_at */
    uint64_t recent_at;
    uint64_t asked_in; /* the round in which `away` was last determined */
    bool away;         /* the worker took no work then, or the entry is new */
    bool blocked[2];   /* for its ordinary and its HTTP slots; with either, it is in
                          worker_loads.blocked */
    bool adopted;      /* separation_adopt() has been called */
    /* See separation.c. */
    uint64_t separated_seq;    /* the lost task that was placed here last, or 0 */
    uint64_t reserved_seq;     /* the lost task for which the worker is being emptied, or 0 */
    uint32_t reserved_attempt; /* its attempts so far */
    int64_t closed_until_ms;   /* the limit of that reservation, or of a separated attempt that runs
                                  alone */
    struct worker_load *next, *next_blocked;
};

struct worker_loads {
    struct bytesmap by_id;          /* id -> struct worker_load */
    struct worker_load *first;      /* owned */
    struct worker_load **connected; /* owned array, sorted by id */
    size_t connected_count, connected_cap;
    size_t free_at; /* the index at which the search for a free worker continues */
    struct worker_load
        *blocked; /* entries that a choice had to pass over; a parked job may wait for them */
    struct bytesmap pools; /* key -> struct pool, owned */
    struct u64map shared;  /* hash of the members -> the first of those pools that has them */
    /* The workers for which the groups on each waitlist wait, or NULL if that is unknown. */
    struct pool *waitlists[FSM_WAITLISTS];
    uint64_t generation; /* fsm_workers_generation() of `connected` and `pools`; 0 if none */
    uint64_t assigned;
    bool queues_matter; /* a connected worker is limited to some queues */
    int64_t wake_ms; /* when the next wait for a separated attempt expires, or 0; a steady time */
    /* The current round. */
    int64_t now_ms; /* a steady time: without the clock steps */
    uint64_t round;
    struct fsm *fsm;
    const struct sched_liveness *live;
    size_t work; /* one unit is the examination of one worker for one requirement */
};

struct worker_loads_choice {
    struct worker_load *entry; /* the best free worker, or NULL */
    bool http;                 /* the job would use one of that worker's HTTP slots */
    struct pool *pool;
    bool has_workers; /* a connected worker is suitable, whether it is free or not */
    bool limited; /* the cause is a slot limit or a separated attempt, so other jobs may still start
                   */

    struct worker_load
        *reserve; /* without `entry`: the worker to empty for this lost task, or NULL */
};

/* Forgets all worker_loads. A zeroed struct is empty too. */
void worker_loads_clear(struct worker_loads *s);
/* Returns the entry of worker @id, which is created if necessary, or NULL if out of memory. */
struct worker_load *worker_loads_of(struct worker_loads *s, const char *id);
/* Counts an assignment to @t among the recent ones. */
void worker_loads_count(struct worker_loads *s, struct worker_load *t);

/* Starts a round, during which @f must not apply entries and no worker's load may decrease. If a
 * blocked worker has become free, the parked requirements are examined again. Returns 0 or -ENOMEM.
 */
int worker_loads_begin(struct worker_loads *s, struct fsm *f,
                       const struct sched_liveness *live) _must_check_;
/* Returns true if a worker has a free slot. HTTP slots count only if @with_http is set. */
bool worker_loads_any_free(struct worker_loads *s, bool with_http);
/* Finds the best free worker for @j. Unless @with_limits is set, it ignores the slot limit of the
 * job's schedule and the job's losses. Returns 0 or -ENOMEM. */
int worker_loads_choose(struct worker_loads *s, const struct fsm_job *j, bool with_limits,
                        struct worker_loads_choice *ret) _must_check_;
/* Finds the best free worker that admits a job with the encoded @spec. Returns 0 or -ENOMEM. */
int worker_loads_choose_for_spec(struct worker_loads *s, struct slice spec,
                                 struct worker_loads_choice *ret) _must_check_;
/* Returns true if the jobs of @p could use the slot that @c has chosen. */
bool worker_loads_is_member(struct worker_loads *s, const struct pool *p,
                            const struct worker_loads_choice *c);
/* Returns a hash that identifies the members of @p until the workers change. */
uint64_t worker_loads_pool_hash(const struct pool *p);
/* Returns where @p keeps the number of its waiting job with the greatest known head start. */
uint64_t *worker_loads_urgent_seq(struct pool *p);
/* Returns the waitlist for the jobs of @p, or FSM_WAITLISTS if other pools use all of them. */
size_t worker_loads_waitlist(struct worker_loads *s, struct pool *p);
/* Returns false if no free worker can take the jobs on the waitlist @list. */
bool worker_loads_may_serve(struct worker_loads *s, size_t list);

/* ---- tasks that were lost with a worker (separation.c)
 * ------------------------------------------- */

/* What a lost task can do on a worker, from worst to best. */
enum separation_fit { SEPARATION_NO, SEPARATION_RESERVES, SEPARATION_WAITS, SEPARATION_STARTS };

/* Returns true if @t must receive no ordinary job. */
bool separation_close(struct worker_loads *s, const struct worker_load *t);
/* Returns what the ready, lost task @j can do on @t, which has @load occupied slots. */
enum separation_fit separation_fit(struct worker_loads *s, const struct worker_load *t,
                                   uint32_t load, const struct fsm_job *j);
void separation_reserve(struct worker_loads *s, struct worker_load *t, const struct fsm_job *j);
void separation_start(struct worker_loads *s, struct worker_load *t, const struct fsm_job *j);
/* Takes over the separated attempts that an earlier leader started on @t. */
void separation_adopt(struct worker_loads *s, struct worker_load *t);
