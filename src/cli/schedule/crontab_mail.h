/* Converts a crontab's MAILTO into notifiers that report the failures of its entries.
 *
 * Each address maps to an existing email notifier, or to a new one that is used only where it is
 * named. A value without @ is a local user, and is kept only as a label. Thread: the caller's. */
#pragma once

#include "common/client/client.h"
#include "cli/specfile/schedule_yaml.h"

/* Sets the notifiers of each schedule in @l that has CRONTAB_MAILTO_LABEL. Missing notifiers are
 * listed on @out, and created unless @dry_run. If one cannot be created, it is reported on standard
 * error and omitted. If none can be used, the schedule keeps its previous notifiers. */
void crontab_mail_take(struct client *c, const struct schedule_list *l, bool dry_run,
                       struct arena *arena, FILE *out);
