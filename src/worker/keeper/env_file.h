/* Parses an environment file in the format of systemd's EnvironmentFile=.
 *
 * Each line is NAME=VALUE, and a line that starts with # or ; is a comment. Spaces around the name
 * and value are ignored. In single quotes, every character is literal. In double quotes, a
 * backslash escapes " \ $ and `. Quoted values may span lines. Outside quotes, a backslash escapes
 * the next character or continues the line. Nothing is expanded. A byte order mark, CRLF and CR
 * line endings, and the word "export" before a name are accepted.
 *
 * Unlike systemd, this parser rejects a line without "=", an invalid name and an unterminated
 * quote. Errors give the line number but never quote the file, which may contain passwords.
 * Pure. */
#pragma once

#include "base/err.h"

#include <stddef.h>

#define ENV_FILE_BYTES_MAX (1024U * 1024)
#define ENV_FILE_VARIABLES_MAX 1000

struct env_file {
    char *memory; /* owned; NUL-terminated "NAME=VALUE" strings in file order */
    size_t memory_bytes;
    size_t count; /* the number of variables */
};

enum { ENV_FILE_E_REFUSED = 1 };

/* Parses @text. Returns 0, -ENOMEM, or ENV_FILE_E_REFUSED with "line 7: ..." in *reterr. */
int env_file_parse(const char *text, size_t len, struct env_file *ret,
                   struct errtext *reterr) _must_check_;
void env_file_done(struct env_file *f); /* also wipes the memory */
