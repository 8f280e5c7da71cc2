/* The facts about its host that a worker remembers in its data directory. Thread: any; no state. */
#pragma once

#include "common/client/worker_origin.h"
#include "worker/worker.h"

/* Writes the id of a worker without --id to @out. It is worker-HOSTNAME at the first start, and
 * then stays the same unless the data directory is on a machine with another /etc/machine-id and
 * has no certificate, which would name the id. */
void identity_default(const char *data_dir, char out[WORKER_ID_BYTES_MAX + 1]);
/* Records @id as that default. Returns 0 or -errno. */
int identity_keep_default(const char *data_dir, const char *id) _must_check_;

/* These test and record that this directory is the copy of another worker's. Such a worker does not
 * take over while the original is down. The second returns 0 or -errno. It never marks
 * the directory of the original, which is rejected too if its clone has connected first. */
bool identity_is_copy(const char *data_dir);
int identity_keep_copy(const char *data_dir) _must_check_;

/* Returns true if the worker @id with the options @w uses the id or the node credentials of the
 * other machine @o. */
bool identity_is_borrowed(const struct worker_origin *o, const struct worker_options *w,
                          const char *id);
/* Records this machine as the origin of the directory, unless the record is evidence of a clone.
 * Returns 0 or -errno. */
int identity_keep_origin(const char *data_dir, const struct worker_options *w,
                         const char *id) _must_check_;

/* Returns true if a cluster has accepted the worker since the host booted. */
bool identity_boot_is_known(const char *data_dir);
/* Records that a cluster has done so. Returns 0 or -errno. */
int identity_keep_boot(const char *data_dir) _must_check_;
