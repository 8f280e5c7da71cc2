/* A library for tools/peers.py that delays each fsync and fdatasync, as a network volume does.
 *
 * A seccomp filter suspends these calls in the calling thread and in all processes that it starts
 * later, and a thread resumes each call after the delay. Unlike a preloaded library, this also
 * reaches programs that bypass the C library, such as etcd. Concurrent syncs are delayed
 * concurrently. Writes with O_DSYNC are not delayed, and neither bandwidth nor IOPS are limited.
 * It needs Linux 5.19. */
#define _GNU_SOURCE
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S 1000000000
#define SUSPENDED_MAX 1024

int slow_sync_start(int delay_us);
long slow_sync_count(void);

static int listener;
static int64_t delay_ns;
/* The suspended calls are those from `resumed` to `received`. All have the same delay, so they are
 * due in this order. */
static struct {
    uint64_t id;
    int64_t due_ns;
} calls[SUSPENDED_MAX];
static long received;
static atomic_long resumed;

static int64_t now_ns(void) {
    struct timespec now;

    (void) clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * NS_PER_S + now.tv_nsec;
}

/* Waits for at most @wait_ns for a new call, and queues it. */
static void receive(int64_t wait_ns) {
    struct pollfd input = {.fd = received - resumed < SUSPENDED_MAX ? listener : -1,
                           .events = POLLIN};
    struct timespec wait = {.tv_sec = wait_ns / NS_PER_S, .tv_nsec = wait_ns % NS_PER_S};
    struct seccomp_notif call = {0};

    if (ppoll(&input, 1, &wait, NULL) <= 0 || ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) < 0)
        return;
    calls[received % SUSPENDED_MAX].id = call.id;
    calls[received % SUSPENDED_MAX].due_ns = now_ns() + delay_ns;
    received++;
}

static void resume_oldest(void) {
    struct seccomp_notif_resp response = {.id = calls[resumed % SUSPENDED_MAX].id,
                                          .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};

    /* This fails if the caller has been killed meanwhile. */
    (void) ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    resumed++;
}

static void *supervise(void *arg) {
    (void) prctl(PR_SET_TIMERSLACK, 1);
    for (;;) {
        int64_t wait_ns =
            resumed < received ? calls[resumed % SUSPENDED_MAX].due_ns - now_ns() : NS_PER_S;

        if (wait_ns > 0)
            receive(wait_ns);
        else
            resume_oldest();
    }
    return arg;
}

/* Starts to delay syncs, which cannot be undone. Returns 0 or an error number. */
int slow_sync_start(int delay_us) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog program = {.len = sizeof(filter) / sizeof(*filter), .filter = filter};
    /* A signal must not restart the delay, and the filter must not turn on CPU mitigations. */
    unsigned flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
                     SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    pthread_t thread;

    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0)
        return errno;
    listener = (int) syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    if (listener < 0)
        return errno;
    delay_ns = (int64_t) delay_us * 1000;
    return pthread_create(&thread, NULL, supervise, NULL);
}

/* Returns the number of syncs that have been delayed. */
long slow_sync_count(void) {
    return resumed;
}
