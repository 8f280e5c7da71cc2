/* Writes the Prometheus text format, version 0.0.4. See
 * prometheus.io/docs/instrumenting/exposition_formats.
 *
 * Start a family with metrics_family(), and then write its samples, each with different labels. The
 * first error is stored in `error`, so the caller needs to check only once, at the end.
 *
 * Pure. Private to api/. */
#pragma once

#include "base/buckets.h"
#include "base/buf.h"

struct metrics_text {
    struct buf *out;  /* borrowed */
    const char *name; /* the current family; borrowed until the next one starts */
    int error;        /* 0, or -ENOMEM or ERR_LIMIT if @out is incomplete */
};

/* Builds a label list from alternating names and values. Values may contain any text. For a sample
 * without labels, pass NULL instead of a list. */
#define METRICS_LABELS(...) ((const char *const[]){__VA_ARGS__, NULL})

void metrics_family(struct metrics_text *t, const char *name, const char *type, const char *help);

void metrics_value(struct metrics_text *t, const char *const *labels, uint64_t value);
/* These two functions convert the value to seconds. */
void metrics_ms(struct metrics_text *t, const char *const *labels, int64_t ms);
void metrics_us(struct metrics_text *t, const char *const *labels, uint64_t us);
/* Writes all samples of a histogram, in seconds. */
void metrics_buckets(struct metrics_text *t, const char *const *labels, const struct buckets *b,
                     const struct buckets_scale *s);
