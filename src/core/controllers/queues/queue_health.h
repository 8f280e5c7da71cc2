/* Decides whether work is failing, and whether a queue is stalled. Every node does so, and a new
 * leader therefore continues with the same alarms. Thread: the loop. */
#pragma once

#include "core/controllers/queues/history.h"
#include "lib/diagnosis/alarm.h"

/* Adds the outcome of a job to the health of its task, or of the other jobs of its queue. */
void queue_health_count(struct task_health *x, bool failed, int64_t now_ms);
/* Adds a failed attempt that will be retried. It counts as a failure only during an outage, in
 * which several jobs have failed an attempt and none has completed for minutes. */
void queue_health_count_retry(struct task_health *x, bool is_first, int64_t now_ms);
/* Records that @count failures that occurred at @failed_ms are no longer open. After a dismissal,
 * failures weigh at most as much as those that are still open or being retried automatically. */
void queue_health_close(struct task_health *x, uint32_t count, int64_t failed_ms,
                        bool is_dismissal);

/* These set *ret and return the timestamp since which the jobs of @row are failing, or since which
 * its queue is stalled. They return 0 if that is not so. */
int64_t queue_health_failing(struct replica *r, const struct history_row *row, struct alarm *ret);
int64_t queue_health_stalled(struct replica *r, const struct history_row *row, struct alarm *ret);
/* Returns true if @row has an old backlog that this node has not watched long enough to judge. */
bool queue_health_is_undecided(const struct history_row *row);
/* Returns Queue.scaling for @q. */
bool queue_health_is_scaling(struct replica *r, const struct fsm_queue *q);
/* Returns true if the workers for the ready job @j start on demand, and are not overdue. */
bool queue_health_expects_worker(struct replica *r, const struct fsm_job *j);
/* Returns GetClusterStatusResponse.scaling. */
bool queue_health_all_scaling(struct replica *r);
