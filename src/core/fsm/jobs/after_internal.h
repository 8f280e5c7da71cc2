/* Jobs that follow others: who waits for whom. See after.c. */
#pragma once

#include "core/fsm/fsm_state.h"

struct after_follower {
    size_t open; /* leaders that it has not heard of */
    int32_t when;
    size_t count;
    uint64_t leaders[];
};

struct after_leader {
    int32_t state; /* once it has ended */
    bool untold;   /* it has ended, and its followers have not heard of it */
    size_t count, cap;
    uint64_t *followers;
};

/* What a specification says of it, for a job that is being submitted as item @item. */
struct after_wants {
    uint64_t leaders[FSM_AFTER_MAX];
    size_t count;
    size_t followers; /* jobs that are to follow them */
    int32_t when;     /* Chronos__V1__DependencyRule */
    size_t open;      /* that have not ended */
    uint64_t decided; /* one that has not completed, when the rule asks for that; else 0 */
};

/* Read and check it, for so many jobs as @followers. *res is a refusal when it cannot be. 0 or
 * negative. */
int after_read(struct fsm *f, struct apply *a, struct slice spec, size_t followers,
               struct after_wants *ret, struct fsm_result *res) _must_check_;
/* The same for the retry of @old, whose slices must outlive reads of the store. The retry depends
 * on the newest retry of each job that @old depended on. It is refused if that rule cannot be met.
 */
int after_retry(struct fsm *f, struct apply *a, const struct record_job *old,
                struct after_wants *ret, struct fsm_result *res) _must_check_;
/* Into the record of the new job. */
int after_begin(struct fsm *f, const struct after_wants *w, struct record_job *rec) _must_check_;
/* Remember who waits for whom; also for fsm_open. 0, ERR_CORRUPT, -ENOMEM. */
int after_link(struct fsm *f, uint64_t seq, const struct record_job *rec) _must_check_;
/* The pending job @seq waits no more. */
void after_unlink(struct fsm *f, uint64_t seq);
/* Job @seq ends, and its record is about to be written. */
int after_ends(struct fsm *f, uint64_t seq, struct record_job *rec) _must_check_;
/* A job of fsm_open that ended before its followers heard of it. */
int after_load_untold(struct fsm *f, uint64_t seq, int32_t state) _must_check_;

/* The new job @seq is cancelled when its rule can never be met. */
int after_judge(struct fsm *f, struct apply *a, uint64_t seq,
                const struct after_wants *w) _must_check_;

/* Each command begins with room, and ends when those have heard who can. */
void after_command(struct fsm *f);
int after_settle(struct fsm *f, struct apply *a) _must_check_;
/* DueJobs: those that had no room before. */
int after_resume(struct fsm *f, struct apply *a) _must_check_;
bool after_is_untold(const struct fsm *f, uint64_t seq);
/* The least number of those; UINT64_MAX: there is none. Only between commands. */
uint64_t after_first_untold(const struct fsm *f);
void after_free(struct fsm *f);
/* The links of @seq are those of its record. */
bool after_matches(const struct fsm *f, uint64_t seq, const struct record_job *rec);
