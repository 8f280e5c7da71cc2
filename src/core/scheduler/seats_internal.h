/* The planner's view of the workers: the load of each, and the best free worker for a job.
 *
 * The cost of a choice does not depend on the workers that cannot run the job. For each kind of
 * job, the suitable workers (a "pool") are found once and kept until the workers change. A round,
 * which is the making of one plan, sorts only the pools that it uses. Thread: the loop. */
#pragma once

#include "base/map.h"
#include "core/scheduler/sched.h"

/* What the planner remembers about a worker. A seat with assignments in flight or finishing jobs is
 * never freed. */
struct seat {
    char *id;                        /* owned */
    const struct fsm_worker *worker; /* during a round, if the worker is connected */
    uint32_t position;               /* among the connected workers, sorted by id */
    uint32_t in_flight;              /* assignments that are proposed and not yet applied */
    struct fsm_slot_use scheduled;   /* those jobs, counted by schedule */
    uint32_t finishing; /* running jobs whose reports are in the log, but not applied yet */
    uint64_t recent;    /* recent assignments, as of window recent_at */
    uint64_t recent_at;
    uint64_t asked_in; /* the round in which `away` was last determined */
    bool away;         /* the worker took no work then, or the seat is new */
    bool blocked;      /* the seat is in seats.blocked */
    bool adopted;      /* trials_adopt() has been called */
    /* See trials.c. */
    uint64_t trial_seq;        /* the lost task that was placed here last, or 0 */
    uint64_t reserved_seq;     /* the lost task for which the worker is being emptied, or 0 */
    uint32_t reserved_attempt; /* its attempts so far */
    int64_t closed_until_ms;   /* the limit of that reservation, or of a trial that runs alone */
    struct seat *next, *next_blocked;
};

struct seats {
    struct bytesmap by_id;   /* id -> struct seat */
    struct seat *first;      /* owned */
    struct seat **connected; /* owned array, sorted by id */
    size_t connected_count, connected_cap;
    size_t free_at;       /* the index at which the search for a free worker continues */
    struct seat *blocked; /* seats that a choice had to pass over; a parked job may wait for them */
    struct bytesmap pools; /* key -> struct pool, owned */
    uint64_t generation;   /* fsm_workers_generation() of `connected` and `pools`; 0 if none */
    uint64_t assigned;
    bool queues_matter; /* a connected worker is limited to some queues */
    int64_t wake_ms;    /* when the next wait for a trial expires, or 0; a steady time */
    /* The current round. */
    int64_t now_ms; /* a steady time: without the clock steps */
    uint64_t round;
    struct fsm *fsm;
    const struct sched_liveness *live;
    size_t work; /* one unit is the examination of one worker for one requirement */
};

struct seats_choice {
    struct seat *seat; /* the best free worker, or NULL */
    bool has_workers;  /* a connected worker is suitable, whether it is free or not */
    bool limited;      /* the cause is a slot limit or a trial, so other jobs may still start */

    struct seat *reserve; /* without `seat`: the worker to empty for this lost task, or NULL */
};

/* Forgets all seats. A zeroed struct is empty too. */
void seats_clear(struct seats *s);
/* Returns the seat of worker @id, which is created if necessary, or NULL if out of memory. */
struct seat *seats_of(struct seats *s, const char *id);
/* Counts an assignment to @t among the recent ones. */
void seats_count(struct seats *s, struct seat *t);

/* Starts a round, during which @f must not apply entries and no worker's load may decrease. If a
 * blocked worker has become free, the parked requirements are examined again. Returns 0 or -ENOMEM.
 */
int seats_begin(struct seats *s, struct fsm *f, const struct sched_liveness *live) _must_check_;
bool seats_any_free(struct seats *s);
/* Finds the best free worker for @j. Unless @with_limits is set, it ignores the slot limit of the
 * job's schedule and the job's losses. Returns 0 or -ENOMEM. */
int seats_choose(struct seats *s, const struct fsm_job *j, bool with_limits,
                 struct seats_choice *ret) _must_check_;
/* Finds the best free worker that admits a job with the encoded @spec. Returns 0 or -ENOMEM. */
int seats_choose_for_spec(struct seats *s, struct slice spec,
                          struct seats_choice *ret) _must_check_;

/* ---- tasks that were lost with a worker (trials.c) ------------------------------------------- */

/* What a lost task can do on a worker, from worst to best. */
enum trial_fit { TRIAL_NO, TRIAL_RESERVES, TRIAL_WAITS, TRIAL_STARTS };

/* Returns true if @t must receive no ordinary job. */
bool trials_close(struct seats *s, const struct seat *t);
/* Returns what the ready, lost task @j can do on @t, which has @load occupied slots. */
enum trial_fit trials_fit(struct seats *s, const struct seat *t, uint32_t load,
                          const struct fsm_job *j);
void trials_reserve(struct seats *s, struct seat *t, const struct fsm_job *j);
void trials_start(struct seats *s, struct seat *t, const struct fsm_job *j);
/* Takes over the trials that an earlier leader started on @t. */
void trials_adopt(struct seats *s, struct seat *t);
