/* The rules in which cron daemons differ. Pure. Thread: any. */
#pragma once

#include "base/arena.h"

enum cron_family {
    CRON_ANY, /* no particular daemon: the syntax of all families is accepted */
    /* Ignores a file that has an invalid line or an unknown user, skips stray characters in a time
     * field, ignores CRON_TZ, unquotes a value twice, and reads `\\` in a command as `\`. */
    CRON_DEBIAN,
    /* Ignores only the invalid lines, has its own rules for the names and modes of files, follows
     * CRON_TZ, sets USER, and opens no PAM session for root's entries in the system crontabs. */
    CRON_CRONIE,
};

/* A zeroed dialect has the family CRON_ANY. */
struct cron_dialect {
    const char *name;
    const char *mark; /* text that identifies the daemon's executable; NULL if none does */
    const char *other_file, *other_mark; /* if set, that file must also contain that text */
    const char *path;                    /* the default PATH, unless it is /usr/bin:/bin */
    const struct host_cron_rules *clock; /* for late wake-ups and steps; NULL with CRON_ANY */
    enum cron_family family;
    bool has_empty_values; /* `NAME=` is an assignment */
    bool has_random;       /* `0~30` is valid */
    bool has_reversed;     /* a range such as 22-6 is valid, and matches nothing */
    bool checks_end;       /* the end of a range must be valid even if the step passes over it */
    bool checks_step;      /* a step must not exceed the highest value of its field */
    bool has_quiet;        /* -n before a command mails the output only after a failure */
    bool expands_mail;     /* the daemon's variables are expanded in MAILTO and MAILFROM */
    bool inherits_sender;  /* entries inherit the daemon's MAILFROM */
    /* The options and the installation of a daemon determine the rest. */
    bool inherits_path, sends_no_mail, stays_in_foreground;
    bool logs_no_start,
        logs_more;           /* -L omits the start of a job, or adds its end, failure or pid */
    const char *service;     /* as in cron_unit.reproduced; or NULL */
    const char *arguments;   /* separated by spaces; or NULL */
    const char *spool;       /* the directory of the users' crontabs, with a final slash; or NULL */
    const char *environment; /* the daemon's variables, each as "\nNAME=VALUE"; or NULL */
};

/* The table, which ends with a zeroed row. The first row that matches identifies a daemon. */
extern const struct cron_dialect cron_dialects[];

/* Returns the row that has @name, or NULL. */
const struct cron_dialect *cron_dialect_find(const char *name);
/* Applies the daemon's arguments, which are separated by spaces. Returns the letter of the first
 * option whose effect Chronos does not reproduce, or 0. */
char cron_dialect_set_options(struct cron_dialect *d, const char *arguments);
/* Returns the last value of the daemon's variable @name, or NULL. */
const char *cron_dialect_getenv(const struct cron_dialect *d, const char *name,
                                struct arena *arena);
/* Returns the words of CRON_RULES that all entries have, each after a space. */
const char *cron_dialect_rules(const struct cron_dialect *d, struct arena *arena);
/* Returns the addresses that the daemon takes from @value, which is MAILTO or MAILFROM, or NULL if
 * it rejects them. */
const char *cron_dialect_addresses(const struct cron_dialect *d, const char *value,
                                   struct arena *arena);
