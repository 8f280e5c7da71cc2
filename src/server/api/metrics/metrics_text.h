/* The text format of Prometheus, version 0.0.4: lines, and what has to be escaped in them.
 * docs: prometheus.io/docs/instrumenting/exposition_formats
 *
 * A family is begun with its name; its values follow, each told apart by its labels. Running out of
 * room or memory is remembered and told at the end, so nothing in between has to be checked.
 * Pure. Private to api/. */
#pragma once

#include "base/buckets.h"
#include "base/buf.h"

struct metrics_text {
    struct buf *out;  /* borrowed */
    const char *name; /* of the family, borrowed until the next one */
    int error;        /* 0, -ENOMEM, ERR_LIMIT: @out is not complete */
};

/* Names and values by turns; NULL for none. Values may be any text. */
#define METRICS_LABELS(...) ((const char *const[]){__VA_ARGS__, NULL})

void metrics_family(struct metrics_text *t, const char *name, const char *type, const char *help);

void metrics_value(struct metrics_text *t, const char *const *labels, uint64_t value);
/* In seconds. */
void metrics_ms(struct metrics_text *t, const char *const *labels, int64_t ms);
void metrics_us(struct metrics_text *t, const char *const *labels, uint64_t us);
/* All lines of a histogram, in seconds. */
void metrics_buckets(struct metrics_text *t, const char *const *labels, const struct buckets *b,
                     const struct buckets_scale *s);
