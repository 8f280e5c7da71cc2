/* A preloaded library that measures the longest iteration of a process's event loop.
 *
 * An iteration is the CPU time that the main thread uses between two waits for events, so other
 * load on the machine has little effect on it. The maximum, in nanoseconds, is kept in the first
 * eight bytes of the file that LOOP_PROBE_FILE names. bench_stalls.py reads and resets it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static volatile uint64_t *longest_ns;
static _Thread_local int is_main_thread;
static uint64_t started_ns;
static int (*real_epoll_pwait)(int, struct epoll_event *, int, int, const sigset_t *);

__attribute__((constructor)) static void init(void) {
    const char *path = getenv("LOOP_PROBE_FILE");
    int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;

    real_epoll_pwait = (__typeof__(real_epoll_pwait)) dlsym(RTLD_NEXT, "epoll_pwait");
    longest_ns = mmap(NULL, sizeof(*longest_ns), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (longest_ns == MAP_FAILED)
        abort();
    (void) close(fd);
    is_main_thread = 1;
}

static uint64_t cpu_ns(void) {
    struct timespec t;

    (void) clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t) t.tv_sec * 1000000000 + (uint64_t) t.tv_nsec;
}

int epoll_pwait(int fd, struct epoll_event *events, int maxevents, int timeout,
                const sigset_t *ss) {
    uint64_t spent_ns = is_main_thread ? cpu_ns() - started_ns : 0;
    int r;

    if (spent_ns > *longest_ns)
        *longest_ns = spent_ns;
    r = real_epoll_pwait(fd, events, maxevents, timeout, ss);
    if (is_main_thread)
        started_ns = cpu_ns();
    return r;
}

int epoll_wait(int fd, struct epoll_event *events, int maxevents, int timeout) {
    return epoll_pwait(fd, events, maxevents, timeout, NULL);
}
