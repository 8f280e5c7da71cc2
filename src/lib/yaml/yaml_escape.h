/* Characters of a double-quoted YAML text, for everything here that writes YAML.
 *
 * What libyaml reads as a line break (U+0085, U+2028 and U+2029 beside the newline) becomes a space
 * within quotes, and what it does not take for printable it refuses: written as they are, such
 * characters would change the text or make it unreadable.
 * Thread: any. */
#pragma once

#include "base/defs.h"

#include <stddef.h>

#define YAML_ESCAPE_BYTES 8 /* "\uXXXX" and its end */

/* Write the first character of @s (@len bytes, at least 1) as it stands between double quotes into
 * @out, ended by a zero byte. Returns how many bytes of @s it was. */
size_t yaml_escape(const char *s, size_t len, char out[YAML_ESCAPE_BYTES]);
