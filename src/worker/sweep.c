#include "worker/sweep.h"

#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static void on_idle(uv_idle_t *h);

static void start(struct sweep *s) {
    if (s->busy)
        return;
    s->busy = true;
    (void) uv_idle_start(&s->idle, on_idle);
}

static void stop(struct sweep *s) {
    s->busy = false;
    (void) uv_idle_stop(&s->idle);
}

int sweep_init(struct sweep *s, uv_loop_t *loop, int base_fd, const struct logger *log) {
    int r;

    *s = (struct sweep){.trash_fd = -1, .log = log};
    if (mkdirat(base_fd, "trash", 0700) < 0 && errno != EEXIST)
        return -errno;
    s->trash_fd = openat(base_fd, "trash", O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (s->trash_fd < 0)
        return -errno;
    r = uv_idle_init(loop, &s->idle);
    ASSERT(r == 0);
    s->idle.data = s;
    s->counter = uv_hrtime(); /* differs from what an earlier process used, or the rename says so */
    start(s);
    return 0;
}

static void close_dirs(struct sweep *s) {
    if (s->dir)
        (void) closedir(s->dir);
    if (s->trash)
        (void) closedir(s->trash);
    s->dir = s->trash = NULL;
}

void sweep_done(struct sweep *s, uv_close_cb closed, void *arg) {
    ASSERT(s->trash_fd >= 0);
    stop(s);
    close_dirs(s);
    files_close(&s->trash_fd);
    s->idle.data = arg;
    uv_close((uv_handle_t *) &s->idle, closed);
}

/* Whoever owned the directory may still put a link where something of it was, and a change of mode
 * follows links. Root needs none. */
static int open_mode(int dir_fd, const char *name) {
    return geteuid() == 0 ? 0 : fchmodat(dir_fd, name, 0700, 0);
}

static int to_trash(struct sweep *s, int dir_fd, const char *name) {
    char to[32];
    int r;

    (void) snprintf(to, sizeof(to), "t%" PRIu64, s->counter);
    r = renameat2(dir_fd, name, s->trash_fd, to, RENAME_NOREPLACE);
    /* Moving a directory rewrites its "..", which needs the right to write it. */
    if (r < 0 && errno == EACCES && open_mode(dir_fd, name) == 0)
        r = renameat2(dir_fd, name, s->trash_fd, to, RENAME_NOREPLACE);
    /* A changed counter starts another pass, so a move that will always fail must not change it. */
    s->counter += r == 0 || errno == EEXIST;
    return r == 0 ? 0 : -errno;
}

int sweep_remove(struct sweep *s, int dir_fd, const char *name) {
    int r;

    if (unlinkat(dir_fd, name, AT_REMOVEDIR) == 0 || errno == ENOENT)
        return 0;
    r = to_trash(s, dir_fd, name);
    if (r == 0)
        start(s);
    return r;
}

static bool is_dot(const char *n) {
    return strcmp(n, ".") == 0 || strcmp(n, "..") == 0;
}

/* One entry of the directory being emptied. */
static void empty_step(struct sweep *s) {
    struct dirent *e = readdir(s->dir);
    int fd = dirfd(s->dir);

    if (e && !is_dot(e->d_name)) {
        if (unlinkat(fd, e->d_name, 0) < 0 && errno == EISDIR)
            (void) to_trash(s, fd, e->d_name);
    } else if (!e) {
        (void) closedir(s->dir);
        s->dir = NULL;
        s->stuck |= unlinkat(s->trash_fd, s->name, AT_REMOVEDIR) < 0;
    }
}

/* Choose the next directory. False when the trash is empty, or holds only what cannot go. */
static bool choose(struct sweep *s) {
    struct dirent *e;

    if (!s->trash)
        s->trash = files_open_dir(s->trash_fd, ".", O_NOFOLLOW);
    e = s->trash ? readdir(s->trash) : NULL;
    if (!e) {
        if (s->trash)
            (void) closedir(s->trash);
        s->trash = NULL;
        return false;
    }
    if (is_dot(e->d_name) || strlen(e->d_name) >= sizeof(s->name))
        return true;
    memcpy(s->name, e->d_name, strlen(e->d_name) + 1);
    if (unlinkat(s->trash_fd, s->name, AT_REMOVEDIR) == 0 || errno == ENOENT)
        return true;
    if (open_mode(s->trash_fd, s->name) < 0 && errno == ENOENT)
        return true;
    s->dir = files_open_dir(s->trash_fd, s->name, O_NOFOLLOW);
    if (!s->dir)
        s->stuck |= unlinkat(s->trash_fd, s->name, 0) < 0; /* This works for a non-directory. */
    return true;
}

/* Directories that arrive in the trash while it is read may be missed by this pass, so another
 * one follows until a pass has moved nothing. */
static void on_idle(uv_idle_t *h) {
    struct sweep *s = (struct sweep *) h->data;

    for (int i = 0; i < SWEEP_ENTRIES_PER_TURN; i++) {
        if (s->dir) {
            empty_step(s);
            continue;
        }
        if (!s->trash) {
            s->pass_counter = s->counter;
            s->stuck = false;
        }
        if (!choose(s) && s->counter == s->pass_counter) {
            if (s->stuck && !s->warned)
                log_warn(s->log, "cannot remove some files that jobs left behind", "remedy=\"%s\"",
                         "as root, empty the directory trash in the worker's data directory");
            s->warned = s->stuck;
            stop(s);
            return;
        }
    }
}
