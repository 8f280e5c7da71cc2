/* What a keeper is to run, written by the worker into memory that both can read.
 *
 * It is no argument of the keeper's: `ps` and `pgrep -f` would find the job's command line twice.
 * Worker and keeper are of one version here, for the worker brings the keeper along.
 * Thread: any; no state. */
#pragma once

#include "base/err.h"
#include "platform/process/cgroup.h"
#include "platform/process/spawn.h"

struct keeper_plan {
    const char *key;      /* names the attempt on this host; fits into a file name */
    const char *output;   /* name of its file in output/ */
    const char *cwd;      /* absolute */
    bool own_cwd;         /* to be made, and removed at the end */
    const char *env_file; /* absolute; "" = none */
    const char *cgroup;   /* absolute; to be made, and removed at the end; "" = none */
    struct cgroup_limits limits;
    bool no_new_privileges;
    bool shares_files; /* umask 022 */
    bool other_user;   /* than the keeper: */
    struct spawn_user user;
    const char *const *argv; /* NULL-terminated */
    const char *const *env;  /* NULL-terminated */
    uint64_t run_timeout_ms; /* KEEPER_NEVER: none */
    uint64_t kill_grace_ms;
    uint64_t output_limit_bytes;
    uint64_t lost_after_ms; /* KEEPER_NEVER: silence ends nothing */
    uint64_t contact_ns;    /* CLOCK_BOOTTIME, as in struct keeper_order */
};

/* A descriptor whose content is the plan; the caller closes it. 0, -errno, -ENOMEM. */
int plan_write(const struct keeper_plan *p, int *ret_fd) _must_check_;
/* *ret_memory (free it) holds what @ret points to. 0, -errno, -ENOMEM, ERR_PROTO. */
int plan_read(int fd, struct keeper_plan *ret, void **ret_memory) _must_check_;
/* Hand the descriptor of plan_write over a local socket, which would not take a large plan itself.
 * Neither call waits. 0 or -errno; plan_receive as plan_read, and ERR_CLOSED at the channel's end.
 */
int plan_send(int channel, int fd) _must_check_;
int plan_receive(int channel, struct keeper_plan *ret, void **ret_memory) _must_check_;
