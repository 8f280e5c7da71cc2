/* Job model: parent and child jobs. Part of job_model.h. */
#pragma once

#include "chronos/internal/v1/command.pb-c.h"

#define JM_CHILDREN_LEVEL 10

struct job_model;
struct jm_job;
struct jm_result;

struct jm_family {
    /* These fields describe the job as a child. Its retries inherit them. */
    uint64_t parent, parent_origin;
    bool is_returned, in_parent_queue;
    uint64_t schedule; /* it is a batch, and the run of this schedule for tick_s has submitted it */
    int64_t tick_s;
    /* These fields describe a submit with a key. */
    uint64_t key_hash;
    uint64_t token;    /* in its first job: the newest attempt that has submitted or received it */
    uint64_t more;     /* likewise: the number of further jobs */
    bool is_received;  /* likewise: the last submit with the key has received it */
    bool is_ambiguous; /* likewise: an attempt has used the key twice */
    /* These fields describe the job as a parent. */
    bool has_children;
    uint64_t start_index, failure_index; /* of its last fresh start and its last failure */
    uint64_t returned[2];                /* the child and the callback; 0 if there is none */
    bool repairs;                        /* it has yet to retry those that did not complete */
    int64_t due_ms;                      /* when DueJobs advances it, or 0 */
};

/* How a new job repeats an earlier one. */
struct jm_repeat {
    bool same_inputs, from_start;
    bool keeps_work; /* it retries none of its members or children */
};

/* Returns the first job in the chain of retries and reruns that leads to @j. */
uint64_t jm_origin(const struct jm_job *j);
/* Returns the schedule of the run that @j belongs to or repeats, or 0. */
uint64_t jm_schedule_of(const struct job_model *m, const struct jm_job *j);
/* Sets the relations of @job, which the item @x submits. Returns FSM_OK if the job is to be
 * created, and otherwise the rejection or the child of an earlier attempt. */
struct jm_result jm_child_prepare(struct job_model *m, struct jm_job *job,
                                  const Chronos__Internal__V1__SubmitJobItem *x);
/* Returns true if the key of the prepared @job is ambiguous, and its last use got no new job. */
bool jm_child_is_owed(const struct job_model *m, const struct jm_job *job);
/* Records that @x has created the jobs in @r. */
void jm_child_created(struct job_model *m, const Chronos__Internal__V1__SubmitJobItem *x,
                      const struct jm_result *r);
/* Sets the origin and the relations of @job, which repeats @old. That may be NULL. */
void jm_child_inherit(struct job_model *m, struct jm_job *job, const struct jm_job *old,
                      struct jm_repeat how);
/* Lets @j wait for the children that its report @x returns. Returns false if it cannot. */
bool jm_child_return(struct job_model *m, struct jm_job *j,
                     const Chronos__Internal__V1__UpdateJobStatus *x);
/* Returns true if @j waits for its children, and for nothing else. */
bool jm_child_is_awaited_by(const struct jm_job *j);
/* Lets DueJobs advance @j, if it waits only for its children. */
void jm_child_wake(const struct job_model *m, struct jm_job *j);
void jm_child_advance(struct job_model *m, struct jm_job *j);
/* Returns true if the parent of the finished job @j, or its schedule, reports its end. */
bool jm_child_is_reported(struct job_model *m, const struct jm_job *j);
/* Passes the end of @j to its parent or to that job's schedule. */
void jm_child_ended(struct job_model *m, const struct jm_job *j);
/* Retries the jobs that have failed with the job that @seq retries. */
void jm_child_retry_parents(struct job_model *m, uint64_t seq, bool skip_dependents);
/* Returns true if the finished job @j must be kept for its parent. */
bool jm_child_is_kept(struct job_model *m, const struct jm_job *j);
