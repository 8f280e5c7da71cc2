/* The facts about its host that a worker remembers in its data directory. Thread: any; no state. */
#pragma once

#include "worker/worker.h"

/* Writes the id of a worker without --id to @out. It is worker-HOSTNAME at the first start, and
 * then stays the same unless the data directory is on a machine with another /etc/machine-id and
 * has no certificate, which would name the id. */
void identity_default(const char *data_dir, char out[WORKER_ID_BYTES_MAX + 1]);
/* Records @id as that default. Returns 0 or -errno. */
int identity_keep_default(const char *data_dir, const char *id) _must_check_;

/* Returns a hash of the machine's id, its first network interface and the inode @inode. A reboot
 * keeps it, but a clone has another. Returns 0 if there is no interface. */
uint64_t identity_machine(uint64_t inode);
/* These test and record that this directory is the copy of another worker's. Such a worker does not
 * take over while the original is down. The second returns 0 or -errno. */
bool identity_is_copy(const char *data_dir);
int identity_keep_copy(const char *data_dir) _must_check_;

/* Returns true if a cluster has accepted the worker since the host booted. */
bool identity_boot_is_known(const char *data_dir);
/* Records that a cluster has done so. Returns 0 or -errno. */
int identity_keep_boot(const char *data_dir) _must_check_;
