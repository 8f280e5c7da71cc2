/* Common file operations. Thread: any. */
#pragma once

#include "base/defs.h"

#include <dirent.h>
#include <stdio.h>
#include <sys/types.h>

/* Closes *fd unless it is negative, and sets it to -1. Keeps errno. Also for use with _cleanup_. */
void files_close(int *fd);
/* Writes all of @data at the file position. Returns 0, or -errno after a possibly partial write. */
int files_write_all(int fd, const void *data, size_t len) _must_check_;
/* The same, but also waits until the earlier data has reached the device, and starts to write back
 * @data. A large file then never has so much unwritten data that it delays the syncs of the log. */
int files_write_paced(int fd, const void *data, size_t len) _must_check_;
/* Reads until @out is full or the file ends. Returns the number of bytes, or -errno. */
ssize_t files_read_all(int fd, void *out, size_t out_bytes) _must_check_;
/* Reads at most @out_bytes - 1 bytes of the file @path and appends a NUL. Returns the length, or
 * -errno with @out empty. */
ssize_t files_read_text(const char *path, char *out, size_t out_bytes) _must_check_;
/* These call fsync() on a file or directory. They return 0 or -errno. */
int files_sync(int fd) _must_check_;
int files_sync_path(const char *path) _must_check_;
/* Atomically replaces @path with a file of mode 0600 that contains @text. The content is synced,
 * but the directory is not. Returns 0 or -errno. */
int files_replace(const char *path, const char *text) _must_check_;
int files_replace_bytes(const char *path, const void *data, size_t len) _must_check_;
/* Opens the directory @name below the descriptor @at, with further open() @flags such as
 * O_NOFOLLOW. Returns NULL with errno set on failure. */
DIR *files_open_dir(int at, const char *name, int flags) _must_check_;
DEFINE_CLEANUP(DIR *, closedir);
DEFINE_CLEANUP(FILE *, fclose);
/* Returns the name of the next entry other than "." and "..", or NULL. @dir may be NULL. */
const char *files_next_name(DIR *dir);
/* Returns the name of the next entry that is not lost+found either, or NULL. */
const char *files_next_content(DIR *dir);
/* Removes as much as possible of the tree at @path. Does not follow symbolic links or cross into
 * another file system. */
void files_remove_tree(const char *path);
