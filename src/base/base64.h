/* Base64 as defined in RFC 4648: padded with the standard alphabet (section 4), and unpadded with
 * the URL-safe alphabet (section 5). */
#pragma once

#include "base/defs.h"

/* The buffer size needed to encode @len bytes, including padding and the NUL. */
#define BASE64_BYTES(len) (((len) + 2) / 3 * 4 + 1)

/* These write the encoding and a NUL to @out, and return the length without the NUL. */
size_t base64_encode(const uint8_t *data, size_t len, char *out);
size_t base64_encode_url(const uint8_t *data, size_t len, char *out);

/* These decode @len characters into @out, which must hold @len * 3 / 4 bytes. They return the
 * number of bytes, or -1 if @text is invalid. Unused bits of the last digit are ignored. */
ptrdiff_t base64_decode(const char *text, size_t len, uint8_t *out) _must_check_;
ptrdiff_t base64_decode_url(const char *text, size_t len, uint8_t *out) _must_check_;
