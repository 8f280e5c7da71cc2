/* What needs the files of a node or a backup, shared by its commands. Thread: the caller's. */
#pragma once

#include "lib/args/args.h"

struct backup_counts;
struct backup_reader;
struct kv;

extern const struct arg_command cmd_backup;
extern const struct arg_command cmd_restore;
extern const struct arg_command cmd_recover;
extern const struct arg_command cmd_inspect;

/* Read a whole backup into @r, which is zero and is to be ended in any case. 0, or the exit code
 * after printing why. */
int cmd_backup_check(const char *what, const char *path, struct backup_reader *r) _must_check_;
/* Counts and digests all records of a state store. Returns 0 or a negative error. */
int cmd_backup_count(struct kv *kv, struct backup_counts *ret) _must_check_;
