/* Base64 encoding as defined in RFC 4648, section 4. */
#pragma once

#include "base/defs.h"

/* The buffer size needed to encode @len bytes, including padding and the NUL. */
#define BASE64_BYTES(len) (((len) + 2) / 3 * 4 + 1)

/* Writes the padded encoding and a NUL to @out. Returns the length without the NUL. */
size_t base64_encode(const uint8_t *data, size_t len, char *out);
