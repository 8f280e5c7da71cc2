/* Recognizes passwords in command lines, such as `mysql -pSECRET`, `--password=SECRET`,
 * `PGPASSWORD=SECRET` and `https://user:SECRET@host`. This is a heuristic. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

#define MASKED_VALUE "(hidden)"
#define MASKED_JSON "\"" MASKED_VALUE "\""

/* A shell line, or one argument of a command with its program and the preceding argument. */
struct passwords_word {
    struct slice text, program, previous;
};

struct passwords_word passwords_word_of(char *const *words, size_t i);

enum passwords_scope {
    PASSWORDS_ONLY,
    /* Also the input of a crontab entry, and the variables that crontab_escape() exports. */
    PASSWORDS_AND_EXPORTS,
    PASSWORDS_AND_ASSIGNMENTS /* also every value in NAME=VALUE */
};

typedef void passwords_fn(void *arg, size_t start, size_t end);
/* Calls @fn, unless it is NULL, with the offsets of each password in w->text, in order. Returns
 * their number. A password extends to the end of its shell word. If that word is quoted inside
 * another one that is not known to be a script, it extends to the end of the outer word. A path,
 * $NAME or $(cat FILE) refers to a password and is not one. The time is linear. */
size_t passwords_find(const struct passwords_word *w, enum passwords_scope scope, passwords_fn *fn,
                      void *arg);
/* Returns true if @name ends like the name of a password. */
bool passwords_is_name(struct slice name);
