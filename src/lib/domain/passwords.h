/* Recognizes passwords in command lines, such as `mysql -pSECRET`, `--password=SECRET`,
 * `PGPASSWORD=SECRET` and `https://user:SECRET@host`. This is a heuristic. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

/* Returns the first password in @text that starts at or after the offset @from, or an empty slice.
 * A value that starts with `$`, a backquote or `/` refers to a password and is not one. */
struct slice passwords_next(struct slice text, size_t from);
/* Returns true if @text contains @wanted outside its passwords. */
bool passwords_search_around(struct slice text, const char *wanted);
