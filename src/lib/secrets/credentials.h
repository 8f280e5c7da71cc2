/* Recognizes passwords in text that is not a command line: output, URLs, JSON, forms, and the
 * values of variables and headers. This is a heuristic, so apply must not use it. The time is
 * linear. Pure. Thread: any. */
#pragma once

#include "lib/secrets/passwords.h"

/* In output, a shorter value after a name such as "token" is more likely a word than a password. */
#define CREDENTIALS_OUTPUT_BYTES_MIN 8

enum credentials_forms {
    CREDENTIALS_ALL,
    /* Only NAME: VALUE and the URLs of chat services. passwords_find() knows the other forms. */
    CREDENTIALS_IN_COMMAND
};

/* Calls @fn, unless it is NULL, with the offsets of each password of at least @bytes_min bytes in
 * @text, in order. Returns their number. The forms are NAME=VALUE, NAME: VALUE and ://USER:VALUE@.
 * A password does not extend over a line break. The message of a Celery task counts as one, and so
 * does the key in the URL of a chat service. */
size_t credentials_find(struct slice text, enum credentials_forms forms, size_t bytes_min,
                        passwords_fn *fn, void *arg);

/* Does the same for the @value of the variable or header @name, but the ranges can overlap. */
size_t credentials_find_in_setting(struct slice name, struct slice value, passwords_fn *fn,
                                   void *arg);

/* Returns true if the whole @value of the label or declared parameter @name is a password. Only the
 * name decides, because these values are often random ids that viewers and approvers need. */
bool credentials_is_password_label(struct slice name, struct slice value);
