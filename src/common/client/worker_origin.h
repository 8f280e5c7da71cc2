/* The machine to which a worker's data directory belongs. The worker records it when a cluster
 * first accepts it, and a copy of the directory carries that record along. Thread: any; no state.
 */
#pragma once

#include "base/err.h"

#include <limits.h>
#include <stdint.h>

/* These files are in the data directory. The second marks a copy that a cluster has rejected. */
#define WORKER_ORIGIN_FILE "origin"
#define WORKER_COPY_FILE "copy"
/* If this variable is "true", the machine counts as having no machine id. A container image sets
 * it, because its /etc/machine-id identifies a build. */
#define WORKER_IGNORE_MACHINE_ID "CHRONOS_IGNORE_MACHINE_ID"

/* If a record exists and no comparison is true, the directory was moved or copied without a
 * new machine id, or both the network interface and the name have changed. */
struct worker_origin {
    bool is_known;         /* the directory has a record */
    bool is_other_machine; /* /etc/machine-id or the firmware's UUID differs from the record */
    bool is_same_machine;  /* they do not, and neither does worker_origin_hash() */
    bool has_same_name;    /* they do not, and neither does the host name */
    char host[HOST_NAME_MAX + 1];
    char id[128]; /* of the worker */
};

/* Reads the record in the data directory @dir, and compares it with this machine. */
struct worker_origin worker_origin_read(const char *dir);
/* Records this machine and the worker id @id in @dir. Returns 0 or -errno. */
int worker_origin_write(const char *dir, const char *id) _must_check_;

/* Returns 0, or 1 with *reterr if WORKER_IGNORE_MACHINE_ID has an invalid value. */
int worker_origin_check_environment(struct errtext *reterr) _must_check_;
/* Writes /etc/machine-id to @out and returns it. It is empty if the machine has none. */
const char *worker_origin_machine_id(char out[64]);
/* Returns a hash of the machine's id, its first network interface and the inode @inode. A reboot
 * keeps it, but a clone has another. Returns 0 if there is no interface. */
uint64_t worker_origin_hash(uint64_t inode);
