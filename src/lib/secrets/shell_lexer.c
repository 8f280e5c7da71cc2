#include "lib/secrets/shell_lexer.h"

#include <string.h>

/* Returns true if a script follows the word whose last bytes are @word. */
static bool precedes_script(uint64_t word) {
    static const char *const ends[] = {"eval", "-command", "/bash"};

    for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
        size_t len = strlen(ends[i]);

        for (uint64_t rest = word; len > 0 && (uint8_t) rest == (uint8_t) ends[i][len - 1]; len--)
            rest >>= 8;
        if (len == 0)
            return true;
    }
    if ((uint8_t) word != 'c')
        return false;
    while (word > UINT8_MAX && (uint8_t) word != '-')
        word >>= 8;
    return word == '-'; /* -c, or a group of options such as -euc */
}

void shell_lexer_start_argument(struct shell_lexer *x, struct slice previous) {
    uint64_t word = 0;

    for (size_t i = previous.len - MIN(previous.len, sizeof(word)); i < previous.len; i++)
        word = word << 8 | previous.data[i];
    x->levels[0].quote = SHELL_ARGUMENT;
    x->levels[0].expects_script = precedes_script(word);
}

/* Ends the word of @l at the separator @c, which follows the byte @last. */
static enum shell_role end_word(struct shell_level *l, uint8_t c, uint8_t last) {
    if (l->quote == SHELL_DOCUMENT && l->word == l->delimiter)
        l->delimiter = 0;
    if (l->in_word && l->expects_delimiter)
        l->delimiter = l->word;
    if (l->in_word)
        l->expects_script = precedes_script(l->word);
    l->expects_delimiter = (l->expects_delimiter && !l->in_word) || (c == '<' && last == '<');
    l->quote = c == '\n' && l->delimiter != 0 ? SHELL_DOCUMENT : SHELL_UNQUOTED;
    l->has_blank = l->has_blank || is_one_of(c, " \t\n");
    l->in_word = false;
    l->word = 0;
    return SHELL_SEPARATOR;
}

/* Reads @c outside quotes or in double quotes. */
static enum shell_role read_active(struct shell_level *l, uint8_t c, uint8_t last) {
    const bool is_unquoted = l->quote == SHELL_UNQUOTED;

    l->last = c;
    if (c == l->closer && is_unquoted && (c != ')' || l->parentheses == 0))
        return SHELL_CLOSE;
    if (c == '`' || (last == '$' && is_one_of(c, "({")))
        return SHELL_OPEN;
    if (c == '"') {
        l->quote = is_unquoted ? SHELL_DOUBLE : SHELL_UNQUOTED;
        return SHELL_QUOTING;
    }
    if (!is_unquoted)
        return SHELL_TEXT;
    if (c == '\'') {
        l->quote = last == '$' ? SHELL_ANSI : SHELL_SINGLE;
        return SHELL_QUOTING;
    }
    if (c == '#' && !l->in_word && l->closer != '}')
        l->quote = SHELL_COMMENT;
    l->parentheses += c == '(';
    l->parentheses -= c == ')' && l->parentheses > 0;
    return is_one_of(c, " \t\n;&|<>") ? end_word(l, c, last) : SHELL_TEXT;
}

static enum shell_role read_byte(struct shell_level *l, uint8_t c) {
    const uint8_t last = l->last;

    l->last = 0;
    if (l->quote == SHELL_ARGUMENT)
        return SHELL_TEXT;
    if (l->is_escaped) {
        l->is_escaped = false;
        return c == '\n' ? SHELL_QUOTING : SHELL_TEXT;
    }
    if (l->quote == SHELL_COMMENT || l->quote == SHELL_DOCUMENT)
        return c == '\n' ? end_word(l, c, last) : SHELL_TEXT;
    if (c == '\\' && l->quote != SHELL_SINGLE) {
        l->is_escaped = true;
        return SHELL_QUOTING;
    }
    if (l->quote == SHELL_UNQUOTED || l->quote == SHELL_DOUBLE)
        return read_active(l, c, last);
    if (c != '\'')
        return SHELL_TEXT;
    l->quote = SHELL_UNQUOTED;
    return SHELL_QUOTING;
}

/* Updates the substitutions, and the levels below the one that has consumed @c. */
static void apply(struct shell_lexer *x, struct shell_byte b, uint8_t c) {
    struct shell_level *l = &x->levels[b.level];
    const size_t below = (SHELL_LEVELS - b.level - 1) * sizeof(*l);

    if (b.role == SHELL_OPEN && x->depth == SHELL_SUBSTITUTIONS_MAX) {
        x->is_lost = true;
    } else if (b.role == SHELL_OPEN) {
        for (size_t i = b.level; i < SHELL_LEVELS; i++)
            x->levels[i].last = 0; /* the $ was not text after all */
        x->outer[x->depth].level = b.level;
        memcpy(x->outer[x->depth++].levels, x->levels, sizeof(x->levels));
        memset(l, 0, sizeof(*l) + below);
        l->closer = c == '(' ? ')' : c == '{' ? '}' : '`';
    } else if (b.role != SHELL_QUOTING) {
        while (x->depth > 0 && x->outer[x->depth - 1].level > b.level)
            x->depth--;
        memset(l + 1, 0, below);
        if (b.role == SHELL_CLOSE && x->depth > 0)
            memcpy(l, &x->outer[--x->depth].levels[b.level], sizeof(*l) + below);
    }
}

struct shell_byte shell_lexer_read(struct shell_lexer *x, uint8_t c) {
    for (size_t i = 0; i < SHELL_LEVELS; i++) {
        struct shell_level *l = &x->levels[i];
        /* In double quotes, a backslash before an ordinary byte is text. */
        const bool keeps = l->is_escaped && l->quote == SHELL_DOUBLE && !is_one_of(c, "$`\"\\\n");
        const struct shell_byte b = {read_byte(l, c), i};

        for (size_t k = i + 1; keeps && k < SHELL_LEVELS; k++)
            if (read_byte(&x->levels[k], '\\') != SHELL_TEXT)
                break;
        l->in_word = b.role != SHELL_SEPARATOR;
        if (b.role != SHELL_TEXT) {
            apply(x, b, c);
            return b;
        }
        l->word = l->word << 8 | c;
    }
    return (struct shell_byte){SHELL_TEXT, SHELL_LEVELS};
}
