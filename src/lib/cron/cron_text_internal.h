/* A left-to-right scanner, shared by the files that parse cron expressions. */
#pragma once

#include "lib/cron/cron_internal.h"

struct text {
    const char *s;
    size_t len, at;
    const char *id;
    struct errtext *reterr;
};

static inline bool is_space(char c) {
    return c == ' ' || c == '\t';
}

static inline bool is_digit(char c) {
    return c >= '0' && c <= '9';
}

static inline char lower(char c) {
    return c >= 'A' && c <= 'Z' ? (char) (c + 32) : c;
}

static inline bool is_letter(char c) {
    return lower(c) >= 'a' && lower(c) <= 'z';
}

static inline char peek(const struct text *t) {
    return t->at < t->len ? t->s[t->at] : '\0';
}

static inline bool take_char(struct text *t, char c) {
    if (t->at >= t->len || t->s[t->at] != c)
        return false;
    t->at++;
    return true;
}

/* Consumes the lowercase letter @c or its uppercase form. Returns false if neither is next. */
static inline bool take_letter(struct text *t, char c) {
    if (lower(peek(t)) != c)
        return false;
    t->at++;
    return true;
}

static inline void skip_spaces(struct text *t) {
    while (is_space(peek(t)))
        t->at++;
}

static inline int refuse(const struct text *t, size_t at, const char *what) {
    errtext_set(t->reterr, "column %zu: %s", at + 1, what);
    return ERR_CONFIG;
}

/* Reads a decimal number. Returns 0, or 1 if there is none or it exceeds @max. */
static inline int read_digits(struct text *t, int64_t max, int64_t *ret) {
    int64_t n = 0;
    size_t begin = t->at;

    while (is_digit(peek(t))) {
        n = n * 10 + (t->s[t->at++] - '0');
        if (n > max)
            return 1;
    }
    *ret = n;
    return t->at == begin;
}

/* Parses "@hourly", "@every 90s" and similar forms. @t must be at the '@'. */
int cron_parse_at_form(struct text *t, struct cron *c) _must_check_;
/* Parses an expression of five to seven fields. */
int cron_parse_fields(struct text *t, struct cron *c) _must_check_;
