/* Warns about a job that no known worker can run. Thread: the loop. */
#pragma once

#include "server/api/api_impl.h"

#define PLACEMENT_EPHEMERAL                                                                        \
    "worker %s is ephemeral, and takes no pinned jobs; use a queue or labels"

/* Returns a sentence in the scratch arena if no registered worker, connected or not, has the id,
 * the labels or the user that @job names, or may call its URL, or if RUN_ON_EACH finds only
 * ephemeral workers. Returns NULL otherwise, or if out of memory. */
char *placement_warning(struct api_call *call, const Chronos__V1__JobSpec *job);
/* Like placement_warning(), but names the lost and drained workers that RUN_ON_EACH omits. */
char *placement_omitted_workers(struct api_call *call, const Chronos__V1__JobSpec *job);
/* If no known worker has @task, returns a similar name that a worker has, in the scratch arena.
 * Otherwise, and for a scoped token, returns NULL. */
const char *placement_nearest_task(struct api_call *call, const char *task);
