/* A file of variables, as systemd's EnvironmentFile= reads it.
 *
 * NAME=VALUE, one a line; # and ; begin a comment line. Spaces around name and value do not count.
 * A value may stand in single quotes, where everything is itself, or in double quotes, where
 * \ makes " \ $ and ` plain; both may go over several lines. Elsewhere \ makes the next character
 * plain, and at the end of a line it joins the next one. Nothing is expanded. A byte order mark and
 * carriage returns at the ends of lines are passed over.
 *
 * What systemd leaves out with a warning, or silently, is refused here with its line: a line
 * without
 * "=", a name that is none, a quote without end. No message repeats what stands in the file: it may
 * be a password. Pure. */
#pragma once

#include "base/err.h"

#include <stddef.h>

#define ENV_FILE_BYTES_MAX (1024U * 1024)
#define ENV_FILE_VARIABLES_MAX 1000

struct env_file {
    char *memory; /* owned: "NAME=VALUE", each with its NUL, in the order of the file */
    size_t memory_bytes;
    size_t count; /* of the variables */
};

enum { ENV_FILE_E_REFUSED = 1 };

/* 0; ENV_FILE_E_REFUSED with "line 7: ..."; -ENOMEM. */
int env_file_parse(const char *text, size_t len, struct env_file *ret,
                   struct errtext *reterr) _must_check_;
void env_file_done(struct env_file *f); /* also wipes it */
