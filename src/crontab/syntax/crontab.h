/* Reads crontabs as schedules, and writes schedules as a crontab.
 *
 * A crontab has entries of the form `minute hour day month weekday [user] command`, or with @daily
 * and the like, and assignments, which apply to the entries below them. CRON_TZ is the time zone,
 * SHELL runs the command, HOME is also the working directory, and MAILTO is also a label. An
 * unescaped % ends the command, and the rest is its standard input. The reader reports all invalid
 * lines at once.
 *
 * A line `# chronos: NAME` names the entry below it, and several entries with one name are one
 * schedule. Other entries get the name that releases before 0.3.0 gave them, which the import
 * replaces (crontab/import/crontab_match.c). Thread: the only one (crontab/syntax/host_zone.h). */
#pragma once

#include "cli/specfile/schedule_yaml.h"
#include "crontab/syntax/cron_dialect.h"

#define CRONTAB_BYTES_MAX ((size_t) 16 * 1024 * 1024)
#define CRONTAB_ZONE_NOTE "Debian's cron ignores CRON_TZ and uses its machine's time zone"

/* migrate-cron disables an entry for cron with this prefix. The reader ignores it. */
#define CRONTAB_MIGRATED "#chronos# "

struct crontab_entry {
    Chronos__V1__ScheduleSpec *spec;
    const char *place; /* "FILE:LINE" */
    bool named;        /* it has a `# chronos:` comment */
    bool migrated;     /* its line starts with CRONTAB_MIGRATED */
};

struct crontab_options {
    const char *name;      /* of the file, for messages */
    const char *time_zone; /* until a CRON_TZ */
    const char *prefix;    /* of made names; may be "" */
    const char *host;      /* for the labels; NULL = none */
    const char *file;      /* of @host */
    const char *user;      /* whose crontab it is, when there is no user column; NULL = nobody's */
    struct buf *faults;    /* gets a line for each that is refused; may be NULL */
    struct buf *lost;      /* gets those lines that concern entries which cron runs; may be NULL */
    bool user_column;      /* the form of /etc/crontab */
    bool users_as_labels;  /* jobs run as the worker decides; the user is a label */
    struct cron_dialect dialect;
    /* Accept what only cron accepts, such as other encodings than UTF-8, and quote no part of a
     * line in a message. */
    bool is_lenient;
    void (*on_entry)(void *arg, const struct crontab_entry *e); /* may be NULL */
    void *arg;
};

/* @notes  gets a line for each thing that is not as in cron
 * 0; 1 = refused, *reterr names the first line. */
int crontab_read(const char *text, size_t len, const struct crontab_options *o, struct arena *arena,
                 struct schedule_list *ret, struct buf *notes, struct errtext *reterr) _must_check_;

/* The word behind the times of an entry: a user where there is a user column, else the command's
 * beginning. @line is any line of a crontab. NULL: it has none, or no other word follows. Else
 * *ret_next is that other word. */
const char *crontab_sixth_word(const char *line, struct arena *arena, const char **ret_next);

/* These variables do not select a job, even in a file that has only one entry. */
#define CRONTAB_SETTINGS "CONTENT_TYPE LANG LC_ALL MAILFROM MAILTO PATH SHELL"

/* Returns true if the variable @i of @job only describes the daemon, and not the entry. */
bool crontab_is_daemons_variable(const Chronos__V1__JobSpec *job, size_t i);
/* Returns true if cron would take @line, which may end with a newline, for an entry. */
bool crontab_is_entry(const char *line, struct arena *arena);
/* Returns the MAILTO of the entry that @spec came from, which may be "", or NULL if it had none. */
const char *crontab_mailto(const Chronos__V1__ScheduleSpec *spec);
/* Returns the recipients of the mail that cron sends for that entry, or "". */
const char *crontab_recipients(const Chronos__V1__ScheduleSpec *spec);
/* Returns the command of @job as one shell command, without its standard input. */
const char *crontab_command_text(const Chronos__V1__JobSpec *job, struct arena *arena);
/* Returns the standard input that the command of @job provides, or "". */
const char *crontab_input_text(const Chronos__V1__JobSpec *job, struct arena *arena);

/* Writes the schedules, not necessarily in the same order. If @user_column, @default_user is the
 * user of jobs that name none; it may be NULL. A schedule that a crontab cannot express is replaced
 * by a comment with the reason. Returns the number of those schedules. */
size_t crontab_write(const struct schedule_list *l, bool user_column, const char *default_user,
                     struct arena *arena, struct buf *out);
