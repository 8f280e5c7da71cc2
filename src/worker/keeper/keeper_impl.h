/* The keeper's internal state. keeper.c (loop, processes, timers) and channel.c (messages to the
 * worker) supervise one attempt. life.c moves from one attempt to the next. */
#pragma once

#include "base/buf.h"
#include "lib/job/lease.h"
#include "worker/keeper/env_file.h"
#include "worker/keeper/keeper.h"
#include "worker/keeper/output.h"
#include "worker/keeper/phase.h"
#include "worker/keeper/podman.h"
#include "worker/keeper/watchdog.h"
#include "platform/process/cgroup.h"
#include "platform/process/spawn.h"

struct keeper {
    struct keeper_plan plan;
    enum keeper_phase phase;
    uint32_t cause; /* enum keeper_cause */

    pid_t pid; /* the main process, or 0 if none was started */
    uint64_t start_ticks;
    bool exited; /* the main process was reaped; `end` has its status */
    struct spawn_exit end;
    enum spawn_step step; /* the step at which starting the process failed */
    int error;
    struct errtext reason;  /* why the job's request cannot be met, or "" */
    const char *const *env; /* `plan.env`, or an owned copy merged with other variables */
    const struct pam_session_ops *pam;
    struct pam_session *session;    /* owned; NULL if none is open */
    struct spawn_settings settings; /* the job's, if there is a session */
    struct env_file env_file;
    char *cgroup_procs; /* owned; the path of the job's cgroup.procs file */
    bool out_of_memory;
    struct podman podman; /* used only if the plan has a container */
    struct wall started, finished;
    struct output output;
    struct buf *late; /* borrowed; output after the end, or without capacity if that is discarded */
    int output_fd;    /* owned; the job's output pipe, or -1 once closed */
    int output_dir_fd;
    uint8_t *result; /* owned; compact JSON of result_bytes, which is 0 if there is no result */
    size_t result_bytes;
    struct errtext result_problem; /* why the result is rejected, or "" */
    bool is_accepted;              /* the exit code is one of plan.ok_codes */
    bool has_mail;
    char mail_problem[KEEPER_PROBLEM_BYTES];
    bool directory_left;
    bool grace_expired; /* processes remained at the end of the grace period */
    bool left_running;  /* the attempt has ended, and processes that it started keep running */

    /* Monotonic deadlines. MONO_NEVER means not set. */
    struct mono run_end, grace_end;
    struct mono look_at; /* in KILLING: the next check for remaining processes */
    uint64_t look_ms;
    struct mono tell_at; /* when to report that the program is running */
    struct lease lease;  /* tracks contact with the cluster, on CLOCK_BOOTTIME */
    int lease_fd;        /* owned; the lease timer, or -1 if the lease never expires */

    struct watchdog watchdog;
    bool lacks_watchdog; /* it could not be started, which was reported */
    bool is_at_disk;     /* between keeper_enter_disk() and keeper_leave_disk() */
    bool end_deferred;   /* the job ended during that time */

    int signal_fd; /* borrowed */
    int channel;   /* owned; the socket to the worker, or -1 */
    int listener;  /* owned; the socket that the next worker connects to, or -1 */
    struct mono retry_at, forget_at;
    bool end_untold; /* the channel was full, so KEEPER_ENDED must be sent again */
    bool dismissed;
    bool signalled; /* it has received a termination signal */
    bool stays;     /* the worker asked this process to wait for another attempt */
    /* This process cannot be reused for another attempt, because it received a termination signal
     * or dropped its supplementary groups. */
    bool spent;
};

/* prepare.c. Sets up the attempt before its program starts. Returns 0, or -errno and possibly a
 * message in k->reason. */
int prepare(struct keeper *k) _must_check_;
/* Frees the memory that prepare() allocated. Call it after the spawn, even if that failed. */
void prepare_done(struct keeper *k);

/* keeper.c. Supervises the attempt of @plan until its result is recorded. Returns true if this
 * process can take another attempt on the same channel. If processes that were left running still
 * have the output pipe open, *ret_output_fd is its read end, which the caller owns. Otherwise it is
 * -1. If their output must be mailed, the zeroed @late gets a capacity and the output so far. */
bool keeper_hold(const struct keeper_plan *plan, const struct pam_session_ops *pam, int signal_fd,
                 struct buf *late, int *ret_output_fd);
/* Waits for events, including input on @extra_fd unless that is -1, and handles those of the
 * keeper. */
void keeper_iterate(struct keeper *k, int extra_fd);
void keeper_stop(struct keeper *k, uint32_t cause, uint64_t grace_ms);
void keeper_kill(struct keeper *k, uint32_t cause);
void keeper_contact(struct keeper *k, uint64_t contact_ns);
/* These bracket every access to the data directory while the job may be running, so that it is
 * stopped in time even if the disk hangs. The access may use only `plan`, `output` and
 * `listener`. */
void keeper_enter_disk(struct keeper *k);
void keeper_leave_disk(struct keeper *k);

#define MAIL_BODY_BYTES_MAX (8U << 20) /* below the default limits of Postfix and Exim */

/* mail.c. Passes the attempt's output, or else @late, to sendmail, and waits a few seconds for its
 * exit. */
void mail_send(struct keeper *k, const struct buf *late);
/* Appends output to @body as far as it fits, and marks the cut. */
void mail_collect(struct buf *body, const void *data, size_t len);

/* channel.c */
void channel_tell(struct keeper *k, enum keeper_news news, int error);
/* Handles one order from the worker. Returns false if there was none. */
bool channel_readable(struct keeper *k);
void channel_accept(struct keeper *k);
/* Runs the channel's timed actions: sending a pending report, opening the listener, or giving
 * up. */
void channel_on_time(struct keeper *k, struct mono now);
