/* The files that `schedule apply` reads, and the sources that own their schedules (ADR-0097).
 *
 * A source is ORIGIN:PATH, and names one file:
 *
 *   example.com/acme/ops:schedules/a.yaml   in a git repository, by its remote
 *   billing:a.yaml                          with --source billing
 *   web1:/etc/schedules/a.yaml              a local file, by the host's name
 *
 * An argument of `apply` has a root: the source of a file, or the common prefix of the sources in a
 * directory. Thread: the caller's. */
#pragma once

#include "cli/specfile/schedule_yaml.h"

struct source_root {
    const char *name;
    const char *origin; /* "ORIGIN:" of a host or a repository; otherwise NULL */
    const char *top;    /* with origin: the directory that PATH is relative to, or "" for a host */
    bool is_prefix;
    bool is_directory;
};

/* Appends the schedules of the file or directory @path to @io, with their sources. @origin is the
 * value of --source, or NULL. Returns 0, or the exit code after printing the error. */
int source_read(const char *path, const char *origin, struct arena *arena, struct schedule_list *io,
                struct source_root *ret) _must_check_;
/* Returns true if @source is the file of @root, or a file that is read with its directory. */
bool source_is_under(const char *source, const struct source_root *root);
/* Returns true if @source names a file of @root's host or repository that does not exist. */
bool source_is_gone(const char *source, const struct source_root *root);
/* Returns true if @source would be under @root but for version numbers, timestamps or hashes. */
bool source_is_other_version(const char *source, const struct source_root *root);
/* Returns true if the local @source would be under @root but for any numbers. */
bool source_is_renumbered(const char *source, const struct source_root *root);
/* Returns true if @source would be under @root but for a host name that is a container's id. */
bool source_is_in_other_container(const char *source, const struct source_root *root);
/* These return false unless @root is a single file. */
bool source_has_same_directory(const char *source, const struct source_root *root);
bool source_has_same_file_name(const char *source, const struct source_root *root);
/* If the file @from has become @to in another directory, and @source was beside it, returns the
 * name of @source in the new directory. Otherwise returns NULL. */
const char *source_move(const char *source, const char *from, const char *to, struct arena *arena);
/* Returns true if @source is empty or names a local file. */
bool source_is_local(const char *source);
