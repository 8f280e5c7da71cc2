#include "worker/process/shell_line.h"

#include "base/words.h"

#include <string.h>

bool shell_is_one_of(const char *list, const char *p, const char *end) {
    return words_have(list, ' ', p, (size_t) (end - p));
}

bool shell_has(const char *p, const char *end, const char *text) {
    return p < end && memmem(p, (size_t) (end - p), text, strlen(text));
}

const char *shell_skip_blanks(const char *p) {
    return p + strspn(p, " \t");
}

const char *shell_word_end(const char *p, bool is_bash) {
    char open[16]; /* the characters that close the enclosing quotes and substitutions */
    size_t depth = 0;

    for (char before = ' '; *p && depth < sizeof(open); before = *p++) {
        const char closer = depth > 0 ? open[depth - 1] : '\0';

        if (*p == closer)
            depth--;
        else if (closer == '\'' || (strchr("<>", before) && strchr("&|", *p)))
            continue;
        else if (*p == '\\' && !p[1])
            return NULL;
        else if (*p == '\\')
            p++;
        else if (*p == '`' || (closer != '"' && strchr("'\"", *p)))
            open[depth++] = *p;
        else if ((*p == '(' && closer != '"') || (before == '$' && strchr("({", *p)))
            open[depth++] = *p == '(' ? ')' : '}';
        else if (depth == 0 && strchr(" \t\n;|&", *p) && !(is_bash && *p == '&' && p[1] == '>'))
            break;
    }
    return depth == 0 ? p : NULL;
}

/* Reads the words at @p into c->end, and counts the open compound commands in *io_depth. Returns
 * the position of the next operator, or NULL. */
static const char *read_words(const char *p, bool is_bash, struct shell_command *c, int *io_depth) {
    for (bool is_first = true;; p = shell_skip_blanks(c->end)) {
        const char *end = is_first && strncmp(p, "[[ ", 3) == 0 ? strstr(p, " ]]") : p;

        if (*p == '#')
            return p + strcspn(p, "\n");
        end = end ? shell_word_end(shell_skip_blanks(end), is_bash) : NULL;
        if (!end || end == p)
            return end;
        *io_depth += is_first && shell_is_one_of("{ if while until for case", p, end);
        *io_depth -= is_first && shell_is_one_of("} fi done esac", p, end);
        is_first = is_first && shell_is_one_of("{ if while until then do else elif ! }", p, end);
        c->end = end;
    }
}

size_t shell_split(const char *p, bool is_bash, struct shell_command ret[SHELL_COMMANDS_MAX]) {
    struct shell_command c = {0};
    size_t n = 0;
    unsigned rest = 0;
    int depth = 0;

    while (*(p += strspn(p, " \t\n"))) {
        c = depth > 0 ? c : (struct shell_command){.start = p};
        p = read_words(p, is_bash, &c, &depth);
        if (!p || depth < 0 || n == SHELL_COMMANDS_MAX || (!c.end && *p && *p != '\n')) {
            rest = SHELL_SEQUENCE;
            break;
        }
        c.next = *p == '&'   ? (p[1] == '&' ? SHELL_AND : SHELL_BACKGROUND)
                 : *p == '|' ? (p[1] == '|' ? SHELL_OR : SHELL_PIPE)
                             : SHELL_SEQUENCE;
        p += c.next & (SHELL_AND | SHELL_OR) || (is_bash && strncmp(p, "|&", 2) == 0) ? 2
                                                                                      : *p != '\0';
        if (depth == 0 && c.end)
            ret[n++] = c;
    }
    if (n > 1 && ret[n - 2].next == SHELL_SEQUENCE &&
        shell_is_one_of("exit", ret[n - 1].start, ret[n - 1].end))
        n--;
    if (n > 0 && !rest && depth == 0 && ret[n - 1].next == SHELL_SEQUENCE)
        ret[n - 1].next = 0;
    for (size_t i = n; i-- > 0;)
        ret[i].later = ret[i].next | (i + 1 < n     ? ret[i + 1].later
                                      : ret[i].next ? SHELL_SEQUENCE
                                                    : 0);
    return n;
}

/* Returns true if the lines after @c are exactly one here-document, which is opened after @start.
 */
static bool only_input_follows(const char *start, const struct shell_command *c) {
    const char *word = strstr(start, "<<"), *p = shell_skip_blanks(c->end);
    size_t len;

    if (!word || word > c->end || *p != '\n')
        return false;
    word += strspn(word, "<- '\"\\");
    len = strcspn(word, " '\"\n");
    for (; *(p += strspn(p, "\n\t")); p += strcspn(p, "\n"))
        if (strcspn(p, "\n") == len && strncmp(p, word, len) == 0)
            return !p[len + strspn(p + len, "\n")];
    return false;
}

bool shell_ends_after(const struct shell_command *c, const struct shell_command *end) {
    const char *start = c->start;

    while (c->next & (SHELL_AND | SHELL_PIPE) && c + 1 < end)
        c++;
    return !c->next || only_input_follows(start, c) ||
           (c + 1 < end && c->next != SHELL_BACKGROUND &&
            shell_is_one_of("exit", c[1].start, c[1].end));
}
