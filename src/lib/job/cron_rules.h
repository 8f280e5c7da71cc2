/* A variable with which a job that has like_cron asks for other behaviour than that of Debian's
 * cron. The crontab reader sets it, and the worker does not pass it to the command. Its value is a
 * list of the following words and of the settings of cron's service, such as UMask=0077, separated
 * by spaces. */
#pragma once

#define CRON_RULES "CRON_RULES"
/* A variable that users set. With any value but "on", the worker does not rewrite the line. */
#define CRON_GUARDS "CRON_GUARDS"
/* A variable that users set. With the value "optional", a false guard skips the command even if a
 * file system is missing. */
#define CRON_MOUNTS "CRON_MOUNTS"

/* As under cronie, USER is set, the home directory is required, and mail has an envelope sender. */
#define CRON_RULE_CRONIE "cronie"
#define CRON_RULE_NO_PAM "no-pam"     /* root gets no PAM session */
#define CRON_RULE_PAM_PATH "pam-path" /* the PAM session provides the default PATH */
#define CRON_RULE_QUIET "quiet"       /* output is mailed only after a failure */
#define CRON_RULE_NO_LOG "no-log"     /* the start is not written to syslog */
#define CRON_RULE_FROM "from:"        /* followed by the sender of the mail */
#define CRON_RULE_SET "set:"          /* followed by NAME=VALUE, the default of a variable */
