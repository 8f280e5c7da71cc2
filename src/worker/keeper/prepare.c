/* Prepares an attempt's directory, cgroup, environment file, secrets and PAM session before its
 * program starts. If the job requests something unavailable, keeper.reason gets a message, and the
 * failure is attributed to the job instead of the worker. */
#include "base/words.h"
#include "lib/secrets/credentials.h"
#include "worker/keeper/env_file.h"
#include "worker/keeper/mask.h"
#include "worker/keeper/exchange.h"
#include "worker/keeper/keeper_impl.h"
#include "worker/keeper/secrets.h"
#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

/* Creates the job's directories. The worker owns their parent, so no other user can swap them. */
static int make_directories(const struct keeper_plan *p) {
    int r;

    if (p->own_cwd && mkdir(p->cwd, 0700) < 0 && errno != EEXIST)
        return -errno;
    (void) exchange_remove(p); /* after a restore, an attempt number can be used again */
    r = exchange_prepare(p);
    if (r == 0 && p->own_cwd && p->other_user && lchown(p->cwd, p->user.uid, p->user.gid) < 0)
        return -errno;
    return r;
}

/* ---- the environment file -------------------- */

static int become(const struct spawn_user *u) {
    return setgroups(u->groups_count, u->groups) < 0 || setegid(u->gid) < 0 || seteuid(u->uid) < 0
               ? -errno
               : 0;
}

/* Opens the environment file as the job's user, because root could read a file that the job must
 * not see. Returns a descriptor or -errno. */
