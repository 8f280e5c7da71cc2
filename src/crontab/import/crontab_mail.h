/* Converts the recipients of cron's mail, which are MAILTO or else the entry's user.
 *
 * Normally the job's host mails the output, and the recipients become JobSpec.mail_to. With
 * --mail-domain, without a worker, or for an address in MAILTO on a host without
 * sendmail, the cluster mails it: each address then maps to an email notifier that receives the
 * output event. An address that MAILTO names in full then also receives the schedule's failures.
 * Thread: the caller's. */
#pragma once

#include "crontab/import/crontab_import.h"

struct crontab_mail {
    bool dry_run; /* only list the notifiers that are missing */
    FILE *out;    /* gets a line for each new notifier; NULL also suppresses the notes */
    /* The results. */
    const char *notifier; /* one of the notifiers that the entries use, or NULL */
    struct {
        const char **items;
        size_t count;
    } created;         /* in the arena */
    bool lacks_server; /* mail is needed, but the cluster has no mail server */
    bool failed;       /* a notifier could not be created */
};

/* Sets the notifiers of the entries. Problems are reported on standard error. If none of the
 * addresses in MAILTO can be used, a schedule keeps its previous notifiers. */
void crontab_mail_take(struct import *m, struct crontab_mail *io);
/* Deletes the notifiers that crontab_mail_take() has created. */
void crontab_mail_revert(struct import *m, const struct crontab_mail *mail);
