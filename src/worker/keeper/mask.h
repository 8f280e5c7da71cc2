/* Replaces the values of secrets in a stream of output with "***".
 *
 * A value is masked as a whole, and also line by line, because programs often print a multi-line
 * value with other line breaks or indentation. Values and lines of fewer than MASK_BYTES_MIN bytes
 * are not masked, because they would match unrelated output. The result does not depend on how the
 * stream is split: bytes that may be the start of a value are held back until more arrive. A
 * value of up to 4 KiB is also recognized with the escapes of common JSON and URL encoders and in
 * the quoting of `set -x`, but in no other encoding. A password inside a value, such as that of a
 * URL, is also masked alone. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"
#include "lib/secrets/secret_uses.h"

#define MASK_BYTES_MIN SECRET_MASKED_BYTES_MIN

struct mask;

/* Receives masked output. Returns 0 or a negative error. */
typedef int mask_sink_fn(void *arg, const void *data, size_t len);

/* Adds a copy of @value to *mask, which is created if it is NULL. Call it before the first
 * mask_write(). Returns 0 or -ENOMEM. */
int mask_add(struct mask **mask, struct slice value) _must_check_;
/* Like mask_add(), for a password that is not a secret. mask_finds() ignores it if it is a plain
 * word, or unless @is_certain is true. */
int mask_add_password(struct mask **mask, struct slice value, bool is_certain) _must_check_;
struct mask *mask_free(struct mask *m); /* NULL allowed; returns NULL */

/* Returns true if a part of @text would be masked, unless that part is only an ordinary line of a
 * value, such as "kind: Config". It does not affect the stream. */
bool mask_finds(struct mask *m, struct slice text);

/* Passes the masked form of @data to @sink. If @last is true, it also passes the bytes that were
 * held back. Returns 0, or the first error of @sink; it processes all of @data in either case. */
int mask_write(struct mask *m, struct slice data, bool last, mask_sink_fn *sink, void *arg);
