/* Reads the files, directories and pipes of one `schedule apply`.
 *
 * Invariants: all files have the same edition, the files of one argument have the same name or
 * none, and no schedule is defined twice. Thread: the caller's. */
#pragma once

#include "cli/specfile/schedule_yaml.h"

struct schedule_file {
    struct schedule_file *next;
    const char *path;
    const char *relative; /* its path in the directory, or else its base name; "" for a pipe */
    /* If the file has no name, the source of its definitions is empty. */
    struct schedule_list definitions;
};

enum argument_kind { ARGUMENT_FILE, ARGUMENT_DIRECTORY, ARGUMENT_PIPE };

/* A path on the command line. */
struct schedule_argument {
    const char *path;
    enum argument_kind kind;
    const char *name;                 /* from the key `source` or from --source, or NULL */
    bool has_key;                     /* a file has the key `source` */
    struct schedule_file *first_file; /* never NULL */
};

struct schedule_files {
    struct schedule_argument *arguments;
    size_t count;
    uint32_t edition;
    struct schedule_list definitions; /* of all files, which share the items */
};

/* Reads the @count @paths into @arena. @option is the value of --source, or NULL. Returns 0, or the
 * exit code after printing the error. */
int schedule_files_read(const char *const *paths, size_t count, const char *option,
                        struct arena *arena, struct schedule_files *ret) _must_check_;
/* Gives the definitions of @file the source that consists of @prefix and @rest. Returns 0, or the
 * exit code after printing the error. */
int schedule_file_set_source(const struct schedule_file *file, const char *prefix, const char *rest,
                             struct arena *arena) _must_check_;
/* Returns true if a file of this name is read with its directory. */
bool source_is_schedule_file(const char *name);
/* Returns @text as in a source, where each byte that is not printable ASCII is written as %XX. */
char *source_escape(const char *text, struct arena *arena);
