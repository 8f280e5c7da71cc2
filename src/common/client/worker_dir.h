/* The files through which a worker and `chronos cron` cooperate, in the worker's data directory:
 *
 *     connection     how to reach the cluster as this worker; written by a worker that runs as root
 *     cron/mode      whether the worker mirrors the host's crontabs
 *     cron/entries   the mirrored entries that may run, one "LABEL [LAST_TICK_MS]" on each line
 *
 * Thread: any, but worker_dir_use_credentials() modifies the environment. */
#pragma once

#include "base/bytes.h"

#include "chronos/v1/job.pb-c.h"

#include <limits.h>

/* The worker starts `chronos CRON_MIRROR_COMMAND DATA_DIR` with a packet socket as standard input.
 * The first byte of each packet is its type, and the rest is text. */
#define CRON_MIRROR_COMMAND "cron-mirror"
enum cron_mirror_packet {
    CRON_MIRROR_CONNECTED = 'C', /* the worker has connected to a node */
    CRON_MIRROR_BOOTED = 'B',    /* the same, for the first time since the host booted */
    CRON_MIRROR_PROBLEM = 'P',   /* from the mirror: the cause of the alarm, or "" */
    CRON_MIRROR_LOG = 'L',       /* from the mirror: a change that it has made */
};
#define CRON_MIRROR_PACKET_BYTES 400

/* Exists while Chronos keeps cron's service masked, and contains the path of the data directory. It
 * outlasts the loss of that directory. */
#define CRON_STOPPED_FILE "/etc/chronos/cron-stopped"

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

/* These return 0 or -errno. Writing takes the TLS files from the environment. */
int worker_dir_write_facts(const char *dir, const struct worker_facts *f) _must_check_;
int worker_dir_read_facts(const char *dir, struct worker_facts *ret) _must_check_;
/* Makes new clients use the worker's certificate and token. */
void worker_dir_use_credentials(const struct worker_facts *f);

/* Writes the path of the file @name in cron/ to @out, and returns it. */
char *worker_dir_cron_path(const char *dir, const char *name, char out[PATH_MAX]);
enum cron_mode worker_dir_cron_mode(const char *dir);
/* Stores the mode durably. cron/ must exist. Returns 0 or -errno. */
int worker_dir_set_cron_mode(const char *dir, enum cron_mode mode) _must_check_;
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
