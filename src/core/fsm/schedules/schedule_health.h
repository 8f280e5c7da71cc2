/* Whether schedules are well: how their runs ended, and what did not run. Part of core/fsm/fsm.h;
 * include that.
 *
 * A run is what one tick made: a job with all its tries, or one on each worker. It counts once,
 * when the last of its jobs has ended. Thread: the loop. */
#pragma once

#include "core/fsm/schedules/schedules.h"

#define FSM_SCHEDULE_RUNS_MAX 20        /* that a schedule remembers; by them goes what is usual */
#define FSM_SCHEDULE_RUNS_USUAL 3       /* so many must have completed to tell what is usual */
#define FSM_SCHEDULE_LINE_BYTES_MAX 160 /* of the last line of output */

/* What a schedule can promise of its runs, and what became of it: two bits each. */
enum promise { PROMISE_START, PROMISE_FINISH, PROMISE_LENGTH, PROMISE_COUNT };
enum promise_outcome { PROMISE_NONE, PROMISE_KEPT, PROMISE_BROKEN };
#define PROMISES_BROKEN 0x2aU /* any of them */

static inline enum promise_outcome fsm_promise(unsigned promises, enum promise which) {
    return (enum promise_outcome)(promises >> 2 * which & 3);
}

struct fsm_run {
    uint64_t first_job; /* that the tick made; more than one are numbered behind it */
    uint32_t jobs;
    uint32_t bad;     /* have not completed, nor did what ran them again */
    uint64_t job_seq; /* tells how it ended: the first that failed, or the one that mended it */
    int64_t tick_s;
    Chronos__V1__JobState state;
    Chronos__V1__FailureReason reason;
    int32_t exit_code;
    int32_t term_signal;
    int64_t began_ms; /* 0 = it never did */
    int64_t ended_ms; /* 0 = it has not */
    unsigned promises;
};

/* The newest runs of @rec that have ended, oldest first. */
size_t fsm_schedule_runs(const Chronos__Internal__V1__ScheduleRecord *rec,
                         struct fsm_run ret[FSM_SCHEDULE_RUNS_MAX]);
/* The open ones of @rec that have broken a promise, at most @max. Neither state nor began_ms is
 * set; job_seq 0: it waits for another run to end. */
size_t fsm_schedule_late(const Chronos__Internal__V1__ScheduleRecord *rec, struct fsm_run *ret,
                         size_t max);
/* How long the runs usually take: the median of those that completed; 0: too few have. */
int64_t fsm_schedule_usual_ms(const struct fsm_run *runs, size_t count);
/* The last line of @output with anything in it, cut to FSM_SCHEDULE_LINE_BYTES_MAX; borrowed. What
 * a progress bar has overwritten is none. */
struct slice fsm_last_line(struct slice output);
/* One after the other those that are broken, alarmed, with missed ticks or late runs, in no order;
 * NULL: that was all. @pos begins with 0. Valid until the next apply. */
const struct fsm_schedule *fsm_schedule_next_unwell(const struct fsm *f, size_t *pos);
uint64_t fsm_schedules_unwell(const struct fsm *f); /* how many */

/* What metrics tell of a schedule that is broken or late. */
struct fsm_trouble {
    char name[FSM_SCHEDULE_NAME_BYTES_MAX + 1];
    int64_t broken_since_ms; /* 0: its last run has not failed */
    bool late;               /* a run has not begun or ended in time, or takes too long */
};
/* One after the other those that are; missed ticks and alarms count for nothing here, so that they
 * are few also when all were off for long. @pos begins with 0. 0; FSM_READ_NOT_FOUND: that was all;
 * errors as of fsm_read_schedule(). */
int fsm_schedule_next_trouble(struct fsm *f, size_t *pos, struct fsm_trouble *ret) _must_check_;
