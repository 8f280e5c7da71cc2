/* As whom jobs may run on this worker, and what such a user is on this host.
 *
 * A worker that is root runs a job as a user that its configuration names: one of `users`, or
 * `default_user`, who also runs the jobs that ask for nobody. "*" in `users` stands for everybody
 * but root. Any other worker has its own user only. The user is looked up by the C library when an
 * attempt is about to start, which may ask a directory service: that should answer from a cache
 * (sssd, nscd), for the worker waits. Thread: the loop. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "platform/process/spawn.h"

#define RUN_AS_NAME_BYTES_MAX 64

struct run_as_rules {
    const char *users;        /* "backup,deploy"; "" = none */
    const char *default_user; /* "" = jobs run as the worker does */
};

struct run_as {
    bool changes; /* of the user: else the job runs as the worker does, and ids is not set */
    struct spawn_user ids;
    const char *name, *home, *shell;
};

enum { RUN_AS_E_REFUSED = 1 };

/* Whether the rules make sense for this process. 0; ERR_CONFIG: *reterr says what would be right.
 */
int run_as_check(const struct run_as_rules *r, struct errtext *reterr) _must_check_;

/* For nodes: "user:backup " for each that a job may name here, appended to @out. 0 or -ENOMEM. */
int run_as_tell(const struct run_as_rules *r, struct buf *out) _must_check_;

/* @name  as whom the job asks to run; "" = nobody in particular
 * @a     owns what *ret points to
 * 0; RUN_AS_E_REFUSED with a sentence for the report; -ENOMEM. With "" and no default user *ret is
 * all zero: the worker's own user, and nothing was looked up. */
int run_as_find(const struct run_as_rules *r, const char *name, struct arena *a, struct run_as *ret,
                struct errtext *reterr) _must_check_;
