/* Opens a PAM session as cron does: account check, credentials, session.
 *
 * PAM modules change the calling process, such as its resource limits and its umask, so the caller
 * should be a process that serves only one job. The functions are reached through a table, so that
 * a statically linked program can contain their callers without libpam. Thread: the only one. */
#pragma once

#include "platform/process/spawn.h"

/* The configuration is /etc/pam.d/chronos, or else that of a cron daemon. If there is none, it is
 * the file PAM_SESSION_SERVICE in the fallback directory, which should have this content. @locale
 * is the path of the file with the host's default locale. */
#define PAM_SESSION_SERVICE "chronos"
#define PAM_SESSION_FALLBACK(locale)                                                               \
    "auth required pam_permit.so\n"                                                                \
    "account [success=ok user_unknown=ignore authinfo_unavail=ignore default=bad] pam_unix.so\n"   \
    "account required pam_permit.so\n"                                                             \
    "session required pam_env.so\n"                                                                \
    "session optional pam_env.so envfile=" locale                                                  \
    "\n"                                                                                           \
    "session required pam_limits.so\n"

struct pam_session;

/* The daemon that would start the job. */
struct pam_session_daemon {
    const char *settings; /* they apply before the modules; see service_settings_apply() */
    bool may_raise, is_cronie;
};

struct pam_session_ops {
    /* Opens a session for the user @name. The caller must be root. Modules can add supplementary
     * groups, so io_user->groups then points into the session. Returns 0, or -errno with a message
     * in *reterr. If @name is NULL, no module runs, and only the umask and limits are reset. */
    int (*open)(const char *name, const struct pam_session_daemon *daemon, const char *fallback_dir,
                struct spawn_user *io_user, struct pam_session **ret, struct errtext *reterr);
    /* Returns the session's variables, a NULL-terminated list that the session owns. */
    const char *const *(*variables)(const struct pam_session *s);
    /* Restores this process's umask and, as far as it is permitted, its priority and limits. Call
     * it after the job has inherited them. */
    void (*restore)(const struct pam_session *s);
    void (*close)(struct pam_session *s);
};

extern const struct pam_session_ops pam_session_ops;
