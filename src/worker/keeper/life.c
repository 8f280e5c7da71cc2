/* The main loop of a keeper process: receive the description of an attempt (its plan, see plan.h),
 * supervise the attempt, and wait for the next plan.
 *
 * Starting a keeper costs as much as starting a small job, so a finished keeper stays briefly as an
 * idle spare. It has no children left when it takes the next plan. A plan that was sent is always
 * run, even if the worker has died since. */
#include "worker/keeper/keeper_impl.h"

#include "platform/os/crash.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

struct life {
    /* The buffers in argv[1] and in the KEEPER_ENV variable that show the attempt's key in /proc.
     * Each has KEEPER_KEY_ROOM bytes. */
    char *argument, *mark;
    char *variable; /* the start of the KEEPER_ENV variable's name */
    int signal_fd;
    const struct pam_session_ops *pam;
};

/* Writes the attempt's @key to @place, which a restarted worker may be reading through /proc. The
 * first byte is written last, so a reader never sees a partial key. */
static void write_key(char *place, const char *key) {
    size_t len = strlen(key);

    ASSERT(len > 0 && len <= KEEPER_KEY_ROOM);
    memset(place, 0, KEEPER_KEY_ROOM);
    memcpy(place + 1, key + 1, len - 1);
    __atomic_store_n(place, key[0], __ATOMIC_RELEASE);
}

static void show_key(const struct life *l, const char *key) {
    write_key(l->argument, key);
    write_key(l->mark, key);
}

/* Reads the output of processes that were left running, until they close the pipe. Without a
 * reader, SIGPIPE would kill them at their next write. This process first removes its mark, so that
 * a restarted worker does not take it for a keeper. */
static void drain_output(const struct life *l, int fd, struct buf *late) {
    struct pollfd p = {.fd = fd, .events = POLLIN};
    char buf[4096];

    write_key(l->argument, "discarding-output");
    l->variable[0] = '_';
    (void) close(KEEPER_CHANNEL_FD);
    (void) close(KEEPER_DATA_FD);
    (void) signal(SIGCHLD, SIG_IGN);
    while (waitpid(-1, NULL, WNOHANG) > 0)
        continue;
    for (ssize_t n; (n = read(fd, buf, sizeof(buf))) != 0; (void) poll(&p, 1, -1))
        mail_collect(late, buf, (size_t) MAX(n, 0));
}

static bool hold_next(const struct life *l) {
    _cleanup_(freep) void *memory = NULL;
    _cleanup_(buf_done) struct buf late = {0};
    struct keeper_plan plan;
    int output_fd;
    bool reusable;

    if (plan_receive(KEEPER_CHANNEL_FD, &plan, &memory) < 0)
        return false;
    show_key(l, plan.key);
    reusable = keeper_hold(&plan, l->pam, l->signal_fd, &late, &output_fd);
    if (output_fd >= 0)
        drain_output(l, output_fd, &late);
    if (late.len > 0)
        mail_send(&(struct keeper){.plan = plan}, &late);
    return reusable;
}

/* Waits until the worker sends the plan of another attempt or closes the channel. There is no
 * timeout, because the keeper might then exit just as the worker sends a plan, which would be lost.
 * Returns false if the worker is already gone. */
static bool wait_as_spare(const struct life *l) {
    struct pollfd p = {.fd = KEEPER_CHANNEL_FD, .events = POLLIN};
    const uint32_t spare = KEEPER_SPARE;
    struct signalfd_siginfo info;

    show_key(l, "spare");
    if (send(p.fd, &spare, sizeof(spare), MSG_NOSIGNAL) < 0)
        return false;
    while (poll(&p, 1, -1) < 0 && errno == EINTR)
        continue;
    while (read(l->signal_fd, &info, sizeof(info)) > 0)
        continue; /* discard signals received while idle; they must not stop the next job */
    return true;
}

static int open_signals(void) {
    static const int signals[] = {SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT};
    sigset_t set;

    (void) signal(SIGXFSZ, SIG_IGN); /* a file size limit becomes a write error */
    (void) sigemptyset(&set);
    for (size_t i = 0; i < ARRAY_LEN(signals); i++)
        (void) sigaddset(&set, signals[i]);
    (void) sigprocmask(SIG_SETMASK, &set, NULL);
    return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

static void on_fatal_signal(_unused_ int sig, siginfo_t *info, _unused_ void *context) {
    crash_report(
        openat(KEEPER_DATA_FD, "keeper-crashes", O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW, 0600),
        info);
}

int keeper_run(int argc, char **argv, const struct pam_session_ops *pam) {
    char *mark = getenv(KEEPER_ENV), signal_stack[CRASH_STACK_BYTES];
    struct life l;

    if (argc != 2 || strlen(argv[1]) != KEEPER_KEY_ROOM || !mark || strlen(mark) < KEEPER_KEY_ROOM)
        return 2; /* not started by a worker */
    (void) umask(077);
    crash_install(on_fatal_signal, signal_stack);
    if (spawn_close_from(KEEPER_DATA_FD + 1) < 0)
        return 1;
    (void) prctl(PR_SET_NAME, KEEPER_NAME);
    l = (struct life){.argument = argv[1],
                      .mark = mark + strlen(mark) - KEEPER_KEY_ROOM,
                      .variable = mark - sizeof(KEEPER_ENV),
                      .signal_fd = open_signals(),
                      .pam = pam};
    if (l.signal_fd < 0 || spawn_init_reaper() < 0)
        return 1; /* the worker sees the channel close */
    while (hold_next(&l) && wait_as_spare(&l))
        continue;
    return 0;
}
