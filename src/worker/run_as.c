#include "worker/run_as.h"

#include "base/words.h"
#include "lib/job/author_scope.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <string.h>
#include <unistd.h>

#define ENTRY_BYTES_FIRST ((size_t) 1024)
#define ENTRY_BYTES_MAX (1024U * 1024)
#define GROUPS_FIRST 64
#define GROUPS_MAX 65536 /* the Linux limit per process */

static bool is_listed(const char *list, const char *name) {
    return words_have(list, ',', name, strlen(name));
}

static bool is_name(const char *s, size_t len) {
    static const char letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-@$";

    return len > 0 && len <= RUN_AS_NAME_BYTES_MAX && s[0] != '-' && strspn(s, letters) >= len;
}

static int check_scope_users(const struct run_as_rules *r, struct errtext *reterr) {
    static const char letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-*@";
    const char *map = r->scope_users, *problem = NULL;

    for (const char *p = map; *p && !problem;) {
        const size_t key = strspn(p, letters), n = strcspn(p, ",");

        if (key == 0 || p[key] != '=' || !is_name(p + key + 1, n - key - 1))
            problem = "expected PATTERN=USER, separated by commas, such as billing.*=billing";
        else if (slice_is(slice_of(p + key + 1, n - key - 1), "root"))
            problem = "a scope cannot be assigned to root; its jobs must request that with --user";
        p += n + (p[n] == ',');
    }
    if (!problem && strlen(map) >= AUTHOR_SCOPE_MAP_BYTES)
        problem = "is too long; use fewer and wider patterns";
    if (!problem && r->trusted_jobs)
        problem = "cannot be combined with trusted jobs, which all run as the default user";
    if (!problem && geteuid() != 0)
        problem = "only a worker that runs as root can run jobs as other users";
    return problem ? errtext_fail(reterr, ERR_CONFIG, "scope users \"%.200s\": %s", map, problem)
                   : 0;
}

int run_as_check(const struct run_as_rules *r, struct errtext *reterr) {
    for (const char *p = r->users; *p;) {
        size_t n = strcspn(p, ",");

        if (!is_name(p, n) && !(n == 1 && *p == '*'))
            return errtext_fail(
                reterr, ERR_CONFIG,
                "users \"%.200s\": expected user names separated by commas, such as "
                "backup,deploy, or * for all users except root",
                r->users);
        p += n + (p[n] == ',');
    }
    if (r->default_user[0] && !is_name(r->default_user, strlen(r->default_user)))
        return errtext_fail(reterr, ERR_CONFIG,
                            "default user \"%.100s\": expected a single user name",
                            r->default_user);
    if ((r->users[0] || r->default_user[0]) && geteuid() != 0)
        return errtext_fail(
            reterr, ERR_CONFIG,
            "%s \"%.200s\": only a worker that runs as root can run jobs as other users",
            r->default_user[0] ? "default user" : "users",
            r->default_user[0] ? r->default_user : r->users);
    return r->scope_users && r->scope_users[0] ? check_scope_users(r, reterr) : 0;
}

int run_as_tell(const struct run_as_rules *r, struct buf *out) {
    const char *const lists[] = {r->users, r->default_user};
    struct passwd pw, *found = NULL;
    char entry[ENTRY_BYTES_FIRST];
    int rc = 0;

    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        for (const char *p = lists[i]; rc == 0 && *p;) {
            size_t n = strcspn(p, ",");

            if (n > 0)
                rc = buf_printf(out, "user:%.*s ", (int) n, p);
            p += n + (p[n] == ',');
        }
    if (getpwuid_r(geteuid(), &pw, entry, sizeof(entry), &found) != 0)
        found = NULL;
    if (rc == 0 && geteuid() != 0 && found)
        rc = buf_printf(out, "user:%s ", found->pw_name);
    if (rc == 0 && (r->default_user[0] || (found && is_name(pw.pw_name, strlen(pw.pw_name)))))
        rc = buf_printf(out, "as:%s ", r->default_user[0] ? r->default_user : pw.pw_name);
    return rc;
}

static int refuse_unknown(const char *name, int error, struct errtext *reterr) {
    /* getpwnam_r(3) documents all of these values as meaning "not found". */
    if (error == 0 || error == ENOENT || error == ESRCH || error == EBADF || error == EPERM)
        errtext_set(reterr, "user \"%.64s\": there is no such user on this worker's host", name);
    else
        errtext_set(reterr, "user \"%.64s\": the lookup failed on this worker's host: %s", name,
                    err_name(-error));
    return RUN_AS_E_REFUSED;
}

