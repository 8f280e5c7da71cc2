/* The files through which a worker and `chronos cron` cooperate, in the worker's data directory:
 *
 *     connection     how to reach the cluster as this worker; written by a worker that runs as root
 *     cron/mode      whether the worker mirrors the host's crontabs
 *     cron/handover  the last minute that belonged to the cron daemon, in seconds
 *     cron/entries   the mirrored entries that may run, one "LABEL [LAST_TICK_MS]" on each line
 *     cron/schedules the mirror's copy of the host's schedules (HostCache)
 *     cron/paused    pauses all entries until that copy is next read from the cluster
 *     cron/claim     the minutes that the worker has decided; locked until it begins to stop
 *     cron/journal   the runs that the cluster has yet to record
 *     cron/missed    the ticks that a stopped worker missed before `cron disable`
 * (WorkerCronReport) cron/stray     exists if the cluster has sent a mirrored entry while the mode
 * was off
 *
 * Thread: any, but worker_dir_use_credentials() modifies the environment. */
#pragma once

#include "base/bytes.h"
#include "lib/host_cron/host_cron.h"

#include "chronos/v1/job.pb-c.h"

#include <limits.h>

/* The worker starts `chronos CRON_MIRROR_COMMAND DATA_DIR` with a packet socket as standard input.
 * The first byte of each packet is its type, and the rest is its data. */
#define CRON_MIRROR_COMMAND "cron-mirror"
enum cron_mirror_packet {
    /* Asks for a pass. The data is the worker's incarnation, or 0 if it is disconnected. */
    CRON_MIRROR_CONNECTED = 'C',
    CRON_MIRROR_BOOTED = 'B', /* the same, for the first connection since the host booted */
    /* Asks the mirror to compare the files at once. Its response follows any new table, and has the
     * time of the comparison, in nanoseconds of the monotonic clock. */
    CRON_MIRROR_LOOK = 'K',
    CRON_MIRROR_TABLE = 'T',     /* from the mirror: a part of a packed HostTable */
    CRON_MIRROR_TABLE_END = 'E', /* from the mirror: the last part */
    CRON_MIRROR_SYNCED = 'S',    /* from the mirror: the table has the cluster's current state */
    CRON_MIRROR_PROBLEM = 'P',   /* from the mirror: the cause of the alarm, or "" */
    CRON_MIRROR_LOG = 'L',       /* from the mirror: a change that it has made */
};
#define CRON_MIRROR_PACKET_BYTES 400 /* of a text */
#define CRON_MIRROR_PART_BYTES 32768

/* While this file exists, no crontab entry starts on this host. It starts with its timestamp. */
#define CRON_HELD_FILE "/run/chronos-cron-held"
/* Starts with "START_MS END_MS" of the last hold that has ended. */
#define CRON_RELEASED_FILE "/run/chronos-cron-released"
/* Exists if an @reboot entry has been stopped after `cron disable`, until that is acknowledged. */
#define CRON_STRANDED_FILE "/run/chronos-cron-stranded"

/* Exists while Chronos keeps cron's service masked, and contains the path of the data directory. It
 * outlasts the loss of that directory. */
#define CRON_STOPPED_FILE "/etc/chronos/cron-stopped"

/* Debian's cron and cronie create these files when they first start after a boot. */
#define CRON_BOOT_MARKS                                                                            \
    { "/run/crond.reboot", "/run/cron.reboot" }

enum cron_mode {
    CRON_MODE_OFF,
    CRON_MODE_MIRROR, /* the schedules follow the crontabs, and cron is stopped */
    CRON_MODE_WATCH,  /* the entries were migrated; disagreements are reported */
    CRON_MODE_RETIRE, /* cron runs the entries again, and their schedules must still be ended */
};

struct worker_facts {
    char id[128];
    uint64_t incarnation;
    uint64_t directory; /* the random id of the data directory */
    char nodes[2048];   /* "HOST:PORT,..." */
    char users[8192];   /* worker.users */
    char token_file[PATH_MAX], tls[3][PATH_MAX];
};

/* The start of cron/claim, which holds a struct host_claim without its items. The file is
 * overwritten in place, which needs no free space. */
struct claim_file {
    uint64_t boot_id, start;
    uint64_t
        booted_id; /* equals boot_id in the phase HOST_BOOT_BEGUN, and is its complement before */
    int64_t woke_s, fixed_s, wild_s, high_s, repeats;
    uint64_t is_idle;
    uint64_t checksum;
};

/* Replaces the file @name in @dir atomically and durably. NAME.new keeps space for the next
 * version, so that this also works on a full disk. Returns 0 or -errno. */
int worker_dir_replace(const char *dir, const char *name, struct slice data) _must_check_;
/* These return 0 or -errno. Writing takes the TLS files from the environment. */
int worker_dir_write_facts(const char *dir, const struct worker_facts *f) _must_check_;
int worker_dir_read_facts(const char *dir, struct worker_facts *ret) _must_check_;
/* Makes new clients use the worker's certificate and token. */
void worker_dir_use_credentials(const struct worker_facts *f);

/* Writes the path of the file @name in cron/ to @out, and returns it. */
char *worker_dir_cron_path(const char *dir, const char *name, char out[PATH_MAX]);
enum cron_mode worker_dir_cron_mode(const char *dir);
/* Returns the mode of the mirror process. With cron/stray, it watches although the mode is off. */
enum cron_mode worker_dir_mirror_mode(const char *dir);
/* Stores the mode durably. cron/ must exist. Returns 0 or -errno. */
int worker_dir_set_cron_mode(const char *dir, enum cron_mode mode) _must_check_;
struct claim_file worker_dir_pack_claim(const struct host_claim *c);
/* Reads cron/claim from @fd. Returns false if it is empty or damaged. */
bool worker_dir_read_claim(int fd, struct host_claim *ret);
/* These access the claim's copy in /run, which has the items too. @directory is the id of the data
 * directory. The caller frees ret->items. Writing returns 0, or -errno after removing the copy. */
bool worker_dir_read_copy(uint64_t directory, struct host_claim *ret);
int worker_dir_write_copy(uint64_t directory, const struct host_claim *c) _must_check_;
bool worker_dir_is_held(void);
/* Returns the end of the last hold in this boot, or 0. */
int64_t worker_dir_released_ms(void);
/* Returns the minute in cron/handover, or 0. */
int64_t worker_dir_handover_s(const char *dir);
/* Labels are visible to viewers, so these digests are keyed with @directory, the random id of the
 * data directory. The second covers the fields of @job that a crontab determines, and is the end of
 * the label crontab.entry. They write hexadecimal digits, and return false if memory is exhausted.
 */
#define WORKER_DIR_DIGEST_BYTES 25
bool worker_dir_digest(uint64_t directory, struct slice data,
                       char out[WORKER_DIR_DIGEST_BYTES]) _must_check_;
bool worker_dir_job_digest(uint64_t directory, const Chronos__V1__JobSpec *job,
                           char out[WORKER_DIR_DIGEST_BYTES]) _must_check_;
/* Returns true if the entry whose label crontab.entry is @label may run for the tick @tick_ms. */
bool worker_dir_has_entry(const char *dir, const char *label, int64_t tick_ms);
