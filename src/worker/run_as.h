/* Decides which users jobs may run as, and looks them up on this host.
 *
 * A root worker can run jobs as any user in `users`, where "*" means everyone except root. It runs
 * jobs that name no user as `default_user`. A non-root worker can use only its own user.
 *
 * The lookup happens just before an attempt starts and blocks the worker. If the host uses a
 * directory service, it should have a cache such as sssd or nscd. Thread: the loop. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "platform/process/spawn.h"

#define RUN_AS_NAME_BYTES_MAX 64

struct run_as_rules {
    const char *users;        /* comma-separated, such as "backup,deploy"; may be empty */
    const char *default_user; /* "" = the worker's own user */
    const char *scope_users;  /* "PATTERN=NAME,...", "" or NULL; see scope_users.h */
    bool trusted_jobs;        /* the scope of a job does not affect its user */
};

struct run_as {
    bool changes;       /* if false, the job runs as the worker and `ids` is unused */
    bool lacks_account; /* the user database has no entry for `ids` */
    struct spawn_user ids;
    const char *name, *home, *shell;
};

enum { RUN_AS_E_REFUSED = 1 };

/* Checks that the rules are valid for this process. Returns 0, or ERR_CONFIG with *reterr. */
int run_as_check(const struct run_as_rules *r, struct errtext *reterr) _must_check_;

/* Appends "user:NAME " to @out for each user that jobs may request. The worker advertises them to
 * the nodes. Returns 0 or -ENOMEM. */
int run_as_tell(const struct run_as_rules *r, struct buf *out) _must_check_;

/* Looks up the user @name, or the default user if @name is "". If there is no default either,
 * zeroes *ret, which means the worker's own user. *ret points into @a. Returns 0, -ENOMEM, or
 * RUN_AS_E_REFUSED with a failure message in *reterr. */
int run_as_find(const struct run_as_rules *r, const char *name, struct arena *a, struct run_as *ret,
                struct errtext *reterr) _must_check_;
/* Looks up the worker's own user. If it has no account, leaves *ret unchanged. Returns 0 or
 * -ENOMEM. */
int run_as_self(struct arena *a, struct run_as *ret) _must_check_;
