/* Makes the schedules of a host follow its crontabs (ADR-0088).
 *
 * A pass reads the files, compares them with the cluster, and applies the differences. The worker's
 * child process (mirror_loop.c) and `chronos cron` use the same passes, with the worker's
 * credential. Functions with @reterr print no error, and return 0 or 1. Thread: the caller's. */
#pragma once

#include "crontab/import/crontab_import.h"
#include "common/client/worker_dir.h"

#include "chronos/internal/v1/host_table.pb-c.h"
#include "chronos/v1/cron_service.pb-c.h"

#define MIRROR_DATA_DIR_OPTION(offset)                                                             \
    STRING_OPTION("data-dir", 0, "DIR", offset,                                                    \
                  "data directory of this host's worker (default: the service's)")

#define MIRROR_TIMEOUT_MS 5000
#define MIRROR_CONNECT_MS 10000 /* for a worker that is restarting to connect */
#define MIRROR_CONNECT_PAUSE_MS 200

enum mirror_action { MIRROR_KEEP, MIRROR_CREATE, MIRROR_UPDATE, MIRROR_ADOPT };

struct mirror {
    struct import m; /* its client is NULL, so that matching makes no calls */
    struct import_options o;
    const char *dir; /* the worker's data directory */
    struct worker_facts worker;
    Chronos__V1__CronHost host;
    struct client *client;    /* owned */
    int lock_fd;              /* owned; -1 unless the pass holds the lock */
    struct buf problems;      /* one on each line, with the file and the line number */
    struct buf lost;          /* the problems that keep an entry of cron from running */
    struct errtext rejection; /* the first entry that the cluster has rejected, or "" */
    bool is_disconnected;     /* mirror_list() has failed because the worker knows no node yet */
    bool lacks_notifier;      /* the cluster has none */
    bool ignores_rename;      /* an earlier host name does not make a schedule out of date */
    bool awaits_worker;       /* each call waits for the worker to connect */
    uint64_t timeout_ms;      /* of a call; 0 selects MIRROR_TIMEOUT_MS */
    Chronos__Internal__V1__HostCache cache; /* the host's schedules, in the arena */
    struct bytesmap listed;                 /* cache.schedules by name, once they are paired */
    struct bytesmap not_reported;           /* the names of those that have this state */
    struct bytesmap open_jobs;              /* the oldest unfinished job of each that has one */
    struct bytesmap waiting; /* a text such as "2 waiting ticks", for each that has some */
    const char *not_run;     /* describes one whose due ticks do not run, or NULL */
    void (*on_change)(const char *what, const char *name); /* may be NULL */
};

/* ---- mirror_read.c -------------------- */

/* Sets *io_dir to the data directory of the packaged worker, unless it is set. Returns 0, or the
 * exit code after printing the error. */
int mirror_find_directory(const char **io_dir, struct arena *arena) _must_check_;
/* Starts a pass. Call mirror_done() even if this fails. */
int mirror_init(struct mirror *x, const char *dir, struct errtext *reterr) _must_check_;
/* Starts a pass that can only read the crontabs, on a host whose worker has never run. */
int mirror_init_without_worker(struct mirror *x, const char *dir,
                               struct errtext *reterr) _must_check_;
void mirror_done(struct mirror *x);
/* Waits until no other pass holds the lock, and holds it until mirror_done(). */
int mirror_lock(struct mirror *x, struct errtext *reterr) _must_check_;
/* Reads the host's crontabs into x->m.entries. Invalid lines are added to x->problems. If a file
 * cannot be read, this fails, but still reads the others. */
int mirror_read(struct mirror *x, struct errtext *reterr) _must_check_;
/* Lets the worker run exactly these entries from now on. Earlier entries may still run for the
 * ticks that have passed, unless @at_once is true. Sets *ret_changed, if that is not NULL. */
int mirror_allow(struct mirror *x, bool at_once, bool *ret_changed,
                 struct errtext *reterr) _must_check_;
/* Makes the worker in @dir report disagreements between migrated crontabs and their schedules, if
 * its id is @worker. Returns 0, or the exit code after printing the error. */
