/* See scope_users.h. src/core/fsm/workers/job_users.c predicts these decisions on the nodes. */
#include "worker/scope_users.h"

#include "base/log.h"
#include "base/words.h"
#include "lib/job/author_scope.h"
#include "platform/os/files.h"
#include "worker/worker.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#define HOMES "homes"
#define PROBES_MAX 400
#define LOOKUP_BYTES ((size_t) 4 << 20)

/* Neither distributions nor systemd assign these ids. The second range is for a user namespace that
 * has only 16-bit ids, such as that of a rootless container. */
static const struct { uint32_t first, count; } ranges[] = {{0x70000000, 0x08000000}, {60800, 384}};

/* Returns true if the file @path, a uid_map or gid_map, has all @count ids from @first on. Without
 * user namespaces there is no such file, and every id can be used. */
static bool is_mapped(const char *path, uint64_t first, uint64_t count) {
    FILE *f = fopen(path, "re");
    bool found = !f;
    char line[128];

    while (!found && fgets(line, sizeof(line), f)) {
        char *rest;
        const uint64_t inside = strtoull(line, &rest, 10);

        (void) strtoull(rest, &rest, 10);
        found = inside <= first && first + count <= inside + strtoull(rest, NULL, 10);
    }
    if (f)
        (void) fclose(f);
    return found;
}

static bool is_owner(uid_t uid, const char *path) {
    struct stat st;

    return path && stat(path, &st) == 0 && st.st_uid == uid;
}

void scope_users_init(struct scope_users *ret, const struct worker_options *o, int data_fd,
                      const char *work_path) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = LOOKUP_BYTES};
    const bool is_root = geteuid() == 0;
    struct run_as usual;
    uid_t uid = (uid_t) -1;

    if (run_as_find(&o->users, "", &arena, &usual, NULL) == 0)
        uid = usual.changes ? usual.ids.uid : geteuid();
    *ret = (struct scope_users){
        .rules = &o->users,
        .log = o->log,
        .data_fd = data_fd,
        .work_path = work_path,
        .default_uid = uid,
        .is_privileged =
            uid == 0 || (is_root ? is_owner(uid, o->node_dir) || is_owner(uid, o->token_file)
                                 : o->node_dir || o->embedded_in),
        .mounts_anything = o->containers.mounts && strchr(o->containers.mounts, '*')};
    for (size_t i = 0; is_root && ret->ids == 0 && i < ARRAY_LEN(ranges); i++) {
        if (!is_mapped("/proc/self/uid_map", ranges[i].first, ranges[i].count) ||
            !is_mapped("/proc/self/gid_map", ranges[i].first, ranges[i].count))
            continue;
        ret->first_id = ranges[i].first;
        ret->ids = ranges[i].count;
    }
}

int scope_users_advertise(const struct scope_users *s, struct buf *out) {
    const char *map = s->rules->scope_users;
    int r = buf_printf(out, "uid:%lu %s", (unsigned long) s->default_uid,
                       s->is_privileged ? "privileged " : "");

    if (r == 0 && s->rules->trusted_jobs)
        return buf_printf(out, "trusted_jobs ");
    return r == 0 && s->ids > 0 ? buf_printf(out, "scope_users:%s ", map && map[0] ? map : "none")
                                : r;
}

bool scope_users_apply(const struct run_as_rules *rules, const Chronos__V1__JobSpec *spec) {
    return spec->author_scope[0] != '\0' && spec->user[0] == '\0' && !rules->trusted_jobs &&
           geteuid() == 0;
}

/* Returns 1 if @id belongs to @scope, possibly since this call, 0 if it is taken, or -errno. */
static int claim(const struct scope_users *s, int homes_fd, uint32_t id, const char *scope) {
    char link[32], owner[AUTHOR_SCOPE_BYTES] = "";

    (void) snprintf(link, sizeof(link), "%" PRIu32 ".scope", id);
    if (readlinkat(homes_fd, link, owner, sizeof(owner) - 1) >= 0)
        return strcmp(owner, scope) == 0;
    if (errno != ENOENT)
        return -errno;
    if (getpwuid(id) || getgrgid(id))
        return 0;
    if (symlinkat(scope, homes_fd, link) < 0 || fsync(homes_fd) < 0)
        return -errno;
    log_warn(s->log, "the jobs of a scope get their own user instead of the default user",
             "scope=\"%s\" uid=%" PRIu32 " note=\"worker.scope_users assigns an existing account\"",
             scope, id);
    return 1;
}

