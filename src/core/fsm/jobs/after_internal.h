/* The job dependency graph. See after.c. */
#pragma once

#include "core/fsm/fsm_state.h"

/* The outcome of a finished job, as its dependents see it. */
enum after_outcome {
    AFTER_COMPLETED,
    AFTER_FAILED,     /* it failed, was cancelled, or was skipped because of such a job */
    AFTER_NOT_NEEDED, /* STEP_SKIP_NOT_NEEDED; for a dependent that is not a step, it has failed */
    AFTER_REJECTED,   /* REJECT_POLICY_SKIP; a step treats it as not needed, any other job as failed
                       */
    AFTER_FORBIDDEN,  /* no job may depend on it (replace_forbids_dependents) */
};

/* Returns true if a step with the outcome @x keeps its run from completing. */
static inline bool after_fails_run(enum after_outcome x) {
    return x == AFTER_FAILED || x == AFTER_REJECTED;
}

struct after_dependent {
    size_t open; /* upstream jobs whose outcome has not been processed yet */
    int32_t when;
    bool is_step;
    bool after_run;           /* it depends on a whole run */
    bool run_if_cancelled;    /* as in JobRecord; such a step always waits for all upstream steps */
    bool upstream_not_needed; /* as in JobRecord */
    uint64_t upstream_failed; /* as in JobRecord */
    size_t direct;            /* the upstreams from this position on are JobRecord.after_indirect */
    size_t count;
    uint64_t upstreams[];
};

struct after_upstream {
    enum after_outcome outcome; /* set when the job has finished */
    bool unprocessed;           /* it has finished, but its dependents have not been processed */
    size_t count, cap;
    uint64_t *dependents;
};

/* The dependencies of a job that is being submitted. */
struct after_request {
    uint64_t upstreams[FSM_AFTER_MAX];
    bool is_batch[FSM_AFTER_MAX];
    size_t count;
    size_t run_jobs; /* as JobRecord.after_run_jobs */
    bool after_run;
    size_t dependents; /* number of new jobs that will have these dependencies */
    int32_t when;      /* Chronos__V1__DependencyRule */
    size_t open;       /* number of unfinished upstream jobs */
    /* An upstream job that failed or was cancelled, or 0 if there is none. Always 0 for the rule
     * ALL_DONE, which ignores outcomes. */
    uint64_t decided;
};

/* Reads and validates the dependencies in @spec, for @dependents new jobs. If they are invalid,
 * @res gets the reason. Returns 0 or a negative error. */
int after_read(struct fsm *f, struct apply *a, struct slice spec, size_t dependents,
               struct after_request *ret, struct fsm_result *res) _must_check_;
/* Like after_read(), but for the retry of the job @old. The slices in @old must stay valid while
 * this function reads the store. The retry depends on the newest retry of each job that @old
 * depended on. It is rejected if its dependency rule cannot be met. */
int after_retry(struct fsm *f, struct apply *a, const struct record_job *old,
                struct after_request *ret, struct fsm_result *res) _must_check_;
/* Returns 1 if the finished job @seq has JobRecord.after_batches, 0 if not, or a negative error. It
 * reads the record only once in each command. */
int after_has_batches(struct fsm *f, struct apply *a, uint64_t seq) _must_check_;
/* Stores the dependencies @w in the new job's record. Returns 0 or -ENOMEM. */
int after_begin(struct fsm *f, const struct after_request *w, struct record_job *rec) _must_check_;
/* Adds the job @seq to the dependency graph. Also used by fsm_open. Returns 0, ERR_CORRUPT or
 * -ENOMEM. */
int after_link(struct fsm *f, uint64_t seq, const struct record_job *rec) _must_check_;
/* Removes the pending job @seq from the graph, because it no longer waits. */
void after_unlink(struct fsm *f, uint64_t seq);
/* Queues the dependents of @seq for processing. Call this when the job finishes, before its record
 * is written. */
int after_ends(struct fsm *f, uint64_t seq, struct record_job *rec) _must_check_;
/* For fsm_open: registers a finished job whose dependents have not been processed yet. */
int after_load_unprocessed(struct fsm *f, uint64_t seq, const struct record_job *rec) _must_check_;

/* An unfinished job receives the results of its upstream jobs with each attempt, so they must not
 * be removed. after_keep_inputs() registers them, and returns 0, ERR_CORRUPT or -ENOMEM.
 * after_drop_inputs() reverses that when the job finishes. */
int after_keep_inputs(struct fsm *f, const struct record_job *rec) _must_check_;
void after_drop_inputs(struct fsm *f, const struct record_job *rec);

/* Cancels the new job @seq if its dependency rule can never be met. */
int after_judge(struct fsm *f, struct apply *a, uint64_t seq,
                const struct after_request *w) _must_check_;

/* One command may process only a limited number of dependent jobs. after_command() resets that
 * budget at the start of a command. after_settle() releases or cancels the queued dependents at the
 * end of the command. */
void after_command(struct fsm *f);
int after_settle(struct fsm *f, struct apply *a) _must_check_;
/* Queues the dependent jobs that earlier commands had to defer because of the per-command limit.
 * Called when DueJobs is applied. */
int after_resume(struct fsm *f, struct apply *a) _must_check_;
bool after_is_unprocessed(const struct fsm *f, uint64_t seq);
/* Returns the lowest number of a finished job whose dependents have not been processed yet, or
 * UINT64_MAX if there is none. Call this only between commands. */
uint64_t after_first_unprocessed(const struct fsm *f);
void after_free(struct fsm *f);
/* Returns true if the dependencies of job @seq in the in-memory graph match its record. */
bool after_matches(const struct fsm *f, uint64_t seq, const struct record_job *rec);

/* ---- shared by after.c and after_request.c -------------------- */

enum after_outcome after_outcome_of(const struct record_job *rec);
/* Reads the next upstream job from a record's list. Returns 0, 1 at the end, or ERR_CORRUPT. */
int after_next_upstream(struct wire_reader *ids, uint64_t *ret);
bool after_is_open(const struct fsm *f, uint64_t seq);
bool after_is_hopeless(const struct after_request *w);

/* ---- after_guards.c -------------------- */

/* The state of the approval steps that a step needs in addition to its rule. */
struct after_guards {
    bool is_mixed;
    enum after_outcome outcome; /* the worst one among those that have finished */
    uint64_t seq;               /* the job with that outcome, unless it is AFTER_COMPLETED */
};

/* Reads the guards of the job @j, whose dependencies are @x. Returns 0 or a negative error. */
int after_read_guards(struct fsm *f, struct apply *a, const struct fsm_job *j,
                      const struct after_dependent *x, struct after_guards *ret) _must_check_;
