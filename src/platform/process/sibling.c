#include "platform/process/sibling.h"

#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#define LOG_TAIL_BYTES 2000
#define ARGS_MAX 64
#define PATH_BYTES (PATH_MAX + 32)

/* In the child, up to exec: only calls that are safe after fork beside other threads. */
_noreturn_ static void child(const char *exe, const char *const *argv, int log, pid_t parent) {
    int null = open("/dev/null", O_RDONLY | O_CLOEXEC);
    sigset_t none;

    (void) setsid();
    (void) prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (getppid() != parent)
        _exit(127);
    for (int s = 1; s < NSIG; s++)
        (void) signal(s, SIG_DFL);
    (void) sigemptyset(&none);
    (void) sigprocmask(SIG_SETMASK, &none, NULL);
    if (dup2(null, STDIN_FILENO) < 0 || dup2(log, STDOUT_FILENO) < 0 ||
        dup2(log, STDERR_FILENO) < 0)
        _exit(127);
    (void) execv(exe, (char *const *) (uintptr_t) argv);
    _exit(127);
}

int sibling_start(const char *const *args, const char *dir, const char *log, pid_t *ret) {
    char exe[PATH_MAX], path[PATH_BYTES];
    ssize_t len = readlink("/proc/self/exe", exe, sizeof(exe) - 1);
    const char *argv[ARGS_MAX] = {exe};
    pid_t parent = getpid(), pid;
    int fd, r;

    if (len < 0)
        return -errno;
    exe[len] = '\0';
    for (size_t i = 0; args[i]; i++) {
        ASSERT(i + 2 < ARGS_MAX);
        argv[i + 1] = args[i];
    }
    (void) snprintf(path, sizeof(path), "%s/%s", dir, log);
    fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    pid = fork();
    if (pid == 0)
        child(exe, argv, fd, parent);
    r = pid < 0 ? -errno : 0;
    (void) close(fd);
    if (r == 0)
        *ret = pid;
    return r;
}

/* The name of a process's program, as far as the kernel keeps it. */
static bool read_name(const char *pid, char out[32]) {
    char path[64];

    (void) snprintf(path, sizeof(path), "/proc/%s/comm", pid);
    return files_read_text(path, out, 32) > 0;
}

/* A server that has keys does not show its executable to others of its user. */
static bool has_own_name(pid_t pid) {
    char text[16], theirs[32], mine[32];

    (void) snprintf(text, sizeof(text), "%d", pid);
    return read_name(text, theirs) && read_name("self", mine) && strcmp(theirs, mine) == 0;
}

bool sibling_is(pid_t pid) {
    char link[64], mine[PATH_MAX], theirs[PATH_MAX];
    ssize_t a, b;

    (void) snprintf(link, sizeof(link), "/proc/%d/exe", pid);
    a = readlink("/proc/self/exe", mine, sizeof(mine));
    b = readlink(link, theirs, sizeof(theirs));
    if (b < 0 && errno == EACCES)
        return has_own_name(pid);
    return a > 0 && a == b && memcmp(mine, theirs, (size_t) a) == 0;
}

pid_t sibling_read_pid(const char *path) {
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    unsigned long pid;
    char text[32];
    ssize_t len;

    if (fd < 0)
        return 0;
    len = read(fd, text, sizeof(text) - 1);
    (void) close(fd);
    if (len <= 0)
        return 0;
    text[len] = '\0';
    pid = strtoul(text, NULL, 10);
    return pid > 1 && pid <= INT_MAX ? (pid_t) pid : 0;
}

int sibling_write_pid(const char *path, pid_t pid) {
    char text[32];
    int len = snprintf(text, sizeof(text), "%ld\n", (long) pid);
    _cleanup_(files_close) int fd = -1;

    if (unlink(path) < 0 && errno != ENOENT)
        return -errno;
    fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
    return fd < 0 ? -errno : files_write_all(fd, text, (size_t) len);
}

pid_t sibling_pid(const char *dir, const char *name) {
    char path[PATH_BYTES];
    pid_t pid;

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    pid = sibling_read_pid(path);
    return pid > 0 && sibling_is(pid) ? pid : 0;
}

void sibling_print_log(const char *dir, const char *name) {
    char path[PATH_BYTES], text[LOG_TAIL_BYTES];
    size_t len;
    FILE *f;

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    f = fopen(path, "re");
    if (!f)
        return;
    if (fseek(f, -(long) sizeof(text), SEEK_END) < 0)
        rewind(f);
    len = fread(text, 1, sizeof(text), f);
    (void) fclose(f);
    if (len > 0)
        (void) fprintf(stderr, "--- last lines of %s:\n%.*s---\n", path, (int) len, text);
}
