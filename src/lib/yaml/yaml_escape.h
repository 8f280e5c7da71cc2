/* Escapes characters for double-quoted YAML strings.
 *
 * Inside quotes, libyaml folds line breaks (newline, U+0085, U+2028, U+2029) into spaces and
 * rejects unprintable characters. Unescaped, such characters would change the string or make the
 * file invalid. Thread: any. */
#pragma once

#include "base/defs.h"

#include <stddef.h>

#define YAML_ESCAPE_BYTES 8 /* "\uXXXX" and the NUL */

/* Writes the double-quoted form of the start of @s to @out, with a NUL. @len must be at least 1.
 * Returns the number of bytes of @s that were consumed. */
size_t yaml_escape(const char *s, size_t len, char out[YAML_ESCAPE_BYTES]);
