/* Formats an email message according to RFC 5322 and RFC 2045 to 2047. The function is pure. */
#pragma once

#include "base/buf.h"
#include "base/env.h"

/* Appends the complete message to @out. The subject and body may be any UTF-8 text: both are
 * encoded, so they cannot inject headers. Returns 0, -ENOMEM or ERR_LIMIT. */
int sender_mail_write(const struct env_message *m, const char *from, struct buf *out) _must_check_;
