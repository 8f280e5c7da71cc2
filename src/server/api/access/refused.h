/* A size-limited log of the calls that this node has rejected: `refused.log` in the data directory.
 *
 * Each line is a JSON object. The newest lines are also kept in memory for ListAudit. Rejections
 * are kept out of the Raft log, so that unauthenticated clients cannot write to it. Old lines are
 * discarded, and calls beyond a rate limit are only counted. The bulk disk thread writes the file,
 * so no call waits for the disk.
 *
 * Private to api/. Thread: the event loop. */
#pragma once

#include "base/env.h"

struct api_call;
struct refused;

/* Creates the log and loads the lines from earlier runs. @env is borrowed, and its bulk queue must
 * be stopped before refused_free(). Returns 0 or -ENOMEM. */
int refused_new(const struct env *env, struct refused **ret) _must_check_;
struct refused *refused_free(struct refused *r); /* NULL allowed; returns NULL */

/* Records that @call was rejected. @reason is a short message without secrets. Call this before
 * responding. */
void refused_note(struct api_call *call, const char *reason);

struct refused_call {
    const char *name;    /* the token's name, or "" if there is none */
    const char *address; /* "10.0.0.7:51234" */
    const char *method;
    const char *reason;
};
/* Records a rejection like refused_note(), without needing an api_call. */
void refused_add(struct refused *r, const struct refused_call *c, struct wall now);

/* Returns the newest lines, oldest first, each with its newline. The result is borrowed until the
 * next call into this module. */
struct slice refused_lines(const struct refused *r);
