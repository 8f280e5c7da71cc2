/* String helpers: searching delimited lists such as "memory cpu pids" or "backup,deploy", and
 * sanitizing untrusted text. Pure. Thread: any. */
#pragma once

#include "base/defs.h"

#include <stddef.h>

/* Returns true if @list, whose words are separated by @between, contains the @len bytes at
 * @word. */
bool words_have(const char *list, char between, const char *word, size_t len);
/* Copies untrusted @text to @out for use in a message or log line, truncated to @room bytes with
 * the NUL. Replaces double quotes and all bytes that are not printable ASCII with '?'. Returns
 * @out. */
const char *words_plain(const char *text, char *out, size_t room);
/* Removes the escape sequences for colours and for erasing a line from @text, and returns it. */
char *words_without_colours(char *text);
/* Returns @line, the last line of some output, or "" if it is only a fragment of HTML, XML or JSON
 * such as "</html>". */
const char *words_summary(const char *line);
/* Copies the rest of the word that starts with @prefix in the space-separated @list, which may be
 * NULL, to @out. Returns false if there is no such word, or if its rest is empty. */
bool words_value(const char *list, const char *prefix, char *out, size_t room);