static int find_entry(const char *name, struct arena *a, struct passwd *ret,
                      struct errtext *reterr) {
    for (size_t n = ENTRY_BYTES_FIRST; n <= ENTRY_BYTES_MAX; n *= 4) {
        struct passwd *found = NULL;
        char *buf = arena_alloc(a, n);
        int error;

        if (!buf)
            return -ENOMEM;
        error = getpwnam_r(name, ret, buf, n, &found);
        if (found)
            return 0;
        if (error != ERANGE)
            return refuse_unknown(name, error, reterr);
    }
    return refuse_unknown(name, ERANGE, reterr);
}

static int find_groups(const struct passwd *pw, struct arena *a, struct spawn_user *ret) {
    int n = GROUPS_FIRST;

    for (;;) {
        int room = n;
        gid_t *groups = arena_alloc(a, (size_t) room * sizeof(*groups));

        if (!groups)
            return -ENOMEM;
        if (getgrouplist(pw->pw_name, pw->pw_gid, groups, &n) >= 0) {
            ret->groups = groups;
            ret->groups_count = (size_t) n;
            return 0;
        }
        if (n <= room) /* some C libraries do not report the required count */
            n = room * 2;
        if (n > GROUPS_MAX)
            return -ENOMEM;
    }
}

/* Returns true if jobs may run as @name. Any user with uid 0 counts as root and must be listed
 * explicitly. A non-root worker always allows its own user. */
static bool is_allowed(const struct run_as_rules *r, const char *name, uid_t uid) {
    if (is_listed(r->users, name) || strcmp(name, r->default_user) == 0)
        return true;
    return uid != 0 && (is_listed(r->users, "*") || uid == geteuid());
}

static int refuse(const struct run_as_rules *r, const char *name, struct errtext *reterr) {
    if (geteuid() != 0)
        errtext_set(reterr,
                    "user \"%.64s\": this worker does not run as root, so it can run jobs only as "
                    "its own user",
                    name);
    else
        errtext_set(reterr,
                    "user \"%.64s\": this worker may not run jobs as that user; its setting "
                    "worker.users (--users) allows %.200s",
                    name, r->users[0] ? r->users : "no other user");
    return RUN_AS_E_REFUSED;
}

/* Returns the value for $SHELL. Programs execute it, so nologin and false are replaced by
 * /bin/sh. */
static const char *shell_of(const struct passwd *pw) {
    const char *last = pw->pw_shell ? strrchr(pw->pw_shell, '/') : NULL;

    return last && strcmp(last, "/nologin") != 0 && strcmp(last, "/false") != 0 ? pw->pw_shell
                                                                                : "/bin/sh";
}

static int take_entry(const struct passwd *pw, struct arena *a, struct run_as *ret) {
    *ret = (struct run_as){.changes = geteuid() == 0,
                           .ids = {.uid = pw->pw_uid, .gid = pw->pw_gid},
                           .name = pw->pw_name,
                           .home = pw->pw_dir && pw->pw_dir[0] == '/' ? pw->pw_dir : "/",
                           .shell = shell_of(pw)};
    return find_groups(pw, a, &ret->ids);
}

int run_as_self(struct arena *a, struct run_as *ret) {
    char *entry = arena_alloc(a, 16 * ENTRY_BYTES_FIRST);
    struct passwd pw, *found = NULL;

    if (!entry)
        return -ENOMEM;
    (void) getpwuid_r(geteuid(), &pw, entry, 16 * ENTRY_BYTES_FIRST, &found);
    return found ? take_entry(found, a, ret) : 0;
}

int run_as_find(const struct run_as_rules *r, const char *name, struct arena *a, struct run_as *ret,
                struct errtext *reterr) {
    struct passwd pw;
    int rc;

    if (name[0] == '\0')
        name = r->default_user;
    if (name[0] == '\0') {
        *ret = (struct run_as){0};
        return 0;
    }
    rc = find_entry(name, a, &pw, reterr);
    if (rc == 0 && !is_allowed(r, name, pw.pw_uid))
        rc = refuse(r, name, reterr);
    return rc != 0 ? rc : take_entry(&pw, a, ret);
}
