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
};

/* There is no user to answer a prompt. */
static int converse(int count, const struct pam_message **messages, struct pam_response **ret,
                    _unused_ void *arg) {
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

static struct spawn_settings own_settings(void) {
    struct spawn_settings s = {.umask = umask(022), .nice = getpriority(PRIO_PROCESS, 0)};

    (void) umask(s.umask);
    for (__rlimit_resource_t i = 0; i < RLIM_NLIMITS; i++)
        (void) getrlimit(i, &s.limits[i]);
    return s;
}

/* Turns *io into the settings under which the modules run, and returns those of the daemon. The
 * modules run as root, so they get none of a submitter's settings. They get only those of the host
 * that this process can undo. */
static struct spawn_settings choose(const struct pam_session_daemon *daemon,
                                    struct spawn_settings *io) {
    struct spawn_settings wanted;

    io->umask = 022;
    io->limits[RLIMIT_NOFILE].rlim_cur =
        MIN(io->limits[RLIMIT_NOFILE].rlim_max, SPAWN_NOFILE_DEFAULT);
    io->limits[RLIMIT_CORE].rlim_cur = 0;
    wanted = *io;
    for (const char *p = daemon->settings; *(p += strspn(p, " ")); p += strcspn(p, " "))
        (void) service_setting_read(p, &wanted);
    io->umask = daemon->is_entry ? wanted.umask : io->umask;
    wanted.nice = daemon->is_entry ? wanted.nice : MAX(wanted.nice, io->nice);
    for (int i = 0; i < RLIM_NLIMITS; i++) {
        if (daemon->is_entry)
            io->limits[i].rlim_cur = MIN(wanted.limits[i].rlim_cur, io->limits[i].rlim_max);
        else
            wanted.limits[i].rlim_max = MIN(wanted.limits[i].rlim_max, io->limits[i].rlim_max);
    }
    return wanted;
}

/* Copies to *io each setting of this process that the modules have changed since @before. */
static void take_changes(const struct spawn_settings *before, struct spawn_settings *io) {
    const struct spawn_settings now = own_settings();

    io->umask = now.umask != before->umask ? now.umask : io->umask;
    io->nice = now.nice != before->nice ? now.nice : io->nice;
    for (int i = 0; i < RLIM_NLIMITS; i++) {
        const rlim_t soft = now.limits[i].rlim_cur, hard = now.limits[i].rlim_max;

        if (soft != before->limits[i].rlim_cur)
            io->limits[i] = (struct rlimit){soft, MAX(soft, io->limits[i].rlim_max)};
        if (hard != before->limits[i].rlim_max)
            io->limits[i].rlim_max = hard;
        io->limits[i].rlim_cur = MIN(io->limits[i].rlim_cur, io->limits[i].rlim_max);
    }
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
    return errtext_fail(reterr, -EPERM, "user \"%.64s\": %s (PAM, %s: %.100s)", name, step,
                        path ? path : "built-in rules", pam_strerror(s->handle, r));
}

static int open_session(const char *name, const struct pam_session_daemon *daemon,
                        const char *fallback_dir, struct spawn_user *io_user,
                        struct spawn_settings *ret_settings, struct pam_session **ret,
                        struct errtext *reterr) {
    struct pam_session *s = calloc(1, sizeof(*s));
    struct spawn_settings own = own_settings(), before = own;
    int r;

    if (!s)
        return -ENOMEM;
    *ret_settings = choose(daemon, &before);
    spawn_settings_apply(&before);
    r = name && setgroups(io_user->groups_count, io_user->groups) < 0 ? -errno : 0;
    if (r < 0)
        errtext_set(reterr, "user \"%.64s\": cannot set the groups: %s", name, err_name(r));
    if (r == 0 && name)
        r = start(s, name, find_configuration(daemon->is_cronie), fallback_dir, reterr);
    if (r == 0 && name)
        r = collect(s, io_user);
    take_changes(&before, ret_settings);
    spawn_settings_apply(&own);
    if (r < 0) {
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
    .open = open_session, .variables = variables, .close = close_session};