int mirror_watch(const char *dir, const char *worker) _must_check_;

/* ---- mirror_sync.c -------------------- */

/* Connects, and reads the host's schedules into x->cache. */
int mirror_list(struct mirror *x, struct errtext *reterr) _must_check_;
/* Sets x->cache from the host's stored copy of its schedules. */
void mirror_load(struct mirror *x);
/* Reads the schedules again, and stores that copy durably. The host can then run alone. */
int mirror_save(struct mirror *x, struct errtext *reterr) _must_check_;
/* Creates the schedules of the entries in x->cache.unstored that no longer exist, so that their
 * runs reach the history. Call it after mirror_list(). */
int mirror_store_removed(struct mirror *x, struct errtext *reterr) _must_check_;
/* Pairs the entries with the schedules in x->cache, and finds the differences and problems. */
void mirror_compare(struct mirror *x);
/* Calls mirror_list() and mirror_compare(). */
int mirror_fetch(struct mirror *x, struct errtext *reterr) _must_check_;
enum mirror_action mirror_action_of(const struct import_entry *e);
/* Returns the mirrored schedules that still run although they have no entry. */
struct schedule_list mirror_removed(struct mirror *x);
/* Checks that the host's entries could run, and stores the cluster's time in *ret_ms. */
int mirror_check(struct mirror *x, int64_t *ret_ms, struct errtext *reterr) _must_check_;
/* Applies the differences. An entry that the cluster rejects is added to x->problems. Migrated
 * lines are skipped unless @with_migrated is true. */
int mirror_apply(struct mirror *x, bool with_migrated, struct errtext *reterr) _must_check_;
/* For a host that does not mirror its crontabs, adds a problem and returns true if the cluster
 * still runs mirrored schedules for it, as after a reinstallation or a restore. */
bool mirror_find_stray(struct mirror *x);
/* Adds the migrated entries that disagree with their schedules to x->problems. If @is_switch is
 * true, these are the entries that mirroring would double or revert. */
void mirror_find_disagreements(struct mirror *x, bool is_switch);

/* ---- mirror_table.c -------------------- */

/* Appends the file cron/schedules to @out, if it exists. */
void mirror_read_cache(const char *dir, struct buf *out);
/* Returns 0 or -errno. */
int mirror_write_cache(const char *dir, const struct buf *packed) _must_check_;
/* Sets x->cache from its packed form. If that is damaged, the cache is empty. */
void mirror_unpack_cache(struct mirror *x, const struct buf *packed);
/* Replaces @io_packed with x->cache. Returns false if they were equal. */
bool mirror_pack_cache(struct mirror *x, struct buf *io_packed);
/* Pairs the entries with the schedules in x->cache. */
void mirror_pair(struct mirror *x);
/* Returns the paired entry @e with the settings of its schedule, but without a key. */
Chronos__Internal__V1__HostEntry *mirror_line(struct mirror *x, const struct import_entry *e);
/* Returns why only the cluster may start the paired entry @e, or NULL if its host may. */
const char *mirror_needs_cluster(struct mirror *x, const struct import_entry *e);
/* Returns the stop that keeps the paired entry @e from starting now, or HOST_PERMITTED. */
enum host_permit mirror_permit(struct mirror *x, const struct import_entry *e);
/* Returns true if the worker's list for this boot has the paired entry @e in @state. */
bool mirror_is_listed(struct mirror *x, const struct import_entry *e, enum host_boot_state state);
/* Returns the table that starts with the paired entries, and updates the rest of x->cache. */
Chronos__Internal__V1__HostTable mirror_make_table(struct mirror *x);
/* Does the same, and packs the table. */
struct slice mirror_table(struct mirror *x);
/* Like mirror_table(), while a cron daemon runs. The table is empty, and its cron_ran_ms is -1. */
struct slice mirror_table_for_cron(struct mirror *x);

/* ---- mirror_loop.c -------------------- */

/* Runs the worker's child process until the worker exits or the mode is off. Returns the exit code.
 */
int mirror_main(const char *dir);
