/* Tracks the jobs affected by `drain --wait`: which of them may outlast the drain, and the outcome
 * of each. Thread: the caller's. */
#pragma once

#include "cli/call/common.h"

#include "chronos/v1/cluster_service.pb-c.h"

#define DRAIN_JOBS_NEVER INT64_MAX

struct drain_job;

struct drain_jobs {
    struct client *client; /* borrowed */
    struct drain_job *first;
    int64_t started_ms;
    int64_t until_ms;     /* when the remaining attempts are stopped, or DRAIN_JOBS_NEVER */
    bool has_started;     /* the cluster has accepted the drain */
    bool has_expired;     /* drain_jobs_note_timeout() has seen the timeout pass */
    bool ignores_daemons; /* --ignore-daemons: the runs of mirrored @reboot entries are not awaited
                           */
    bool has_tasks;
    bool is_polling; /* the worker polls for tasks, so the drain stops none of them */
};

/* Returns true if the drain @req, which has started, applies to the worker @w of the status @s. */
bool drain_covers(const Chronos__V1__SetDrainRequest *req,
                  const Chronos__V1__GetClusterStatusResponse *s,
                  const Chronos__V1__WorkerStatus *w);

void drain_jobs_done(struct drain_jobs *d);

/* Records the jobs that are running on the workers selected by @req. Returns 0, or the exit code
 * after printing the error. */
int drain_jobs_look(struct drain_jobs *d, const Chronos__V1__SetDrainRequest *req) _must_check_;
/* Returns the number of ignored daemons that were running on @worker at the last look. */
size_t drain_jobs_daemons(const struct drain_jobs *d, const char *worker);
/* Returns true if a job other than an ignored daemon was running at the last look. */
bool drain_jobs_are_running(const struct drain_jobs *d);
/* If the timeout has just expired, records the jobs that are still running. They have not finished
 * in time, even if a user cancels them during their cleanup. Returns as drain_jobs_look() does. */
int drain_jobs_note_timeout(struct drain_jobs *d,
                            const Chronos__V1__SetDrainRequest *req) _must_check_;
/* Lists on standard error the running jobs that the drain may have to stop, because their own time
 * limit does not expire before the drain timeout. If @last is true, the message is worded as a
 * final warning. For a polling worker, it explains that its tasks continue, and @last means that
 * the timeout has expired. Without a timeout, it lists the jobs that the drain waits for. */
void drain_jobs_warn(struct drain_jobs *d, bool last);
/* Fetches the outcome of each job. Sets *ret_alone to true if all awaited jobs finished without
 * being stopped by the drain. Returns 0 or the exit code. */
int drain_jobs_settle(struct drain_jobs *d, bool *ret_alone) _must_check_;
/* Prints a line for each job that did not finish before the timeout, and the number of the others.
 */
void drain_jobs_print(const struct drain_jobs *d);
/* Adds the awaited jobs to the JSON array @jobs, and the ignored daemons to @daemons. */
void drain_jobs_json(const struct drain_jobs *d, struct buf *jobs, struct buf *daemons);
