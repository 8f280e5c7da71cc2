#include "worker/keeper/keeper_impl.h"

#include "platform/os/clock.h"
#include "platform/os/files.h"
#include "platform/process/descendants.h"
#include "worker/keeper/exchange.h"
#include "worker/keeper/secrets.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/signalfd.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#define READ_BYTES 65536
/* Limits the reads that drain the output pipe after the job has exited. A privileged job can make
 * its pipe very large. */
#define DRAIN_READS_MAX 256
#define LOOK_MS_MIN 2
#define LOOK_MS_MAX 500U
/* A container that is being killed may not have started yet, and must not run for long. */
#define CONTAINER_LOOK_MS_MAX 20U
/* The delay before the keeper reports that the job is running. If the job finishes sooner, only its
 * result is sent, which saves one message. */
#define TELL_MS 20

/* Applies @event to the phase. No other function changes the phase. */
static void move(struct keeper *k, enum keeper_event event) {
    int to = keeper_phase_next(k->phase, event);

    ASSERT(to >= 0);
    k->phase = (enum keeper_phase) to;
}

/* --- output --- */

/* Reads one chunk of output. Returns false if none is available or the pipe is closed. */
static bool read_output(struct keeper *k) {
    uint8_t buf[READ_BYTES];
    ssize_t n = read(k->output_fd, buf, sizeof(buf));
    int r;

    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return false;
    if (n <= 0) {
        files_close(&k->output_fd);
        return false;
    }
    if (k->finished.ms != 0) { /* it comes from processes that were left running */
        mail_collect(k->late, buf, (size_t) n);
        return true;
    }
    keeper_enter_disk(k);
    r = output_append(&k->output, buf, (size_t) n);
    keeper_leave_disk(k);
    if (r < 0)
        channel_tell(k, KEEPER_TROUBLE, r);
    return true;
}

/* --- the processes --- */

static void signal_all(struct keeper *k, int sig) {
    /* Once the main process has been reaped, its process group id may be reused. */
    pid_t group = k->exited ? 0 : k->pid;

    if (k->plan.container.name && podman_signal(k, sig))
        return;
    if (sig == SIGKILL && k->plan.cgroup[0])
        cgroup_kill(k->plan.cgroup);
    if (group != 0)
        (void) kill(-group, sig);
    if (group != 0 && sig == SIGKILL && k->look_ms == LOOK_MS_MIN)
        /* The first SIGKILL skips the scan for descendants, because usually all of them are in the
         * process group. The next check finds any that are not. */
        return;
    /* Signal the descendants outside the process group. Its members are skipped, because many
     * programs treat a second SIGTERM as a request to exit immediately. */
    (void) !descendants_signal(sig, group);
    if (sig == SIGTERM && group != 0)
        (void) kill(-group, SIGCONT); /* a stopped process handles SIGTERM only when resumed */
}

/* Removes the directory if it is empty, and returns true if it is gone. The open descriptor defers
 * freeing its block until close(). Otherwise rmdir() would free it under the parent directory's
 * lock, which all other keepers wait for. */
static bool remove_directory(const char *path) {
    int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    bool gone = rmdir(path) == 0 || errno == ENOENT;

    if (fd >= 0)
        (void) close(fd);
    return gone;
}

static bool wants_mail(const struct keeper *k) {
    return k->plan.mail_header[0] && !(plan_has_rule(&k->plan, CRON_RULE_QUIET) && k->exited &&
                                       k->end.exit_code == 0 && k->end.term_signal == 0);
}

