/* A mail as it is sent: headers and text, RFC 5322 and 2045 to 2047. Pure. */
#pragma once

#include "base/buf.h"
#include "base/env.h"

/* Appends the whole mail. Subject and body may be any UTF-8: they are encoded, so that nothing in
 * them becomes a header. 0, -ENOMEM, ERR_LIMIT. */
int sender_mail_write(const struct env_message *m, const char *from, struct buf *out) _must_check_;
