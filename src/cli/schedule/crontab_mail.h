/* MAILTO of a crontab: whoever is named there is told when one of its entries breaks.
 *
 * What it is: each address is a notifier, an existing one or a new one that is told of nothing
 * else; the entries' schedules name it. What has no @ is a user of some host: that stays a label.
 * Thread: the caller's. */
#pragma once

#include "common/client/client.h"
#include "cli/specfile/schedule_yaml.h"

/* Have the schedules of @l, which bear CRONTAB_MAILTO_LABEL, name their notifiers. Those that are
 * missing are made unless @dry_run, and a line tells of each on @out. One that cannot be made is
 * told of on standard error, and nobody names it. A schedule keeps the receivers that it names
 * already when none can be had. */
void crontab_mail_take(struct client *c, const struct schedule_list *l, bool dry_run,
                       struct arena *arena, FILE *out);
