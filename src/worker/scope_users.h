/* Chooses the Unix user of a job with a JobSpec.author_scope on a root worker (ADR-0141).
 *
 * A scope that has no account gets a permanent user and group id of its own, without any change to
 * the system's files. The id is derived from a hash of the scope, so hosts normally agree on it.
 * The directory "homes" in the worker's data directory has the home directory ID, and the symbolic
 * link ID.scope, which records the owner of the id. Thread: the loop. */
#pragma once

#include "base/log.h"
#include "worker/run_as.h"

#include "chronos/v1/job.pb-c.h"

struct scope_users {
    const struct run_as_rules *rules;
    const struct logger *log;
    int data_fd;
    const char *work_path;  /* the directory "work" in the data directory */
    uint32_t first_id, ids; /* the range for scopes; it is empty if the worker cannot use any */
    uid_t default_uid;      /* (uid_t) -1 if the default user does not exist */
    bool is_privileged;     /* the default user is root, or can read the files of a node */
    bool mounts_anything;   /* worker.container_mounts does not confine containers */
};

struct worker_options;

/* Fills @ret, which borrows @o and @work_path. */
void scope_users_init(struct scope_users *ret, const struct worker_options *o, int data_fd,
                      const char *work_path);
/* Appends the capabilities that core/fsm/workers/job_users.h reads. Returns 0 or -ENOMEM. */
int scope_users_advertise(const struct scope_users *s, struct buf *out) _must_check_;
/* Returns true if the user of @spec depends on its scope. */
bool scope_users_apply(const struct run_as_rules *rules, const Chronos__V1__JobSpec *spec);
/* Finds or creates the user of such a job. Returns like run_as_find(). */
int scope_users_find(const struct scope_users *s, const Chronos__V1__JobSpec *spec, struct arena *a,
                     struct run_as *ret, struct errtext *reterr) _must_check_;