static void end(struct keeper *k) {
    watchdog_stop(&k->watchdog);
    for (int i = 0; i < DRAIN_READS_MAX && k->output_fd >= 0; i++)
        if (!read_output(k))
            break;
    if (!k->left_running)
        files_close(&k->output_fd);
    k->is_accepted = k->end.exit_code > 0 &&
                     k->plan.ok_codes.bits[k->end.exit_code / 8] >> k->end.exit_code % 8 & 1;
    if (k->plan.complete_after_stop && k->cause == KEEPER_CAUSE_RELEASED && k->exited &&
        !k->grace_expired && k->end.term_signal == 0 && k->end.exit_code == 0)
        k->cause = KEEPER_CAUSE_NONE;
    if (k->exited && k->cause == KEEPER_CAUSE_NONE && k->end.term_signal == 0)
        (k->end.exit_code == 0 || k->is_accepted ? exchange_read_result : exchange_read_skip)(k);
    output_close(&k->output);
    if (k->plan.container.name)
        podman_finish(k);
    k->finished = clock_wall();
    if (wants_mail(k) && k->output.total > 0)
        mail_send(k, NULL);
    /* Cronie reads the output until it is closed. Secrets can no longer be masked. */
    if (wants_mail(k) && plan_has_rule(&k->plan, CRON_RULE_CRONIE) && k->plan.secrets.len == 0)
        buf_init(k->late, MIN(k->output.limit, MAIL_BODY_BYTES_MAX));
    if (k->session)
        k->pam->close(TAKE_PTR(k->session));
    k->run_end = k->grace_end = k->look_at = MONO_NEVER;
    k->directory_left = !exchange_remove(&k->plan);
    k->directory_left |= k->plan.own_cwd && !remove_directory(k->plan.cwd);
    k->directory_left |= !secrets_remove(k);
    if (k->plan.cgroup[0]) {
        k->out_of_memory = cgroup_ran_out_of_memory(k->plan.cgroup);
        (void) !cgroup_remove(k->plan.cgroup);
    }
    channel_tell(k, KEEPER_ENDED, k->error);
}

/* Returns true if none of the job's processes remain. If there is a cgroup, it must be empty
 * too. */
static bool nothing_left(const struct keeper *k) {
    return k->exited && descendants_none() &&
           (k->plan.cgroup[0] == '\0' || cgroup_is_empty(k->plan.cgroup));
}

/* Returns true if the processes that outlive the main process may keep running. They may not if the
 * attempt is being terminated. */
static bool leaves_running(const struct keeper *k) {
    return k->plan.leave_running && k->cause == KEEPER_CAUSE_NONE;
}

/* In TERMINATING or KILLING, finishes the attempt if no process remains. Otherwise sends SIGKILL
 * once the grace period is over, and schedules the next check. */
static void look(struct keeper *k) {
    struct mono now = clock_mono();

    k->left_running = k->exited && leaves_running(k) && !nothing_left(k);
    k->spent |= k->left_running;
    if (k->left_running || nothing_left(k)) {
        k->end_deferred = k->is_at_disk;
        if (k->end_deferred)
            return;
        move(k, KEEPER_EVENT_NOTHING_LEFT);
        end(k);
        return;
    }
    if (k->phase == KEEPER_PHASE_TERMINATING && mono_reached(now, k->grace_end)) {
        k->grace_expired = true;
        move(k, KEEPER_EVENT_GRACE_OVER);
    }
    if (k->phase != KEEPER_PHASE_KILLING)
        return; /* SIGCHLD or the end of the grace period triggers the next check */
    signal_all(k, SIGKILL);
    k->look_at = mono_add_ms(now, k->look_ms);
    k->look_ms = MIN(k->look_ms * 2, k->plan.container.name ? CONTAINER_LOOK_MS_MAX : LOOK_MS_MAX);
}

static void on_exit_of(void *arg, const struct spawn_exit *e) {
    struct keeper *k = arg;

    if (e->pid != k->pid || k->exited)
        return; /* the exit status of an orphan is irrelevant */
    k->exited = true;
    k->end = *e;
    k->run_end = MONO_NEVER;
    move(k, KEEPER_EVENT_MAIN_EXITED);
}

