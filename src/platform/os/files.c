#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <string.h>
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

#define WALK_FDS_MAX 16

void files_close(int *fd) {
    const int error = errno;

    if (*fd >= 0)
        (void) close(*fd);
    *fd = -1;
    errno = error;
}

int files_write_all(int fd, const void *data, size_t len) {
    const uint8_t *p = data;

    ASSERT(data || len == 0);
    while (len > 0) {
        ssize_t n = write(fd, p, len);

        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return n < 0 ? -errno : -EIO;
        p += n;
        len -= (size_t) n;
    }
    return 0;
}

int files_write_paced(int fd, const void *data, size_t len) {
    int r = files_write_all(fd, data, len);

    if (r < 0 ||
        sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) == 0)
        return r;
    /* A later fsync() would not report a write error again. */
    return errno == ENOSYS || errno == ESPIPE || errno == EINTR ? 0 : -errno;
}

ssize_t files_read_all(int fd, void *out, size_t out_bytes) {
    size_t len = 0;

    while (len < out_bytes) {
        ssize_t n = read(fd, (uint8_t *) out + len, out_bytes - len);

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return -errno;
        if (n == 0)
            break;
        len += (size_t) n;
    }
    return (ssize_t) len;
}

ssize_t files_read_text(const char *path, char *out, size_t out_bytes) {
    _cleanup_(files_close) int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd < 0 ? -errno : files_read_all(fd, out, out_bytes - 1);

    out[MAX(n, 0)] = '\0';
    return n;
}

int files_sync(int fd) {
    int r;

    do
        r = fsync(fd);
    while (r < 0 && errno == EINTR);
    return r < 0 ? -errno : 0;
}

int files_sync_path(const char *path) {
    _cleanup_(files_close) int fd = open(path, O_RDONLY | O_CLOEXEC);

    return fd < 0 ? -errno : files_sync(fd);
}

int files_replace(const char *path, const char *text) {
    return files_replace_bytes(path, text, strlen(text));
}

int files_replace_bytes(const char *path, const void *data, size_t len) {
    char fresh[PATH_MAX];
    int n = snprintf(fresh, sizeof(fresh), "%s.new", path), fd, r;

    if (n < 0 || (size_t) n >= sizeof(fresh))
        return -ENAMETOOLONG;
    (void) unlink(fresh); /* a killed process may have left it behind */
    fd = open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    r = files_write_all(fd, data, len);
    if (r == 0)
        r = files_sync(fd);
    (void) close(fd);
    if (r == 0 && rename(fresh, path) < 0)
        r = -errno;
    if (r < 0)
        (void) unlink(fresh);
    return r;
}

DIR *files_open_dir(int at, const char *name, int flags) {
    int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);

    if (!dir)
        files_close(&fd);
    return dir;
}

const char *files_next_name(DIR *dir) {
    for (const struct dirent *e; dir && (e = readdir(dir));)
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
            return e->d_name;
    return NULL;
}

const char *files_next_content(DIR *dir) {
    const char *name = files_next_name(dir);

    return name && strcmp(name, "lost+found") == 0 ? files_next_name(dir) : name;
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw) {
    (void) st;
    (void) type;
    (void) ftw;
    (void) remove(path);
    return 0;
}

void files_remove_tree(const char *path) {
    ASSERT(path);
    (void) nftw(path, remove_one, WALK_FDS_MAX, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
}
