/* Reads the files and directories of `schedule apply`. Thread: the caller's. */
#pragma once

#include "cli/schedule/source_root.h"

/* An argument of `apply`. */
struct source_path {
    struct source_root owner;    /* its name if it has one, or else the same as `location` */
    struct source_root location; /* Its name is NULL if only --source identifies the files. */
};

/* Appends the schedules of the file or directory @path to @io, with their sources. @option is the
 * value of --source, or NULL. Returns 0, or the exit code after printing the error. */
int source_read(const char *path, const char *option, struct arena *arena, struct schedule_list *io,
                struct source_path *ret) _must_check_;
