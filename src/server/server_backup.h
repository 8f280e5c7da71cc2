/* Scheduled backups, configured by backup.schedule, backup.dir and backup.keep.
 *
 * The leader writes the backups. Every node with these settings raises an alarm if they are
 * overdue. Thread: the event loop. A separate thread writes the files, because the directory may be
 * on a slow network file system. */
#pragma once

#include "base/defs.h"

struct server;
struct server_backup;

/* Validates the backup settings before the node creates any file. Returns a negative error after
 * calling server_fail() if backup.dir is unusable and has changed since the last start, or else 0.
 */
int server_backup_check(struct server *s) _must_check_;
/* Starts the backup timer. The replica must be open. Returns 0, or a negative error after calling
 * server_fail(). */
int server_backup_start(struct server *s) _must_check_;
/* Implements replica_options.prepare_rise for the struct server @server. Writes a backup to the
 * data directory, and returns true when that has succeeded or its failure has been logged. */
bool server_backup_before_rise(void *server);
/* Starts a backup that has waited for the state store, if that is possible now. Call it after each
 * replica_turn(). Accepts NULL. */
void server_backup_iterate(struct server_backup *b);
/* Stops scheduling backups and abandons the one in progress. Accepts NULL. */
void server_backup_stop(struct server_backup *b);
/* Waits for the backup thread and frees @b. The replica must still exist. Returns NULL. */
struct server_backup *server_backup_free(struct server_backup *b);
