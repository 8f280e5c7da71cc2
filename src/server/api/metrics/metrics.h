/* Prometheus metrics, served as one page of text.
 *
 * There are three kinds of series, so that sums over all nodes are correct
 * (docs/internals/adr/0043-metrics.md). Node series describe the node itself. Event counters exist
 * on all nodes, but each event is counted only by the node that was the leader at the time. Cluster
 * gauges are reported only by the leader.
 *
 * The values are maintained as events happen, so the cost of a scrape does not depend on the number
 * of jobs. It reads a bounded number of schedules.
 *
 * Prometheus does not count the first sample of a series as an increase, so every counter must be
 * written as 0 before its first event.
 *
 * To add a metric, add a row to metrics_table.c, call metrics_begin() and write its values in one
 * of metrics*.c, and run `make docs`.
 *
 * Private to api/. Thread: the event loop. */
#pragma once

#include "server/api/metrics/metrics_text.h"

#include "core/fsm/fsm.h"

#include <protobuf-c/protobuf-c.h>

struct api;

enum metric_kind {
    METRIC_NODE,    /* describes this node */
    METRIC_COUNTED, /* counts events of the cluster that happened while this node was the leader */
    METRIC_LEADER,  /* describes the cluster, and is reported only by the leader */
};

struct metric {
    const char *name;
    const char *labels; /* their names, separated by commas */
    const char *type;   /* "gauge", "counter" or "histogram" */
    enum metric_kind kind;
    const char *help;
};

extern const struct metric metrics_table[];
extern const size_t metrics_table_count;

/* Starts the metric family @name, which must be in metrics_table. The caller then writes its
 * samples. */
void metrics_begin(struct metrics_text *t, const char *name);

/* Appends the page to @out. Returns 0, -ENOMEM or ERR_LIMIT. */
int metrics_write(struct api *a, struct buf *out) _must_check_;

/* ---- parts of the page ----------------------------------------------------------------------- */

#define METRICS_WORD_BYTES 48
/* Converts an enum value to a label value, such as FAILURE_REASON_EXIT_CODE to "exit_code". Returns
 * @ret. */
const char *metrics_word(const ProtobufCEnumDescriptor *d, int value, char ret[METRICS_WORD_BYTES]);

struct metrics_schedule {
    char name[FSM_SCHEDULE_NAME_BYTES_MAX + 1], queue[FSM_QUEUE_BYTES_MAX + 1];
    uint64_t missed;     /* ticks missed since the last success */
    int64_t success_ms;  /* when the last successful run finished, or 0 */
    int64_t duration_ms; /* the duration of the last successful run, or -1 if unknown */
};

/* The data that one scrape reads from the records of schedules. */
struct metrics_schedules {
    size_t count;
    uint64_t last_seq; /* of the schedules in @items */
    /* The queues that are expected to get jobs but have no counters yet. The candidates are the
     * default queue and the queues of the schedules in @items. */
    char queues[FSM_TALLY_QUEUES_MAX][FSM_QUEUE_BYTES_MAX + 1];
    size_t queue_count;
    struct metrics_schedule items[]; /* api_options.metric_schedules_max */
};

/* Fills @all, which must be zeroed. */
void metrics_schedules_read(struct api *a, struct metrics_schedules *all);
void metrics_schedules_write(struct api *a, const struct metrics_schedules *all,
                             struct metrics_text *t);
/* Returns true if the limit on queues with their own series is reached. Further queues are combined
 * under the label "(other)". */
bool metrics_queues_full(const struct fsm *f, const struct metrics_schedules *all);

void metrics_jobs(struct api *a, const struct metrics_schedules *all, struct metrics_text *t);
void metrics_cluster(struct api *a, const struct metrics_schedules *all, struct metrics_text *t);
void metrics_queue_causes(const struct api *a, struct metrics_text *t);
