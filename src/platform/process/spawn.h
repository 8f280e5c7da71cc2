/* Starts and reaps the processes of attempts. Only keepers start jobs; a worker uses this to clean
 * up after a keeper.
 *
 * A started process has: its own session, stdin from /dev/null, stdout and stderr in one pipe, no
 * other descriptor, exactly the given environment, default signal dispositions, umask 077 or 022,
 * death with its parent, core dumps off, and it is a likelier victim of the out-of-memory killer
 * than who started it. Started for another user it has that user's rights alone, and no way back.
 * It may run set-user-id programs such as sudo unless the request forbids it; what they start does
 * not die with the parent, and is out of reach for a worker that may not signal it.
 * Thread: one thread for everything here, and it must live as long as the processes (PDEATHSIG is
 * bound to the thread). */
#pragma once

#include "base/err.h"

#include <sys/resource.h>
#include <sys/types.h>

/* The steps of a start, to say where it failed. */
enum spawn_step {
    SPAWN_STEP_NONE,
    SPAWN_STEP_PREPARE, /* pipe, /dev/null: in this process */
    SPAWN_STEP_CLONE,
    SPAWN_STEP_SESSION,
    SPAWN_STEP_STDIO,
    SPAWN_STEP_CLOSE_FDS,
    SPAWN_STEP_CWD,
    SPAWN_STEP_RLIMIT,
    SPAWN_STEP_PRIVILEGES,
    SPAWN_STEP_PARENT_GONE,
    SPAWN_STEP_SIGNALS,
    SPAWN_STEP_EXEC,
    SPAWN_STEP_USER,   /* become the user that the request names */
    SPAWN_STEP_CGROUP, /* join the control group */
};
const char *spawn_step_to_string(enum spawn_step step);

struct spawn_settings {
    mode_t umask;
    int nice;
    struct rlimit limits[RLIM_NLIMITS];
};

/* Whom a process runs as. Only root can be asked for this. */
struct spawn_user {
    uid_t uid;
    gid_t gid;
    const gid_t *groups; /* the supplementary ones */
    size_t groups_count;
};

#define SPAWN_NOFILE_DEFAULT 1024U

struct spawn_request {
    const char *const *argv; /* NULL-terminated, at least one */
    const char *const *env;  /* NULL-terminated; the whole environment. A program name without '/'
                              * is searched in the PATH found here, and nowhere else */
    const char *cwd;         /* NULL: this process's own */
    bool own_cwd; /* cwd is a directory of its own: entered also when @user could not go there */
    const struct spawn_user *user; /* NULL: whoever this process is */
    bool shares_files;             /* umask 022, as at a login, instead of 077 */
    bool cwd_optional;             /* start in / if cwd cannot be entered */
    /* If set, these replace the usual umask and limits, and the OOM score is not raised. */
    const struct spawn_settings *settings;
    const char *cgroup_procs; /* cgroup.procs of the control group that it joins; NULL: stays */
    bool no_new_privileges;   /* set-user-id programs run as the caller */
    int stdin_fd;             /* above 2, or 0 for /dev/null */
    const char *input;        /* unless NULL or "", a pipe with this text replaces /dev/null */
    bool outlives_parent;     /* do not kill the process when this one exits */
};

struct spawn_result {
    pid_t pid;     /* also its process group and session */
    int output_fd; /* read end, non-blocking, close-on-exec; owned by the caller */
};

/* Start a process. Everything in @req is borrowed for the call, which takes well under a
 * millisecond and returns after the program has been executed.
 *
 * @ret       on 0
 * @ret_step  on failure, which step (never NULL)
 *
 * Returns 0 or the -errno of the failed step: -ENOENT at SPAWN_STEP_EXEC is "no such program". */
int spawn_start(const struct spawn_request *req, struct spawn_result *ret,
                enum spawn_step *ret_step) _must_check_;

/* Gives this process the settings @s, or the nearest that the kernel permits. */
void spawn_settings_apply(const struct spawn_settings *s);

/* Closes all descriptors from @first on, which must be above 0. It makes only system calls. Returns
 * 0, or -1 with errno set. */
int spawn_close_from(int first);

/* Once at start: orphans of attempts are re-parented to this process instead of to init, so that
 * they can be found and reaped. 0 or -errno (fatal: descendants could escape). */
int spawn_init_reaper(void) _must_check_;

/* Disables core dumps of this process, which would contain secrets and the output of jobs. The hard
 * limit stays, so that a job from a crontab gets the same one as under cron. */
void spawn_disable_own_core_dumps(void);

struct spawn_exit {
    pid_t pid;
    int exit_code;   /* 0..255, -1 when killed by a signal */
    int term_signal; /* 0 when it exited */
    bool core_dumped;
    uint64_t cpu_us; /* its own and its waited-for children's */
    uint64_t rss_peak_bytes;
};

/* Wait for every ended child, without blocking; call it when SIGCHLD arrives. @on_exit gets also
 * orphans that this process inherited. Returns how many. */
size_t spawn_reap(void (*on_exit)(void *arg, const struct spawn_exit *e), void *arg);
