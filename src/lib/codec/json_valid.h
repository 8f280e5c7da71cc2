/* Checks and reformats JSON text (RFC 8259) without interpreting it. Numbers, escapes and the order
 * of keys are never changed, so a user's value passes through exactly.
 *
 * Nothing here recurses, and only json_indent() allocates. Pure. Thread: any. */
#pragma once

#include "base/buf.h"

#include <string.h>

/* The most arrays and objects that a value may have inside each other. */
#define JSON_DEPTH_MAX 128

/* Returns true if @text is one JSON value in UTF-8, nested at most JSON_DEPTH_MAX deep. An empty
 * text is invalid. Otherwise stores the offset of the first wrong byte in *ret_offset, which may be
 * NULL. Duplicate keys and unpaired surrogate escapes are valid, as in the RFC's grammar. */
bool json_is_valid(struct slice text, size_t *ret_offset);

/* Like json_is_valid(), but returns NULL if @text is valid, and otherwise a description of the
 * problem, such as "expected a value". */
const char *json_problem(struct slice text, size_t *ret_offset);

/* Like json_problem(), but allows a depth of 8 * @stack_bytes, using @stack as working memory. */
const char *json_problem_deep(struct slice text, uint8_t *stack, size_t stack_bytes,
                              size_t *ret_offset);

/* Like json_problem(), but also compacts the *@io_len bytes at @text in place if they are valid. */
const char *json_check_and_compact(void *text, size_t *io_len, size_t *ret_offset);

/* Copies the valid JSON @text to @out without the white space between its tokens, and returns the
 * new length. @out needs space for @text.len bytes, and may be @text.data. */
size_t json_compact(struct slice text, void *out);

/* Appends the valid JSON @text to @out, with one member or element on each line, indented by two
 * spaces for each level. Returns 0, -ENOMEM or ERR_LIMIT. */
int json_indent(struct buf *out, struct slice text) _must_check_;

/* Returns the position after the string that starts at @p, which is part of valid JSON. */
static inline const uint8_t *json_skip_string(const uint8_t *p) {
    ptrdiff_t backslashes;

    do {
        p = rawmemchr(p + 1, '"');
        for (backslashes = 0; p[-1 - backslashes] == '\\';)
            backslashes++;
    } while (backslashes % 2 != 0);
    return p + 1;
}

static inline bool json_is_space(uint8_t c) {
    return c <= ' ' && (c == ' ' || c == '\n' || c == '\r' || c == '\t');
}
