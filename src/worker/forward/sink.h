/* The destination of forwarded output: standard output, a file or a named pipe.
 *
 * A regular file is opened for each write, so rotating it needs no signal. Thread: one at a time;
 * sink_write() can block. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

#include <sys/stat.h>

struct sink {
    char *path;        /* owned; NULL for standard output */
    int fd;            /* the named pipe or device at `path`, or -1 */
    struct stat after; /* the regular file after the last write */
};

/* The setting is "stdout", a path that contains a slash, or "off". NULL and "" also mean off. */
bool sink_is_enabled(const char *setting);
bool sink_is_file(const char *setting);
/* Checks @setting, and creates its file. Returns 0, or ERR_CONFIG with *reterr. A problem that may
 * be temporary, such as a full disk, is not an error. */
int sink_check(const char *setting, struct errtext *reterr) _must_check_;

/* Returns 0 or -ENOMEM. */
int sink_init(struct sink *s, const char *setting) _must_check_;
void sink_done(struct sink *s);
/* Writes a part of @lines from *done on, and updates *done. If the destination has changed, it
 * repeats an incomplete line. Returns 0, -EAGAIN if the reader is behind, or another -errno. */
int sink_write(struct sink *s, struct slice lines, size_t *done) _must_check_;
