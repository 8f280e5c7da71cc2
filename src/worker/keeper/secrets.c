#include "worker/keeper/secrets.h"

#include "platform/os/files.h"
#include "worker/keeper/keeper_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct entry {
    uint32_t kind;
    const char *name;
    struct slice value; /* a NUL follows it */
};

/* Removes the first entry from *list and stores it in *ret. Returns false at the end. */
static bool take(struct slice *list, struct entry *ret) {
    struct secrets_head h;
    size_t bytes;

    if (list->len == 0)
        return false;
    ASSERT(list->len >= sizeof(h)); /* the worker embeds this program, so the formats agree */
    memcpy(&h, list->data, sizeof(h));
    bytes = sizeof(h) + h.name_bytes + h.value_bytes + 2;
    ASSERT(bytes <= list->len);
    *ret =
        (struct entry){.kind = h.kind,
                       .name = (const char *) list->data + sizeof(h),
                       .value = slice_of(list->data + sizeof(h) + h.name_bytes + 1, h.value_bytes)};
    *list = slice_of(list->data + bytes, list->len - bytes);
    return true;
}

static bool is_file(const struct entry *e) {
    return e->kind == SECRETS_FILE || e->kind == SECRETS_CONTAINER_FILE;
}

static int open_directory(const char *path) {
    return open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

static int give_to_user(const struct keeper_plan *p, int fd) {
    return p->other_user && fchown(fd, p->user.uid, p->user.gid) < 0 ? -errno : 0;
}

static int write_file(const struct keeper_plan *p, int dir_fd, const struct entry *e) {
    _cleanup_(files_close) int fd =
        openat(dir_fd, e->name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0400);
    int r;

    if (fd < 0)
        return -errno;
    r = files_write_all(fd, e->value.data, e->value.len);
    if (r == 0 && e->kind == SECRETS_CONTAINER_FILE && fchmod(fd, 0444) < 0)
        r = -errno;
    return r == 0 ? give_to_user(p, fd) : r;
}

/* The job's user gets the directory only after all files are written, and cannot replace it,
 * because the worker owns its parent. */
static int write_files(struct keeper *k) {
    struct slice list = k->plan.secrets;
    struct entry e;
    int dir_fd = -1, r = 0;

    while (r == 0 && take(&list, &e)) {
        if (e.kind == SECRETS_DIRECTORY && dir_fd < 0)
            r = mkdir(e.name, 0700) < 0 || (dir_fd = open_directory(e.name)) < 0 ? -errno : 0;
        else if (is_file(&e) && dir_fd >= 0)
            r = write_file(&k->plan, dir_fd, &e);
    }
    if (r == 0 && dir_fd >= 0)
        r = give_to_user(&k->plan, dir_fd);
    files_close(&dir_fd);
    if (r < 0)
        errtext_set(&k->reason, "cannot write the secret files in the worker's data directory: %s",
                    err_name(r));
    return r;
}

/* Adds the variables to k->env, replacing those of the same name. Returns 0 or -ENOMEM. */
static int set_variables(struct keeper *k) {
    size_t count = 0, added = 0;
    const char **all;
    struct entry e;

    while (k->env[count])
        count++;
    for (struct slice list = k->plan.secrets; take(&list, &e);)
        added += e.kind == SECRETS_VARIABLE;
    all = calloc(count + added + 1, sizeof(*all));
    if (!all)
        return -ENOMEM;
    memcpy(all, k->env, count * sizeof(*all));
    for (struct slice list = k->plan.secrets; take(&list, &e);) {
        const char *variable = (const char *) e.value.data;
        size_t at = 0;

        if (e.kind != SECRETS_VARIABLE)
            continue;
        while (at < count && strncmp(all[at], variable, strcspn(variable, "=") + 1) != 0)
            at++;
        all[at] = variable;
        count += at == count;
    }
    if (k->env != k->plan.env)
        free((void *) (uintptr_t) k->env);
    k->env = all;
    return 0;
}

int secrets_prepare(struct keeper *k) {
    struct slice list = k->plan.secrets;
    struct entry e;
    int r = 0;

    if (list.len == 0)
        return 0;
    k->spent = true; /* the values must not stay in the memory of an idle keeper */
    while (r == 0 && take(&list, &e))
        if (e.kind == SECRETS_MASK)
            r = output_hide(&k->output, e.value);
    if (r == 0)
        r = set_variables(k);
    return r < 0 ? r : write_files(k);
}

bool secrets_remove(const struct keeper *k) {
    struct slice list = k->plan.secrets;
    const char *directory = NULL;
    struct entry e;
    int dir_fd = -1;

    while (take(&list, &e)) {
        if (e.kind == SECRETS_DIRECTORY && !directory) {
            directory = e.name;
            dir_fd = open_directory(directory);
        } else if (is_file(&e) && dir_fd >= 0) {
            (void) unlinkat(dir_fd, e.name, 0);
        }
    }
    files_close(&dir_fd);
    return !directory || rmdir(directory) == 0 || errno == ENOENT;
}
