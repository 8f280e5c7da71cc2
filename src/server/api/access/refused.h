/* Calls that this node has refused: a bounded file of its own, `refused.log` in the data directory.
 *
 * What it is: one JSON object a line, the newest also in memory for ListAudit. Whoever cannot come
 * in cannot write to the log either; here the oldest lines go, and of many at once some are only
 * counted. The file is written by the thread for slow work, so nobody waits for the disk.
 * Private to api/. Thread: the loop's. */
#pragma once

#include "base/env.h"

struct api_call;
struct refused;

/* @env: borrowed; its bulk queue must have been stopped before refused_free(). What earlier runs
 * left is read. 0 or -ENOMEM. */
int refused_new(const struct env *env, struct refused **ret) _must_check_;
struct refused *refused_free(struct refused *r); /* NULL allowed; returns NULL */

/* @call is refused, and why: a short text without secrets. To be called before it is answered. */
void refused_note(struct api_call *call, const char *reason);

struct refused_call {
    const char *name;    /* "" = it showed none */
    const char *address; /* "10.0.0.7:51234" */
    const char *method;
    const char *reason;
};
/* What the above does. */
void refused_add(struct refused *r, const struct refused_call *c, struct wall now);

/* The newest lines, oldest first, each with its newline; borrowed until the next function here. */
struct slice refused_lines(const struct refused *r);
