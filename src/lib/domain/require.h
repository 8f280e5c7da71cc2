/* What a job asks of the labels of its worker: "gpu=true, zone in (a,b), !spot".
 *
 *   key              it has this label            !key               it has not
 *   key=value        with this value              key!=value         not with this value
 *   key in (a,b)     with one of these            key not in (a,b)   with none of these
 *
 * All terms must hold; they are separated by commas. A label that a worker does not have has no
 * value: "!=" and "not in" hold. The label "worker" is the worker's id, whatever it says itself.
 * Pure. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

enum require_kind { REQUIRE_HAS, REQUIRE_HAS_NOT, REQUIRE_IN, REQUIRE_NOT_IN };

struct require_term {
    enum require_kind kind;
    struct slice key;
    struct slice values; /* IN, NOT_IN: separated by commas */
    struct slice text;   /* all of it, for people */
};

/* Reading: { .s = text }, then until 1. */
struct require_reader {
    const char *s;
    size_t at;
};
/* 0; 1: there is none left; ERR_CONFIG with the column and what would be right. */
int require_next(struct require_reader *r, struct require_term *ret,
                 struct errtext *reterr) _must_check_;

/* Labels of a worker: key, NUL, value, NUL, and so on; an empty key ends them. */
struct require_labels {
    const char *worker; /* its id */
    const char *labels; /* NULL: none */
};
bool require_holds(const struct require_term *t, const struct require_labels *l);
/* All terms of @text, which was read before without an error. */
bool require_all(const char *text, const struct require_labels *l);
