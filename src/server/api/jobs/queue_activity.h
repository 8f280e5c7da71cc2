/* The activity of queues and tasks, for the responses of QueueService. Private to api/. Thread: the
 * event loop. */
#pragma once

#include "core/controllers/queues/history.h"

#include "chronos/v1/queue_service.pb-c.h"

struct api;

/* The context of one response. It borrows the history, so the handler must not yield. */
struct activity_reader {
    struct api *api;
    const struct history_period *period;
    bool omit_task_intervals;
    int64_t now_ms;
    const struct history_row *rows[2 * HISTORY_ROWS_MAX]; /* ordered by queue and task */
    size_t count;
    struct worker_group *groups;
    size_t work; /* a measure of the time and the memory that were used so far */
};

/* Returns a reader in the scratch arena, or NULL if out of memory. @period must be specified. */
struct activity_reader *queue_activity_begin(struct api *a, Chronos__V1__ActivityPeriod period);
/* Sets the activity and the tasks of @queue. Returns 0 or -ENOMEM. */
int queue_activity_add(struct activity_reader *x, Chronos__V1__Queue *queue) _must_check_;
/* Returns true if a page should end, because it has become expensive. */
bool queue_activity_is_enough(const struct activity_reader *x);
