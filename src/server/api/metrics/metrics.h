/* What a node tells a Prometheus server: one page of text.
 *
 * Three kinds of series, so that sums over all nodes are right
 * (docs/internals/adr/0043-metrics.md): those of the node itself; counters of what happens in the
 * cluster, where each event counts on the node that led then, all nodes having the series; and what
 * is in the cluster, from the leader only. Nothing is counted here: the figures are kept as things
 * happen, so a page costs the same however many jobs and schedules there are.
 *
 * To add a metric, add a row to metrics_table.c, call metrics_begin() and write its values in one
 * of metrics*.c, and run `make docs`.
 * Private to api/. Thread: the loop's. */
#pragma once

#include "server/api/metrics/metrics_text.h"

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

/* Starts the family @name, which must be in the table. Its values follow. */
void metrics_begin(struct metrics_text *t, const char *name);

/* Append the page to @out. 0; -ENOMEM; ERR_LIMIT. */
int metrics_write(struct api *a, struct buf *out) _must_check_;

/* ---- its parts --------------------------------------------------------------------------------
 */

#define METRICS_WORD_BYTES 48
/* FAILURE_REASON_EXIT_CODE as "exit_code". */
const char *metrics_word(const ProtobufCEnumDescriptor *d, int value, char ret[METRICS_WORD_BYTES]);

void metrics_jobs(struct api *a, struct metrics_text *t);    /* metrics_jobs.c */
void metrics_cluster(struct api *a, struct metrics_text *t); /* metrics_cluster.c */
