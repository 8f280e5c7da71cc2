/* Finds the addresses that receive the mail of a local user.
 *
 * Cron passes such mail to its own host's mail server. With --mail-domain, Chronos sends it from
 * whichever node is the leader, so it needs addresses that are valid on other hosts. Thread: the
 * caller's. */
#pragma once

#include "base/arena.h"

/* Returns this host's mail domain, or NULL if it has no mail server. */
const char *local_mail_domain(struct arena *arena);
/* Returns the addresses for the user @name, separated by commas. If @follows_aliases, it follows
 * this host's /etc/aliases and .forward files. The mailbox of a user is NAME@@domain. */
const char *local_mail_addresses(const char *name, const char *domain, bool follows_aliases,
                                 struct arena *arena);
