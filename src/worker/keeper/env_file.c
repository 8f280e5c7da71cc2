#include "worker/keeper/env_file.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

struct reader {
    const char *p, *end;
    char *out; /* the write position; the output is at most one byte longer than the input */
    unsigned line;
    struct errtext *reterr;
};

static int refuse(struct reader *r, unsigned line, const char *why) {
    return errtext_fail(r->reterr, ENV_FILE_E_REFUSED, "line %u: %s", line, why);
}

static bool is_space(char c) {
    return c == ' ' || c == '\t';
}

static bool at_line_end(const struct reader *r) {
    return r->p == r->end || *r->p == '\n' || *r->p == '\r';
}

/* Consumes and returns the next character. CRLF and CR are returned as '\n'. */
static char take(struct reader *r) {
    char c = *r->p++;

    if (c == '\r') {
        r->p += r->p < r->end && *r->p == '\n';
        c = '\n';
    }
    r->line += c == '\n';
    return c;
}

static void skip_line(struct reader *r) {
    while (!at_line_end(r))
        r->p++;
    if (r->p < r->end)
        (void) take(r);
}

static int take_quoted(struct reader *r, char quote) {
    unsigned begin = r->line;

    while (r->p < r->end) {
        char c = take(r);

        if (c == quote)
            return 0;
        if (quote == '"' && c == '\\' && r->p < r->end) {
            c = take(r);
            if (c == '\n')
                continue;
            if (!strchr("\"\\$`", c))
                *r->out++ = '\\';
        }
        *r->out++ = c;
    }
    return refuse(r, begin, "unterminated quote");
}

static int take_value(struct reader *r) {
    char *kept = r->out; /* the end of the value without trailing spaces */
    bool fresh = true;   /* a quote may start here */

    while (!at_line_end(r)) {
        char c = take(r);

        if (fresh && (c == '"' || c == '\'')) {
            if (take_quoted(r, c) != 0)
                return ENV_FILE_E_REFUSED;
            kept = r->out;
            continue;
        }
        if (fresh && is_space(c))
            continue;
        fresh = false;
        if (c == '\\') {
            c = r->p < r->end ? take(r) : '\n';
            if (c != '\n')
                *r->out++ = c;
            kept = r->out;
            continue;
        }
        *r->out++ = c;
        if (!is_space(c))
            kept = r->out;
    }
    r->out = kept;
    return 0;
}

static bool is_name(const char *s, size_t len) {
    for (size_t i = 0; i < len; i++) {
        char c = s[i];

        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' ||
              (i > 0 && c >= '0' && c <= '9')))
            return false;
    }
    return len > 0;
}

/* Skips the word "export", with which files that are also read by a shell start their lines. */
static void skip_export(struct reader *r) {
    static const char word[] = "export";
    const char *p = r->p;

    if ((size_t) (r->end - p) < sizeof(word) || memcmp(p, word, strlen(word)) != 0 ||
        !is_space(p[strlen(word)]))
        return;
    p += strlen(word);
    while (p < r->end && is_space(*p))
        p++;
    if (p < r->end && *p != '=')
        r->p = p;
}

static int take_name(struct reader *r) {
    const char *begin;
    size_t len;

    skip_export(r);
    begin = r->p;
    while (!at_line_end(r) && *r->p != '=')
        r->p++;
    if (at_line_end(r))
        return refuse(r, r->line, "missing \"=\"; expected NAME=VALUE");
    len = (size_t) (r->p - begin);
    while (len > 0 && is_space(begin[len - 1]))
        len--;
    if (!is_name(begin, len))
        return refuse(r, r->line, "invalid variable name; it must match [A-Za-z_][A-Za-z0-9_]*");
    if (len >= 8 && strncmp(begin, "CHRONOS_", 8) == 0)
        return refuse(r, r->line, "names that start with CHRONOS_ cannot be set");
    memcpy(r->out, begin, len);
    r->out += len;
    *r->out++ = '=';
    r->p++;
    return 0;
}

static int take_line(struct reader *r, struct env_file *f) {
    unsigned line = r->line;
    int rc;

    while (r->p < r->end && is_space(*r->p))
        r->p++;
    if (at_line_end(r) || *r->p == '#' || *r->p == ';') {
        skip_line(r);
        return 0;
    }
    rc = take_name(r);
    if (rc == 0)
        rc = take_value(r);
    if (rc != 0)
        return rc;
    if (f->count == ENV_FILE_VARIABLES_MAX)
        return refuse(r, line, "more than 1,000 variables");
    *r->out++ = '\0';
    f->count++;
    skip_line(r);
    return 0;
}

int env_file_parse(const char *text, size_t len, struct env_file *ret, struct errtext *reterr) {
    struct reader r = {.p = text, .end = text + len, .line = 1, .reterr = reterr};
    const char *nul = len > 0 ? memchr(text, '\0', len) : NULL;
    int rc = 0;

    *ret = (struct env_file){0};
    if (len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0)
        r.p += 3;
    if (nul) {
        for (const char *p = text; p < nul; p++)
            r.line += *p == '\n';
        return refuse(&r, r.line, "contains a NUL byte; the file must be text");
    }
    ret->memory = calloc(1, len + 1);
    if (!ret->memory)
        return -ENOMEM;
    ret->memory_bytes = len + 1;
    r.out = ret->memory;
    while (rc == 0 && r.p < r.end)
        rc = take_line(&r, ret);
    ASSERT(r.out <= ret->memory + len + 1);
    if (rc != 0)
        env_file_done(ret);
    return rc;
}

void env_file_done(struct env_file *f) {
    if (f->memory)
        explicit_bzero(f->memory, f->memory_bytes);
    free(f->memory);
    *f = (struct env_file){0};
}
