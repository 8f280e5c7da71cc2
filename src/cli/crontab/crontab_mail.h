/* Converts the recipients of cron's mail into notifiers.
 *
 * Cron mails an entry's output to MAILTO, or else to the entry's user. Each of these addresses maps
 * to an existing email notifier, or to a new one that is used only where it is named. It receives
 * the output event. An address that MAILTO names in full also receives the schedule's failures. A
 * local user does not, because that would divert them from the cluster's notifiers to a mailbox
 * that is often unread. Thread: the caller's. */
#pragma once

#include "cli/crontab/crontab_import.h"

struct crontab_mail {
    bool dry_run; /* only list the notifiers that are missing */
    FILE *out;    /* gets a line for each new notifier; NULL also suppresses the notes */
    /* The results. */
    const char *notifier; /* one of the notifiers that the entries use, or NULL */
    bool lacks_server;    /* mail is needed, but the cluster has no mail server */
    bool failed;          /* a notifier could not be created */
};

/* Sets the notifiers of the entries. Problems are reported on standard error. If none of the
 * addresses in MAILTO can be used, a schedule keeps its previous notifiers. */
void crontab_mail_take(struct import *m, struct crontab_mail *io);
