/* Hexadecimal encoding. */
#pragma once

#include "base/defs.h"

/* Writes 2 * @len lowercase digits and a NUL to @out. Returns @out. */
char *hex_encode(const uint8_t *data, size_t len, char *out);
/* Decodes the string @text into @len bytes. Returns false unless it consists of exactly 2 * @len
 * lowercase digits. */
bool hex_decode(const char *text, size_t len, uint8_t *ret) _must_check_;
/* Returns the value of a digit in either case, or -1. */
int hex_digit(uint8_t c);
