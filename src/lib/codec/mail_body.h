/* Encodes the body of a mail. Pure. Thread: any. */
#pragma once

#include "base/buf.h"

/* Appends @body with the line end @eol and, if @quoted, in the quoted-printable encoding of RFC
 * 2045. Returns the result of buf_append(). */
int mail_body_write(struct buf *out, struct slice body, bool quoted, const char *eol) _must_check_;
