/* Interprets the response of a receiver: the outcome of the delivery, and the text for its error
 * message. The functions are pure.
 *
 * ENV_SENT_REFUSED means that the receiver objects to this particular message, so later messages
 * can still succeed. An error that would affect every message, such as a wrong URL, password or
 * recipient, is ENV_SENT_FAILED: the message is kept until an operator has fixed the cause. */
#pragma once

#include "base/env.h"

/* Returns the outcome for a final HTTP status. */
enum env_sent_code sender_reply_http(long status);
/* Returns the outcome for a negative SMTP reply. @after_content is true if the server replied to
 * the content of the message, and false if it replied to an earlier command. */
enum env_sent_code sender_reply_smtp(long code, bool after_content);
/* Appends ": " and the receiver's @text to the string in @out, as one line of printable UTF-8 that
 * is truncated to fit. Appends nothing if @text is blank. Removes the tags of an HTML page, and
 * masks words that come from @secret, because error pages often quote the requested URL. */
void sender_reply_quote(struct slice text, const char *secret, char *out, size_t out_bytes);
