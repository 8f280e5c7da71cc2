/* Formats the activity of queues and tasks, for `chronos queue list` and `chronos queue get`. */
#pragma once

#include "cli/text.h"

#include "chronos/v1/queue_service.pb-c.h"

/* The columns that queue_metrics_add() fills. */
#define QUEUE_METRICS_COLUMNS                                                                      \
    {"OLDEST", TABLE_RIGHT, false}, {"WORKERS", TABLE_RIGHT, false},                               \
        {"COMPLETED", TABLE_RIGHT, false}, {"FAILED", TABLE_RIGHT, false},                         \
        {"AVG WAIT", TABLE_RIGHT, false}, {"RETRYING", TABLE_RIGHT, false},                        \
        {"SCHEDULED", TABLE_RIGHT, false}, {                                                       \
        "BLOCKED", TABLE_RIGHT, false                                                              \
    }

/* Adds the cells for @a, which may be NULL. */
void queue_metrics_add(struct table *t, const Chronos__V1__Activity *a);
/* Returns the number of failing tasks in @q that are not paused. */
size_t queue_metrics_failing(const Chronos__V1__Queue *q);

/* Initializes a table of tasks. */
void queue_metrics_tasks_init(struct table *t);
/* Adds a row for each task of @q. */
void queue_metrics_tasks_add(struct table *t, const Chronos__V1__Queue *q);
/* Prints the table after an empty line, unless it has no rows. */
void queue_metrics_tasks_print(const struct table *t);

/* Prints the fields for the activity of @q in the last @period, such as "hour", and its tasks. */
void queue_metrics_print(const Chronos__V1__Queue *q, const char *period);
