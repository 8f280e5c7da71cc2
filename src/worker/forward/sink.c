#include "worker/forward/sink.h"

#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* A pipe is never filled. If the worker's own log goes to the same pipe, its messages then neither
 * block the event loop nor end up inside a forwarded line. */
#define PIPE_BYTES (512 * 1024)
#define PIPE_UNREAD_MAX (16 * 1024)

bool sink_is_enabled(const char *setting) {
    return setting && setting[0] && strcmp(setting, "off") != 0;
}

bool sink_is_file(const char *setting) {
    return setting && strchr(setting, '/');
}

static int open_path(const char *path) {
    int fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK | O_NOCTTY, 0600);

    return fd < 0 ? -errno : fd;
}

int sink_check(const char *setting, struct errtext *reterr) {
    struct stat st;
    int fd;

    if (!sink_is_enabled(setting) || strcmp(setting, "stdout") == 0)
        return 0;
    if (!sink_is_file(setting))
        return errtext_fail(
            reterr, ERR_CONFIG,
            "worker.forward_output (--forward-output): \"%.100s\" is not stdout, off or a "
            "path with a slash, such as /var/log/chronos/jobs.jsonl",
            setting);
    if (stat(setting, &st) == 0 && S_ISFIFO(st.st_mode))
        return 0; /* Closing it again would send its reader an end of file. */
    fd = open_path(setting);
    if (fd >= 0)
        (void) close(fd);
    if (fd >= 0 || fd == -ENOSPC || fd == -EDQUOT)
        return 0;
    return errtext_fail(
        reterr, ERR_CONFIG,
        "worker.forward_output (--forward-output): cannot open %.200s: %s; choose a file "
        "in an existing directory that this user can write",
        setting, err_name(fd));
}

int sink_init(struct sink *s, const char *setting) {
    *s = (struct sink){.fd = -1, .path = sink_is_file(setting) ? strdup(setting) : NULL};
    return sink_is_file(setting) && !s->path ? -ENOMEM : 0;
}

void sink_done(struct sink *s) {
    files_close(&s->fd);
    free(s->path);
}

/* Returns true if a write to @fd would succeed or fail without waiting for the reader. */
static bool is_ready(int fd) {
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    const int pipe_bytes = fcntl(fd, F_GETPIPE_SZ);
    int unread = 0;

    if (pipe_bytes > 0 && pipe_bytes < PIPE_BYTES)
        (void) fcntl(fd, F_SETPIPE_SZ, PIPE_BYTES);
    if (pipe_bytes > 0)
        (void) ioctl(fd, FIONREAD, &unread);
    return poll(&p, 1, 0) > 0 && (p.revents != POLLOUT || unread <= PIPE_UNREAD_MAX);
}

static int put(int fd, struct slice lines, size_t *done) {
    ssize_t n;

    if (!is_ready(fd))
        return -EAGAIN;
    n = write(fd, lines.data + *done, lines.len - *done);
    if (n < 0)
        return errno == EINTR ? -EAGAIN : -errno;
    *done += (size_t) n;
    return 0;
}

/* Ends the last line of the file @fd, if a full disk or a crash has left it incomplete. Returns 0
 * or -errno. */
static int end_line(const char *path, int fd, off_t size) {
    _cleanup_(files_close) int reader =
        size > 0 ? open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK) : -1;
    char last = '\n';

    if (reader >= 0)
        (void) !pread(reader, &last, 1, size - 1);
    return last != '\n' && write(fd, "\n", 1) < 0 ? -errno : 0;
}

/* Returns true if s->fd is the named pipe at s->path and has unread bytes. The kernel keeps them
 * for the next reader only while the pipe is open. */
static bool holds_unread(const struct sink *s) {
    struct stat held, named;
    int unread = 0;

    return ioctl(s->fd, FIONREAD, &unread) == 0 && unread > 0 && fstat(s->fd, &held) == 0 &&
           stat(s->path, &named) == 0 && held.st_dev == named.st_dev && held.st_ino == named.st_ino;
}

int sink_write(struct sink *s, struct slice lines, size_t *done) {
    struct stat st = {0};
    int r = 0;

    if (!s->path)
        return put(STDOUT_FILENO, lines, done);
    if (s->fd < 0) {
        s->fd = open_path(s->path);
        if (s->fd < 0)
            return s->fd == -ENXIO ? -EAGAIN : s->fd; /* ENXIO: the named pipe has no reader */
        (void) fstat(s->fd, &st);
        /* Without the lock, another worker's write in progress looks like an incomplete line. */
        if (S_ISREG(st.st_mode) && flock(s->fd, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK)
            r = -EAGAIN;
        (void) fstat(s->fd, &st);
        if (r == 0 && (!S_ISREG(st.st_mode) || st.st_ino != s->after.st_ino ||
                       st.st_size != s->after.st_size)) {
            while (*done > 0 && lines.data[*done - 1] != '\n')
                --*done;
            r = end_line(s->path, s->fd, st.st_size);
        }
    }
    if (r == 0) {
        r = put(s->fd, lines, done);
        if (S_ISREG(st.st_mode))
            (void) fstat(s->fd, &s->after);
    }
    if (r == -EPIPE && holds_unread(s))
        return r;
    if (S_ISREG(st.st_mode) || (r < 0 && r != -EAGAIN))
        files_close(&s->fd);
    return r;
}
