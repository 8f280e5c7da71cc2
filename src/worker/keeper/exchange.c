#include "worker/keeper/exchange.h"

#include "base/utf8.h"
#include "lib/codec/json_valid.h"
#include "platform/os/files.h"
#include "worker/keeper/keeper_impl.h"
#include "worker/keeper/mask.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* The limit does not count a byte order mark and a final line break. */
static size_t file_bytes_max(const struct keeper *k) {
    return k->plan.result_limit_bytes + 3 + 2;
}

static bool is_private_directory(const struct keeper_plan *p) {
    return strcmp(p->exchange, p->cwd) == 0;
}

static int open_directory(const struct keeper_plan *p) {
    return open(p->exchange, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* Makes @fd accessible to the job. A container may run as any user, so it gets @container_mode. */
static int grant(const struct keeper_plan *p, int fd, mode_t container_mode) {
    if (p->container.name && fchmod(fd, container_mode) < 0)
        return -errno;
    return p->other_user && fchown(fd, p->user.uid, p->user.gid) < 0 ? -errno : 0;
}

/* Moves the @file that the worker has written into the directory @dir_fd. */
static int move_input(const struct keeper_plan *p, int dir_fd, const char *file) {
    _cleanup_(files_close) int fd = -1;
    char path[PATH_MAX];

    if (snprintf(path, sizeof(path), "%s%s", p->spool, file) >= (int) sizeof(path))
        return -ENAMETOOLONG;
    if (renameat(AT_FDCWD, path, dir_fd, file) < 0)
        return -errno;
    fd = openat(dir_fd, file, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    return fd < 0 ? -errno : grant(p, fd, 0444);
}

static int write_input(const struct keeper_plan *p, int dir_fd, const char *file,
                       const char *json) {
    _cleanup_(files_close) int fd =
        openat(dir_fd, file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0400);
    int r;

    if (fd < 0)
        return -errno;
    r = files_write_all(fd, json, strlen(json));
    if (r == 0)
        r = files_write_all(fd, "\n", 1);
    return r == 0 ? grant(p, fd, 0444) : r;
}

int exchange_prepare(const struct keeper_plan *p) {
    _cleanup_(files_close) int fd = -1;
    int r;

    if (is_private_directory(p))
        return 0;
    if (mkdir(p->exchange, 0700) < 0) {
        /* A job with its own working directory must still start on a full disk, because it may be
         * the job that frees space. It then gets an error if it writes a result. */
        bool optional = !p->inputs[0] && !p->container.name;

        return optional && (errno == ENOSPC || errno == EDQUOT) ? 0 : -errno;
    }
    fd = open_directory(p);
    if (fd < 0)
        return -errno;
    r = p->spool[0]    ? move_input(p, fd, EXCHANGE_INPUTS_FILE)
        : p->inputs[0] ? write_input(p, fd, EXCHANGE_INPUTS_FILE, p->inputs)
                       : 0;
    if (r == 0 && p->failures[0])
        r = p->spool[0] ? move_input(p, fd, EXCHANGE_FAILURES_FILE)
                        : write_input(p, fd, EXCHANGE_FAILURES_FILE, p->failures);
    return r == 0 ? grant(p, fd, 0777) : r;
}

/* ---- the result ------------------------------------------------------------------------------ */

static void explain_size(struct keeper *k, long long bytes) {
    errtext_set(&k->result_problem,
                "the result in $CHRONOS_RESULT has %lld bytes, but the limit is %u; store large "
                "data elsewhere and write a reference to it",
                bytes, k->plan.result_limit_bytes);
}

/* Opens the file that the O_PATH descriptor @path_fd refers to, if it is safe to read. Returns a
 * descriptor, -errno, or -EINVAL with k->result_problem. */
static int open_checked(struct keeper *k, int path_fd) {
    char path[32];
    struct stat st;
    int fd;

    if (fstat(path_fd, &st) < 0)
        return -errno;
    if (!S_ISREG(st.st_mode))
        return errtext_fail(&k->result_problem, -EINVAL,
                            "$CHRONOS_RESULT is %s; write the result to a regular file",
                            S_ISLNK(st.st_mode) ? "a symbolic link" : "not a regular file");
    /* The job can link or rename a file that it may not read. */
    if (k->plan.other_user && st.st_uid != k->plan.user.uid && !(st.st_mode & S_IROTH))
        return -EACCES;
    if (st.st_size > (off_t) file_bytes_max(k)) {
        explain_size(k, st.st_size);
        return -EINVAL;
    }
    (void) snprintf(path, sizeof(path), "/proc/self/fd/%d", path_fd);
    fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC); /* a file lease would block */
    return fd < 0 ? -errno : fd;
}

/* Reads the file into k->result. Returns its size, which is 0 if there is none, or -errno. */
static ssize_t read_file(struct keeper *k) {
    _cleanup_(files_close) int dir_fd =
        open(k->plan.exchange, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    _cleanup_(files_close) int path_fd =
        dir_fd < 0 ? -1 : openat(dir_fd, EXCHANGE_RESULT_FILE, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    _cleanup_(files_close) int fd = path_fd < 0 ? -errno : open_checked(k, path_fd);

    if (fd < 0)
        return path_fd < 0 && fd == -ENOENT ? 0 : fd;
    k->result =
        malloc(file_bytes_max(k) + 1); /* a process that was left running may still append */
    return k->result ? files_read_all(fd, k->result, file_bytes_max(k) + 1) : -ENOMEM;
}

static bool has_secret(struct keeper *k, struct slice text) {
    if (!k->output.mask || !mask_finds(k->output.mask, text))
        return false;
    errtext_set(
        &k->result_problem,
        "the result in $CHRONOS_RESULT contains the value of a secret%s, and results are not "
        "encrypted; remove the value, and give the secret to the job that needs it",
        k->plan.env_file[0] ? " or a password of the env_file" : "");
    return true;
}

/* Validates and compacts the @len bytes in k->result. */
static void take_text(struct keeper *k, size_t len) {
    struct slice text = utf8_without_bom(slice_of(k->result, len));
    size_t skip = len - text.len, at;
    const char *problem;

    while (text.len > 0 && json_is_space(text.data[text.len - 1]))
        text.len--;
    if (len > file_bytes_max(k) || text.len > k->plan.result_limit_bytes) {
        explain_size(k, (long long) len);
        return;
    }
    if (text.len == 0 || has_secret(k, text))
        return;
    problem = json_problem(text, &at);
    if (problem) {
        errtext_set(&k->result_problem,
                    "the result in $CHRONOS_RESULT is not valid JSON at byte %zu: %s; write one "
                    "JSON value, and put text in double quotes",
                    skip + at, problem);
        return;
    }
    memmove(k->result, text.data, text.len);
    len = json_compact(slice_of(k->result, text.len), k->result);
    /* A secret that is itself JSON may match only now. */
    k->result_bytes = has_secret(k, slice_of(k->result, len)) ? 0 : len;
}

void exchange_read_result(struct keeper *k) {
    ssize_t n = read_file(k);

    if (n > 0)
        take_text(k, (size_t) n);
    else if (n < 0 && !k->result_problem.s[0])
        errtext_set(&k->result_problem, "cannot read $CHRONOS_RESULT: %s%s", err_name((int) n),
                    n == -EACCES ? "; the file must be owned by the job's user on the host, or be "
                                   "readable by all users (chmod a+r)"
                                 : "");
}

void exchange_read_skip(struct keeper *k) {
    const size_t len = strlen(EXCHANGE_SKIP_START);

    exchange_read_result(k);
    k->result_problem.s[0] = '\0';
    if (k->result_bytes <= len || memcmp(k->result, EXCHANGE_SKIP_START, len) != 0)
        k->result_bytes = 0;
}

bool exchange_remove(const struct keeper_plan *p) {
    int fd = open_directory(p);
    bool gone;

    if (fd < 0)
        return errno == ENOENT;
    (void) unlinkat(fd, EXCHANGE_RESULT_FILE, 0);
    if (!is_private_directory(p)) {
        (void) unlinkat(fd, EXCHANGE_INPUTS_FILE, 0);
        (void) unlinkat(fd, EXCHANGE_FAILURES_FILE, 0);
    }
    gone = is_private_directory(p) || rmdir(p->exchange) == 0;
    (void) close(fd); /* after rmdir(), as in remove_directory() */
    return gone;
}
