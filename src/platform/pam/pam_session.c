#include "platform/pam/pam_session.h"

#include "platform/process/service_settings.h"

#include <errno.h>
#include <grp.h>
#include <security/pam_appl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* A module that waits for a server cannot be interrupted. After this time, SIGALRM ends the
 * process, and the worker reports the attempt as lost. */
#define MODULES_TIMEOUT_S 120

struct pam_session {
    pam_handle_t *handle;
    bool is_open;
    char **variables;
    gid_t *groups;
    mode_t umask;
    int nice;
    struct rlimit limits[RLIM_NLIMITS];
};

/* There is no user to answer a prompt. */
static int converse(int count, const struct pam_message **messages, struct pam_response **ret,
                    void *arg) {
    (void) arg;
    for (int i = 0; i < count; i++)
        if (messages[i]->msg_style != PAM_TEXT_INFO && messages[i]->msg_style != PAM_ERROR_MSG)
            return PAM_CONV_ERR;
    *ret = calloc((size_t) count, sizeof(**ret));
    return *ret ? PAM_SUCCESS : PAM_BUF_ERR;
}

/* Returns the path of the host's PAM configuration for jobs, or NULL if there is none. A package
 * that was removed leaves its file behind, so the order depends on the daemon. */
static const char *find_configuration(bool is_cronie) {
    const char *const paths[] = {("/etc/pam.d/" PAM_SESSION_SERVICE),
                                 is_cronie ? "/etc/pam.d/cronie" : "/etc/pam.d/cron",
                                 "/etc/pam.d/crond",
                                 "/usr/lib/pam.d/crond",
                                 "/usr/etc/pam.d/crond",
                                 "/etc/pam.d/cron",
                                 "/etc/pam.d/cronie"};

    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        if (access(paths[i], F_OK) == 0)
            return paths[i];
    return NULL;
}

static void lower_soft_limit(int resource, rlim_t value) {
    struct rlimit limit;

    if (getrlimit((__rlimit_resource_t) resource, &limit) < 0)
        return;
    limit.rlim_cur = MIN(limit.rlim_max, value);
    (void) setrlimit((__rlimit_resource_t) resource, &limit);
}

/* Saves this process's settings, and replaces them with those of a cron daemon. */
static void save(struct pam_session *s, const struct pam_session_daemon *daemon) {
    s->umask = umask(022);
    s->nice = getpriority(PRIO_PROCESS, 0);
    for (int i = 0; i < RLIM_NLIMITS; i++)
        (void) getrlimit((__rlimit_resource_t) i, &s->limits[i]);
    lower_soft_limit(RLIMIT_NOFILE, SPAWN_NOFILE_DEFAULT);
    lower_soft_limit(RLIMIT_CORE, 0);
    service_settings_apply(daemon->settings, daemon->may_raise);
}

static void restore(const struct pam_session *s) {
    (void) umask(s->umask);
    (void) setpriority(PRIO_PROCESS, 0, s->nice);
    for (int i = 0; i < RLIM_NLIMITS; i++)
        (void) setrlimit((__rlimit_resource_t) i, &s->limits[i]);
}

static void close_session(struct pam_session *s) {
    (void) alarm(MODULES_TIMEOUT_S);
    if (s->is_open) {
        (void) pam_setcred(s->handle, PAM_DELETE_CRED | PAM_SILENT);
        (void) pam_close_session(s->handle, PAM_SILENT);
    }
    if (s->handle)
        (void) pam_end(s->handle, PAM_SUCCESS);
    (void) alarm(0);
    for (char **v = s->variables; v && *v; v++)
        free(*v);
    free(s->variables);
    free(s->groups);
    free(s);
}

/* Returns a PAM result, and the step that produced it in *ret_step. */
static int run_modules(struct pam_session *s, const char **ret_step) {
    /* Rules in access.conf name cron as the terminal. */
    int r = pam_set_item(s->handle, PAM_TTY, "cron");

    *ret_step = "the account may not run jobs, for example because it has expired";
    if (r == PAM_SUCCESS)
        r = pam_acct_mgmt(s->handle, PAM_SILENT);
    if (r != PAM_SUCCESS)
        return r;
    *ret_step = "cannot open a session";
    r = pam_setcred(s->handle, PAM_ESTABLISH_CRED | PAM_SILENT);
    if (r == PAM_SUCCESS)
        r = pam_open_session(s->handle, PAM_SILENT);
    s->is_open = r == PAM_SUCCESS;
    return r;
}

static int collect(struct pam_session *s, struct spawn_user *io_user) {
    int count = getgroups(0, NULL);

    s->variables = pam_getenvlist(s->handle);
    s->groups = calloc((size_t) MAX(count, 1), sizeof(*s->groups));
    if (!s->variables || !s->groups)
        return -ENOMEM;
    count = getgroups(count, s->groups);
    if (count < 0)
        return -errno;
    io_user->groups = s->groups;
    io_user->groups_count = (size_t) count;
    return 0;
}

static int start(struct pam_session *s, const char *name, const char *path,
                 const char *fallback_dir, struct errtext *reterr) {
    static const struct pam_conv conversation = {.conv = converse};
    const char *step = "cannot read the configuration";
    int r;

    (void) alarm(MODULES_TIMEOUT_S);
    r = path
            ? pam_start(strrchr(path, '/') + 1, name, &conversation, &s->handle)
            : pam_start_confdir(PAM_SESSION_SERVICE, name, &conversation, fallback_dir, &s->handle);
    if (r == PAM_SUCCESS)
        r = run_modules(s, &step);
    (void) alarm(0);
    if (r == PAM_SUCCESS)
        return 0;
    errtext_set(reterr, "user \"%.64s\": %s (PAM, %s: %.100s)", name, step,
                path ? path : "built-in rules", pam_strerror(s->handle, r));
    return -EPERM;
}

static int open_session(const char *name, const struct pam_session_daemon *daemon,
                        const char *fallback_dir, struct spawn_user *io_user,
                        struct pam_session **ret, struct errtext *reterr) {
    struct pam_session *s = calloc(1, sizeof(*s));
    int r;

    if (!s)
        return -ENOMEM;
    save(s, daemon);
    r = name && setgroups(io_user->groups_count, io_user->groups) < 0 ? -errno : 0;
    if (r < 0)
        errtext_set(reterr, "user \"%.64s\": cannot set the groups: %s", name, err_name(r));
    if (r == 0 && name)
        r = start(s, name, find_configuration(daemon->is_cronie), fallback_dir, reterr);
    if (r == 0 && name)
        r = collect(s, io_user);
    if (r < 0) {
        restore(s);
        close_session(s);
        return r;
    }
    *ret = s;
    return 0;
}

static const char *const *variables(const struct pam_session *s) {
    static const char *const none[] = {NULL};

    return s->variables ? (const char *const *) s->variables : none;
}

const struct pam_session_ops pam_session_ops = {
    .open = open_session, .variables = variables, .restore = restore, .close = close_session};
