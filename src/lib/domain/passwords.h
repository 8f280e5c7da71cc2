/* Recognizes passwords in command lines, such as `mysql -pSECRET`, `--password=SECRET`,
 * `PGPASSWORD=SECRET` and `https://user:SECRET@host`. This is a heuristic. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

/* A shell line, or one argument of a command with its program and the preceding argument. */
struct passwords_word {
    struct slice text, program, previous;
};

struct passwords_word passwords_word_of(char *const *words, size_t i);
/* Returns the first password in w->text that starts at or after the offset @from, or an empty
 * slice. A value that starts with `$`, a backquote or `/` refers to a password and is not one. */
struct slice passwords_next(const struct passwords_word *w, size_t from);
/* Returns true if w->text contains @wanted outside its passwords. */
bool passwords_search_around(const struct passwords_word *w, const char *wanted);
