/* Finds the worker on a host, so that users can name hosts instead of worker ids. Thread: the
 * caller's. */
#pragma once

#include "base/arena.h"
#include "common/client/client.h"

#include "chronos/v1/cluster_service.pb-c.h"

/* The cluster's workers, which are fetched when they are first needed. It starts zeroed. */
struct job_hosts {
    Chronos__V1__GetClusterStatusResponse *status; /* owned; NULL if it could not be read */
    bool fetched;
};

void job_hosts_done(struct job_hosts *h);
/* Fetches the workers once. If the token may not read them, h->status stays NULL. Returns 0, or the
 * exit code after printing the error. */
int job_hosts_fetch(struct job_hosts *h, struct client *c) _must_check_;
/* Returns the worker with the id @id, or NULL. */
const Chronos__V1__WorkerStatus *job_hosts_by_id(const struct job_hosts *h, const char *id);
/* Returns the worker on the host @name, or NULL. A live worker is preferred. */
const Chronos__V1__WorkerStatus *job_hosts_on(const struct job_hosts *h, const char *name);
/* If *io_host is not the id of a worker but the name of a worker's host, replaces it with that id,
 * which is allocated in @arena. Returns 0, or the exit code after printing the error. */
int job_hosts_resolve(struct job_hosts *h, struct client *c, struct arena *arena,
                      char **io_host) _must_check_;
/* Like job_hosts_resolve(), for a command that resolves only one name. */
int job_host_resolve(struct client *c, struct arena *arena, char **io_host) _must_check_;
