#include "lib/job/require.h"

#include <string.h>

#define KEY_CHARS "-._/abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

/* ---- reading --------------------------------------------------------------------------------- */

static void skip_spaces(struct require_reader *r) {
    while (r->s[r->at] == ' ' || r->s[r->at] == '\t')
        r->at++;
}

static int wrong(const struct require_reader *r, const char *what, struct errtext *reterr) {
    return errtext_fail(reterr, ERR_CONFIG, "column %zu: %s", r->at + 1, what);
}

/* Consumes @word unless it is only the prefix of a longer name. Returns true if it did. */
static bool take_word(struct require_reader *r, const char *word) {
    size_t n = strlen(word);

    if (strncmp(r->s + r->at, word, n) != 0 || strspn(r->s + r->at + n, KEY_CHARS) > 0)
        return false;
    r->at += n;
    skip_spaces(r);
    return true;
}

static bool take(struct require_reader *r, const char *sign) {
    size_t n = strlen(sign);

    if (strncmp(r->s + r->at, sign, n) != 0)
        return false;
    r->at += n;
    skip_spaces(r);
    return true;
}

static struct slice text_to(const struct require_reader *r, size_t from, size_t end) {
    while (end > from && (r->s[end - 1] == ' ' || r->s[end - 1] == '\t'))
        end--;
    return slice_of(r->s + from, end - from);
}

/* Reads a list such as "(a, b)", starting after the opening parenthesis. */
static int read_list(struct require_reader *r, struct require_term *ret, struct errtext *reterr) {
    size_t from = r->at, n = strcspn(r->s + from, "()");

    if (r->s[from + n] != ')')
        return wrong(r, "expected ')' after the values", reterr);
    ret->values = text_to(r, from, from + n);
    if (ret->values.len == 0)
        return wrong(r, "expected one or more values, separated by commas", reterr);
    r->at = from + n + 1;
    return 0;
}

static int read_value(struct require_reader *r, struct require_term *ret, struct errtext *reterr) {
    /* A space ends the value. A value with spaces must be in a list, as in "os in (Debian 12)". */
    size_t from = r->at, n = strcspn(r->s + from, ",() \t");

    ret->values = text_to(r, from, from + n);
    if (ret->values.len == 0 || r->s[from + n] == '(' || r->s[from + n] == ')')
        return wrong(r, "expected a value without commas or parentheses", reterr);
    r->at = from + n;
    return 0;
}

static int read_rest(struct require_reader *r, struct require_term *ret, struct errtext *reterr) {
    bool negated;

    if (take(r, "!=")) {
        ret->kind = REQUIRE_NOT_IN;
        return read_value(r, ret, reterr);
    }
    if (take(r, "==") || take(r, "=")) {
        ret->kind = REQUIRE_IN;
        return read_value(r, ret, reterr);
    }
    negated = take_word(r, "not");
    if (take_word(r, "in") || (!negated && take_word(r, "notin") && (negated = true))) {
        ret->kind = negated ? REQUIRE_NOT_IN : REQUIRE_IN;
        if (!take(r, "("))
            return wrong(r, "expected values in parentheses, such as zone in (a,b)", reterr);
        return read_list(r, ret, reterr);
    }
    return negated ? wrong(r, "expected in (a,b) after 'not'", reterr) : 0;
}

int require_next(struct require_reader *r, struct require_term *ret, struct errtext *reterr) {
    size_t from;
    int rc = 0;

    *ret = (struct require_term){.kind = REQUIRE_HAS};
    skip_spaces(r);
    if (r->s[r->at] == '\0')
        return r->at == 0 || r->s[r->at - 1] != ','
                   ? 1
                   : wrong(r, "expected a label after ','", reterr);
    from = r->at;
    if (take(r, "!"))
        ret->kind = REQUIRE_HAS_NOT;
    ret->key = slice_of(r->s + r->at, strspn(r->s + r->at, KEY_CHARS));
    if (ret->key.len == 0)
        return wrong(r, "expected a label name of letters, digits and -._/", reterr);
    r->at += ret->key.len;
    skip_spaces(r);
    if (ret->kind == REQUIRE_HAS)
        rc = read_rest(r, ret, reterr);
    if (rc < 0)
        return rc;
    ret->text = text_to(r, from, r->at);
    skip_spaces(r);
    if (r->s[r->at] == '\0')
        return 0;
    return take(r, ",")
               ? 0
               : wrong(
                     r,
                     "expected ',' before the next label, or one of =, !=, in (a,b), not in (a,b)",
                     reterr);
}

/* ---- matching -------------------------------------------------------------------------------- */

const char *require_label(const struct require_labels *l, struct slice key) {
    if (slice_is(key, "worker"))
        return l->worker;
    for (const char *p = l->labels; p && *p;) {
        const char *value = p + strlen(p) + 1;

        if (slice_is(key, p))
            return value;
        p = value + strlen(value) + 1;
    }
    return NULL;
}

static bool is_in(struct slice values, const char *value) {
    const char *p = (const char *) values.data, *end = p + values.len;

    while (p < end) {
        const char *comma = memchr(p, ',', (size_t) (end - p)), *last = comma ? comma : end;

        while (p < last && (*p == ' ' || *p == '\t'))
            p++;
        while (last > p && (last[-1] == ' ' || last[-1] == '\t'))
            last--;
        if (slice_is(slice_of(p, (size_t) (last - p)), value))
            return true;
        p = comma ? comma + 1 : end;
    }
    return false;
}

bool require_holds(const struct require_term *t, const struct require_labels *l) {
    const char *value = require_label(l, t->key);

    switch (t->kind) {
    case REQUIRE_HAS:
        return value != NULL;
    case REQUIRE_HAS_NOT:
        return value == NULL;
    case REQUIRE_IN:
        return value && is_in(t->values, value);
    case REQUIRE_NOT_IN:
        return !value || !is_in(t->values, value);
    }
    return false;
}

bool require_all(const char *text, const struct require_labels *l) {
    struct require_reader r = {.s = text};
    struct require_term t;
    int rc;

    while ((rc = require_next(&r, &t, NULL)) == 0)
        if (!require_holds(&t, l))
            return false;
    return rc > 0;
}