/* Finds the id of @scope, and creates its home directory. Returns 0 or -errno. */
static int find_id(const struct scope_users *s, const char *scope, uint32_t *ret) {
    const uint64_t start = XXH3_64bits(scope, strlen(scope)) % s->ids;
    _cleanup_(files_close) int fd = -1;
    char name[16];
    uint32_t id = 0;
    int r = 0;

    if (mkdirat(s->data_fd, HOMES, 0700) < 0 && errno != EEXIST)
        return -errno;
    fd = openat(s->data_fd, HOMES, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || fchmod(fd, 0711) < 0)
        return -errno;
    for (uint32_t i = 0; r == 0 && i < PROBES_MAX; i++) {
        id = s->first_id + (uint32_t) ((start + i) % s->ids);
        r = claim(s, fd, id, scope);
    }
    if (r <= 0)
        return r < 0 ? r : -EUSERS;
    (void) snprintf(name, sizeof(name), "%" PRIu32, id);
    if ((mkdirat(fd, name, 0700) < 0 && errno != EEXIST) ||
        fchownat(fd, name, id, id, AT_SYMLINK_NOFOLLOW) < 0)
        return -errno;
    *ret = id;
    return 0;
}

static int own_user(const struct scope_users *s, const char *scope, struct arena *a,
                    struct run_as *ret, struct errtext *reterr) {
    const int data_len = (int) (strrchr(s->work_path, '/') - s->work_path);
    uint32_t id = 0;
    const int r = s->ids > 0 ? find_id(s, scope, &id) : -EUSERS;
    gid_t *group = arena_alloc(a, sizeof(*group));

    if (r < 0)
        return errtext_fail(reterr, RUN_AS_E_REFUSED,
                            "cannot create a user for the scope %s: %s; assign it an account in "
                            "worker.scope_users",
                            scope, err_name(r));
    if (!group)
        return -ENOMEM;
    *group = id;
    *ret = (struct run_as){
        .changes = true,
        .lacks_account = true,
        .ids = {.uid = id, .gid = id, .groups = group, .groups_count = 1},
        .name = arena_printf(a, "chronos-%" PRIu32, id),
        .home = arena_printf(a, "%.*s/" HOMES "/%" PRIu32, data_len, s->work_path, id),
        .shell = "/bin/sh"};
    return ret->name && ret->home ? 0 : -ENOMEM;
}

/* Returns true if @spec is a container that sees only the host's files that all jobs may mount. */
static bool is_confined(const struct scope_users *s, const Chronos__V1__JobSpec *spec) {
    return spec->container &&
           (!s->mounts_anything || (spec->container->n_mounts == 0 && spec->env_file[0] == '\0'));
}

int scope_users_find(const struct scope_users *s, const Chronos__V1__JobSpec *spec, struct arena *a,
                     struct run_as *ret, struct errtext *reterr) {
    const struct slice scope = slice_of_text(spec->author_scope);
    const struct slice mapped =
        author_scope_user(s->rules->scope_users ? s->rules->scope_users : "", scope);
    struct run_as_rules rules = *s->rules;
    int r;

    if (mapped.len > 0) {
        rules.default_user = arena_printf(a, "%.*s", (int) mapped.len, (const char *) mapped.data);
        if (!rules.default_user)
            return -ENOMEM;
    } else if (s->is_privileged || !(author_scope_is_default(scope) || is_confined(s, spec))) {
        if (!spec->container)
            return own_user(s, spec->author_scope, a, ret, reterr);
        return errtext_fail(reterr, RUN_AS_E_REFUSED,
                            "a container of the scope %s needs an account on this worker; assign "
                            "one in worker.scope_users, or %s",
                            spec->author_scope,
                            s->is_privileged ? "set worker.default_user to an unprivileged user"
                                             : "replace * in worker.container_mounts with paths");
    }
    r = run_as_find(&rules, "", a, ret, reterr);
    if (r == 0 && ret->ids.uid == 0)
        return errtext_fail(reterr, RUN_AS_E_REFUSED,
                            "user \"%.64s\" is root, and the job of the scope %s did not request "
                            "it; change worker.scope_users or worker.default_user",
                            rules.default_user, spec->author_scope);
    return r;
}
