/* Which crontabs are read, and how: their files, whose they are, whether they have a user column.
 *
 * Place and content decide about the column, as cron does: /etc/crontab and /etc/cron.d have one,
 * those of single users have none. Elsewhere the sixth word of the entries tells; where it may be
 * both, a user and a program, somebody has to say it. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/err.h"

struct crontab_file {
    const char *path;     /* "-" = standard input */
    const char *identity; /* what the cluster knows it by: an absolute path */
    const char *user;     /* whose it is; NULL = not told by its place */
};

struct crontab_files {
    struct crontab_file *items; /* in the arena, as all below */
    size_t count;
    const char **directories; /* those that were given; what has gone from them is gone */
    size_t directories_count;
};

/* @paths: files and directories. Of a directory those that cron reads, for whose names see
 * run-parts; the others are named on standard error. 0, or the exit code after printing why. */
int crontab_files_find(char *const *paths, size_t count, struct arena *arena,
                       struct crontab_files *ret) _must_check_;

/* Whether the entries of @text have a user column. @said: "true", "false", or NULL: nobody has said
 * it. 0; 1 = it may be so or so, *reterr has the line and how to say it. */
int crontab_files_column(const struct crontab_file *f, const char *text, const char *said,
                         struct arena *arena, bool *ret, struct errtext *reterr) _must_check_;

/* Whether @identity is one of these files, or was one in their directories. */
bool crontab_files_have(const struct crontab_files *files, const char *identity);

/* Returns the directories of @files that contain no crontab. The result has no files, but it has
 * the capacity for all files of @files. */
struct crontab_files crontab_files_empty_directories(const struct crontab_files *files,
                                                     struct arena *arena);
