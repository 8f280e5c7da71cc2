/* The rules of JobSpec.author_scope that nodes and workers share (ADR-0141).
 *
 * A scope is a list of patterns that are separated by commas. The empty scope is that of an admin,
 * and of a job whose author was not recorded. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

#include "chronos/generated/schema_limits.h"

#define AUTHOR_SCOPE_BYTES (SCHEMA_JOB_SPEC_AUTHOR_SCOPE_BYTES_MAX + 1) /* with the NUL */
#define AUTHOR_SCOPE_MAP_BYTES 2048 /* the size of worker.scope_users, with the NUL */
#define AUTHOR_SCOPE_SCHEDULE '@'   /* precedes a pattern for the names of schedules */

/* Writes the scope of a token with the space-separated patterns @queues and @schedules to @out. The
 * order of the patterns does not matter. A truncated scope covers no more than the token, and
 * differs from every other scope. */
void author_scope_of(const char *queues, const char *schedules, char out[AUTHOR_SCOPE_BYTES]);
/* Returns true if the scope @outer includes all of the scope @inner. */
bool author_scope_covers(struct slice outer, struct slice inner);
/* Returns true if the jobs of @scope share the default user of a worker. */
bool author_scope_is_default(struct slice scope);
/* Returns the user to which @map, a valid "PATTERN=NAME,...", assigns every pattern of @scope, or
 * an empty slice. The first matching entry applies to each pattern. */
struct slice author_scope_user(const char *map, struct slice scope);
