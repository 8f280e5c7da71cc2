/* Finds the ends of words in a shell line, and in the scripts that are quoted inside it.
 *
 * Level 0 reads the line. Each further level reads the current word of the level above it, without
 * that level's quoting, as `sh -c WORD` would. Any input is accepted, and each byte takes constant
 * time. A zeroed lexer is at the start of a line. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

#include <string.h>

#define SHELL_LEVELS 8
#define SHELL_SUBSTITUTIONS_MAX 16

enum shell_quote {
    SHELL_UNQUOTED,
    SHELL_SINGLE,
    SHELL_DOUBLE,
    SHELL_ANSI, /* $'...' */
    SHELL_COMMENT,
    SHELL_DOCUMENT, /* the body of a here-document */
    SHELL_ARGUMENT  /* a word that no shell reads */
};

struct shell_level {
    uint64_t word;      /* the last 8 bytes of the current word */
    uint64_t delimiter; /* the same for the delimiter of a here-document, or 0 */
    enum shell_quote quote;
    uint32_t parentheses;
    uint8_t last;   /* the previous byte, if it was neither escaped nor in single quotes */
    uint8_t closer; /* ends the current substitution, or 0 */
    bool is_escaped, in_word, has_blank, expects_delimiter;
    bool expects_script; /* the previous word is -c, eval or the like */
};

struct shell_lexer {
    struct shell_level levels[SHELL_LEVELS];
    struct {
        size_t level;
        struct shell_level levels[SHELL_LEVELS];
    } outer[SHELL_SUBSTITUTIONS_MAX]; /* the state before each open substitution */
    size_t depth;                     /* the number of open substitutions */
    bool is_lost;                     /* there were too many, so the ends of words are unknown */
};

enum shell_role { SHELL_TEXT, SHELL_QUOTING, SHELL_SEPARATOR, SHELL_OPEN, SHELL_CLOSE };

/* The meaning of a byte, and the first level that does not treat it as text. */
struct shell_byte {
    enum shell_role role;
    size_t level; /* SHELL_LEVELS for SHELL_TEXT */
};

static inline bool is_one_of(uint8_t c, const char *set) {
    return c != '\0' && strchr(set, c);
}

struct shell_byte shell_lexer_read(struct shell_lexer *x, uint8_t c);
/* Prepares a zeroed lexer for an argument of a program, which follows the argument @previous. */
void shell_lexer_start_argument(struct shell_lexer *x, struct slice previous);
