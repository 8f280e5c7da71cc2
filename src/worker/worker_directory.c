/* Creates and locks the worker's data directory at startup, and probes it after jobs failed to
 * start. */
#include "worker/worker_impl.h"

#include "platform/os/files.h"
#include "worker/identity.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#define PATH_COMPONENT_ROOM 64
#define PROBE "probe"
#define PROBE_BYTES 4096

static int open_sub(struct worker *w, const char *name, int *ret_fd) {
    if (mkdirat(w->data_fd, name, 0700) < 0 && errno != EEXIST)
        return -errno;
    *ret_fd = openat(w->data_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return *ret_fd < 0 ? -errno : 0;
}

static int make_path(char *path) {
    for (char *p = path + 1; *p; p++) {
        if (*p != '/')
            continue;
        *p = '\0';
        if (mkdir(path, 0755) < 0 && errno != EEXIST) {
            *p = '/';
            return -errno;
        }
        *p = '/';
    }
    return mkdir(path, 0700) < 0 && errno != EEXIST ? -errno : 0;
}

/* Warns about each ancestor of work/ that other users cannot traverse. Most programs access their
 * working directory by its absolute path. */
static void warn_closed_way(const struct worker *w) {
    char path[PATH_MAX];
    struct stat st;

    (void) snprintf(path, sizeof(path), "%s", w->work_path);
    for (char *end = strrchr(path, '/'); end && end != path; end = strrchr(path, '/')) {
        *end = '\0';
        if (stat(path, &st) == 0 && !(st.st_mode & S_IXOTH))
            log_warn(w->log, "jobs of other users cannot reach their private directories",
                     "closed=%s mode=%03o cure=\"chmod a+x, or another --data-dir\"", path,
                     (unsigned) st.st_mode & 0777U);
    }
}

/* Lets other users pass the data directory of the server that embeds this worker, if the worker's
 * own is inside it. The files there are protected by their own modes. */
static int open_node_directory(const struct worker *w) {
    char dir[PATH_MAX];
    struct stat st;

    if (!w->o.embedded_in || !realpath(w->o.embedded_in, dir) ||
        strncmp(w->data_path, dir, strlen(dir)) != 0)
        return 0;
    return stat(dir, &st) < 0 || chmod(dir, (st.st_mode & 07777) | 0111) < 0 ? -errno : 0;
}

/* Other users cannot list either directory, and the other entries are protected by their own modes.
 */
int worker_open_way(struct worker *w) {
    const int fds[] = {w->data_fd, w->work_fd};
    const int r = w->is_way_open ? 0 : open_node_directory(w);

    if (w->is_way_open || r < 0)
        return r;
    for (size_t i = 0; i < ARRAY_LEN(fds); i++) {
        struct stat st;

        if (fstat(fds[i], &st) < 0 || fchmod(fds[i], (st.st_mode & 07777) | 0111) < 0)
            return -errno;
    }
    w->is_way_open = true;
    warn_closed_way(w);
    return 0;
}

/* Increments the start counter in the lock file, which also holds a random id for the directory.
 * Nodes use both to distinguish a restart from a second worker with the same id. The file is synced
 * before the values are sent. Returns 0 or -errno. */
static int count_start(struct worker *w) {
    struct {
        uint64_t directory, start;
    } mark = {0};
    ssize_t n = pread(w->lock_fd, &mark, sizeof(mark), 0);

    if (n < 0)
        return -errno;
    if (n != sizeof(mark) || mark.directory == 0 || mark.start == UINT64_MAX) {
        mark.start = 0;
        if (getrandom(&mark.directory, sizeof(mark.directory), 0) != sizeof(mark.directory))
            return -errno;
        mark.directory |= 1;
    }
    mark.start++;
    n = pwrite(w->lock_fd, &mark, sizeof(mark), 0);
    if (n != sizeof(mark))
        return n < 0 ? -errno : -EIO;
    if (fdatasync(w->lock_fd) < 0)
        return -errno;
    w->directory = mark.directory;
    w->start = mark.start;
    return 0;
}

static bool has_entries(int parent_fd, const char *name) {
    _cleanup_(closedirp) DIR *d = files_open_dir(parent_fd, name, 0);

    return files_next_content(d);
}

/* The worker deletes files in these subdirectories. If no worker has used the data directory yet,
 * as with "--data-dir ." in a home directory, such files belong to the user.
 * Returns 0 or ERR_CONFIG. */
static int check_no_foreign_files(const struct worker *w, struct errtext *reterr) {
    static const char *const cleaned[] = {"work", "output", "trash", "keepers"};

    if (faccessat(w->data_fd, "lock", F_OK, 0) == 0 ||
        faccessat(w->data_fd, "journal", F_OK, 0) == 0)
        return 0;
    for (size_t i = 0; i < ARRAY_LEN(cleaned); i++) {
        if (has_entries(w->data_fd, cleaned[i]))
            return errtext_fail(
                reterr, ERR_CONFIG,
                "data directory %s: %s/ contains files that no worker created, and the "
                "worker would delete them; choose an empty directory",
                w->o.data_dir, cleaned[i]);
    }
    return 0;
}

int worker_open_directory(struct worker *w, struct errtext *reterr) {
    char path[PATH_MAX];
    struct stat st = {0};
    int r;

    (void) snprintf(path, sizeof(path), "%s", w->o.data_dir);
    r = make_path(path);
    if (r == 0) {
        w->data_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        r = w->data_fd < 0 || fstat(w->data_fd, &st) < 0 ? -errno : 0;
    }
    if (r == 0 && !realpath(path, w->work_path))
        r = -errno;
    if (r == 0 && strlen(w->work_path) + PATH_COMPONENT_ROOM > sizeof(w->work_path))
        r = -ENAMETOOLONG;
    if (r < 0)
        return errtext_fail(reterr, r, "data directory %s: %s", w->o.data_dir, err_name(r));
    r = check_no_foreign_files(w, reterr);
    if (r < 0)
        return r;
    w->inode = st.st_ino;
    (void) stpcpy(w->data_path, w->work_path);
    (void) stpcpy(w->work_path + strlen(w->work_path), "/work");
    (void) snprintf(w->instance, sizeof(w->instance), "%" PRIx64 "-%" PRIx64, (uint64_t) st.st_dev,
                    (uint64_t) st.st_ino);
    w->lock_fd = openat(w->data_fd, "lock", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (w->lock_fd < 0 || flock(w->lock_fd, LOCK_EX | LOCK_NB) < 0) {
        r = -errno;
        return errtext_fail(reterr, r, "data directory %s: %s", w->o.data_dir,
                            r == -EWOULDBLOCK
                                ? "another worker is using it; each worker needs its own"
                                : err_name(r));
    }
    r = count_start(w);
    if (r == 0 && w->o.id_is_default)
        r = identity_keep_default(w->data_path, w->id);
    if (r == 0)
        r = open_sub(w, "output", &w->output_fd);
    if (r == 0)
        r = open_sub(w, "work", &w->work_fd);
    if (r == 0 && (w->o.users.users[0] || w->o.users.default_user[0]))
        r = worker_open_way(w);
    if (r < 0)
        errtext_set(reterr, "data directory %s: %s", w->o.data_dir, err_name(r));
    return r;
}

bool worker_holds(void *arg, const char *name) {
    const struct worker *w = arg;
    char own[REF_NAME_BYTES_MAX];

    for (const struct held *h = w->first; h; h = h->next) {
        ref_name(&h->attempt->ref, own);
        if (strncmp(own, name, strlen(own)) == 0 &&
            (!name[strlen(own)] || name[strlen(own)] == '.')) /* a suffix, such as ".secrets" */
            return true;
    }
    return false;
}

int worker_sweep(struct worker *w) {
    _cleanup_(closedirp) DIR *d = files_open_dir(w->work_fd, ".", 0);
    int r = d ? 0 : -errno;

    for (const char *name; r == 0 && (name = files_next_name(d));)
        if (!worker_holds(w, name))
            r = sweep_remove(&w->sweep, w->work_fd, name);
    return r;
}

/* --- while the worker runs --- */

/* Returns true if the directory open as @fd is still at its original path. */
static bool in_place(const struct worker *w, const char *name, int fd) {
    size_t base = strlen(w->work_path) - strlen("/work");
    char path[PATH_MAX + PATH_COMPONENT_ROOM];
    struct stat opened, found;

    (void) snprintf(path, sizeof(path), "%.*s/%s", (int) base, w->work_path, name);
    return fstat(fd, &opened) == 0 && stat(path, &found) == 0 && opened.st_dev == found.st_dev &&
           opened.st_ino == found.st_ino;
}

/* Tests that a job's directory and output file can be created. Returns 0 or -errno. */
static int probe(const struct worker *w) {
    static const uint8_t zeros[PROBE_BYTES];
    int fd = openat(w->output_fd, PROBE, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    ssize_t n;
    int r = 0;

    if (fd < 0)
        return -errno;
    n = write(fd, zeros, sizeof(zeros));
    if (n != (ssize_t) sizeof(zeros))
        r = n < 0 ? -errno : -ENOSPC;
    (void) close(fd);
    (void) unlinkat(w->output_fd, PROBE, 0);
    if (r == 0 && mkdirat(w->work_fd, PROBE, 0700) < 0 && errno != EEXIST)
        r = -errno;
    (void) unlinkat(w->work_fd, PROBE, AT_REMOVEDIR);
    return r;
}

void worker_await_directory(const struct worker *w) {
    (void) probe(w);
}

bool worker_able(void *arg, char *why, size_t bytes) {
    struct worker *w = (struct worker *) arg;
    int r;

    if (w->is_cluster_too_old) {
        session_abandon(w->session,
                        "the cluster may have been upgraded"); /* only a welcome has its level */
        (void) snprintf(why, bytes, RELEASE_CLUSTER_TOO_OLD);
        return false;
    }
    if (!in_place(w, ".", w->data_fd) || !in_place(w, "work", w->work_fd) ||
        !in_place(w, "output", w->output_fd)) {
        (void) snprintf(why, bytes, "its data directory was removed or replaced");
        /* The lock, journal and outputs are gone too. Stop once no attempt is running, so that the
         * supervisor starts a new worker, which recreates them. */
        if (!w->first && w->phase == WORKER_RUNNING)
            worker_stop(w);
        return false;
    }
    r = probe(w);
    if (r < 0)
        (void) snprintf(why, bytes, "cannot write to its data directory: %s", err_name(r));
    return r == 0;
}
