/* Locates the files and directories of `schedule apply`. Thread: the caller's.
 *
 * Frozen with edition 1; see by_path.h. */
#pragma once

#include "cli/apply/edition1/source_root.h"

/* An argument of `apply`. */
struct source_path {
    struct source_root owner;    /* its name if it has one, or else the same as `location` */
    struct source_root location; /* Its name is NULL if only --source identifies the files. */
    const char *directory;       /* the directory, or that of the file; NULL for a pipe */
    const char *file;            /* the file's name, as in a source; NULL for a directory */
};

/* Returns true if @path's directory has the file @relative, which is written as in a source. */
bool source_path_has(const struct source_path *path, const char *relative);
/* Returns true if @source names a file of this host, outside a repository, that exists. */
bool source_exists_on_host(const char *source);
/* Returns the deployment of the source @old, whose schedule @source of @path defines: its name, its
 * directory if @path is one that has the file under the same relative name, or else @old itself. */
struct source_root source_old_root(const char *old, const char *source,
                                   const struct source_path *path, struct arena *arena);

/* Finds the host or repository of @a. If @a has no name, it derives the sources of its definitions
 * from that. Returns 0, or the exit code after printing the error. */
int source_locate(const struct schedule_argument *a, struct arena *arena,
                  struct source_path *ret) _must_check_;
