/* Quotes arbitrary bytes as a JSON string, for documents that are built piece by piece. Pure. */
#pragma once

#include "base/buf.h"

/* Appends @text in double quotes. Escapes control characters and replaces invalid UTF-8 with
 * U+FFFD. If the result exceeds @max bytes, keeps the start of @text if @head is true, and
 * otherwise the end. Returns 0, -ENOMEM or ERR_LIMIT. */
int json_quote(struct buf *out, struct slice text, size_t max, bool head) _must_check_;
