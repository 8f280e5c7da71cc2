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
    const char *settings; /* words of service_settings.h; the modules override them */
    bool is_entry;        /* they are this host's own, and not those of a submitter */
    bool is_cronie;
};

struct pam_session_ops {
    /* Opens a session for the user @name, or runs no module if that is NULL. The caller must be
     * root. Modules can add groups, so io_user->groups then points into the session. The job must
     * be started with *ret_settings. Returns 0, or -errno with a message in *reterr. */
    int (*open)(const char *name, const struct pam_session_daemon *daemon, const char *fallback_dir,
                struct spawn_user *io_user, struct spawn_settings *ret_settings,
                struct pam_session **ret, struct errtext *reterr);
    /* Returns the session's variables, a NULL-terminated list that the session owns. */
    const char *const *(*variables)(const struct pam_session *s);
    void (*close)(struct pam_session *s);
};

extern const struct pam_session_ops pam_session_ops;
