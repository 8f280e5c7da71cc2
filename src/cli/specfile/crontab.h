/* The crontabs of Vixie's cron and its heirs, read as schedules and written back.
 *
 * What it is: lines of `minute hour day month weekday [user] command`, @daily and the like, and
 * assignments, which hold for the lines below them: CRON_TZ is the time zone, SHELL what runs the
 * command, HOME also the working directory, MAILTO a label, of which cli/schedule/crontab_mail.h
 * makes more; the others are the job's environment. The user is the job's, which then begins in
 * that user's home. An unescaped % ends the command, what follows is its standard input. What
 * Chronos cannot have
 * (@reboot) is left out with a note. A schedule read from a crontab does as cron does: runs beside
 * each other, nothing caught up, no time limit, one attempt.
 * What it is not: anacron, nor the choice of files and what becomes of them
 * (cli/schedule/crontab_files.h). What cron would refuse is refused, and all such lines are told at
 * once. Names: a line `# chronos: NAME` names the entry below it (several lines of one name are one
 * schedule); else the name is made of host, file, user and command, so that it stays when the time
 * is changed or lines move. Thread: any. */
#pragma once

#include "cli/specfile/schedule_yaml.h"

#define CRONTAB_BYTES_MAX ((size_t) 16 * 1024 * 1024)
#define CRONTAB_USER_LABEL "crontab.user"
#define CRONTAB_MAILTO_LABEL "crontab.mailto"
/* Whose entry it is. What earlier releases imported has none of these two. */
#define CRONTAB_HOST_LABEL "crontab.host"
#define CRONTAB_FILE_LABEL "crontab.file"
#define CRONTAB_ZONE_NOTE "Debian's cron ignores CRON_TZ and uses its machine's time zone"

struct crontab_options {
    const char *name;      /* of the file, for messages */
    const char *time_zone; /* until a CRON_TZ */
    const char *prefix;    /* of made names; may be "" */
    const char *host;      /* NULL: nobody's, and names are those of earlier releases */
    const char *file;      /* of @host */
    const char *user;      /* whose crontab it is, when there is no user column; NULL = nobody's */
    struct buf *faults;    /* gets a line for each that is refused; may be NULL */
    bool user_column;      /* the form of /etc/crontab */
    bool users_as_labels;  /* jobs run as the worker decides; the user is a label */
};

/* @notes  gets a line for each thing that is not as in cron
 * 0; 1 = refused, *reterr names the first line. */
int crontab_read(const char *text, size_t len, const struct crontab_options *o, struct arena *arena,
                 struct schedule_list *ret, struct buf *notes, struct errtext *reterr) _must_check_;

/* The word behind the times of an entry: a user where there is a user column, else the command's
 * beginning. @line is any line of a crontab. NULL: it has none, or no other word follows. Else
 * *ret_next is that other word. */
const char *crontab_sixth_word(const char *line, struct arena *arena, const char **ret_next);

/* In another order: see there. What a crontab cannot say is left out, with a comment that says why.
 * Returns how many schedules that concerns. */
size_t crontab_write(const struct schedule_list *l, bool user_column, struct arena *arena,
                     struct buf *out);

/* ---- shared by the reader and the writer ------------------------------------------------------
 */

/* A command with its standard input as a script of sh: `exec <<'CRON_INPUT'` with the input, then
 * the command. */
#define CRONTAB_HERE "exec <<'CRON_INPUT"
/* The script's last line when another shell runs the command: its arguments are shell, command. */
#define CRONTAB_OTHER_SHELL "exec \"$0\" -c \"$1\""