static void on_children(struct keeper *k) {
    siginfo_t info = {.si_pid = 0};

    if (k->pid == 0)
        return;
    /* If the main process has exited, kill the rest of its process group now. Until the main
     * process is reaped, the group id cannot be reused. */
    if (!k->exited && k->phase != KEEPER_PHASE_TERMINATING && !leaves_running(k) &&
        !k->plan.container.name &&
        waitid(P_PID, (id_t) k->pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid != 0)
        (void) kill(-k->pid, SIGKILL);
    (void) spawn_reap(on_exit_of, k);
    if (k->exited && k->phase != KEEPER_PHASE_ENDED) {
        podman_exited(k);
        look(k);
    }
}

/* Returns the end of a grace period that starts now and lasts at most @limit_ms. */
static struct mono grace_end_of(const struct keeper *k, uint32_t cause, uint64_t limit_ms) {
    const uint64_t own_ms = MIN(k->plan.kill_grace_ms, UINT64_MAX / 4 / NS_PER_MS);
    const uint64_t ms =
        cause == KEEPER_CAUSE_RELEASED ? MAX(own_ms, k->plan.release_grace_ms) : own_ms;
    const struct mono end = mono_add_ms(clock_mono(), MIN(ms, limit_ms));

    /* The cluster relies on the end of an attempt within its timeout and its own grace period. */
    return k->run_end.ns == MONO_NEVER.ns ? end : mono_min(end, mono_add_ms(k->run_end, own_ms));
}

void keeper_stop(struct keeper *k, uint32_t cause, uint64_t grace_ms) {
    enum keeper_phase before = k->phase;
    const struct mono grace_end = grace_end_of(k, cause, grace_ms);

    /* A limit of 0 also applies to the processes that have outlived the main process. */
    if (before == KEEPER_PHASE_TERMINATING && grace_ms == 0)
        k->grace_end = grace_end;
    /* If the main process has already exited, keep its result, unless the job is no longer assigned
     * to this worker. */
    if (before == KEEPER_PHASE_ENDED || (k->exited && cause != KEEPER_CAUSE_DISCARDED))
        return;
    k->cause = MAX(k->cause, cause);
    k->run_end = MONO_NEVER;
    if (before == KEEPER_PHASE_STARTING)
        return; /* podman_prepare() sees the cause */
    move(k, KEEPER_EVENT_STOP);
    if (before == KEEPER_PHASE_RUNNING) {
        k->grace_end = grace_end;
        signal_all(k, SIGTERM);
    } else {
        k->grace_end = mono_min(k->grace_end, grace_end);
    }
}

void keeper_kill(struct keeper *k, uint32_t cause) {
    if (k->phase == KEEPER_PHASE_ENDED)
        return;
    /* If the main process has already exited, keep its result as keeper_stop() does, but still kill
     * the leftover processes. */
    if (!k->exited || cause == KEEPER_CAUSE_DISCARDED)
        k->cause = MAX(k->cause, cause);
    k->run_end = MONO_NEVER;
    if (k->phase == KEEPER_PHASE_STARTING)
        return; /* podman_prepare() sees the cause */
    move(k, KEEPER_EVENT_KILL);
    k->look_ms = LOOK_MS_MIN;
    look(k);
}

/* --- time --- */

static void arm_lease(struct keeper *k) {
    struct mono at = lease_deadline(&k->lease, clock_boot());
    struct itimerspec t = {
        .it_value = {.tv_sec = (time_t) (at.ns / NS_PER_S), .tv_nsec = (long) (at.ns % NS_PER_S)}};

    if (k->lease_fd >= 0)
        (void) timerfd_settime(k->lease_fd, TFD_TIMER_ABSTIME, &t, NULL);
}

void keeper_contact(struct keeper *k, uint64_t contact_ns) {
    if (contact_ns <= k->lease.renewed.ns)
        return;
    k->lease.renewed.ns = contact_ns;
    arm_lease(k);
}

static void on_lease(struct keeper *k) {
    uint64_t times;

    if (read(k->lease_fd, &times, sizeof(times)) < 0)
        return;
    switch (lease_check(&k->lease, clock_boot())) {
    case LEASE_FINE:
        arm_lease(k);
        break;
    case LEASE_TERM:
        keeper_stop(k, KEEPER_CAUSE_SILENCE, KEEPER_NEVER);
        arm_lease(k);
        break;
    case LEASE_KILL:
        keeper_kill(k, KEEPER_CAUSE_SILENCE);
        break;
    }
}

static void on_time(struct keeper *k, struct mono now) {
    if (mono_reached(now, k->run_end))
        keeper_stop(k, KEEPER_CAUSE_TIMEOUT, KEEPER_NEVER);
    if ((k->phase == KEEPER_PHASE_TERMINATING && mono_reached(now, k->grace_end)) ||
        (k->phase == KEEPER_PHASE_KILLING && mono_reached(now, k->look_at)))
        look(k);
}

static int wait_ms(const struct keeper *k) {
    struct mono now = clock_mono();
    struct mono next = mono_min(mono_min(k->run_end, k->look_at),
                                k->phase == KEEPER_PHASE_TERMINATING ? k->grace_end : MONO_NEVER);

    next = mono_min(next, k->channel < 0 ? k->retry_at : k->tell_at);
    if (k->end_untold)
        next = mono_min(next, mono_add_ms(now, LOOK_MS_MAX));
    if (next.ns == MONO_NEVER.ns)
        return -1;
    return (int) MIN(mono_diff_ns(next, now) / NS_PER_MS + 1, (uint64_t) 3600 * 1000);
}

/* --- main loop --- */

/* Handles pending signals. Any signal other than SIGCHLD means that the host or service is
 * stopping, so the attempt is stopped and the job is released to other workers. */
static void on_signal(struct keeper *k) {
    struct signalfd_siginfo info;

    while (read(k->signal_fd, &info, sizeof(info)) == (ssize_t) sizeof(info)) {
        if (info.ssi_signo == SIGCHLD)
            continue;
        k->spent = k->signalled = true;
        keeper_stop(k, KEEPER_CAUSE_RELEASED, KEEPER_NEVER);
    }
    on_children(k);
}

static void read_orders(struct keeper *k) {
    while (k->channel >= 0 && channel_readable(k))
        continue;
}

/* Handles the events that can stop the job. Thread: the watchdog's. */
static void supervise(void *arg) {
    struct keeper *k = arg;

    on_signal(k);
    read_orders(k);
    if (k->lease_fd >= 0)
        on_lease(k);
    on_time(k, clock_mono());
}

void keeper_enter_disk(struct keeper *k) {
    const bool has_job = k->pid != 0 && k->phase != KEEPER_PHASE_ENDED;
    const int r = has_job ? watchdog_start(&k->watchdog, supervise, k) : 0;

    if (r < 0 && !k->lacks_watchdog)
        channel_tell(k, KEEPER_TROUBLE, r);
    k->lacks_watchdog = r < 0;
    k->is_at_disk = true;
    watchdog_enter(&k->watchdog);
}

void keeper_leave_disk(struct keeper *k) {
    watchdog_leave(&k->watchdog);
    k->is_at_disk = false;
}

void keeper_iterate(struct keeper *k, int extra_fd) {
    struct pollfd p[] = {
        {.fd = k->signal_fd, .events = POLLIN}, {.fd = k->output_fd, .events = POLLIN},
        {.fd = k->channel, .events = POLLIN},   {.fd = k->listener, .events = POLLIN},
        {.fd = k->lease_fd, .events = POLLIN},  {.fd = extra_fd, .events = POLLIN}};

    (void) poll(p, ARRAY_LEN(p), wait_ms(k));
    if (p[1].revents && k->output_fd >= 0)
        (void) read_output(k);
    if (p[0].revents)
        on_signal(k);
    if (p[2].revents && k->channel >= 0)
        (void) channel_readable(k);
    if (p[3].revents && k->listener >= 0)
        channel_accept(k);
    if (p[4].revents)
        on_lease(k);
    if (k->dismissed)
        return;
    on_time(k, clock_mono());
    channel_on_time(k, clock_mono());
    if (k->end_deferred)
        look(k);
}

/* Returns true if the attempt must not start, because its lease ran out during the preparation, as
 * with a hung disk. Another attempt may already be running. */
static bool is_too_late(struct keeper *k) {
    if (lease_check(&k->lease, clock_boot()) == LEASE_FINE)
        return false;
    read_orders(k);
    if (lease_check(&k->lease, clock_boot()) != LEASE_FINE)
        keeper_stop(k, KEEPER_CAUSE_SILENCE, KEEPER_NEVER);
    return k->cause != KEEPER_CAUSE_NONE;
}

static void start(struct keeper *k) {
    struct spawn_request req = {.argv = k->plan.argv,
                                .input = k->plan.input,
                                .cwd = k->plan.cwd,
                                .own_cwd = k->plan.own_cwd,
                                .cwd_optional = k->plan.cwd_optional,
                                .settings = k->plan.pam_user[0] ? &k->settings : NULL,
                                .user = k->plan.other_user ? &k->plan.user : NULL,
                                .shares_files = k->plan.shares_files,
                                .no_new_privileges = k->plan.no_new_privileges};
    struct spawn_result res = {.output_fd = -1};
    int r;

    /* An output file with this name may remain from before the cluster was restored from a
     * backup. */
    (void) unlinkat(k->output_dir_fd, k->plan.output, 0);
    k->started = clock_wall();
    if (k->plan.run_timeout_ms != KEEPER_NEVER)
        k->run_end = mono_add_ms(clock_mono(), k->plan.run_timeout_ms);
    r = prepare(k);
    req.env = k->env;
    req.cgroup_procs = k->cgroup_procs;
    if (r == 0 && k->plan.container.name)
        r = podman_prepare(k, &req);
    if (r == 0)
        r = is_too_late(k) ? -ECANCELED : spawn_start(&req, &res, &k->step);
    prepare_done(k);
    if (r < 0) {
        k->error = r;
        move(k, KEEPER_EVENT_SPAWN_FAILED);
        end(k);
        return;
    }
    k->pid = res.pid;
    k->output_fd = res.output_fd;
    move(k, KEEPER_EVENT_SPAWNED);
    k->tell_at = mono_add_ms(clock_mono(), TELL_MS);
}

/* Opens the output directory and the lease timer. Returns 0 or -errno. */
static int set_up(struct keeper *k) {
    k->output_dir_fd = openat(KEEPER_DATA_FD, "output", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    output_init(&k->output, k->output_dir_fd, k->plan.output, k->plan.output_limit_bytes);
    k->lease = (struct lease){.lease_ms = k->plan.lost_after_ms,
                              .renewed = {.ns = k->plan.contact_ns},
                              .held = k->plan.lost_after_ms != KEEPER_NEVER};
    if (k->lease.held) {
        k->lease_fd = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
        if (k->lease_fd < 0)
            return -errno;
        arm_lease(k);
    }
    return 0;
}

static void keeper_done(struct keeper *k) {
    output_done(&k->output);
    free(k->result);
    files_close(&k->output_dir_fd);
    files_close(&k->lease_fd);
}

bool keeper_hold(const struct keeper_plan *plan, const struct pam_session_ops *pam, int signal_fd,
                 struct buf *late, int *ret_output_fd) {
    _cleanup_(keeper_done) struct keeper k = {.plan = *plan,
                                              .pam = pam,
                                              .signal_fd = signal_fd,
                                              .late = late,
                                              .phase = KEEPER_PHASE_STARTING,
                                              .output_fd = -1,
                                              .lease_fd = -1,
                                              .channel = KEEPER_CHANNEL_FD,
                                              .listener = -1,
                                              .look_ms = LOOK_MS_MIN,
                                              .run_end = MONO_NEVER,
                                              .grace_end = MONO_NEVER,
                                              .look_at = MONO_NEVER,
                                              .tell_at = MONO_NEVER,
                                              .forget_at = MONO_NEVER};

    *ret_output_fd = -1;
    if (set_up(&k) < 0)
        return false; /* the worker sees the channel close */
    start(&k);
    while (!k.dismissed)
        keeper_iterate(&k, -1);
    *ret_output_fd = k.output_fd;
    return k.stays && !k.spent;
}
