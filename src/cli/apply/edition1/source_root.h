/* The sources that own schedules, and their relation to an argument of `apply` (ADR-0097).
 *
 *   billing:a.yaml                          with the name billing
 *   example.com/acme/ops:schedules/a.yaml   in a git repository, by its remote
 *   web1:/etc/schedules/a.yaml              a local file, by the host's name
 *   pipe://5f0c2a9d41e7b386                 the schedules that a pipe has applied together
 *
 * An argument has a root: the source of a file, or the common prefix of the sources in a directory
 * or with a name. Thread: the caller's.
 *
 * Frozen with edition 1; see by_path.h. */
#pragma once

#include "cli/apply/schedule_files.h"
#include "cli/apply/source_name.h"

struct source_root {
    const char *name;
    const char *origin; /* "ORIGIN:" of a host or a repository; otherwise NULL */
    const char *top;    /* with origin: the directory that PATH is relative to, or "" for a host */
    bool is_prefix;
    bool is_directory;
};

enum source_relation {
    SOURCE_UNRELATED,
    SOURCE_PRESENT, /* an existing file of the same host or repository */
    SOURCE_SIMILAR, /* it differs only in versions or a container's id, is gone, or both are pipes
                     */
    SOURCE_HERE,    /* under the root */
};

/* Returns true if @source would be under @root but for version numbers, timestamps or hashes. */
bool source_is_other_version(const char *source, const struct source_root *root);
/* Returns the prefix of the sources in the directory @dir, which is absolute and has no final
 * slash. Sets the origin and the top of @root. */
const char *source_prefix_of(const char *dir, struct arena *arena, struct source_root *root);
/* Returns true if @source is the file of @root, or a file that is read with its directory. */
bool source_is_under(const char *source, const struct source_root *root);
/* Returns the relation of @source to @root, or @known if that is closer. @known is the relation to
 * the preceding roots, which saves looking for the file again. */
enum source_relation source_relate(const char *source, const struct source_root *root,
                                   enum source_relation known);
/* Returns true if the names @a and @b of two roots are equal, or one contains the other. */
bool source_roots_overlap(const char *a, const char *b);
/* Returns true if @source is empty, or names a pipe or a local file. */
bool source_is_local(const char *source);
