/* A directory of backups that a cluster writes by itself: names, rotation, leftovers.
 *
 *   NAME-20261218T053000Z-node2-17-544ab4d1d8bbdf128a0f176505584ba8.backup
 *
 * The cluster's name, the time, the node that wrote it, its number, the cluster's id. Names sort by
 * time; what is kept is decided by the number, which no clock can turn back. Only files that carry
 * the cluster's id are ever touched, so several clusters and other files may share the directory.
 * Thread: any; all functions that take a path block. */
#pragma once

#include "base/err.h"

#include <stdint.h>

#define BACKUP_NAME_BYTES 224

struct backup_name {
    char cluster[65]; /* cluster.name */
    int64_t at_s;     /* since 1970 UTC */
    uint64_t node_id;
    uint64_t number; /* each backup of a cluster has a greater one than those before */
    char id[33];     /* the cluster's, 32 hex digits */
};

void backup_name_print(const struct backup_name *n, char out[BACKUP_NAME_BYTES]);
/* False: no name of such a backup. */
bool backup_name_parse(const char *text, struct backup_name *ret) _must_check_;

/* Whether backups can be written to @dir, and not into @data_dir, which they must survive. 0;
 * ERR_CONFIG with what would be right. */
int backup_dir_check(const char *dir, const char *data_dir, struct errtext *reterr) _must_check_;

/* The backup of cluster @id with the greatest number. 0; 1 = there is none; -errno. */
int backup_dir_newest(const char *dir, const char *id, struct backup_name *ret,
                      uint64_t *ret_bytes) _must_check_;

/* The file under which @n is written until it is verified. */
void backup_dir_partial(const char *dir, const struct backup_name *n, char *out, size_t out_bytes);
/* Check every byte of the written file, then give it its name, durably. 0; ERR_CORRUPT, -errno with
 * a reason. */
int backup_dir_publish(const char *dir, const struct backup_name *n,
                       struct errtext *reterr) _must_check_;

/* Remove what is not wanted any more of cluster @n->id once @n is there: all but the newest @keep
 * (@n among them), and unfinished files of @n's node and of those that wrote a day before. Failures
 * are left for the next time. Returns how many backups were removed. */
unsigned backup_dir_rotate(const char *dir, const struct backup_name *n, uint64_t keep);
/* The unfinished files of a node that is starting. */
void backup_dir_clean(const char *dir, const char *id, uint64_t node_id);
