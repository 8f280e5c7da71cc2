/* Supervises the process that mirrors the host's crontabs (crontab/mirror/mirror_loop.c).
 *
 * That process runs unless worker_dir_mirror_mode() is off. It is separate because looking up users
 * and reading files can block. Thread: the loop. */
#pragma once

#include "base/log.h"
#include "common/client/worker_dir.h"

#include <uv.h>

struct cron_mirror;

struct cron_mirror_callbacks {
    /* Called once: after the crontabs have been read or a few seconds have passed, or at once if
     * nothing is mirrored. */
    void (*on_ready)(void *arg);
    void (*on_problem)(void *arg); /* the problem has changed */
    /* Passes a packed HostTable, which may equal the previous one. */
    void (*on_table)(void *arg, struct slice packed);
    void (*on_synced)(void *arg); /* the last table has the cluster's current state */
};

/* @data_dir and @cb are borrowed. Returns 0 or -ENOMEM. */
int cron_mirror_new(uv_loop_t *loop, const struct logger *log, const char *data_dir,
                    const struct cron_mirror_callbacks *cb, void *arg,
                    struct cron_mirror **ret) _must_check_;
/* Accepts NULL and returns NULL. Handles close asynchronously, so run the loop once more. */
struct cron_mirror *cron_mirror_free(struct cron_mirror *m);

/* Follows the mode, and starts or kills the process. Call this before entries start, and once a
 * second unless cron_mirror_is_running(). */
void cron_mirror_check(struct cron_mirror *m);
/* Makes sure that the last table is current, unless the process does not respond within 2 seconds.
 * Call this before any start, because a freeze of both processes leaves no other trace. */
void cron_mirror_await_look(struct cron_mirror *m);
/* Notes that the cluster has assigned a mirrored entry that the host lacks. Returns true if the
 * host has left its crontabs to cron. The process then raises the alarm while such schedules exist.
 */
bool cron_mirror_note_stray(struct cron_mirror *m);
bool cron_mirror_is_running(const struct cron_mirror *m);
/* Reports that the worker has connected, which is the first time in this boot if @booted.
 * @incarnation is 0 if it has lost the connection. */
void cron_mirror_connected(struct cron_mirror *m, uint64_t incarnation, bool booted);
/* Makes the process read the clock, the crontabs and the schedules again. */
void cron_mirror_refresh(struct cron_mirror *m);
/* Returns the cause of the alarm crontab, or "". @m may be NULL. */
const char *cron_mirror_problem(const struct cron_mirror *m);
