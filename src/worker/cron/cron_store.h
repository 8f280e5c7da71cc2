/* The files cron/claim and cron/journal, which carry the state of host_cron.h over a restart.
 *
 * The claim has a copy in /run, which a restore of the data directory does not roll back. Only that
 * copy lists the @reboot entries. Another file there identifies the last version of cron/claim, so
 * that the next worker in this boot recognizes a restore.
 *
 * No function fails, because entries must start even if the disk is full or broken. Problems are
 * logged. Thread: the loop. */
#pragma once

#include "base/log.h"
#include "lib/host_cron/host_cron.h"
#include "worker/journal.h"

struct cron_store {
    const struct logger *log;
    int data_fd;             /* borrowed */
    uint64_t directory;      /* the id of the data directory */
    int dir_fd, claim_fd;    /* owned; -1 unless they are open */
    struct journal *journal; /* owned; maps the reference of a run to its packed CronRun */
    uint64_t index;          /* the newest log index that the cluster has sent, or 0 */
    uint64_t stored_index;   /* the value of `index` in cron/claim */
    bool has_started;        /* a start has been stored since the last sync */
    bool is_restored;        /* the cluster has yet to learn that the directory is a copy */
    bool copy_is_failing;
    bool is_failing; /* the last write to the journal has failed */
};

/* Also sets s->is_restored. */
void cron_store_init(struct cron_store *s, int data_fd, uint64_t directory,
                     const struct logger *log);
/* Opens the files that are not open yet, if the directory cron/ exists. */
void cron_store_open(struct cron_store *s);
/* Unlocks the claim, which tells `cron disable` that this worker decides no more minutes. */
void cron_store_unlock(const struct cron_store *s);
void cron_store_done(struct cron_store *s);

/* Returns false if there is no valid claim. The caller frees ret->items. */
bool cron_store_read_claim(struct cron_store *s, struct host_claim *ret);
void cron_store_claim(struct cron_store *s, const struct host_claim *claim, bool sync);

/* Notes that the cluster has learned of a restore, if there was one. */
void cron_store_end_restore(struct cron_store *s);

/* Makes s->index durable, so that no run after a restart gets a lower fencing token. */
void cron_store_keep_index(struct cron_store *s);

/* Returns the reference under which @run is stored and executed. */
struct ref cron_store_ref(const Chronos__V1__CronRun *run);
/* Returns the stored run @ref in @arena, or NULL. */
Chronos__V1__CronRun *cron_store_get(const struct cron_store *s, const struct ref *ref,
                                     struct arena *arena);
void cron_store_put(struct cron_store *s, const Chronos__V1__CronRun *run);
void cron_store_forget(struct cron_store *s, const struct ref *ref);
/* Makes the starts durable, so that the history shows a run even if it has crashed the host. */
void cron_store_sync(struct cron_store *s);
