/* Backups that the cluster writes by itself: backup.schedule, backup.dir, backup.keep.
 *
 * The node that leads writes them; each node with the settings looks after their age. Thread: the
 * loop's; files are touched on a thread of their own, since a directory may be a network's. */
#pragma once

#include "base/defs.h"

struct server;
struct server_backup;

/* Before anything is created: the settings against this machine. 0, also when there are none; or
 * negative after server_fail. */
int server_backup_check(struct server *s) _must_check_;
/* The replica is open. 0, or negative after server_fail. */
int server_backup_start(struct server *s) _must_check_;
/* No further one; one that is being written is given up. NULL allowed. */
void server_backup_stop(struct server_backup *b);
/* Wait for the thread, then free. The replica must still be there. Returns NULL. */
struct server_backup *server_backup_free(struct server_backup *b);