static int open_as(const struct keeper_plan *p) {
    gid_t gid = getegid();
    int fd, r = p->other_user ? become(&p->user) : 0;

    fd = r < 0 ? r : open(p->env_file, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    if (fd < 0 && r == 0)
        fd = -errno;
    if (!p->other_user)
        return fd;
    /* Switching back cannot fail, because the real user is still root. Root needs no supplementary
     * groups. */
    r = seteuid(0) < 0 || setegid(gid) < 0 || setgroups(0, NULL) < 0 ? -errno : 0;
    ASSERT(r == 0);
    /* Changing the effective user made this process non-dumpable. Undo that, so that a restarted
     * worker can identify this keeper through /proc. */
    (void) prctl(PR_SET_DUMPABLE, 1UL);
    return fd;
}

static int read_text(int fd, char **ret, size_t *ret_len, struct errtext *reterr) {
    struct stat st;
    ssize_t n;

    if (fstat(fd, &st) < 0)
        return -errno;
    if (!S_ISREG(st.st_mode) || st.st_size > (off_t) ENV_FILE_BYTES_MAX)
        return errtext_fail(reterr, ENV_FILE_E_REFUSED, "it is %s",
                            S_ISREG(st.st_mode) ? "larger than 1 MiB" : "not a regular file");
    *ret = malloc((size_t) st.st_size + 1);
    if (!*ret)
        return -ENOMEM;
    n = files_read_all(fd, *ret, (size_t) st.st_size);
    *ret_len = (size_t) MAX(n, 0);
    return (int) MIN(n, 0);
}

/* Merges the file's variables into the environment, replacing those of the same name, except
 * declared parameters. Returns 0 or -ENOMEM. */
static int merge(struct keeper *k) {
    const char *const *old = k->plan.env;
    const char *var = k->env_file.memory, **all, *params = "";
    size_t n = 0;

    for (; old[n]; n++)
        if (strncmp(old[n], KEEPER_ENV_PARAMS "=", sizeof(KEEPER_ENV_PARAMS)) == 0)
            params = old[n] + sizeof(KEEPER_ENV_PARAMS);
    all = malloc((n + k->env_file.count + 1) * sizeof(*all));
    if (!all)
        return -ENOMEM;
    memcpy(all, old, n * sizeof(*all));
    for (size_t i = 0; i < k->env_file.count; i++, var += strlen(var) + 1) {
        size_t name = (size_t) (strchr(var, '=') + 1 - var), at = 0;

        if (words_have(params, ' ', var, name - 1))
            continue;
        while (at < n && strncmp(all[at], var, name) != 0)
            at++;
        all[at] = var;
        n += at == n;
    }
    all[n] = NULL;
    k->env = all;
    return 0;
}

struct hiding {
    struct mask **mask;
    const char *value;
    bool is_certain; /* the value does not merely resemble a key */
    int error;
};

static void hide_password(void *arg, size_t start, size_t end) {
    struct hiding *h = arg;

    if (h->error == 0)
        h->error =
            mask_add_password(h->mask, slice_of(h->value + start, end - start), h->is_certain);
}

/* Masks the file's passwords in the output, and keeps them out of the result. The nodes cannot do
 * that, because they never learn the values. Returns 0 or -ENOMEM. */
static int hide_passwords(struct keeper *k) {
    struct hiding h = {.mask = &k->output.mask};
    const char *var = k->env_file.memory;

    for (size_t i = 0; i < k->env_file.count; i++, var += strlen(var) + 1) {
        const struct slice name = slice_of(var, strcspn(var, "="));
        const struct slice value = slice_of_text(var + name.len + 1);

        h.value = var + name.len + 1;
        h.is_certain = credentials_is_password_label(name, value) ||
                       credentials_find(value, CREDENTIALS_ALL, MASK_BYTES_MIN, NULL, NULL) > 0;
        (void) credentials_find_in_setting(name, value, hide_password, &h);
    }
    return h.error;
}

static int read_variables(struct keeper *k) {
    struct errtext why = {.s = ""};
    char *text = NULL;
    size_t len = 0;
    int fd = open_as(&k->plan), r = fd < 0 ? fd : read_text(fd, &text, &len, &why);

    k->spent |= k->plan.other_user;
    if (fd >= 0)
        (void) close(fd);
    if (r == 0)
        r = env_file_parse(text, len, &k->env_file, &why);
    if (text)
        explicit_bzero(text, len);
    free(text);
    if (r == 0)
        r = hide_passwords(k);
    if (r == 0)
        return merge(k);
    errtext_set(&k->reason, "env_file %.300s: %s", k->plan.env_file, r > 0 ? why.s : err_name(r));
    return r > 0 ? -EINVAL : r;
}

/* ---- the PAM session -------------------- */

static bool has_variable(const char *const *env, const char *variable) {
    size_t name = strcspn(variable, "=") + 1;

    while (*env && strncmp(*env, variable, name) != 0)
        env++;
    return *env;
}

/* Adds the variables in @more that the environment lacks. Returns 0 or -ENOMEM. */
static int add_missing(struct keeper *k, const char *const *more) {
    size_t n = 0, added = 0;
    const char **all;

    while (k->env[n])
        n++;
    while (more[added])
        added++;
    all = malloc((n + added + 1) * sizeof(*all));
    if (!all)
        return -ENOMEM;
    memcpy(all, k->env, n * sizeof(*all));
    for (; *more; more++)
        if (!has_variable(k->env, *more))
            all[n++] = *more;
    all[n] = NULL;
    if (k->env != k->plan.env)
        free((void *) (uintptr_t) k->env);
    k->env = all;
    return 0;
}

/* As in cron, the job's own variables override those of the session. */
static int open_session(struct keeper *k) {
    const struct pam_session_daemon daemon = {.is_cronie =
                                                  plan_has_rule(&k->plan, CRON_RULE_CRONIE),
                                              .settings = k->plan.cron_rules,
                                              .is_entry = k->plan.is_entry};
    const bool skips = k->plan.user.uid == 0 && plan_has_rule(&k->plan, CRON_RULE_NO_PAM);
    char fallback[40];
    int r;

    ASSERT(k->pam);
    k->spent = true;
    (void) snprintf(fallback, sizeof(fallback), "/proc/self/fd/%d/" KEEPER_PAM, KEEPER_DATA_FD);
    r = k->pam->open(skips ? NULL : k->plan.pam_user, &daemon, fallback, &k->plan.user,
                     &k->settings, &k->session, &k->reason);
    return r < 0 ? r : add_missing(k, k->pam->variables(k->session));
}

/* ---- entry points -------------------- */

int prepare(struct keeper *k) {
    int r = make_directories(&k->plan);

    k->env = k->plan.env;
    if (r == 0 && k->plan.env_file[0])
        r = read_variables(k);
    if (r == 0)
        r = secrets_prepare(k);
    if (r == 0 && k->plan.cgroup[0]) {
        r = cgroup_make(k->plan.cgroup, &k->plan.limits, &k->reason);
        if (r == 0 && asprintf(&k->cgroup_procs, "%s/cgroup.procs", k->plan.cgroup) < 0) {
            k->cgroup_procs = NULL; /* undefined after a failed asprintf() */
            r = -ENOMEM;
        }
    }
    return r == 0 && k->plan.pam_user[0] ? open_session(k) : r;
}

void prepare_done(struct keeper *k) {
    if (k->env != k->plan.env)
        free((void *) (uintptr_t) k->env);
    k->env = NULL;
    free(k->cgroup_procs);
    k->cgroup_procs = NULL;
    env_file_done(&k->env_file);
}
