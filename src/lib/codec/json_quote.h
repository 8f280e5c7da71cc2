/* Any bytes as a text of JSON, for messages that are written piece by piece. Pure. */
#pragma once

#include "base/buf.h"

/* Append @text in quotes. Control characters are escaped, what is no UTF-8 becomes U+FFFD. When
 * that takes more than @max bytes the beginning of @text is left out, or with @head its end.
 * 0, -ENOMEM, ERR_LIMIT. */
int json_quote(struct buf *out, struct slice text, size_t max, bool head) _must_check_;
